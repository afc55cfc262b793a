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
        FROM pg_type WHERE oid >= 16384 AND (typtype IN ('d', 'e', 'r') OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c'))
    -- The owners of the following objects can drop them, and with them the columns, indexes and views that use them.
    UNION ALL SELECT 'pg_operator'::regclass::oid, oid, oprnamespace,
        format('OPERATOR %s(%s, %s)', oprname, oprleft::regtype, oprright::regtype), oprowner, NULL
        FROM pg_operator WHERE oid >= 16384 AND oprresult <> 0
    UNION ALL SELECT 'pg_collation'::regclass::oid, oid, collnamespace, 'COLLATION ' || collname, collowner, NULL
        FROM pg_collation WHERE oid >= 16384
    UNION ALL SELECT 'pg_ts_config'::regclass::oid, oid, cfgnamespace, 'TEXT SEARCH CONFIGURATION ' || cfgname, cfgowner, NULL
        FROM pg_ts_config WHERE oid >= 16384
    UNION ALL SELECT 'pg_ts_dict'::regclass::oid, oid, dictnamespace, 'TEXT SEARCH DICTIONARY ' || dictname, dictowner, NULL
        FROM pg_ts_dict WHERE oid >= 16384
    -- Default privileges that hold in all schemas have the schema 0.
    UNION ALL SELECT 'pg_default_acl'::regclass::oid, oid, defaclnamespace,
        format('each future %s of %s', CASE defaclobjtype WHEN 'r' THEN 'TABLE' WHEN 'S' THEN 'SEQUENCE' WHEN 'f' THEN 'ROUTINE'
            WHEN 'T' THEN 'TYPE' WHEN 'n' THEN 'SCHEMA' ELSE 'LARGE OBJECT' END, pg_get_userbyid(defaclrole)), NULL, defaclacl
        FROM pg_default_acl),
own AS (SELECT * FROM objects WHERE (class, object) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')),
facts (schema, label, relation, role) AS (
    SELECT schema, label, 'belongs to', owner FROM own WHERE owner IS NOT NULL
    UNION ALL SELECT schema, label, format('grants %s%s to', privilege_type, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), grantee
        FROM own, aclexplode(acl) WHERE privilege_type <> 'MAINTAIN'
    UNION ALL SELECT relnamespace, format('POLICY %s on %s', polname, relname), 'applies to', role
        FROM pg_policy JOIN pg_class c ON c.oid = polrelid, unnest(polroles) role)
SELECT coalesce(nspname, ''),
    concat_ws(' ', 'in schema ' || nspname || ',', label, relation, CASE role WHEN 0 THEN 'PUBLIC' ELSE pg_get_userbyid(role) END)
FROM facts LEFT JOIN pg_namespace n ON n.oid = schema
WHERE schema = 0 OR nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'alluvium', 'alluvium_import')
