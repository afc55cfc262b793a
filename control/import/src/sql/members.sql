-- The tables, routines and types of the extensions: the extension's label, the unquoted name with and without its schema, whether it is
-- a table that takes space, whether it is a table whose rows a dump lacks, and whether it is a table whose rows a dump has.
-- The jobs of pg_cron are copied in another way.
SELECT 'EXTENSION ' || extname, nspname || '.' || name, name,
    CASE WHEN is_table THEN pg_relation_size(objid) > 0 ELSE false END,
    is_table AND objid <> ALL (coalesce(extconfig, '{}')) AND extname <> 'pg_cron',
    is_table AND objid = ANY (coalesce(extconfig, '{}'))
FROM pg_extension e
JOIN pg_depend ON refclassid = 'pg_extension'::regclass AND refobjid = e.oid AND deptype = 'e'
JOIN (SELECT 'pg_class'::regclass::oid, oid, relnamespace, relname, relkind = 'r' FROM pg_class
    UNION ALL SELECT 'pg_proc'::regclass::oid, oid, pronamespace, proname, false FROM pg_proc
    UNION ALL SELECT 'pg_type'::regclass::oid, oid, typnamespace, typname, false FROM pg_type
) members (class, object, schema, name, is_table) ON class = classid AND object = objid
JOIN pg_namespace n ON n.oid = schema
