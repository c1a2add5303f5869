#!lua flags=no-writes
-- Returns the senders that have claimed a backfill of a window. ARGV: window.
local senders = {}
for index, claim in ipairs(redis.call('HVALS', KEYS[2] .. 'f' .. ARGV[1])) do
  senders[index] = claim:match('%d+')
end
return senders
