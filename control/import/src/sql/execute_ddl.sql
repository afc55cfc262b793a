-- Lets PostgreSQL 14 or later execute the DDL of an Alluvium publication. Run it as a superuser before CREATE SUBSCRIPTION.
CREATE SCHEMA IF NOT EXISTS alluvium;
ALTER SCHEMA alluvium OWNER TO CURRENT_USER;
CREATE TABLE IF NOT EXISTS alluvium.ddl (role text, settings text, statement text);
ALTER TABLE alluvium.ddl OWNER TO CURRENT_USER;

CREATE OR REPLACE FUNCTION alluvium.execute_ddl() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    subscription oid := (SELECT subid FROM pg_stat_subscription WHERE pid = pg_backend_pid() AND relid IS NULL);
    known oid[] := ARRAY(SELECT oid FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p');
    saved json := (
        SELECT json_object_agg(name, current_setting(name)) FROM json_object_keys(NEW.settings::json) name WHERE name <> 'search_path');
BEGIN
    IF subscription IS NULL THEN
        RAISE 'only a subscription can execute replicated DDL';
    END IF;
    -- Unlike SET ROLE, a security-definer function keeps the statement from resetting the role.
    CREATE FUNCTION alluvium.run(settings json, statement text) RETURNS void LANGUAGE plpgsql
    SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET check_function_bodies = off AS $run$
    BEGIN
        PERFORM set_config(key, value, true) FROM json_each_text(settings);
        EXECUTE statement;
    END $run$;
    EXECUTE format('ALTER FUNCTION alluvium.run OWNER TO %I', NEW.role);
    PERFORM alluvium.run(NEW.settings::json, NEW.statement);
    SET search_path = '';
    DROP FUNCTION IF EXISTS alluvium.run;
    PERFORM set_config(key, value, true) FROM json_each_text(saved);

    -- The effect of REFRESH PUBLICATION WITH (copy_data = false), which cannot run in a transaction. A later refresh would miss rows.
    INSERT INTO pg_catalog.pg_subscription_rel (srsubid, srrelid, srsubstate)
    SELECT subscription, c.oid, 'r' FROM pg_catalog.pg_class c
    WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid <> ALL (known)
        AND c.oid NOT IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel WHERE srsubid = subscription)
        AND c.oid IN (SELECT relation FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock');
    RETURN NULL;
END $$;
REVOKE ALL ON FUNCTION alluvium.execute_ddl FROM PUBLIC;

CREATE OR REPLACE TRIGGER execute_ddl BEFORE INSERT ON alluvium.ddl FOR EACH ROW EXECUTE FUNCTION alluvium.execute_ddl();
ALTER TABLE alluvium.ddl ENABLE REPLICA TRIGGER execute_ddl;
