-- Entries of a shard behind an index: as many as fit, but at least one.
-- $1 shard, $2 index, $3 bytes.
SELECT index, time, payload
FROM (
    SELECT *, sum(octet_length(payload)) OVER (ORDER BY index) - octet_length(payload) AS bytes_before
    FROM (SELECT * FROM ROOM.entries WHERE shard = $1 AND index > $2 ORDER BY index LIMIT 1000) few
) sized
WHERE bytes_before < $3
ORDER BY index
