#!lua
-- Appends entries of one journal and moves its cursor, if the cursor is the expected one.
--
-- Valkey does not roll back a script that fails. So this one notes its appends first, and moving the cursor
-- commits them. The next call in the lane cuts out any that were not committed. All other steps are idempotent.
--
-- KEYS: prefix, cursors, erasures, time of creation, undo log. Each entry adds its key, its reservations and,
-- for a pair or an erasure, the unit's index of pairs. Last come the keys that an earlier call has asked for.
-- ARGV: journal, expected cursor or '', next cursor, age of the batch if it is the last one. Each entry adds six:
-- position in KEYS, id, time of receipt, lifetime, table, bytes. The lifetime 0 only ends the reservation, and
-- -1 erases a unit.
-- Returns the time, the lane's age, all cursors, the keys whose tail is long, and the keys that it asks for.
local prefix, cursors, erasures, created, undo_log = unpack(KEYS, 1, 5)

local FIRST_ENTRY, ENTRY_ARGUMENTS = 5, 6
local HEAD, HEAD_BYTES = '<I6I6I4', 16
local UNIT_DIGITS = 15
local TABLE_RECORD = 254
-- APPEND doubles the memory of a value, so a smaller value is written again as a whole.
local REWRITTEN_BYTES_MAX = 4096
-- A script blocks its server, so one call erases a limited number of pairs.
local ERASED_PAIRS_MAX = 1000
-- Other journals may still send events from before an erasure, for as long as the longest window.
local ERASURE_LIFETIME = 501 * 86400000

local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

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

local function undo(log)
  local journal, position, appends = cmsgpack.unpack(log)
  if read_cursor(journal) == position then
    for _, append in ipairs(appends) do
      local key, offset, length, hash = unpack(append)
      local content = require_key(key) and redis.call('GET', key)
      if content and redis.sha1hex(content:sub(offset + 1, offset + length)) == hash then
        redis.call('SET', key, content:sub(1, offset) .. content:sub(offset + length + 1), 'KEEPTTL')
      end
    end
  end
  if #wanted == 0 then
    redis.call('DEL', undo_log)
  end
end

local function unit_of(key)
  return key:sub(#prefix + 1, #prefix + UNIT_DIGITS)
end

local function is_erased(key, received)
  local ordered = redis.call('ZSCORE', erasures, unit_of(key))
  return ordered and received <= tonumber(ordered)
end

-- Buckets cannot spare the events after the order, so a key that has any keeps a mark.
local function erase_key(key, ordered, mark)
  local head = redis.call('GETRANGE', key, '0', '5')
  local newest = head ~= '' and struct.unpack('<I6', head)
  if newest and newest > ordered then
    -- The newest receipt stays, so that a repetition keeps the mark.
    redis.call('SET', key, struct.pack(HEAD, newest, 0, 0) .. mark, 'KEEPTTL')
  else
    redis.call('DEL', key)
  end
end

local function erase(key, index, ordered, mark)
  for _, name in ipairs(redis.call('ZRANGE', index, 0, 2 * ERASED_PAIRS_MAX - 1)) do
    if #wanted < ERASED_PAIRS_MAX and require_key(prefix .. name) then
      erase_key(prefix .. name, ordered, mark)
      -- The ACLs of earlier releases lack ZREM.
      redis.call('ZADD', index, 0, name)
    end
  end
  redis.call('ZREMRANGEBYSCORE', index, 0, 0)

  local remaining = redis.call('ZRANGE', index, 0, 0)[1]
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
      if not is_erased(KEYS[position], ordered) then
        erase(KEYS[position], KEYS[position + 2], ordered, ARGV[at + 5])
      end
      redis.call('ZREMRANGEBYSCORE', erasures, 0, now - ERASURE_LIFETIME)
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

local function log_appends(appends)
  local log = {}
  for number, append in ipairs(appends) do
    append.bytes = table.concat(append.parts)
    log[number] = { append.key, append.offset, #append.bytes, redis.sha1hex(append.bytes) }
  end
  redis.call('SET', undo_log, cmsgpack.pack(ARGV[1], ARGV[2], log))
end

local function write(append)
  local key, index, lifetime = append.key, append.index, append.lifetime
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

local unfinished = redis.call('GET', undo_log)
if unfinished then
  undo(unfinished)
end

local position, complete = read_cursor(ARGV[1])
if position == ARGV[2] and #wanted == 0 then
  erase_units()
end
if #wanted > 0 then
  return { now, 0, {}, {}, wanted }
end

local long = {}
if position == ARGV[2] then
  local appends = plan_appends()
  if #appends > 0 then
    log_appends(appends)
  end
  for _, append in ipairs(appends) do
    write(append)
    if has_long_tail(append) then
      long[#long + 1] = { append.key, redis.call('GETRANGE', append.key, '6', '-1') }
    end
  end

  end_reservations()
  move_cursor(complete)
  if #appends > 0 then
    redis.call('DEL', undo_log)
  end
elseif ARGV[2] == '' then
  end_reservations()
end

local created_at = redis.call('SET', created, now, 'NX', 'GET') or now
return { now, now - created_at, redis.call('HGETALL', cursors), long, {} }
