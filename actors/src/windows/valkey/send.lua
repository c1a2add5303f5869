#!lua
-- Appends entries of one journal and moves its cursor in one step, if the cursor is the expected one.
-- ARGV: journal, expected cursor, next cursor, age of the batch if it is the last one, and then five for
-- each entry: key, id, time of receipt, lifetime, bytes. The lifetime 0 only ends the reservation, and
-- -1 erases a unit. Returns the time, the lane's age, all cursors, and the keys whose tail is long.
local prefix, cursors = KEYS[1], KEYS[2]
local erasures = cursors .. 'e'
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local long, is_long = {}, {}

local function new_head(received)
  return struct.pack('<I6I6I4', received, 0, 0)
end

local function extend_life(key, lifetime)
  if redis.call('PTTL', key) < tonumber(lifetime) then
    redis.call('PEXPIRE', key, lifetime)
  end
end

-- Buckets cannot spare the events after the order, so a key that has any keeps a mark.
local function erase_key(key, ordered, mark)
  local head = redis.call('GETRANGE', key, '0', '5')
  if head ~= '' and struct.unpack('<I6', head) > ordered then
    -- The newest receipt stays, so that the same erasure from another journal keeps the mark.
    redis.call('SET', key, new_head((struct.unpack('<I6', head))) .. mark, 'KEEPTTL')
  else
    redis.call('DEL', key)
  end
end

local function erase(unit, ordered, mark)
  local pairs_key = prefix .. unit .. 'p'
  for _, name in ipairs(redis.call('ZRANGE', pairs_key, 0, -1)) do
    erase_key(prefix .. name, ordered, mark)
  end
  redis.call('DEL', pairs_key)
  erase_key(prefix .. unit, ordered, mark)
  -- Other journals may still send older events, for as long as the longest window.
  local longest = 501 * 86400000
  redis.call('ZADD', erasures, ordered, unit)
  redis.call('ZREMRANGEBYSCORE', erasures, 0, now - longest)
  redis.call('PEXPIRE', erasures, longest)
end

local function append(name, received, lifetime, entry)
  local key = prefix .. name
  local head = redis.call('GETRANGE', key, '0', '15')
  if head == '' then
    redis.call('SET', key, new_head(received) .. entry, 'PX', lifetime)
  else
    local newest, _, folded = struct.unpack('<I6I6I4', head)
    if received > newest then
      redis.call('SETRANGE', key, '0', struct.pack('<I6', received))
    end
    local tail = redis.call('APPEND', key, entry) - folded
    redis.call('PEXPIRE', key, lifetime, 'GT')
    if tail > math.max(1024, 12 * #entry, folded / 16) and not is_long[name] then
      is_long[name] = true
      long[#long + 1] = { name }
    end
  end
  if #name > 15 then
    local pairs_key = prefix .. name:sub(1, 15) .. 'p'
    redis.call('ZADD', pairs_key, 'GT', now + lifetime, name)
    redis.call('ZREMRANGEBYSCORE', pairs_key, 0, now - 60000)
    extend_life(pairs_key, lifetime)
  end
end

local cursor = redis.call('HGET', cursors, ARGV[1]) or string.rep('\0', 32)
if cursor:sub(1, 16) == ARGV[2] then
  local has_erasures = redis.call('EXISTS', erasures) == 1
  for at = 5, #ARGV, 5 do
    local name, received, lifetime = ARGV[at], tonumber(ARGV[at + 2]), ARGV[at + 3]
    redis.call('HDEL', prefix .. name .. 'r', ARGV[at + 1])
    local erased = has_erasures and redis.call('ZSCORE', erasures, name:sub(1, 15))
    local counts = lifetime ~= '0' and not (erased and received <= tonumber(erased))
    if counts and lifetime == '-1' then
      erase(name, received, ARGV[at + 4])
      has_erasures = true
    elseif counts then
      append(name, received, lifetime, ARGV[at + 4])
    end
  end
  local complete = struct.unpack('<i8', cursor, 25)
  if ARGV[4] ~= '' then
    complete = math.max(math.min(complete, now), now - ARGV[4])
  end
  redis.call('HSET', cursors, ARGV[1], ARGV[3] .. struct.pack('<i8', complete))
end
for _, found in ipairs(long) do
  found[2] = redis.call('GETRANGE', prefix .. found[1], '6', '-1')
end
local born = redis.call('SET', cursors .. 'b', now, 'NX', 'GET') or now
return { now, now - born, table.concat(redis.call('HGETALL', cursors)), long }
