#!lua
-- Claims a range of a journal for the backfill of a window. Returns 0 if another sender has a part of it.
-- KEYS: prefix, cursors, claims of the window. ARGV: journal, sender, start, end, lifetime.
local claims = KEYS[3]
local sender, claimed_end = (redis.call('HGET', claims, ARGV[1]) or ''):match('(%d+):(%d+)')
if sender and sender ~= ARGV[2] and tonumber(claimed_end) > tonumber(ARGV[3]) then
  return 0
end
redis.call('HSET', claims, ARGV[1], ARGV[2] .. ':' .. ARGV[4])
redis.call('PEXPIRE', claims, ARGV[5])
return 1
