-- The source's tables: name, obstacle to streaming, replica identity if it is missing, whether a foreign key refers to it, rows, bytes.
SELECT r.name,
    CASE WHEN r.relpersistence = 'u' THEN 'is unlogged'
        WHEN r.oid IN (SELECT unnest(extconfig) FROM pg_extension) THEN 'belongs to an extension'
        WHEN NOT pg_has_role(r.relowner, 'USAGE') THEN 'belongs to a role that the importing role does not inherit'
        WHEN EXISTS (
            SELECT FROM pg_attribute a WHERE a.attrelid = r.oid AND a.attgenerated <> '' AND NOT a.attisdropped
                -- From PostgreSQL 18 on, a published table with such a column cannot be updated under the identity FULL.
                AND coalesce(a.attnum = ANY (i.indkey), current_setting('server_version_num')::int >= 180000 AND version() !~ 'Alluvium'))
        THEN 'would have a generated column in its replica identity' END,
    CASE WHEN i.indrelid IS NOT NULL OR r.relreplident = 'f' THEN NULL WHEN r.relreplident = 'd' THEN 'DEFAULT' ELSE 'NOTHING' END,
    r.oid IN (SELECT k.confrelid FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid WHERE c.relpersistence = 'p'),
    (SELECT greatest(reltuples::int8, pg_stat_get_live_tuples(oid)) FROM pg_class WHERE oid = r.oid),
    coalesce(pg_table_size(r.oid), 0)
FROM relations r
LEFT JOIN pg_index i ON i.indrelid = r.oid AND i.indisvalid AND i.indimmediate
    AND CASE r.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
WHERE r.relkind = 'r' ORDER BY 1
