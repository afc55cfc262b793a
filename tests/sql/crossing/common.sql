-- The objects that all cases share. Each case has its own objects in the schema `crossing`, whose owner is `tester`.
CREATE ROLE tester;
CREATE ROLE paused;
CREATE EXTENSION citext;
CREATE TABLE unlocked ();
GRANT SELECT ON unlocked TO tester;

-- The three forms of a pause. They are STABLE, so that they change neither the snapshot nor the plan of their caller.
CREATE FUNCTION await_lock(n int) RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(1);
    -- PostgreSQL learns of changed definitions only when it takes a new lock on a table.
    PERFORM FROM unlocked;
    RETURN n;
END $$;

-- A query that asks for a lock is not forwarded. The loss of a right is the one change that a forwarded query always sees.
CREATE FUNCTION await_role(n int) RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
    WHILE pg_has_role('tester', 'paused', 'member') LOOP
    END LOOP;
    RETURN n;
END $$;

CREATE FUNCTION run_event(n int) RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
    PERFORM run_text(current_setting('crossing.event'));
    RETURN n;
END $$;

CREATE FUNCTION run_text(command text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE command;
END $$;

-- A notice counts a call even on a replica, and in a STABLE function.
CREATE FUNCTION counted(n int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    RAISE NOTICE 'called counted';
    RETURN n;
END $$;

CREATE FUNCTION counted_rows(n int) RETURNS SETOF int LANGUAGE plpgsql AS $$
BEGIN
    RAISE NOTICE 'called counted_rows';
    RETURN NEXT n;
    RETURN NEXT -n;
END $$;

CREATE FUNCTION counted_guard(holds bool) RETURNS bool STABLE LANGUAGE plpgsql AS $$
BEGIN
    RAISE NOTICE 'called counted_guard';
    RETURN holds;
END $$;

-- Writes a value to a column of one row, and undoes the write. The result has the SQLSTATE, which is P0001 for an accepted value.
CREATE FUNCTION probe(target text, value text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('UPDATE %I SET %I = %L WHERE id = 1', split_part(target, '.', 1), split_part(target, '.', 2), value);
    RAISE 'accepted';
EXCEPTION WHEN OTHERS THEN
    RETURN format('%s = %L: %s', target, value, SQLSTATE);
END $$;
