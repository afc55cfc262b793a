-- Lets PostgreSQL 14 or later execute the DDL of an Alluvium publication. Run it as a superuser before CREATE SUBSCRIPTION.
CREATE SCHEMA IF NOT EXISTS alluvium;
CREATE TABLE IF NOT EXISTS alluvium.ddl (role text, settings text, statement text);

-- The roles that may gain the rights of the subscription's owner. Replace it to name some. Unlike a table, no privilege lets a role change it.
CREATE OR REPLACE FUNCTION alluvium.trusted_roles() RETURNS text[] RETURN '{}'::text[];

-- It keeps the view below from depending on alluvium.run, which DROP OWNED may remove.
CREATE OR REPLACE FUNCTION alluvium.call_run(settings json, statement text) RETURNS bool LANGUAGE plpgsql AS $$
BEGIN
    PERFORM alluvium.run(settings, statement);
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION alluvium.execute_ddl() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    subscription oid := (SELECT subid FROM pg_stat_subscription WHERE pid = pg_backend_pid() AND relid IS NULL);
    known oid[] := ARRAY(SELECT oid FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p');
    -- A concurrent refresh needs a temporary table, which a security-restricted operation cannot create.
    statement text := regexp_replace(NEW.statement, '^(REFRESH MATERIALIZED VIEW) CONCURRENTLY ', '\1 ');
BEGIN
    IF subscription IS NULL THEN
        RAISE 'only a subscription can execute replicated DDL';
    END IF;
    -- Before version 16, which has this column, the triggers, checks and index expressions of all tables run as the subscription's owner.
    IF (SELECT to_jsonb(s) -> 'subrunasowner' FROM pg_subscription s WHERE oid = subscription) IS DISTINCT FROM 'false'
        AND NOT EXISTS (SELECT FROM pg_roles WHERE rolname = NEW.role AND (rolsuper OR rolname = ANY (alluvium.trusted_roles())))
    THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" is not trusted with replicated DDL', NEW.role),
            DETAIL = 'Its DDL could run code as the owner of the subscription.',
            HINT = 'Add the role to the result of alluvium.trusted_roles(), or skip the transaction.';
    END IF;
    -- A role with CREATEROLE at the publisher can take any name but that of a superuser there.
    IF NEW.settings::json ->> 'superuser' IS DISTINCT FROM 'true' AND NEW.role <> ALL (alluvium.trusted_roles())
        AND EXISTS (SELECT FROM pg_roles WHERE (rolsuper OR rolname ~ '^pg_.*_server_') AND pg_has_role(NEW.role::name, oid, 'MEMBER'))
    THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" has the rights of a superuser only at the subscriber', NEW.role),
            HINT = 'Add the role to the result of alluvium.trusted_roles(), or skip the transaction.';
    END IF;
    -- A foreign key forbids TRUNCATE, but is not checked for a subscription's DELETE. The table's rows follow.
    statement := regexp_replace(statement, '^TRUNCATE ONLY ', 'SET LOCAL row_security = off; DELETE FROM ONLY ');
    -- Unlike SET ROLE, a security-definer function keeps the statement from resetting the role.
    CREATE FUNCTION alluvium.run(settings json, statement text) RETURNS void LANGUAGE plpgsql
    SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET check_function_bodies = off AS $run$
    BEGIN
        PERFORM set_config(key, value, true) FROM json_each_text(settings) WHERE key <> 'superuser';
        EXECUTE statement;
    END $run$;
    -- Code of another role, which the statement may reach, must not call it.
    EXECUTE 'REVOKE ALL ON FUNCTION alluvium.run FROM PUBLIC' || coalesce((
        SELECT string_agg(', ' || grantee::regrole, '') FROM pg_proc, aclexplode(proacl) WHERE oid = to_regproc('alluvium.run') AND grantee <> 0), '');
    EXECUTE format('ALTER FUNCTION alluvium.run OWNER TO %I', NEW.role);
    -- The query of a materialized view is a security-restricted operation. So the statement can leave no setting, cursor, deferred
    -- trigger or temporary object that would later run its code as the subscription's owner.
    EXECUTE format('CREATE MATERIALIZED VIEW alluvium.running AS SELECT alluvium.call_run(%L::json, %L::text)', NEW.settings, statement);
    DROP MATERIALIZED VIEW alluvium.running;
    DROP FUNCTION IF EXISTS alluvium.run;

    -- The effect of REFRESH PUBLICATION WITH (copy_data = false), which cannot run in a transaction. A later refresh would miss rows.
    INSERT INTO pg_catalog.pg_subscription_rel (srsubid, srrelid, srsubstate)
    SELECT subscription, c.oid, 'r' FROM pg_catalog.pg_class c
    WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid <> ALL (known)
        AND c.oid NOT IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel WHERE srsubid = subscription)
        AND c.oid IN (SELECT relation FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock');
    RETURN NULL;
END $$;
REVOKE ALL ON FUNCTION alluvium.execute_ddl FROM PUBLIC;

DO $$ BEGIN
    IF EXISTS (
        SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_roles r ON r.oid IN (relowner, nspowner)
        WHERE nspname = 'alluvium' AND NOT rolsuper
        UNION ALL SELECT FROM pg_proc JOIN pg_roles r ON r.oid = proowner WHERE pronamespace = 'alluvium'::regnamespace AND NOT rolsuper)
    THEN
        RAISE 'the schema alluvium and its objects must belong to superusers';
    END IF;
    CREATE OR REPLACE TRIGGER execute_ddl BEFORE INSERT ON alluvium.ddl FOR EACH ROW EXECUTE FUNCTION alluvium.execute_ddl();
    ALTER TABLE alluvium.ddl ENABLE REPLICA TRIGGER execute_ddl;
END $$;
