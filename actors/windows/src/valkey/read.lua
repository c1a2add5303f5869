#!lua flags=allow-oom
-- Reads one key, and reserves the reader's entry until its journal sends it.
-- KEYS: prefix, cursors, key, reservations, and optionally erasures.
-- ARGV: journal, version of the buckets that the reader has, and optionally id, entry and lifetime.
-- Returns one string: the time of the unit's erasure or -1, cursor and content with their lengths, and reservations.
local prefix, cursors, key, reservations, erasures = unpack(KEYS)

local reserved = redis.call('HVALS', reservations)
if ARGV[3] then
  redis.call('HSET', reservations, ARGV[3], ARGV[4])
  redis.call('PEXPIRE', reservations, ARGV[5])
end

local content
local head = ARGV[2] ~= '' and redis.call('GETRANGE', key, '6', '15')
if head and head:sub(1, 6) == ARGV[2] then
  content = ARGV[2] .. '\0\0\0\0' .. redis.call('GETRANGE', key, 16 + struct.unpack('<I4', head, 7), '-1')
else
  content = redis.call('GETRANGE', key, '6', '-1')
end

local erased = erasures and redis.call('ZSCORE', erasures, key:sub(#prefix + 1, #prefix + 15)) or -1
local cursor = redis.call('HGET', cursors, ARGV[1]) or string.rep('\0', 32)
return struct.pack('<i8I4c0I4', erased, #cursor, cursor, #content) .. content .. table.concat(reserved)
