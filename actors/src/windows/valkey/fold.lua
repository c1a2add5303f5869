#!lua
-- Replaces the start of a key by its folded form, unless it has changed. ARGV: key, old bytes, new bytes.
local key = KEYS[1] .. ARGV[1]
local content = redis.call('GET', key)
if content and content:sub(7, 6 + #ARGV[2]) == ARGV[2] then
  redis.call('SET', key, content:sub(1, 6) .. ARGV[3] .. content:sub(7 + #ARGV[2]), 'KEEPTTL')
end
