#!lua
-- Applies button presses to draft guesses, in order. A redelivered press changes nothing.
--
-- Keys, per press:      the draft, the missed score, the newest board, the player's draft index
-- Arguments, per press: press ID, then the other fields of DraftEdit in drafts.py
-- Last argument:        the TTL of a draft in seconds
-- Reply, per press:     the fields of PressState, then a damaged key that was replaced
--
-- A draft is a JSON array of these fields. Older drafts lack the last ones.
--   presses     the IDs of the latest presses
--   is_sent     whether the emoji were sent as a guess
--   emoji_ids
--   guesses     what each press of Guess has sent, so that a redelivery can still enqueue it
--   repeats     for a press of Guess on a draft that was already sent, the press that sent it
--   last_loss   the time of the latest lost press that the draft has seen
--   is_partial  whether the first emoji of the draft may have been lost
local MAX_PRESSES = 100 -- Telegram redelivers at most one batch of 100 updates
local MAX_DRAFTS = 10 -- per user and shard, so that a flood of short rounds leaves no more
local DOUBLE_TAP_S = 2
local TTL_S = ARGV[#ARGV]
local EMPTY = '[[], false, []]'

local function decode(saved)
  local fields = cjson.decode(saved)
  assert(type(fields[1]) == 'table' and type(fields[3]) == 'table')
  return {
    presses = fields[1],
    is_sent = fields[2],
    emoji_ids = fields[3],
    guesses = fields[4] or {},
    repeats = fields[5] or {},
    last_loss = fields[6] or 0,
    is_partial = fields[7] or false,
  }
end

local function save(draft, draft_key, index_key)
  local fields = {
    draft.presses,
    draft.is_sent,
    draft.emoji_ids,
    draft.guesses,
    draft.repeats,
    draft.last_loss,
    draft.is_partial,
  }
  redis.call('SET', draft_key, cjson.encode(fields), 'EX', TTL_S)
  redis.call('EXPIRE', index_key, TTL_S)
end

local function has_press(draft, press_id)
  for _, known in ipairs(draft.presses) do
    if known == press_id then return true end
  end
  return false
end

local function record_press(draft, press_id)
  table.insert(draft.presses, press_id)
  if #draft.presses <= MAX_PRESSES then return end
  local oldest_id = table.remove(draft.presses, 1)
  draft.guesses[oldest_id] = nil
  draft.repeats[oldest_id] = nil
end

local function find_sending_press(draft)
  for i = #draft.presses, 1, -1 do
    if draft.guesses[draft.presses[i]] then return draft.presses[i] end
  end
end

local function restart_after_loss(draft, last_loss)
  if last_loss <= draft.last_loss then return end
  draft.last_loss = last_loss
  draft.emoji_ids = {}
  draft.is_sent = false
  draft.is_partial = true
end

local function apply_edit(draft, press_id, edit, emoji_id, places)
  if edit == 'add' then
    if draft.is_sent then draft.emoji_ids = {} end
    if emoji_id ~= '' and #draft.emoji_ids < places then table.insert(draft.emoji_ids, emoji_id) end
    draft.is_sent = false
  elseif edit == 'erase' then
    table.remove(draft.emoji_ids)
    draft.is_sent = false
  elseif draft.is_sent then
    draft.repeats[press_id] = find_sending_press(draft)
  else
    draft.guesses[press_id] = table.concat(draft.emoji_ids, ' ')
    draft.is_sent = #draft.emoji_ids == places
    -- The player takes the guess for complete, and the next emoji would fill it up.
    if draft.is_partial and not draft.is_sent then draft.emoji_ids = {} end
    draft.is_partial = false
  end
end

-- Returns the draft key or the index key if it holds something else than it should.
local function index_new_draft(index_key, draft_key)
  local damaged_key = redis.call('EXISTS', draft_key) == 1 and draft_key
  if type(redis.pcall('LLEN', index_key)) ~= 'number' then
    damaged_key = index_key
    redis.call('DEL', index_key)
  end
  local count = redis.call('LPUSH', index_key, draft_key)
  for _ = MAX_DRAFTS + 1, count do
    local oldest_key = redis.call('RPOP', index_key)
    -- A draft that expired and was started again is listed twice.
    if not redis.call('LPOS', index_key, oldest_key) then redis.call('DEL', oldest_key) end
  end
  return damaged_key
end

local function apply_press(number)
  local draft_key, missed_score_key, board_key, index_key = unpack(KEYS, 4 * number - 3, 4 * number)
  local press_id, edit, emoji_id, places, last_loss = unpack(ARGV, 5 * number - 4, 5 * number)
  local saved, missed_score, board = unpack(redis.call('MGET', draft_key, missed_score_key, board_key))
  local is_readable, draft = pcall(decode, saved or EMPTY)
  if not is_readable then draft = decode(EMPTY) end
  local is_duplicate = has_press(draft, press_id)
  -- The first tap may have ended the round, and then the second one makes no edit.
  local may_resend = (edit == 'send' or edit == 'none') and draft.is_sent
  local is_double_tap = may_resend and TTL_S - redis.call('TTL', draft_key) <= DOUBLE_TAP_S
  local damaged_key = false
  if edit ~= 'none' then
    if not (saved and is_readable) then damaged_key = index_new_draft(index_key, draft_key) end
    if not is_duplicate then
      restart_after_loss(draft, tonumber(last_loss))
      record_press(draft, press_id)
      apply_edit(draft, press_id, edit, emoji_id, tonumber(places))
    end
    save(draft, draft_key, index_key) -- also for a duplicate, because WAIT confirms only a write
  end
  local first_press_id = draft.repeats[press_id]
  return {
    table.concat(draft.emoji_ids, ' '),
    draft.guesses[first_press_id or press_id] or false,
    first_press_id or false,
    draft.is_sent,
    is_duplicate,
    is_double_tap,
    missed_score and true,
    tonumber(board) or 0,
    damaged_key,
  }
end

local replies = {}
for number = 1, #KEYS / 4 do table.insert(replies, apply_press(number)) end
return replies
