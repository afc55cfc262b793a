-- The valid CHECK constraints of the target: label, owner, whether it calls a routine, a table that it applies to, the statements that
-- mark it NOT VALID, and the statement that validates it.
, checks AS (
    SELECT oid, conname, conrelid, contypid, oid IN (
        SELECT objid FROM pg_depend WHERE classid = 'pg_constraint'::regclass AND refclassid = 'pg_proc'::regclass) AS calls_routine
    FROM pg_constraint WHERE contype = 'c' AND convalidated AND oid >= 16384),
-- A constraint of a parent is valid only if those that are inherited from it are.
lineages AS (
    WITH RECURSIVE up (origin, oid, conname, conrelid) AS (
        SELECT oid, oid, conname, conrelid FROM checks
        UNION SELECT origin, k.oid, k.conname, k.conrelid FROM up JOIN pg_inherits ON inhrelid = up.conrelid
            JOIN pg_constraint k ON k.conrelid = inhparent AND k.conname = up.conname AND NOT connoinherit)
    SELECT origin, string_agg(oid::text, ', ') AS oids FROM up GROUP BY 1),
column_types AS (
    WITH RECURSIVE down (name, type) AS (
        SELECT name, atttypid FROM relations r JOIN pg_attribute ON attrelid = r.oid WHERE relkind = 'r' AND atttypid >= 16384
        UNION SELECT name, typbasetype FROM down JOIN pg_type t ON t.oid = type)
    TABLE down)
SELECT format('CONSTRAINT %I of %s', conname, conrelid::regclass), pg_get_userbyid(relowner), calls_routine, name,
    format('UPDATE pg_catalog.pg_constraint SET convalidated = false WHERE oid IN (%s)', oids),
    format('ALTER TABLE %s VALIDATE CONSTRAINT %I', name, conname)
FROM checks k JOIN relations r ON r.oid = conrelid AND relkind = 'r' JOIN lineages ON origin = k.oid
UNION ALL SELECT format('CONSTRAINT %I of DOMAIN %s', conname, contypid::regtype), pg_get_userbyid(typowner), calls_routine, name,
    format('ALTER DOMAIN %1$s DROP CONSTRAINT %2$I; ALTER DOMAIN %1$s ADD CONSTRAINT %2$I %3$s NOT VALID;
        COMMENT ON CONSTRAINT %2$I ON DOMAIN %1$s IS %4$L',
        contypid::regtype, conname, pg_get_constraintdef(k.oid), obj_description(k.oid, 'pg_constraint')),
    format('ALTER DOMAIN %s VALIDATE CONSTRAINT %I', contypid::regtype, conname)
FROM checks k JOIN pg_type t ON t.oid = contypid JOIN column_types ON type = contypid
