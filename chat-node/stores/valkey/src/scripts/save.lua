-- Activates an uploaded snapshot and deletes what it makes obsolete; or changes nothing.
-- KEYS: head, log, set of the keys in use.  ARGV: lineage, index, format, key of the snapshot, keys of
-- its pieces and chunks.
local head = redis.call('HMGET', KEYS[1], 'lineage', 'last', 'snapshot')
if head[1] ~= ARGV[1] then
  return redis.error_reply('LINEAGE ' .. tostring(head[1]))
end
if tonumber(head[3]) >= tonumber(ARGV[2]) then
  return redis.error_reply('NOTNEWER ' .. head[3])
end
if tonumber(head[2]) < tonumber(ARGV[2]) then
  return redis.error_reply('NOTYET ' .. head[2])
end
local wanted = {}
for i = 4, #ARGV do
  if redis.call('EXISTS', ARGV[i]) == 0 then
    return redis.error_reply('MISSING ' .. ARGV[i])
  end
  wanted[ARGV[i]] = true
end
for i = 4, #ARGV do
  redis.call('PERSIST', ARGV[i])
  redis.call('SADD', KEYS[3], ARGV[i])
end
redis.call('HSET', KEYS[1], 'snapshot', ARGV[2], 'snapshotKey', ARGV[4], 'format', ARGV[3])
-- Trims up to the previous snapshot only: a node that lags by less than one snapshot still finds
-- its entries, and the newest entry always exists for the verification of the history.
redis.call('XTRIM', KEYS[2], 'MINID', head[3] .. '-0')
-- Last, because it may fail halfway: a cluster that moves the room may have moved some of these keys.
-- The next snapshot deletes the rest.
for _, key in ipairs(redis.call('SMEMBERS', KEYS[3])) do
  if not wanted[key] then
    redis.call('UNLINK', key)
    redis.call('SREM', KEYS[3], key)
  end
end
return ARGV[2]
