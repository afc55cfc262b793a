-- Memberships, and the properties of the database: label, statement, the statement that undoes it, the name of a setting,
-- and up to two roles that it is about. The caller defines `target`, with the name of the new database, whether the memberships of
-- its server have grantors and the options INHERIT and SET, and the roles that its server had before the import.
WITH RECURSIVE db AS (SELECT d.*, target.name, target.foreign_roles FROM pg_database d, target WHERE datname = current_database()),
-- Without the role of the way back.
grants AS (SELECT a.* FROM db, aclexplode(datacl) a WHERE grantee::regrole::text !~ '^alluvium_import_'),
-- The last two options are NULL before version 16.
links AS (
    SELECT roleid, member, grantor, rolname, rolinherit, admin_option,
        (to_jsonb(m) -> 'inherit_option')::bool AS inherit_option, (to_jsonb(m) -> 'set_option')::bool AS set_option
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member WHERE rolname !~ '^(pg|alluvium_import)_'),
-- The chains of grantors that begin at the bootstrap superuser. The grantor of any other membership is not kept.
chains (roleid, admin, depth) AS (
    SELECT roleid, member, 1 FROM links, target WHERE has_options AND set_option IS NOT NULL AND admin_option AND grantor = 10
    UNION SELECT l.roleid, l.member, depth + 1 FROM chains c JOIN links l ON l.roleid = c.roleid AND l.grantor = c.admin
    WHERE admin_option AND depth < 100),
memberships AS (
    SELECT l.roleid, member, rolname, rolinherit, ' GRANTED BY ' || c.admin::regrole::text AS granted_by, min(depth) AS depth,
        bool_or(admin_option) AS is_admin, bool_or(coalesce(inherit_option, rolinherit)) AS is_inherited,
        bool_or(coalesce(set_option, true)) AS may_set
    FROM links l LEFT JOIN chains c ON c.roleid = l.roleid AND c.admin = l.grantor AND c.admin <> 10
    GROUP BY l.roleid, member, rolname, rolinherit, c.admin),
settings AS (
    SELECT setdatabase, rolname, split_part(setting, '=', 1) AS key, substr(setting, strpos(setting, '=') + 1) AS value
    FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) setting
    WHERE setdatabase IN (0, (SELECT oid FROM db))
        -- This one protects the subscription of the way back.
        AND (rolname, setting) IS DISTINCT FROM (session_user::name, 'role=none'::text)
        -- This one belongs to the fence.
        AND NOT (setrole = 0 AND setting ~ '^default_transaction_read_only='))
(SELECT format('MEMBERSHIP of %s in %s%s', member::regrole, roleid::regrole, granted_by),
    -- An older target gets only the options that make a difference, and refuses the membership if it lacks one of them.
    format('GRANT %s TO %s%s%s', roleid::regrole, member::regrole, ' WITH ' || nullif(concat_ws(', ',
        CASE WHEN is_admin THEN 'ADMIN OPTION' WHEN has_options THEN 'ADMIN false' END,
        CASE WHEN has_options OR is_inherited <> rolinherit THEN 'INHERIT ' || is_inherited END,
        CASE WHEN has_options OR NOT may_set THEN 'SET ' || may_set END), ''), granted_by),
    format('REVOKE %s FROM %s%s CASCADE', roleid::regrole, member::regrole, granted_by), NULL::text, rolname, pg_get_userbyid(roleid)
    FROM memberships, target ORDER BY depth NULLS FIRST)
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
UNION ALL (SELECT format('SETTING %s of %s', lower(key), subject),
        format('ALTER %s SET %I TO %s', subject, key,
            -- A single literal would be taken for the name of one schema.
            CASE key WHEN 'search_path' THEN (
                SELECT coalesce(string_agg(quote_literal(coalesce(replace(part[1], '""', '"'), lower(part[2]))), ', '), '''''')
                FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') part) ELSE quote_literal(value) END),
        format('ALTER %s RESET %I', subject, key), key, rolname, NULL
    FROM settings, db, LATERAL (SELECT CASE WHEN rolname IS NULL THEN format('DATABASE %I', name)
        -- A role that the target had before may serve other databases there.
        WHEN setdatabase = 0 AND rolname::text <> ALL (foreign_roles) THEN format('ROLE %I', rolname) ELSE format('ROLE %I IN DATABASE %I', rolname, name) END) s (subject)
    ORDER BY setdatabase)
