-- Removes a node that shuts down cleanly. If it was the leader, another node can lead at once.
-- KEYS: nodes, its stream of hints.  ARGV: this node.
redis.call('HDEL', KEYS[1], ARGV[1])
if redis.call('HGET', KEYS[1], 'leader') == ARGV[1] then
  redis.call('HDEL', KEYS[1], 'leader')
end
redis.call('UNLINK', KEYS[2])
return 1
