-- Extends the expiry of an uploaded value, unless the active snapshot uses it: that does not expire.
-- KEYS: the value's key, set of the keys in use.  ARGV: seconds.
for _, key in ipairs(redis.call('SMEMBERS', KEYS[2])) do
  if key == KEYS[1] then
    return 0
  end
end
return redis.call('EXPIRE', KEYS[1], ARGV[1])
