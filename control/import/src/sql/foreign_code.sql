-- The roles whose code the target would run for imported rows with the rights of another role: author, that other role, and one object.
-- Rows are written, indexed and analyzed as the owner of their table, and a materialized view is computed as its owner.
WITH RECURSIVE
-- The objects that are code. A table counts too, because its policies, defaults and constraints are code of its owner.
code (class, object, name, author) AS MATERIALIZED (
    SELECT 'pg_proc'::regclass::oid, oid, proname, proowner FROM pg_proc WHERE oid >= 16384
    UNION ALL SELECT 'pg_operator'::regclass::oid, oid, oprname, oprowner FROM pg_operator WHERE oid >= 16384
    UNION ALL SELECT 'pg_class'::regclass::oid, oid, relname, relowner FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v')
    UNION ALL SELECT 'pg_type'::regclass::oid, oid, typname, typowner FROM pg_type
        WHERE oid >= 16384 AND (typdefault IS NOT NULL OR oid IN (SELECT contypid FROM pg_constraint WHERE contype = 'c'))),
-- A body that is a string records no dependencies. It is taken to use every object whose name occurs in it.
bodies (routine, body) AS MATERIALIZED (
    SELECT p.oid, lower(prosrc) FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE p.oid >= 16384 AND lanname IN ('sql', 'plpgsql')),
names (class, object, name, first_word) AS MATERIALIZED (
    SELECT class, object, lower(name), substring(lower(name) FROM '\w+') FROM (
        SELECT class, object, name FROM code
        UNION SELECT 'pg_type'::regclass::oid, oid, typname FROM pg_type WHERE oid >= 16384) named),
-- The parts of a table that no imported row uses. The statements of a routine do, and the query of a view uses the policies.
unused (class, object) AS MATERIALIZED (
    SELECT 'pg_trigger'::regclass::oid, oid FROM pg_trigger
    UNION ALL SELECT 'pg_constraint'::regclass::oid, oid FROM pg_constraint WHERE contype IN ('f', 't')
    UNION ALL SELECT 'pg_attrdef'::regclass::oid, d.oid FROM pg_attrdef d
        JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE attgenerated = ''
    UNION ALL SELECT 'pg_policy'::regclass::oid, p.oid FROM pg_policy p JOIN pg_class c ON c.oid = polrelid WHERE NOT relforcerowsecurity),
links (class, object, next_class, next_object, needs_routine) AS MATERIALIZED (
    SELECT classid, objid, refclassid, refobjid, false FROM pg_depend WHERE deptype <> 'e'
    -- From a whole to its parts, such as constraints and indexes, and from a type to its casts.
    UNION SELECT refclassid, refobjid, classid, objid, unused.object IS NOT NULL
        FROM pg_depend LEFT JOIN unused ON class = classid AND object = objid
        WHERE deptype IN ('a', 'i') OR classid = 'pg_cast'::regclass AND refclassid = 'pg_type'::regclass
    UNION SELECT 'pg_proc'::regclass::oid, routine, class, object, false
        FROM bodies, regexp_split_to_table(body, '\W+') word, names WHERE word = first_word
    UNION SELECT 'pg_proc'::regclass::oid, routine, class, object, false
        FROM bodies, names WHERE first_word IS NULL AND strpos(body, name) > 0
    -- IN, CASE, BETWEEN, LIKE and others apply an operator that they do not name.
    UNION SELECT 'pg_proc'::regclass::oid, routine, 'pg_operator'::regclass::oid, o.oid, false FROM bodies, pg_operator o
        WHERE o.oid >= 16384 AND oprname IN ('=', '<>', '<', '<=', '>', '>=', '~~', '!~~', '~~*', '!~~*', '~', '!~')),
reached (runner, class, object, is_in_routine, is_in_query) AS (
    SELECT relowner, 'pg_class'::regclass::oid, oid, false, false FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'm')
    UNION SELECT runner, next_class, next_object, is_in_routine OR class = 'pg_proc'::regclass, is_in_query OR class = 'pg_rewrite'::regclass
        FROM reached JOIN links USING (class, object)
        WHERE is_in_routine OR NOT needs_routine OR is_in_query AND next_class = 'pg_policy'::regclass)
SELECT pg_get_userbyid(author), pg_get_userbyid(runner), min(pg_describe_object(class, object, 0) COLLATE "C")
FROM reached JOIN code USING (class, object)
WHERE NOT pg_has_role(author, runner, 'SET')
GROUP BY 1, 2 ORDER BY 1, 2
