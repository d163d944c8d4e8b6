-- Appends an entry with the next index of its shard and the server's time. Refuses another lineage, and
-- a log that was rolled back.
-- KEYS: head, log, streams of hints.
-- ARGV: lineage, payload, '1' to append even if the server's memory is full, last index that the caller has read.
-- Returns: the index.
local head = redis.call('HMGET', KEYS[1], 'lineage', 'last')
if head[1] ~= ARGV[1] or tonumber(head[2]) < tonumber(ARGV[4]) then
  return redis.error_reply('LINEAGE ' .. tostring(head[1]))
end
local index = string.format('%.0f', tonumber(head[2]) + 1)
local time = redis.call('TIME')
local ms = string.format('%.0f', tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000))
if ARGV[3] == '1' then
  -- A script may write without regard to the limit after a command that needs no memory.
  redis.call('HDEL', KEYS[1], '')
end
redis.call('XADD', KEYS[2], index .. '-0', 't', ms, 'p', ARGV[2])
redis.call('HSET', KEYS[1], 'last', index)
for i = 3, #KEYS do
  -- The entry is stored, so an error here must not look like a refusal.
  redis.pcall('XADD', KEYS[i], 'NOMKSTREAM', 'MAXLEN', '1', '*', '', '')
end
return index
