-- The body of a block that runs `statements` as the owner of the table `target`, without its policies. They may read pg_temp.incoming.
-- The caller declares both variables.
DECLARE
    owner_name text := (SELECT relowner::regrole::text FROM pg_class WHERE oid = target);
    is_forced bool := (SELECT relforcerowsecurity FROM pg_class WHERE oid = target);
    needs_grant bool := (SELECT NOT has_schema_privilege(relowner, 'alluvium_import', 'CREATE') FROM pg_class WHERE oid = target);
BEGIN
    -- Unlike SET ROLE, a security-definer function keeps the owner's code from resetting the role.
    EXECUTE format('CREATE FUNCTION alluvium_import.run() RETURNS bool LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp AS %L', format('BEGIN EXECUTE %L; RETURN true; END', statements));
    EXECUTE format('GRANT SELECT ON pg_temp.incoming TO %1$s; GRANT CREATE ON SCHEMA alluvium_import TO %1$s;
        ALTER FUNCTION alluvium_import.run() OWNER TO %1$s', owner_name);
    IF needs_grant THEN
        EXECUTE format('REVOKE CREATE ON SCHEMA alluvium_import FROM %s', owner_name);
    END IF;
    IF is_forced THEN
        EXECUTE format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', target);
    END IF;
    -- The query of a materialized view is a security-restricted operation, which leaves no setting, cursor or temporary object behind.
    CREATE MATERIALIZED VIEW alluvium_import.running AS SELECT alluvium_import.run();
    DROP MATERIALIZED VIEW alluvium_import.running;
    DROP FUNCTION alluvium_import.run();
    IF is_forced THEN
        EXECUTE format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', target);
    END IF;
END;
