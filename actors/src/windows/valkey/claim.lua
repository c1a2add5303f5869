#!lua
-- Claims a range of a journal for the backfill of a window. Returns 0 if another sender has a part of it.
-- ARGV: window, journal, sender, start, end, lifetime.
local claims = KEYS[2] .. 'f' .. ARGV[1]
local sender, claimed_end = (redis.call('HGET', claims, ARGV[2]) or ''):match('(%d+):(%d+)')
if sender and sender ~= ARGV[3] and tonumber(claimed_end) > tonumber(ARGV[4]) then
  return 0
end
redis.call('HSET', claims, ARGV[2], ARGV[3] .. ':' .. ARGV[5])
redis.call('PEXPIRE', claims, ARGV[6])
return 1
