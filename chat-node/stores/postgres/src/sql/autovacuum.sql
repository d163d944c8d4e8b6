-- By default, autovacuum frees less than a busy room deletes, and only once that is a fifth of all history. A table that
-- has any setting is left alone.
DO $$
DECLARE
    plain regclass;
BEGIN
    PERFORM set_config('lock_timeout', '200ms', true), set_config('synchronous_commit', 'local', true);
    FOR plain IN
        SELECT t.oid FROM pg_class t JOIN pg_class toast ON toast.oid = t.reltoastrelid
        WHERE t.oid IN ('ROOM.files'::regclass, 'ROOM.entries'::regclass)
            AND t.reloptions IS NULL AND toast.reloptions IS NULL AND pg_has_role(t.relowner, 'USAGE')
    LOOP
        EXECUTE format(
            'ALTER TABLE %s SET (autovacuum_vacuum_cost_limit = 2000, autovacuum_vacuum_scale_factor = 0.02)', plain
        );
    END LOOP;
END
$$
