-- Applies a button press to a draft guess, ignoring duplicates. Returns the fields of PressState.
local draft_key = KEYS[1] -- JSON: [IDs of the latest presses, is_sent, emoji IDs]
local missed_score_key = KEYS[2]
local newest_board_key = KEYS[3]
local index_key = KEYS[4]
local press_id = ARGV[1]
local edit = ARGV[2]
local emoji_id = ARGV[3]
local places = tonumber(ARGV[4])
local MAX_PRESSES = 100 -- Telegram redelivers at most one batch of 100 updates
local MAX_DRAFTS = 10 -- per user and shard, so that a flood of short rounds leaves no more
local TTL_S = 3600

local saved = redis.call('GET', draft_key) or '[[], false, []]'
local presses, is_sent, emoji_ids = unpack(cjson.decode(saved))

local function is_known_press()
  for _, known in ipairs(presses) do
    if known == press_id then return true end
  end
  return false
end

local function apply_edit()
  if edit == 'add' then
    if is_sent then emoji_ids = {} end
    if emoji_id ~= '' and #emoji_ids < places then table.insert(emoji_ids, emoji_id) end
    is_sent = false
  elseif edit == 'erase' then
    table.remove(emoji_ids)
    is_sent = false
  elseif edit == 'mark_sent' then
    is_sent = true
  end
end

local function index_new_draft()
  local count = redis.call('LPUSH', index_key, draft_key)
  for _ = MAX_DRAFTS + 1, count do
    local oldest_key = redis.call('RPOP', index_key)
    -- A draft that expired and was started again is listed twice.
    if not redis.call('LPOS', index_key, oldest_key) then redis.call('DEL', oldest_key) end
  end
end

-- At maxmemory, Redis only rejects a script at its first write. For an existing draft that write is
-- EXPIRE, which is always allowed, so an accepted guess can always be marked as sent. Only new
-- drafts are rejected.
local function save_with_press()
  if #presses == 0 then index_new_draft() end
  redis.call('EXPIRE', index_key, TTL_S)
  table.insert(presses, press_id)
  if #presses > MAX_PRESSES then table.remove(presses, 1) end
  redis.call('SET', draft_key, cjson.encode({ presses, is_sent, emoji_ids }), 'EX', TTL_S)
end

local is_duplicate = is_known_press()
if edit ~= 'none' and not is_duplicate then
  apply_edit()
  save_with_press()
end
return {
  table.concat(emoji_ids, ' '),
  is_sent,
  is_duplicate,
  redis.call('EXISTS', missed_score_key),
  redis.call('GET', newest_board_key),
}
