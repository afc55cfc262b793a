//! Definitions that neither a dump nor the stream carries.

use super::{BYPASS, CUTOVER, Move, START};
use crate::replication::{run, wait_for_rows};

#[test]
fn the_cutover_has_the_latest_roles() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE leaver LOGIN PASSWORD 'x' IN ROLE shop; GRANT CREATE ON DATABASE postgres TO readers;
         SET password_encryption = md5; CREATE ROLE legacy LOGIN PASSWORD 'w';
         CREATE ROLE team ADMIN legacy; SET ROLE legacy; GRANT team TO shop",
    );
    import.ctl(&START);
    import.ctl(&["verify"]);
    run(
        import.source,
        "DROP ROLE leaver; CREATE ROLE joiner LOGIN PASSWORD 'y' IN ROLE readers; REVOKE readers FROM shop;
         ALTER ROLE shop NOBYPASSRLS PASSWORD 'z'; ALTER ROLE shop RESET synchronous_commit;
         REVOKE CREATE ON DATABASE postgres FROM readers; SET password_encryption = md5; CREATE ROLE late LOGIN PASSWORD 'v'",
    );
    import.at_target(&format!("{BYPASS} CREATE ROLE namesake SUPERUSER"));
    run(import.source, "CREATE ROLE namesake ROLE shop");
    import.fails(&["cutover"], &["ROLE shop: is a member of a role that is a superuser only at the target"]);
    run(import.source, "DROP ROLE namesake");
    import.ctl(&["cutover"]);
    let roles = "SELECT rolname, a.rolpassword, a.rolbypassrls, rolconfig, pg_has_role(rolname, 'readers', 'MEMBER'),
                     has_database_privilege(rolname, current_database(), 'CREATE')
                 FROM pg_authid a JOIN pg_roles USING (rolname) WHERE a.rolcanlogin AND NOT a.rolsuper ORDER BY 1";
    assert_eq!(import.at_target(roles), run(import.source, roles));
    // Before version 16, the grantor of a membership has no meaning.
    let has_grantors = run(import.source, "SELECT current_setting('server_version_num')::int >= 160000") == "t";
    let grantor = "SELECT grantor::regrole FROM pg_auth_members WHERE roleid = 'team'::regrole AND NOT admin_option";
    assert_eq!(import.at_target(grantor), if has_grantors { "legacy" } else { "postgres" });
}

#[test]
fn the_cutover_refuses_rights_that_are_left_from_an_aborted_import() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE payroll; CREATE VIEW public.wages AS SELECT 1 AS n; GRANT SELECT ON public.wages TO payroll;
         CREATE USER moved IN ROLE payroll; CREATE USER dropped IN ROLE payroll; CREATE USER locked IN ROLE payroll;
         CREATE USER auditor IN ROLE pg_read_all_data; CREATE USER kept IN ROLE payroll; CREATE USER admin SUPERUSER",
    );
    import.ctl(&START);
    import.ctl(&["abort"]);
    let revocations = "REVOKE payroll FROM moved; DROP ROLE dropped, admin; ALTER ROLE locked NOLOGIN; REVOKE pg_read_all_data FROM auditor";
    run(import.source, revocations);
    import.ctl(&START);
    let labels = ["POWERS of moved", "POWERS of dropped", "POWERS of locked", "POWERS of auditor", "POWERS of admin"];
    assert!(!import.fails(&["cutover"], &labels).contains("POWERS of kept"));
    run(import.target, revocations);
    import.ctl(&["cutover"]);
}

#[test]
fn the_rollback_carries_back_the_roles_of_the_application_only() {
    let import = Move::new("postgres", "app");
    run(import.source, "CREATE ROLE neighbour LOGIN");
    let database = run(import.source, "SELECT current_database()");
    run(import.source, &format!("ALTER ROLE shop IN DATABASE {database} SET work_mem = '9MB'"));
    import.ctl(&START);
    import.ctl(&["verify"]);
    import.ctl(&CUTOVER);
    let settings = "SELECT setconfig FROM pg_db_role_setting WHERE setrole = 'shop'::regrole AND setdatabase <> 0";
    assert_eq!(import.at_target(settings), "{work_mem=9MB}");
    import.at_target(
        "CREATE ROLE team; GRANT CREATE ON DATABASE app TO team; CREATE ROLE joiner LOGIN PASSWORD 'y' IN ROLE team, readers;
         ALTER ROLE joiner SET work_mem = '8MB'; REVOKE readers FROM shop; ALTER ROLE shop PASSWORD 'z';
         CREATE ROLE stranger LOGIN; CREATE ROLE boss SUPERUSER IN ROLE team; GRANT pg_read_server_files TO joiner; DROP ROLE neighbour",
    );
    let text = import.fails(&["rollback"], &["--accept 'ROLE boss' --accept 'ROLE joiner' --accept 'ROLE neighbour'"]);
    assert!(!text.contains("--accept 'ROLE stranger'"), "{text}");
    import.ctl(&["rollback", "--accept", "ROLE boss", "--accept", "ROLE joiner", "--accept", "ROLE neighbour"]);
    let roles = "SELECT rolname, a.rolpassword, a.rolcanlogin, rolconfig, pg_has_role(rolname, 'readers', 'MEMBER'),
                     has_database_privilege(rolname, current_database(), 'CREATE')
                 FROM pg_authid a JOIN pg_roles USING (rolname) WHERE rolname IN ('shop', 'team', 'joiner') ORDER BY 1";
    assert_eq!(run(import.source, roles), import.at_target(roles));
    let others = "SELECT rolname, rolcanlogin FROM pg_roles WHERE rolname IN ('neighbour', 'stranger', 'boss');
                  SELECT pg_has_role('joiner', 'pg_read_server_files', 'MEMBER')";
    assert_eq!(run(import.source, others), "neighbour|t\nf");
}

