#!lua
-- Replaces the buckets of a key and the start of its tail by their folded form. Returns 0 if they have changed.
-- KEYS: prefix, cursors, key. ARGV: old version, old tail, new bytes.
local key = KEYS[3]
local content = redis.call('GET', key)
if not content then
  return 0
end

local tail_start = 17 + struct.unpack('<I4', content, 13)
local rest_start = tail_start + #ARGV[2]
if content:sub(7, 12) ~= ARGV[1] or content:sub(tail_start, rest_start - 1) ~= ARGV[2] then
  return 0
end

redis.call('SET', key, content:sub(1, 6) .. ARGV[3] .. content:sub(rest_start), 'KEEPTTL')
return 1
