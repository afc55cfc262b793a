-- The tables and sequences of the application. They include those of extensions whose contents a dump would have.
-- The jobs of pg_cron are copied in another way, and the spatial reference systems of PostGIS are built into Alluvium.
SELECT c.oid, c.relkind, c.relpersistence, c.relreplident, c.relowner, c.relnamespace,
    -- Quoted in any case, since the two servers have different keywords.
    '"' || replace(n.nspname, '"', '""') || '"."' || replace(c.relname, '"', '""') || '"' AS name
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'S') AND n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', 'alluvium_import')
    AND (c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')
        OR c.oid IN (SELECT unnest(extconfig) FROM pg_extension WHERE extname NOT IN ('pg_cron', 'postgis')))
    AND NOT (n.nspname = 'alluvium' AND c.relname IN ('ddl', 'keyless'))
