-- The objects of the extension pg_cron. The scheduler that uses them is in services/jobs/src.

CREATE SCHEMA cron;
CREATE SEQUENCE cron.jobid_seq;
CREATE SEQUENCE cron.runid_seq;

-- These two tables have exactly pg_cron's columns, so that dumps can be exchanged.
CREATE TABLE cron.job (
    jobid bigint PRIMARY KEY DEFAULT nextval('cron.jobid_seq'),
    schedule text NOT NULL CHECK (alluvium_next_run(schedule, to_timestamp(0)) > to_timestamp(0)),
    command text NOT NULL,
    nodename text NOT NULL DEFAULT 'localhost',
    nodeport integer NOT NULL DEFAULT coalesce(inet_server_port(), 5432),
    database text NOT NULL DEFAULT current_database(),
    username text NOT NULL DEFAULT current_user,
    active boolean NOT NULL DEFAULT true,
    jobname text,
    CONSTRAINT jobname_username_uniq UNIQUE (jobname, username),
    CONSTRAINT job_runs_on_the_primary CHECK (nodename IN ('', 'localhost', '127.0.0.1', '::1') OR nodename LIKE '/%')
);

CREATE TABLE cron.job_run_details (
    jobid bigint,
    runid bigint PRIMARY KEY DEFAULT nextval('cron.runid_seq'),
    job_pid integer,
    database text,
    username text,
    command text,
    status text,
    return_message text,
    start_time timestamptz,
    end_time timestamptz
);
CREATE INDEX job_run_details_jobid_idx ON cron.job_run_details (jobid, runid);

-- Dumps leave this table out, and so do publications, which is the only effect of UNLOGGED.
-- A job runs only where its home is alluvium_home().
CREATE UNLOGGED TABLE cron.job_state (
    jobid bigint PRIMARY KEY REFERENCES cron.job ON DELETE CASCADE ON UPDATE CASCADE,
    home text NOT NULL,
    -- The role that the job was scheduled for. A later role of the same name must not run its command.
    roleid oid,
    -- Every run up to this time has been started.
    started_until timestamptz NOT NULL,
    -- The run that has been started and not finished.
    runid bigint,
    attempts integer NOT NULL DEFAULT 0,
    succeeded bigint NOT NULL DEFAULT 0,
    failed bigint NOT NULL DEFAULT 0,
    last_end timestamptz,
    last_error text
);

ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY;
ALTER TABLE cron.job_run_details ENABLE ROW LEVEL SECURITY;
ALTER TABLE cron.job_state ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_policy ON cron.job USING (username = current_user);
CREATE POLICY cron_job_run_details_policy ON cron.job_run_details USING (username = current_user);
CREATE POLICY cron_job_state_policy ON cron.job_state USING (jobid IN (SELECT j.jobid FROM cron.job j));

CREATE VIEW cron.job_status WITH (security_invoker = true) AS
SELECT j.jobid, j.jobname, j.username, j.database, j.schedule, j.active,
    h.is_here IS NOT TRUE AS detached,
    CASE WHEN j.active AND h.is_here THEN alluvium_next_run(j.schedule, s.started_until) END AS next_run,
    CASE WHEN h.is_here THEN s.runid END AS current_runid,
    coalesce(s.succeeded, 0) AS succeeded, coalesce(s.failed, 0) AS failed, s.last_end, s.last_error
FROM cron.job j LEFT JOIN cron.job_state s ON s.jobid = j.jobid,
    LATERAL (SELECT s.home = alluvium_home() AND s.roleid = to_regrole(quote_ident(j.username))::oid) h (is_here);

-- A new schedule, or one that was inactive, has missed no run.
CREATE FUNCTION cron._restart_schedule() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF new.schedule <> old.schedule OR new.active AND NOT old.active THEN
        UPDATE cron.job_state SET started_until = greatest(started_until, now()) WHERE jobid = new.jobid;
    END IF;
    IF new.username <> old.username THEN
        UPDATE cron.job_state SET roleid = to_regrole(quote_ident(new.username)) WHERE jobid = new.jobid;
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER restart_schedule AFTER UPDATE ON cron.job FOR EACH ROW EXECUTE FUNCTION cron._restart_schedule();

-- The functions whose names begin with an underscore rely on the rights and the search path of their callers below.

CREATE FUNCTION cron._session_has_budget() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM pg_roles r JOIN pg_db_role_setting s ON s.setrole IN (r.oid, 0), unnest(s.setconfig) setting
        WHERE r.rolname = session_user AND NOT r.rolsuper AND starts_with(setting, 'alluvium.budget_'));
END $$;

