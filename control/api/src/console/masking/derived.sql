-- Rebuilds the data that the server has derived from the rows of one database. It runs after the script.
DO $$
DECLARE
    relation regclass;
    stale regclass[] := ARRAY(SELECT oid FROM pg_class WHERE relkind = 'm' AND relispopulated ORDER BY oid);
    waiting regclass[];
    reason text;
BEGIN
    -- The messages of failed jobs may quote values.
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron') THEN
        TRUNCATE cron.job_run_details;
        UPDATE cron.job_state SET last_error = NULL;
    END IF;

    -- A view may read statistics or other views, also through a function. So all of them are emptied before the first is filled.
    PERFORM pg_clear_relation_stats(nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'm') AND c.oid >= 16384;
    FOREACH relation IN ARRAY stale LOOP
        EXECUTE format('REFRESH MATERIALIZED VIEW %s WITH NO DATA', relation);
    END LOOP;
    WHILE stale <> '{}' LOOP
        waiting := '{}';
        FOREACH relation IN ARRAY stale LOOP
            BEGIN
                EXECUTE format('REFRESH MATERIALIZED VIEW %s', relation);
            EXCEPTION WHEN object_not_in_prerequisite_state THEN
                waiting := waiting || relation;
                reason := SQLERRM;
            END;
        END LOOP;
        IF waiting = stale THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = format('cannot refresh %s: %s', relation, reason);
        END IF;
        stale := waiting;
    END LOOP;
END
$$;
ANALYZE;
-- This commit must write something, so that it waits for the asynchronous commits of the script.
SELECT pg_logical_emit_message(true, 'alluvium', 'masked');
