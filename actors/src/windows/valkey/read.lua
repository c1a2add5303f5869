#!lua flags=allow-oom
-- Reads one key, and reserves the reader's entry until its journal sends it.
-- ARGV: journal, key, version of the buckets that the reader has, and optionally id, entry and lifetime.
local key = KEYS[1] .. ARGV[2]
local reserved = redis.call('HVALS', key .. 'r')
if ARGV[4] then
  redis.call('HSET', key .. 'r', ARGV[4], ARGV[5])
  redis.call('PEXPIRE', key .. 'r', ARGV[6])
end
local content
local head = ARGV[3] ~= '' and redis.call('GETRANGE', key, '6', '15')
if head and head:sub(1, 6) == ARGV[3] then
  content = ARGV[3] .. '\0\0\0\0' .. redis.call('GETRANGE', key, 16 + struct.unpack('<I4', head, 7), '-1')
else
  content = redis.call('GETRANGE', key, '6', '-1')
end
local cursor = redis.call('HGET', KEYS[2], ARGV[1]) or string.rep('\0', 32)
return cursor .. struct.pack('<I4', #content) .. content .. table.concat(reserved)
