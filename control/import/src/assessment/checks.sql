-- The valid CHECK constraints of the target: label, owner, whether it calls a routine, a table that it applies to, the statements that
-- mark it NOT VALID, the statement that validates it, and for a domain the body of a block that tests its values in one place of that table.
, checks AS (
    SELECT oid, conname, conrelid, contypid, pg_get_expr(conbin, conrelid) AS condition, oid IN (
        SELECT objid FROM pg_depend WHERE classid = 'pg_constraint'::regclass AND refclassid = 'pg_proc'::regclass) AS calls_routine
    FROM pg_constraint WHERE contype = 'c' AND convalidated AND oid >= 16384),
-- A constraint of a parent is valid only if those that are inherited from it are.
lineages AS (
    WITH RECURSIVE up (origin, oid, conname, conrelid) AS (
        SELECT oid, oid, conname, conrelid FROM checks
        UNION SELECT origin, k.oid, k.conname, k.conrelid FROM up JOIN pg_inherits ON inhrelid = up.conrelid
            JOIN pg_constraint k ON k.conrelid = inhparent AND k.conname = up.conname AND NOT connoinherit)
    SELECT origin, string_agg(oid::text, ', ') AS oids FROM up GROUP BY 1),
-- The types that a type contains, each with the expression that takes them out of a value `v`.
parts (whole, part, step) AS MATERIALIZED (
    SELECT oid, typbasetype, 'v::' || format_type(typbasetype, -1) FROM pg_type WHERE typbasetype >= 16384
    UNION ALL SELECT oid, typelem, 'unnest(v)' FROM pg_type WHERE typelem >= 16384 AND typtype <> 'd'
    UNION ALL SELECT t.oid, atttypid, format('(v).%I', attname) FROM pg_type t JOIN pg_attribute ON attrelid = typrelid
        WHERE atttypid >= 16384 AND NOT attisdropped
    UNION ALL SELECT rngtypid, rngsubtype, 'unnest(array_remove(ARRAY[lower(v), upper(v)], NULL))' FROM pg_range WHERE rngsubtype >= 16384
    UNION ALL SELECT rngmultitypid, rngtypid, 'unnest(v)' FROM pg_range WHERE rngsubtype >= 16384),
-- The types in each table at any depth, each with a query for its values. A null has no parts, but is a value of its base domain.
column_types AS (
    WITH RECURSIVE down (name, type, query) AS (
        SELECT name, atttypid, format('SELECT %I AS v FROM ONLY %s', attname, name) COLLATE "C"
            FROM relations r JOIN pg_attribute ON attrelid = r.oid WHERE relkind = 'r' AND atttypid >= 16384 AND NOT attisdropped
        UNION SELECT name, part, format('SELECT %s AS v FROM (%s) q %s', step, query,
                CASE WHEN step !~ '^v::' THEN 'WHERE num_nulls(v) = 0' END) COLLATE "C"
            FROM down JOIN parts ON whole = type)
    TABLE down)
SELECT format('CONSTRAINT %I of %s', conname, conrelid::regclass), pg_get_userbyid(relowner), calls_routine, name,
    format('UPDATE pg_catalog.pg_constraint SET convalidated = false WHERE oid IN (%s)', oids),
    format('ALTER TABLE %s VALIDATE CONSTRAINT %I', name, conname), NULL
FROM checks k JOIN relations r ON r.oid = conrelid AND relkind = 'r' JOIN lineages ON origin = k.oid
UNION ALL SELECT format('CONSTRAINT %I of DOMAIN %s', conname, contypid::regtype), pg_get_userbyid(typowner), calls_routine, name,
    format('ALTER DOMAIN %1$s DROP CONSTRAINT %2$I; ALTER DOMAIN %1$s ADD CONSTRAINT %2$I %3$s NOT VALID;
        COMMENT ON CONSTRAINT %2$I ON DOMAIN %1$s IS %4$L',
        contypid::regtype, conname, pg_get_constraintdef(k.oid), obj_description(k.oid, 'pg_constraint')),
    format('ALTER DOMAIN %s VALIDATE CONSTRAINT %I', contypid::regtype, conname),
    format('BEGIN IF EXISTS (SELECT FROM (SELECT v::%s %s AS value FROM (%s) q) q WHERE NOT (%s))
        THEN RAISE check_violation USING MESSAGE = %L; END IF; END',
        format_type(typbasetype, -1), (SELECT format('COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation c WHERE c.oid = typcollation),
        query, condition, name || ' contains values that violate the constraint')
FROM checks k JOIN pg_type t ON t.oid = contypid JOIN column_types ON type = contypid
