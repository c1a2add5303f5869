#!lua flags=no-writes
-- Returns the senders that have claimed a backfill of a window. KEYS: prefix, cursors, claims of the window.
local senders = {}
for index, claim in ipairs(redis.call('HVALS', KEYS[3])) do
  senders[index] = claim:match('%d+')
end
return senders
