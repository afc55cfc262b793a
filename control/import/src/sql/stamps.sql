-- For each table: its name, a text that changes whenever DDL may have changed its values, and the number of its file.
-- The caller replaces the words in braces. {version} is the transaction that last wrote a row of a catalog, where the server shows that.
WITH RECURSIVE relations AS ({relations}),
attributes AS MATERIALIZED (
    SELECT attrelid, attnum, atttypid, attgenerated, concat_ws(' ', attnum, attname, atttypid, atttypmod, {version}) AS fact
    FROM (SELECT oid FROM pg_class WHERE oid >= 16384 AND relkind NOT IN ('i', 'I', 'S', 't')) c, pg_attribute
    WHERE attrelid = c.oid AND attnum > 0),
types AS MATERIALIZED (SELECT oid, typrelid, typelem, typbasetype, {version}::text AS version FROM pg_type WHERE oid >= 16384),
parts (whole, part) AS MATERIALIZED (
    SELECT oid, greatest(typelem, typbasetype) FROM types
    UNION SELECT oid, atttypid FROM types JOIN attributes ON attrelid = typrelid
    UNION SELECT rngtypid, rngsubtype FROM pg_range
    UNION SELECT rngmultitypid, rngsubtype FROM pg_range),
-- A value also changes with the labels and the attributes of each type that it contains.
contained (relid, typid) AS (
    SELECT attrelid, atttypid FROM attributes WHERE atttypid >= 16384
    UNION SELECT relid, part FROM contained JOIN parts ON whole = typid WHERE part >= 16384),
labels AS (SELECT enumtypid, concat_ws(' ', oid, enumlabel, {version}) AS fact FROM pg_enum),
facts (relid, fact) AS (
    SELECT attrelid, fact FROM attributes
    -- The row type is renamed with its table. Unlike the row of pg_class, its row is not written by TRUNCATE or CREATE TRIGGER.
    UNION ALL SELECT typrelid, concat_ws(' ', oid, version) FROM types
    UNION ALL SELECT adrelid, concat_ws(' ', oid, adbin)
        FROM pg_attrdef JOIN attributes ON attrelid = adrelid AND attnum = adnum WHERE attgenerated <> ''
    UNION ALL SELECT relid, fact FROM contained JOIN labels ON enumtypid = typid
    UNION ALL SELECT relid, fact FROM contained JOIN types ON oid = typid JOIN attributes ON attrelid = typrelid
    -- A table that has left the publication for a while lacks the changes of that time.
    UNION ALL SELECT prrelid, m.oid::text FROM pg_publication_rel m JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '{stream}'
    {rewrites})
SELECT name, coalesce(string_agg(fact, ',' ORDER BY fact COLLATE "C"), ''), relfilenode
FROM relations r JOIN pg_class c ON c.oid = r.oid LEFT JOIN facts ON relid = r.oid
WHERE r.relkind = 'r' GROUP BY name, relfilenode
