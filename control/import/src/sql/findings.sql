-- The findings that the source's catalogs give: level, object and message. The caller defines `imported`, as the
-- part of `relations` that is not left out.
SELECT 'error', 'wal_level', 'must be logical; changing it needs a restart' WHERE current_setting('wal_level') <> 'logical'
UNION ALL SELECT 'error', 'source', 'is a standby; name its primary' WHERE pg_is_in_recovery()
UNION ALL SELECT 'error', 'source', 'has the schema alluvium_import of another import; abort that one first'
    FROM pg_namespace WHERE nspname = 'alluvium_import'
UNION ALL SELECT 'error', 'DATABASE ' || datname, 'must be owned by the importing role, or by a role that it inherits'
    FROM pg_database WHERE datname = current_database() AND NOT pg_has_role(datdba, 'USAGE')
UNION ALL SELECT 'error', 'DATABASE ' || current_database(), 'must grant TEMPORARY to the importing role'
    WHERE NOT has_database_privilege(current_database(), 'TEMPORARY')
UNION ALL SELECT 'error', 'default_transaction_read_only', 'is set for the database, and the cutover would overwrite it; reset it'
    FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
    WHERE datname = current_database() AND setrole = 0 AND setting ~ '^default_transaction_read_only='
UNION ALL SELECT 'error', name, format('must be readable by the importing role%s; grant that, or leave it out with --skip %L',
        CASE WHEN r.relkind <> 'S' THEN ', which also needs UPDATE to lock it' END,
        CASE r.relkind WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || nspname || '.' || relname)
    FROM imported r JOIN pg_class c ON c.oid = r.oid JOIN pg_namespace n ON n.oid = r.relnamespace
    WHERE NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(r.oid, 'SELECT')
        AND (r.relkind = 'S' OR has_table_privilege(r.oid, 'UPDATE, DELETE, TRUNCATE')))
UNION ALL SELECT 'error', name, 'has policies that may hide rows; give the importing role BYPASSRLS'
    FROM imported WHERE row_security_active(oid)
UNION ALL SELECT 'error', format('TRIGGER %s %s', tgrelid::regclass, tgname),
        'is enabled as ALWAYS or REPLICA, and would fire for replicated rows; use ENABLE TRIGGER or DISABLE TRIGGER'
    FROM pg_trigger WHERE tgenabled IN ('A', 'R') AND tgname <> 'alluvium_fence'
        AND tgrelid NOT IN (SELECT oid FROM relations EXCEPT SELECT oid FROM imported)
UNION ALL SELECT 'warning', 'prepared transaction ' || gid, 'delays the copy and prevents a cutover until it ends'
    FROM pg_prepared_xacts
UNION ALL SELECT 'warning', 'max_prepared_transactions', 'is set, but Alluvium has no PREPARE TRANSACTION'
    WHERE current_setting('max_prepared_transactions') <> '0'
UNION ALL SELECT 'warning', 'max_slot_wal_keep_size', 'is set; the import must begin again if the source writes more during the copy'
    WHERE current_setting('max_slot_wal_keep_size') <> '-1'
UNION ALL SELECT 'warning', 'encoding ' || getdatabaseencoding(), 'becomes UTF8; a value that cannot be converted stops the import'
    WHERE getdatabaseencoding() <> 'UTF8'
UNION ALL SELECT 'warning', 'TABLESPACE ' || spcname, 'is replaced by the default tablespace'
    FROM pg_tablespace WHERE spcname !~ '^pg_' AND oid IN (SELECT reltablespace FROM pg_class)
UNION ALL SELECT 'error', 'EVENT TRIGGER ' || evtname,
    'fires on login, and its writes would refuse every login to a read-only side; disable it until the import has finished'
    FROM pg_event_trigger WHERE evtevent = 'login' AND evtenabled <> 'D'
UNION ALL SELECT 'warning', 'PUBLICATION ' || pubname, 'is not imported' FROM pg_publication
UNION ALL SELECT 'warning', 'SUBSCRIPTION ' || subname, 'is not imported, and must be disabled before the cutover'
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()
UNION ALL SELECT 'warning', 'slot ' || slot_name, 'is not imported' FROM pg_replication_slots WHERE database = current_database()
UNION ALL SELECT 'unsupported', 'cron.job', 'cannot be read in full; give the importing role BYPASSRLS, and USAGE on the schema'
    FROM pg_extension, pg_class c WHERE extname = 'pg_cron' AND c.oid = ANY (extconfig) AND relname = 'job'
        AND (row_security_active(c.oid) OR NOT has_schema_privilege(relnamespace, 'USAGE'))
UNION ALL SELECT 'warning', 'postgis', 'has only the most used functions in Alluvium, and its own built-in rows of spatial_ref_sys'
    FROM pg_extension WHERE extname = 'postgis'
UNION ALL SELECT 'warning', 'pg_cron', 'is imported without its history, its time zone and the jobs that run in other databases'
    FROM pg_extension WHERE extname = 'pg_cron'
UNION ALL SELECT 'warning', 'pg_cron', format('keeps its jobs in database %s, so they are not imported', setting)
    FROM pg_settings WHERE name = 'cron.database_name' AND setting <> current_database()
