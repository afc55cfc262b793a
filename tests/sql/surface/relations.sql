-- The system relations of a server, in the format of sql/catalog/relations/postgresql.txt.
SELECT concat_ws(' ',
        CASE c.relkind WHEN 'r' THEN 'table' ELSE 'view' END,
        n.nspname || '.' || c.relname,
        -- The OIDs of information_schema depend on the machine's locales, and those of an extension on the database's history.
        CASE WHEN n.nspname = 'information_schema' THEN 13348 + c.oid::int8 - min(c.oid::int8) OVER (PARTITION BY n.nspname)
             WHEN c.oid >= 16384 THEN 12800 + row_number() OVER (PARTITION BY c.oid >= 16384 ORDER BY c.relname)
             ELSE c.oid::int8 END,
        CASE WHEN has_table_privilege('public', c.oid, 'SELECT') THEN 'public'
             WHEN has_table_privilege('pg_read_all_stats', c.oid, 'SELECT') THEN 'monitors'
             ELSE 'private' END,
        CASE WHEN c.relisshared THEN 'shared' END)
    || (SELECT string_agg(E'\n    ' || attname || ' ' || regexp_replace(typname, '^_(.*)', '\1[]')
                || CASE WHEN attnotnull THEN ' not null' ELSE '' END
                || CASE WHEN attnum = ANY (k.conkey) THEN ' key' ELSE '' END, '' ORDER BY attnum)
        FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = c.oid AND attnum > 0)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    LEFT JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p'
WHERE c.relkind IN ('r', 'v') AND n.nspname IN ('pg_catalog', 'information_schema')
ORDER BY n.nspname DESC, c.relkind, c.relname
