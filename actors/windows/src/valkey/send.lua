#!lua
-- Appends entries of one journal and moves its cursor, if the cursor is the expected one.
--
-- Valkey does not roll back a script that fails. So this one catches the failure and cuts its appends off again,
-- before any other node can read or fold them. All other steps are idempotent.
--
-- KEYS: prefix, cursors, erasures, time of creation. Each entry adds its key, its reservations and,
-- for a pair or an erasure, the unit's index of pairs. Last come the keys that an earlier call has asked for.
-- ARGV: journal, expected cursor or '', next cursor, age of the batch if it is the last one. Each entry adds six:
-- position in KEYS, id, time of receipt, lifetime, table, bytes. The lifetime 0 only ends the reservation, and
-- -1 erases a unit. A label or a backfill has the time of receipt of its record.
-- Returns the time, the lane's age, all cursors, the keys whose tail is long, and the keys that it asks for.
local prefix, cursors, erasures, created = unpack(KEYS, 1, 4)

local FIRST_ENTRY, ENTRY_ARGUMENTS = 5, 6
local HEAD, HEAD_BYTES = '<I6I6I4', 16
local UNIT_DIGITS = 15
local TABLE_RECORD, COMPACT_BUCKETS, HAS_REQUEST = 254, 2, 2
-- APPEND doubles the memory of a value, so a smaller value is written again as a whole.
local REWRITTEN_BYTES_MAX = 4096
-- A script blocks its server, so one call erases a limited number of pairs.
local ERASED_PAIRS_MAX = 1000
-- Other journals may still send events from before an erasure, for as long as the longest window.
local ERASURE_LIFETIME = 501 * 86400000
-- The time within which an erasure arrives if nothing fails.
local ERASURE_DELAY = 2000

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
-- This comes first, because no append may happen if the user lacks the SET that undoes it.
local lane_age = now - (redis.call('SET', created, now, 'NX', 'GET') or now)

local declared
local wanted = {}

