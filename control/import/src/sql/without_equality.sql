-- The tables whose rows PostgreSQL's subscriber would have to find by comparing all columns, although one has no equality.
SELECT name FROM relations r
WHERE relkind = 'r' AND oid NOT IN (SELECT indrelid FROM pg_index WHERE (indisprimary OR indisreplident) AND indimmediate) AND oid IN (
    WITH RECURSIVE parts (relation, type) AS (
        SELECT oid, reltype FROM pg_class WHERE oid IN (SELECT oid FROM relations)
        UNION SELECT relation, part FROM parts JOIN pg_type t ON t.oid = type, LATERAL (
            SELECT typbasetype UNION ALL SELECT typelem WHERE typcategory = 'A'
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) inner_types (part))
    SELECT relation FROM parts JOIN pg_type t ON t.oid = type
    WHERE typtype = 'b' AND typcategory <> 'A' AND NOT EXISTS (
        SELECT FROM pg_opclass JOIN pg_am m ON m.oid = opcmethod
        WHERE opcdefault AND amname IN ('btree', 'hash') AND (opcintype = type OR opcintype IN (
            SELECT casttarget FROM pg_cast WHERE castsource = type AND castmethod = 'b' AND castcontext = 'i'))))
