-- Facts about the objects of the application, one in each row, in a form that is the same on all servers: the schema, and a sentence.
-- Each object has an owner, so a missing object shows too. MAINTAIN is left out, because older versions lack it.
WITH objects (class, object, schema, label, owner, acl) AS (
    SELECT 'pg_namespace'::regclass::oid, oid, oid, 'SCHEMA ' || nspname, nspowner, coalesce(nspacl, acldefault('n', nspowner))
        FROM pg_namespace
    UNION ALL SELECT 'pg_class'::regclass::oid, oid, relnamespace,
        CASE relkind WHEN 'S' THEN 'SEQUENCE ' WHEN 'v' THEN 'VIEW ' WHEN 'm' THEN 'MATERIALIZED VIEW ' ELSE 'TABLE ' END || relname, relowner,
        coalesce(relacl, CASE relkind WHEN 'S' THEN acldefault('s', relowner) ELSE acldefault('r', relowner) END)
        FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm', 'S')
    UNION ALL SELECT 'pg_class'::regclass::oid, c.oid, relnamespace, format('COLUMN %s.%s', relname, attname), NULL, attacl
        FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE c.oid >= 16384 AND attacl IS NOT NULL AND NOT attisdropped
    UNION ALL SELECT 'pg_proc'::regclass::oid, oid, pronamespace, format('ROUTINE %s(%s)', proname, oidvectortypes(proargtypes)), proowner,
        coalesce(proacl, acldefault('f', proowner))
        -- The constructors of a range type have no owner of their own.
        FROM pg_proc WHERE oid >= 16384 AND NOT (prorettype, proname) IN (SELECT oid, typname FROM pg_type WHERE typtype IN ('r', 'm'))
    UNION ALL SELECT 'pg_type'::regclass::oid, oid, typnamespace, 'TYPE ' || typname, typowner, coalesce(typacl, acldefault('T', typowner))
        FROM pg_type WHERE oid >= 16384 AND (typtype IN ('d', 'e', 'r') OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c'))),
own AS (SELECT * FROM objects WHERE (class, object) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')),
facts (schema, label, relation, role) AS (
    SELECT schema, label, 'belongs to', owner FROM own WHERE owner IS NOT NULL
    UNION ALL SELECT schema, label, format('grants %s%s to', privilege_type, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), grantee
        FROM own, aclexplode(acl) WHERE privilege_type <> 'MAINTAIN'
    UNION ALL SELECT relnamespace, format('POLICY %s on %s', polname, relname), 'applies to', role
        FROM pg_policy JOIN pg_class c ON c.oid = polrelid, unnest(polroles) role)
SELECT nspname, format('in schema %s, %s %s %s', nspname, label, relation, CASE role WHEN 0 THEN 'PUBLIC' ELSE pg_get_userbyid(role) END)
FROM facts JOIN pg_namespace n ON n.oid = schema
WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'alluvium', 'alluvium_import')
