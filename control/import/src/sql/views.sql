-- The materialized views, each after those that it reads: quoted name, unquoted name, schema, whether it is populated, and the number of
-- its file if each refresh changes that. A concurrent refresh, which needs a unique index, keeps the file, and so does Alluvium.
WITH RECURSIVE reads (view, relation) AS (
    SELECT oid, oid FROM pg_class WHERE relkind = 'm'
    UNION SELECT view, refobjid FROM reads JOIN pg_rewrite r ON ev_class = relation
        JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid AND refclassid = 'pg_class'::regclass)
SELECT '"' || replace(nspname, '"', '""') || '"."' || replace(relname, '"', '""') || '"', nspname || '.' || relname, nspname, relispopulated,
    CASE WHEN c.oid NOT IN (SELECT indrelid FROM pg_index WHERE indisunique) AND version() !~ 'Alluvium' THEN relfilenode END
FROM (SELECT view, count(*) FROM reads GROUP BY view) v JOIN pg_class c ON c.oid = view JOIN pg_namespace n ON n.oid = relnamespace
ORDER BY count, c.oid
