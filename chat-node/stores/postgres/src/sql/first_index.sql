-- The first entry of the shard `s`, or s.last + 1 if it has none. A binary search, since min(index) would pass every
-- deleted entry that the server still keeps.
WITH RECURSIVE bounds (missing, kept) AS (
    SELECT 0::int8, s.last + 1
    UNION ALL
    SELECT CASE WHEN e.index IS NULL THEN (missing + kept) / 2 ELSE missing END, coalesce(e.index, kept)
    FROM bounds
    LEFT JOIN LATERAL (
        SELECT index FROM ROOM.entries WHERE shard = s.shard AND index = (missing + kept) / 2 LIMIT 1
    ) e ON true
    WHERE missing + 1 < kept
)
SELECT min(kept) FROM bounds
