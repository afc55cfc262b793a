-- Some large objects: OID, the statements that set owner, privileges and comment, and the length and hash of the first piece.
-- The caller replaces the words in braces. Names are quoted in any case, since the two servers have different keywords.
WITH names (oid, name) AS (SELECT oid, '"' || replace(rolname, '"', '""') || '"' FROM pg_roles UNION ALL SELECT 0::oid, 'PUBLIC')
SELECT oid, concat(
        format('ALTER LARGE OBJECT %s OWNER TO %s', oid, owner),
        CASE WHEN lomacl IS NOT NULL THEN format('; REVOKE ALL ON LARGE OBJECT %s FROM %s', oid, owner) END,
        (SELECT string_agg(statement, '' ORDER BY statement COLLATE "C") FROM (
            SELECT format('; GRANT %s ON LARGE OBJECT %s TO %s%s', privilege_type, objects.oid, name,
                CASE WHEN bool_or(is_grantable) THEN ' WITH GRANT OPTION' END)
            FROM aclexplode(lomacl) JOIN names ON names.oid = grantee GROUP BY privilege_type, name) grants (statement)),
        format('; COMMENT ON LARGE OBJECT %s IS %L', oid, obj_description(oid, 'pg_largeobject'))),
    length(piece), encode(sha256(piece), 'hex')
FROM (SELECT m.oid, names.name AS owner,
        -- No statement makes a list NULL again, so the built-in list counts as none.
        CASE WHEN lomacl::text <> acldefault('L', lomowner)::text THEN lomacl END AS lomacl,
        lo_get(m.oid, 0, {piece_bytes}) AS piece
    FROM pg_largeobject_metadata m JOIN names ON names.oid = lomowner WHERE m.oid = ANY ('{oids}'::oid[]) OFFSET 0) objects
