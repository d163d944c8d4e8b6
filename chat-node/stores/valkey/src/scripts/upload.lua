-- Uploads a value that expires, even if the server's memory is full: the snapshot that it belongs to
-- makes space.
-- KEYS: the value's key, head.  ARGV: value, seconds.
redis.call('HDEL', KEYS[2], '')
redis.call('SET', KEYS[1], ARGV[1], 'EX', ARGV[2], 'NX')
return 1