#[test]
fn jobs_run_at_the_target_from_the_cutover_until_the_rollback() {
    let import = Move::new("postgres", "postgres");
    // The peer lacks the library of pg_cron, and needs only its catalog entries.
    run(
        import.source,
        "CREATE SCHEMA cron;
         CREATE TABLE cron.job (jobid bigint, schedule text, command text, database text DEFAULT 'postgres',
             nodename text DEFAULT 'localhost', username text DEFAULT 'shop', active boolean DEFAULT true, jobname text);
         INSERT INTO pg_extension VALUES (900000, 'pg_cron', 10, 11, false, '1.6', ARRAY['cron.job'::regclass::oid], ARRAY['']);
         ALTER EXTENSION pg_cron ADD SCHEMA cron; ALTER EXTENSION pg_cron ADD TABLE cron.job;
         INSERT INTO cron.job VALUES (5, '@reboot', '', DEFAULT), (6, '1 second', '', 'other')",
    );
    import.fails(&START, &["unsupported: JOB 5"]);
    import.ctl(&["--unkeyed", "full", "--skip-unsupported"]);
    import.ctl(&["verify"]);
    run(import.source, "INSERT INTO cron.job VALUES (7, '1 second', 'INSERT INTO audit VALUES (-1)')");
    // The source lacks the first of these roles, and the second cannot log in there.
    let powerful = "CREATE ROLE gone SUPERUSER LOGIN; CREATE ROLE locked SUPERUSER LOGIN";
    run(import.target, &format!("SET default_transaction_read_only = off; {powerful}"));
    run(
        import.source,
        "CREATE ROLE locked;
         INSERT INTO cron.job (jobid, schedule, command, username) VALUES (8, '1 second', '', 'gone'), (9, '1 second', '', 'locked')",
    );
    import.fails(&CUTOVER, &["POWERS of gone", "POWERS of locked"]);
    run(import.source, "DELETE FROM cron.job WHERE jobid > 7");
    import.ctl(&CUTOVER);
    wait_for_rows(import.source, "SELECT min(id) FROM audit", "-1");
    assert_eq!(import.at_target("SELECT jobid, nextval('cron.jobid_seq') FROM cron.job"), "7|8");
    import.ctl(&["rollback"]);
    assert_eq!(import.at_target("SELECT detached FROM cron.job_status"), "t");
}

#[test]
fn default_privileges_do_not_reach_an_object_that_is_created_after_the_copy() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE anon; ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO anon;
         CREATE TABLE public.logins (id int PRIMARY KEY, email text CONSTRAINT one_email UNIQUE);
         CREATE FUNCTION public.enrol() RETURNS void SECURITY DEFINER
             BEGIN ATOMIC INSERT INTO public.logins VALUES (1, 'a') ON CONFLICT ON CONSTRAINT one_email DO NOTHING; END;
         REVOKE ALL ON FUNCTION public.enrol FROM PUBLIC, anon",
    );
    import.ctl(&START);
    assert_eq!(import.at_target("SELECT has_function_privilege('anon', 'public.enrol()', 'EXECUTE')"), "f");
    let defaults =
        "SELECT defaclacl FROM pg_default_acl WHERE defaclrole = 'postgres'::regrole AND defaclobjtype = 'f'";
    assert_eq!(import.at_target(defaults), run(import.source, defaults));
}

#[test]
fn default_privileges_do_not_reach_copied_large_objects() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE anon; SELECT lo_from_bytea(70000, 'secret'); ALTER DEFAULT PRIVILEGES GRANT SELECT ON LARGE OBJECTS TO anon",
    );
    let readable = "SELECT count(*) FROM pg_largeobject_metadata, aclexplode(lomacl) WHERE grantee = 'anon'::regrole";
    import.ctl(&START);
    import.ctl(&CUTOVER);
    assert_eq!(import.at_target(readable), "0");
    import.at_target("SET ROLE shop; SELECT lo_from_bytea(70001, 'secret')");
    run(import.source, &format!("{BYPASS} SELECT lo_put(70000, 0, 'late')"));
    import.fails(&["rollback"], &["--accept 'WRITES to large objects'"]);
    import.ctl(&["rollback", "--accept", "WRITES to large objects"]);
    assert_eq!(run(import.source, readable), "0");
    import.at_target(&format!("{BYPASS} SELECT lo_unlink(70000)"));
    import.fails(&["abort"], &["--accept 'WRITES to large objects'"]);
}