UNION ALL SELECT 'warning', 'FUNCTION ' || p.oid::regprocedure,
        'runs for imported rows with an empty search_path; if it has unqualified names, use ALTER FUNCTION ... SET search_path'
    FROM pg_proc p JOIN pg_language l ON l.oid = prolang
    WHERE lanname IN ('sql', 'plpgsql') AND prosqlbody IS NULL AND coalesce(proconfig::text, '') !~ 'search_path=' AND p.oid IN (
        SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND (
            classid IN ('pg_constraint'::regclass, 'pg_class'::regclass) OR classid = 'pg_attrdef'::regclass AND objid IN (
                SELECT d.oid FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE attgenerated <> '')))
UNION ALL SELECT 'warning', 'DOMAIN ' || contypid::regtype,
        'has a NOT VALID constraint; during reverse replication, an update that keeps a value that breaks it is refused'
    FROM pg_constraint WHERE contypid <> 0 AND NOT convalidated
UNION ALL SELECT 'warning', 'locale', format(
        '%s of the C library is imitated with ICU, which sorts some symbols and scripts in another order', datcollate)
    FROM pg_database d WHERE datname = current_database() AND coalesce(to_jsonb(d) ->> 'datlocprovider', 'c') = 'c'
        AND datcollate !~* '^(C|POSIX)(\.|$)'
UNION ALL SELECT 'warning', 'EXTENSION citext', 'is refused under the locale C: create the target''s database with C.UTF-8, and add --skip locale'
    FROM pg_database d, pg_extension WHERE datname = current_database() AND extname = 'citext'
        AND coalesce(to_jsonb(d) ->> 'datlocprovider', 'c') = 'c' AND datctype IN ('C', 'POSIX')
UNION ALL SELECT 'warning', name, format(
        'stores text search vectors in %I; a few words have other stems in PostgreSQL 18 than at the source, so compute them anew after the cutover', attname)
    FROM imported JOIN pg_attribute ON attrelid = oid WHERE atttypid = 'tsvector'::regtype AND NOT attisdropped AND attinhcount = 0
        AND ts_lexize('pg_catalog.english_stem', 'added') = '{ad}'
UNION ALL SELECT 'warning', label, 'relies on the order of ctid, which in Alluvium is not the order in which rows were written'
    FROM (SELECT 'FUNCTION ' || oid::regprocedure, prosrc FROM pg_proc WHERE oid >= 16384 AND prosrc ~* 'ctid'
        UNION ALL SELECT 'VIEW ' || oid::regclass, pg_get_viewdef(oid) FROM pg_class WHERE relkind IN ('v', 'm')
            AND oid IN (SELECT ev_class FROM pg_rewrite r JOIN pg_depend ON objid = r.oid WHERE refobjsubid = -1)) code (label, text)
    WHERE text ~* '\m(min|max)\s*\([\w."\s]*\mctid\M|\mctid\s*([<>](?!>)|between\M)|\morder\s+by\s[\w.",\s]*\mctid\M'
UNION ALL SELECT 'warning', 'reverse replication', 'needs a role that may create a subscription at the source'
    WHERE current_setting('is_superuser') = 'off'
        AND NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'pg_create_subscription' AND pg_has_role(oid, 'USAGE'))
UNION ALL SELECT 'warning', 'reverse replication', 'while it exists, Alluvium refuses ' || CASE
        WHEN encoding = 'SQL_ASCII' THEN 'a text with more bytes than its varchar(n) or char(n) allows, as the source does'
        WHEN encoding IN ('EUC_TW', 'EUC_JIS_2004') THEN 'all characters but ASCII, because it cannot convert them to ' || encoding
        ELSE format('the characters that %s lacks, as the source does', encoding) END
    FROM getdatabaseencoding() encoding WHERE encoding <> 'UTF8'
UNION ALL SELECT 'warning', 'reverse replication', format(
        'while it exists, Alluvium refuses entries of more than 2704 bytes in B-trees such as %s, as the source does', min(c.oid::regclass::text))
    FROM pg_index JOIN relations r ON r.oid = indrelid JOIN pg_class c ON c.oid = indexrelid JOIN pg_am m ON m.oid = relam
    JOIN pg_attribute ON attrelid = c.oid WHERE amname = 'btree' AND attlen < 0 AND atttypmod NOT BETWEEN 0 AND 600 AND attstorage <> 'm'
    HAVING count(*) > 0
-- Built-in functions have no dependencies, so they are found in the stored tree.
UNION ALL SELECT 'warning', format('CONSTRAINT %I of %s', conname, coalesce(nullif(conrelid, 0)::regclass::text, 'DOMAIN ' || contypid::regtype)),
        'is not immutable; reverse replication stops if a row no longer meets it when the source applies that row'
    FROM pg_constraint WHERE contype = 'c' AND oid >= 16384 AND coninhcount = 0 AND (conbin::text ~ 'SQLVALUEFUNCTION' OR EXISTS (
        SELECT FROM regexp_matches(conbin::text, ' :funcid (\d+)', 'g') call JOIN pg_proc p ON p.oid = call[1]::oid WHERE provolatile <> 'i'))
