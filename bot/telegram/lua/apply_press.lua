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
local MAX_INDEXED_DRAFTS = 100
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

-- At maxmemory, Redis only rejects a script at its first write. For an existing draft that write is
-- EXPIRE, which is always allowed, so an accepted guess can always be marked as sent. Only new
-- drafts are rejected.
local function save_with_press()
  if #presses == 0 then
    redis.call('LPUSH', index_key, draft_key)
    redis.call('LTRIM', index_key, 0, MAX_INDEXED_DRAFTS - 1)
  end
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