-- Returns whether the caller has declared a key. Otherwise the response asks for it.
local function require_key(key)
  if not declared then
    declared = {}
    for _, name in ipairs(KEYS) do
      declared[name] = true
    end
  end
  if not declared[key] then
    wanted[#wanted + 1] = key
  end
  return declared[key]
end

-- Returns the part of a cursor that says which entries the lane has, and the time until which it has all.
local function read_cursor(journal)
  local cursor = redis.call('HGET', cursors, journal) or string.rep('\0', 32)
  return cursor:sub(1, 16) .. cursor:sub(33), (struct.unpack('<i8', cursor, 25))
end

local function unit_of(key)
  return key:sub(#prefix + 1, #prefix + UNIT_DIGITS)
end

local function is_erased(key, received)
  local ordered = redis.call('ZSCORE', erasures, unit_of(key))
  return ordered and received <= tonumber(ordered)
end

-- Returns the time of receipt in the record of an entry: a signed LEB128 after the flags and one or two ids.
local function read_receipt(record)
  local first = bit.band(record:byte(5), HAS_REQUEST) == 0 and 14 or 22
  local number = 0
  for at = first, #record do
    local byte = record:byte(at)
    number = number + byte % 128 * 128 ^ (at - first)
    if byte < 128 then
      break
    end
  end
  return number % 2 == 0 and number / 2 or 0
end

-- Returns the entries of a tail that were received after a time, with their tables; nil for the first layout.
local function tail_after(bytes, at, ordered)
  local kept, last_table = {}, ''
  while at < #bytes do
    local kind, length = struct.unpack('<BI3', bytes, at)
    local record = bytes:sub(at, at + 3 + length)
    if kind < TABLE_RECORD then
      return nil
    elseif kind == TABLE_RECORD then
      last_table = record
    elseif read_receipt(record) > ordered then
      kept[#kept + 1] = last_table .. record
      last_table = ''
    end
    at = at + #record
  end
  return table.concat(kept)
end

-- Returns a key's content without what was received until a time; nil if the two cannot be separated.
local function content_after(content, ordered)
  local newest, _, folded = struct.unpack(HEAD, content)
  local tail = tail_after(content, HEAD_BYTES + folded + 1, ordered)
  if not tail or (folded > 0 and content:byte(HEAD_BYTES + 1) ~= COMPACT_BUCKETS) then
    return nil
  end

  if folded > 0 then
    local oldest_folded, newest_folded = struct.unpack('<I6I6', content, HEAD_BYTES + 2)
    if oldest_folded > ordered then
      return content:sub(1, HEAD_BYTES + folded) .. tail
    elseif newest_folded > ordered then
      return nil
    end
  end
  return tail ~= '' and struct.pack(HEAD, newest, 0, 0) .. tail or nil
end

-- Keeps the events after the order, or else a mark in their place. Returns whether the key stays.
local function erase_key(key, ordered, mark)
  local content = redis.call('GET', key)
  local newest = content and struct.unpack('<I6', content)
  if not newest or newest <= ordered then
    redis.call('DEL', key)
    return false
  end

  -- If a node's clock is ahead, its events only seem to be later than the order.
  local is_doubtful = newest > now and math.abs(now - ordered) < ERASURE_DELAY
  local kept = not is_doubtful and content_after(content, ordered)
  -- The newest receipt stays, so that a repetition keeps the mark.
  redis.call('SET', key, kept or struct.pack(HEAD, newest, 0, 0) .. mark, 'KEEPTTL')
  return true
end

-- A pair that stays has the negated time of the order as its score, so only a later order visits it again.
local function pairs_to_erase(index, ordered, count)
  return redis.call('ZRANGE', index, 1 - ordered, '+inf', 'BYSCORE', 'LIMIT', 0, count)
end

local function erase(key, index, ordered, mark)
  for _, name in ipairs(pairs_to_erase(index, ordered, 2 * ERASED_PAIRS_MAX)) do
    if #wanted < ERASED_PAIRS_MAX and require_key(prefix .. name) then
      local stays = erase_key(prefix .. name, ordered, mark)
      -- The ACLs of earlier releases lack ZREM.
      redis.call('ZADD', index, stays and -ordered or 0, name)
    end
  end
  redis.call('ZREMRANGEBYSCORE', index, 0, 0)

  local remaining = pairs_to_erase(index, ordered, 1)[1]
  if remaining then
    wanted[#wanted + 1] = prefix .. remaining
    return
  end

  erase_key(key, ordered, mark)
  redis.call('ZADD', erasures, ordered, unit_of(key))
end

local function erase_units()
  for at = FIRST_ENTRY, #ARGV, ENTRY_ARGUMENTS do
    if ARGV[at + 3] == '-1' then
      local position, ordered = tonumber(ARGV[at]), tonumber(ARGV[at + 2])
      -- A young lane may be in a refill, which also brings the oldest events of windows over `ever`.
      if lane_age > ERASURE_LIFETIME then
        redis.call('ZREMRANGEBYSCORE', erasures, 0, math.min(now, ordered) - ERASURE_LIFETIME)
      end
      if not is_erased(KEYS[position], ordered) then
        erase(KEYS[position], KEYS[position + 2], ordered, ARGV[at + 5])
      end
      redis.call('PEXPIRE', erasures, ERASURE_LIFETIME)
    end
  end
end

-- Returns the last table of a tail. Entries of the first layout have no length, and end the search.
local function find_table(bytes, at)
  local first, last = 1, 0
  while at < #bytes do
    local kind, length = struct.unpack('<BI3', bytes, at)
    if kind < TABLE_RECORD then
      return ''
    elseif kind == TABLE_RECORD then
      first, last = at, at + 3 + length
    end
    at = at + 4 + length
  end
  return bytes:sub(first, last)
end

local function plan_key(key, index)
  local append = {
    key = key, parts = {}, lifetime = 0, newest = 0, folded = 0, offset = HEAD_BYTES, table = '',
    index = #key > #prefix + UNIT_DIGITS and index,
  }
  local start = redis.call('GETRANGE', key, '0', REWRITTEN_BYTES_MAX)
  if start == '' then
    append.is_new = true
    return append
  end

  local newest, _, folded = struct.unpack(HEAD, start)
  append.newest = newest
  append.folded = folded
  if #start <= REWRITTEN_BYTES_MAX then
    append.content = start
    append.offset = #start
    append.table = find_table(start, HEAD_BYTES + folded + 1)
  else
    local tail = redis.call('GETRANGE', key, HEAD_BYTES + folded, '-1')
    append.offset = HEAD_BYTES + folded + #tail
    append.table = find_table(tail, 1)
  end
  return append
end

-- Returns one append for each key. It writes nothing.
local function plan_appends()
  local appends, by_key = {}, {}
  local has_erasures = #ARGV >= FIRST_ENTRY and redis.call('EXISTS', erasures) == 1
  for at = FIRST_ENTRY, #ARGV, ENTRY_ARGUMENTS do
    local position, received, lifetime = tonumber(ARGV[at]), tonumber(ARGV[at + 2]), tonumber(ARGV[at + 3])
    local key, own_table, entry = KEYS[position], ARGV[at + 4], ARGV[at + 5]
    if lifetime > 0 and not (has_erasures and is_erased(key, received)) then
      if not by_key[key] then
        by_key[key] = plan_key(key, KEYS[position + 2])
        appends[#appends + 1] = by_key[key]
      end

      local append = by_key[key]
      append.parts[#append.parts + 1] = own_table == append.table and entry or own_table .. entry
      append.table = own_table
      append.entry_bytes = #entry
      append.newest = math.max(append.newest, received)
      append.lifetime = math.max(append.lifetime, lifetime)
    end
  end
  return appends
end

local function write(append)
  local key, index, lifetime = append.key, append.index, append.lifetime
  append.bytes = table.concat(append.parts)
  if index then
    redis.call('ZADD', index, 'GT', now + lifetime, key:sub(#prefix + 1))
    redis.call('ZREMRANGEBYSCORE', index, 0, now - 60000)
    if redis.call('PTTL', index) < lifetime then
      redis.call('PEXPIRE', index, lifetime)
    end
  end

  if append.is_new then
    redis.call('SET', key, struct.pack(HEAD, append.newest, 0, 0) .. append.bytes, 'PX', lifetime)
    return
  end

  local newest = struct.pack('<I6', append.newest)
  if append.content then
    redis.call('SET', key, newest .. append.content:sub(7) .. append.bytes, 'KEEPTTL')
  else
    redis.call('SETRANGE', key, '0', newest)
    redis.call('APPEND', key, append.bytes)
  end
  redis.call('PEXPIRE', key, lifetime, 'GT')
end

-- Each read carries the tail, and each fold carries the buckets about four times. The root minimises the sum.
local function has_long_tail(append)
  local tail = append.offset + #append.bytes - HEAD_BYTES - append.folded - #append.table
  return tail > math.max(512, 12 * append.entry_bytes, math.sqrt(8 * append.folded * append.entry_bytes))
end

local function end_reservations()
  for at = FIRST_ENTRY, #ARGV, ENTRY_ARGUMENTS do
    redis.call('HDEL', KEYS[ARGV[at] + 1], ARGV[at + 1])
  end
end

local function move_cursor(complete)
  if ARGV[4] ~= '' then
    complete = math.max(math.min(complete, now), now - ARGV[4])
  end
  redis.call('HSET', cursors, ARGV[1], ARGV[3]:sub(1, 24) .. struct.pack('<i8', complete) .. ARGV[3]:sub(25))
end

-- Returns the keys whose tail is long. Moving the cursor is the last command, and commits the appends.
local function commit(appends, complete)
  local long = {}
  for _, append in ipairs(appends) do
    write(append)
    if has_long_tail(append) then
      long[#long + 1] = { append.key, redis.call('GETRANGE', append.key, '6', '-1') }
    end
  end

  end_reservations()
  move_cursor(complete)
  return long
end

-- It uses only commands that have already succeeded in this call.
local function undo(appends)
  for _, append in ipairs(appends) do
    local before = redis.call('GETRANGE', append.key, '0', append.offset - 1)
    if before ~= '' then
      redis.call('SET', append.key, before, 'KEEPTTL')
    end
  end
end

local position, complete = read_cursor(ARGV[1])
local long = {}
if position == ARGV[2] then
  erase_units()
  if #wanted > 0 then
    return { now, 0, {}, {}, wanted }
  end

  local appends = plan_appends()
  local is_committed, result = pcall(commit, appends, complete)
  if not is_committed then
    undo(appends)
    return { err = result.err or result }
  end
  long = result
elseif ARGV[2] == '' then
  end_reservations()
end

return { now, lane_age, redis.call('HGETALL', cursors), long, {} }
