-- The tables and sequences that the user leaves out: label, unquoted name, quoted name, the label of the cause, and the rows of a table.
-- The caller defines `options`, with the arrays `labels` and `schemas`.
WITH RECURSIVE candidates AS (
    SELECT c.oid, c.relkind, c.reltuples, nspname, nspname || '.' || relname AS plain_name,
        CASE c.relkind WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || nspname || '.' || relname AS label,
        '"' || replace(nspname, '"', '""') || '"."' || replace(relname, '"', '""') || '"' AS name
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r', 'p', 'S') AND nspname !~ '^pg_'),
-- A table takes its partitions and its own sequences with it.
parts (whole, part) AS (
    SELECT inhparent, inhrelid FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE relispartition
    UNION SELECT refobjid, objid FROM pg_depend JOIN pg_class c ON c.oid = objid
    WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i') AND relkind = 'S'),
named (oid, cause) AS (
    SELECT oid, label FROM candidates, options WHERE label = ANY (labels)
    UNION SELECT part, cause FROM named JOIN parts ON whole = oid)
SELECT label, plain_name, name, coalesce((SELECT min(cause) FROM named WHERE named.oid = c.oid), 'SCHEMA ' || nspname),
    CASE relkind WHEN 'r' THEN greatest(reltuples::int8, 0) END
FROM candidates c, options WHERE nspname::text = ANY (schemas) OR c.oid IN (SELECT oid FROM named)
