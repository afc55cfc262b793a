-- Memberships, and the properties of the database: label, statement, the statement that undoes it, the role that must be an imported
-- one for it to apply, and up to two roles that it is about. The caller defines `target`, with the name of the new database.
WITH db AS (SELECT d.*, target.name FROM pg_database d, target WHERE datname = current_database()),
-- Without the role of the way back.
grants AS (SELECT a.* FROM db, aclexplode(datacl) a WHERE grantee::regrole::text !~ '^alluvium_import_'),
settings AS (
    SELECT setdatabase, rolname, split_part(setting, '=', 1) AS key, substr(setting, strpos(setting, '=') + 1) AS value
    FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) setting
    WHERE setdatabase IN (0, (SELECT oid FROM db))
        -- This one belongs to the fence.
        AND NOT (setrole = 0 AND setting ~ '^default_transaction_read_only='))
SELECT format('MEMBERSHIP of %s in %s', member::regrole, roleid::regrole),
    format('GRANT %s TO %s', roleid::regrole, member::regrole) || coalesce(' WITH ' || nullif(concat_ws(', ',
        CASE WHEN admin_option THEN 'ADMIN OPTION' END,
        CASE WHEN (to_jsonb(m) -> 'inherit_option')::bool <> rolinherit THEN 'INHERIT ' || (NOT rolinherit) END,
        CASE WHEN NOT (to_jsonb(m) -> 'set_option')::bool THEN 'SET false' END), ''), ''),
    format('REVOKE %s FROM %s', roleid::regrole, member::regrole), NULL::name, rolname, pg_get_userbyid(roleid)
FROM pg_auth_members m JOIN pg_roles r ON r.oid = member WHERE rolname !~ '^(pg|alluvium_import)_'
UNION ALL SELECT 'OWNER of the database', format('ALTER DATABASE %I OWNER TO %s', name, datdba::regrole), '',
    NULL, pg_get_userbyid(datdba), NULL FROM db
UNION ALL SELECT 'CONNECTION LIMIT of the database', format('ALTER DATABASE %I CONNECTION LIMIT %s', name, datconnlimit), '',
    NULL, NULL, NULL FROM db
UNION ALL SELECT 'COMMENT on the database', format('COMMENT ON DATABASE %I IS %L', name, shobj_description(oid, 'pg_database')), '',
    NULL, NULL, NULL FROM db
UNION ALL SELECT 'ACL of the database', concat(format('REVOKE ALL ON DATABASE %I FROM PUBLIC', name), (
        SELECT string_agg(format('; GRANT %s ON DATABASE %I TO %s%s', privilege_type, name,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), '')
        FROM grants)), (
        SELECT coalesce(string_agg(format('REVOKE ALL ON DATABASE %I FROM %s CASCADE', name, grantee::regrole), '; '), '')
        FROM grants WHERE grantee <> 0), NULL, NULL, NULL
    FROM db WHERE datacl IS NOT NULL
-- This was the default up to version 14, whose pg_dump omits it.
UNION ALL SELECT 'ACL of the schema public', 'GRANT CREATE ON SCHEMA public TO PUBLIC', 'REVOKE CREATE ON SCHEMA public FROM PUBLIC',
    NULL, NULL, NULL FROM pg_namespace WHERE nspname = 'public' AND has_schema_privilege('public', oid, 'CREATE')
UNION ALL (SELECT format('SETTING %s of %s', key, subject),
        format('ALTER %s SET %I TO %s', subject, key,
            -- A single literal would be taken for the name of one schema.
            CASE key WHEN 'search_path' THEN (
                SELECT coalesce(string_agg(quote_literal(coalesce(replace(part[1], '""', '"'), lower(part[2]))), ', '), '''''')
                FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') part) ELSE quote_literal(value) END),
        format('ALTER %s RESET %I', subject, key), CASE setdatabase WHEN 0 THEN rolname END, rolname, NULL
    FROM settings, db, LATERAL (SELECT CASE WHEN rolname IS NULL THEN format('DATABASE %I', name)
        WHEN setdatabase = 0 THEN format('ROLE %I', rolname) ELSE format('ROLE %I IN DATABASE %I', rolname, name) END) s (subject)
    ORDER BY setdatabase)