-- A job uses the budget of its owner. A session with a budget could therefore leave it by SET ROLE and a job of the other role.
CREATE FUNCTION cron._may_act_for(role_name text) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN role_name = alluvium_invoker()::text AND (role_name = session_user::text OR NOT cron._session_has_budget())
        OR EXISTS (SELECT FROM pg_roles WHERE rolname = alluvium_invoker() AND rolsuper);
END $$;

CREATE FUNCTION cron._check_login(role_name text, database_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF role_name = alluvium_invoker()::text AND NOT cron._may_act_for(role_name) THEN
        RAISE insufficient_privilege USING MESSAGE = 'a role that has a budget may not create a job for another role';
    ELSIF NOT cron._may_act_for(role_name) THEN
        RAISE insufficient_privilege USING MESSAGE = 'must be superuser to create a job for another role';
    ELSIF NOT has_database_privilege(role_name::name, database_name, 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" does not have CONNECT privilege on %s', role_name, database_name);
    ELSIF NOT EXISTS (SELECT FROM pg_roles WHERE rolname::text = role_name AND rolcanlogin) THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" can not log in', role_name);
    END IF;
END $$;

CREATE FUNCTION cron._adopt(id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO cron.job_state AS s (jobid, home, roleid, started_until)
    SELECT id, alluvium_home(), to_regrole(quote_ident(username)), now() FROM cron.job WHERE jobid = id
    ON CONFLICT (jobid) DO UPDATE SET home = excluded.home, roleid = excluded.roleid, started_until = excluded.started_until
    WHERE s.home <> excluded.home OR s.roleid IS DISTINCT FROM excluded.roleid;
END $$;

CREATE FUNCTION cron._schedule(job_name text, times text, statements text, database_name text, role_name text, is_active boolean)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    max_jobs_of_role CONSTANT integer := 1000;
    id bigint;
BEGIN
    role_name := coalesce(role_name, alluvium_invoker()::text);
    PERFORM cron._check_login(role_name, database_name);
    INSERT INTO cron.job (schedule, command, database, username, active, jobname)
    VALUES (times, statements, database_name, role_name, is_active, job_name)
    ON CONFLICT (jobname, username) DO UPDATE SET schedule = excluded.schedule, command = excluded.command, database = excluded.database
    RETURNING jobid INTO id;
    IF (SELECT count(*) FROM cron.job WHERE username = role_name) > max_jobs_of_role THEN
        RAISE program_limit_exceeded USING MESSAGE = format('a role can have at most %s jobs', max_jobs_of_role);
    END IF;
    PERFORM cron._adopt(id);
    RETURN id;
END $$;

CREATE FUNCTION cron.schedule(schedule text, command text) RETURNS bigint
LANGUAGE plpgsql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN cron._schedule(NULL::text, schedule, command, current_database()::text, NULL::text, true);
END $$;

CREATE FUNCTION cron.schedule(job_name text, schedule text, command text) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN cron._schedule(job_name, schedule, command, current_database()::text, NULL::text, true);
END $$;

CREATE FUNCTION cron.schedule_in_database(
    job_name text, schedule text, command text, database text, username text DEFAULT NULL, active boolean DEFAULT true
) RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN cron._schedule(job_name, schedule, command, database, username, active);
END $$;

CREATE FUNCTION cron.unschedule(job_id bigint) RETURNS boolean
LANGUAGE plpgsql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobid = job_id AND cron._may_act_for(username);
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('could not find valid entry for job %s', job_id);
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION cron.unschedule(job_name text) RETURNS boolean
LANGUAGE plpgsql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobname = job_name AND username = alluvium_invoker()::text AND cron._may_act_for(username);
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('could not find valid entry for job %L', job_name);
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION cron.alter_job(
    job_id bigint, schedule text DEFAULT NULL, command text DEFAULT NULL, database text DEFAULT NULL, username text DEFAULT NULL,
    active boolean DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    changed record;
BEGIN
    IF num_nonnulls(schedule, command, database, username, active) = 0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'no updates specified';
    ELSIF username IS NOT NULL AND NOT cron._may_act_for(username) THEN
        RAISE insufficient_privilege USING MESSAGE = 'must be superuser to alter username';
    END IF;
    UPDATE cron.job j SET schedule = coalesce(alter_job.schedule, j.schedule), command = coalesce(alter_job.command, j.command),
        database = coalesce(alter_job.database, j.database), username = coalesce(alter_job.username, j.username),
        active = coalesce(alter_job.active, j.active)
    WHERE j.jobid = job_id AND cron._may_act_for(j.username)
    RETURNING j.username, j.database INTO changed;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('job %s does not exist or belongs to another role', job_id);
    ELSIF num_nonnulls(database, username) > 0 THEN
        PERFORM cron._check_login(changed.username, changed.database);
    END IF;
END $$;

-- Makes the caller's detached jobs run here, or one of them. Returns their number.
CREATE FUNCTION cron.adopt_jobs(job_id bigint DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    adopted bigint;
BEGIN
    PERFORM cron._adopt(jobid) FROM cron.job_status WHERE detached AND jobid = coalesce(job_id, jobid) AND cron._may_act_for(username);
    GET DIAGNOSTICS adopted = ROW_COUNT;
    RETURN adopted;
END $$;

-- Starts a due run, or another attempt at an unfinished one. No row if there is neither, or if the job no longer has the role and
-- the database of the session that was opened for it. The command is null if the run must not be attempted again.
CREATE FUNCTION cron._start_run(id bigint, role_name text, database_name text, process integer)
RETURNS TABLE (run bigint, statements text) LANGUAGE plpgsql AS $$
DECLARE
    max_attempts CONSTANT integer := 5;
    j record;
    s record;
    due timestamptz;
BEGIN
    SELECT * INTO j FROM cron.job WHERE jobid = id AND left(username, 64) = role_name AND left(database, 64) = database_name;
    SELECT * INTO s FROM cron.job_state
    WHERE jobid = j.jobid AND home = alluvium_home() AND roleid = to_regrole(quote_ident(role_name))::oid FOR UPDATE;
    due := alluvium_next_run(j.schedule, s.started_until);
    IF s.runid IS NOT NULL THEN
        UPDATE cron.job_state SET attempts = attempts + 1 WHERE jobid = id;
        UPDATE cron.job_run_details SET job_pid = process WHERE runid = s.runid;
        RETURN QUERY SELECT s.runid, CASE WHEN j.active AND s.attempts < max_attempts THEN j.command END;
    ELSIF j.active AND due <= now() THEN
        INSERT INTO cron.job_run_details (jobid, job_pid, database, username, command, status, start_time)
        VALUES (id, process, j.database, j.username, j.command, 'running', now()) RETURNING runid INTO run;
        -- One run stands for all that are overdue.
        UPDATE cron.job_state SET runid = run, attempts = 1,
            started_until = CASE WHEN alluvium_next_run(j.schedule, due) <= now() THEN now() ELSE due END
        WHERE jobid = id;
        RETURN QUERY SELECT run, j.command;
    END IF;
END $$;

CREATE FUNCTION cron._finish_run(id bigint, run bigint, is_success boolean, outcome text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    max_runs_of_job CONSTANT integer := 1000;
    max_runs CONSTANT integer := 100000;
    newest_expired bigint;
BEGIN
    UPDATE cron.job_state SET runid = NULL, succeeded = succeeded + is_success::integer, failed = failed + (NOT is_success)::integer,
        last_end = now(), last_error = CASE WHEN NOT is_success THEN outcome END
    WHERE jobid = id AND runid = run;
    UPDATE cron.job_run_details SET status = CASE WHEN is_success THEN 'succeeded' ELSE 'failed' END, return_message = outcome,
        end_time = now()
    WHERE runid = run;
    SELECT runid INTO newest_expired FROM cron.job_run_details WHERE jobid = id ORDER BY runid DESC OFFSET max_runs_of_job LIMIT 1;
    DELETE FROM cron.job_run_details WHERE runid = ANY (ARRAY(
        SELECT runid FROM cron.job_run_details WHERE jobid = id AND runid <= newest_expired LIMIT 1000 FOR UPDATE SKIP LOCKED));
    DELETE FROM cron.job_run_details WHERE runid = ANY (ARRAY(
        SELECT runid FROM cron.job_run_details WHERE runid <= run - max_runs LIMIT 1000 FOR UPDATE SKIP LOCKED));
END $$;

-- Ends the records of runs that no scheduler will finish: their job has been removed, or they come from a dump.
CREATE FUNCTION cron._fail_orphans() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE cron.job_run_details SET status = 'failed', return_message = 'server restarted' WHERE runid IN (
        SELECT d.runid FROM cron.job_run_details d
        WHERE d.status = 'running' AND NOT EXISTS (SELECT FROM cron.job_state s WHERE s.runid = d.runid) FOR UPDATE SKIP LOCKED);
END $$;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA cron FROM PUBLIC;
GRANT EXECUTE ON FUNCTION cron.schedule(text, text), cron.schedule(text, text, text), cron.unschedule(bigint), cron.unschedule(text),
    cron.adopt_jobs(bigint) TO PUBLIC;
GRANT SELECT ON cron.job, cron.job_state, cron.job_status, cron.jobid_seq TO PUBLIC;
GRANT SELECT, DELETE ON cron.job_run_details TO PUBLIC;
