-- The findings that Alluvium's catalogs give for an export: level, object and message.
-- The caller defines `skipped`, with the arrays `labels` and `schemas`.
SELECT 'error', 'source', 'is a replica; name its primary' WHERE pg_is_in_recovery()
UNION ALL SELECT 'error', 'source', 'has the schema alluvium_import of an import or another export; end that one first'
    FROM pg_namespace WHERE nspname = 'alluvium_import'
UNION ALL SELECT 'error', 'default_transaction_read_only', 'is set for the database, and the cutover would overwrite it; reset it'
    FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
    WHERE datname = current_database() AND setrole = 0 AND setting ~ '^default_transaction_read_only='
UNION ALL SELECT 'error', format('TRIGGER %s %s', tgrelid::regclass, tgname),
        'is enabled as ALWAYS or REPLICA, and would fire for replicated rows; use ENABLE TRIGGER or DISABLE TRIGGER'
    FROM pg_trigger WHERE tgenabled IN ('A', 'R') AND tgname <> 'alluvium_fence'
UNION ALL SELECT 'error', 'EVENT TRIGGER ' || evtname,
    'fires on login, and its writes would refuse every login to a read-only side; disable it until the export has finished'
    FROM pg_event_trigger WHERE evtevent = 'login' AND evtenabled <> 'D'
UNION ALL SELECT 'warning', 'PUBLICATION ' || pubname, 'is not exported' FROM pg_publication
UNION ALL SELECT 'warning', 'SUBSCRIPTION ' || subname, 'is not exported, and must be disabled before the cutover'
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()
UNION ALL SELECT 'warning', 'slot ' || slot_name, 'is not exported' FROM pg_replication_slots WHERE database = current_database()
UNION ALL SELECT 'unsupported', label,
        'has a word list that the target keeps only as a comment, so searches will differ until you install the list there as a file'
    FROM pg_description JOIN pg_ts_dict d ON d.oid = objoid JOIN pg_namespace n ON n.oid = dictnamespace,
        format('TEXT SEARCH DICTIONARY %s.%s', nspname, dictname) label, skipped
    WHERE classoid = 'pg_ts_dict'::regclass AND description LIKE '%alluvium_options: {%'
        AND label <> ALL (labels) AND nspname::text <> ALL (schemas)
UNION ALL SELECT 'warning', 'pg_cron', 'has jobs that are not exported; they stop at the cutover'
    FROM pg_extension WHERE extname = 'pg_cron'
