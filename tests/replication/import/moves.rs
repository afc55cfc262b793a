//! Whole moves under load, with failures and kills.

use serde_json::json;
use tokio::runtime::Runtime;
use tokio_postgres::Client;

use super::load::Load;
use super::{BYPASS, CUTOVER, Move, START, signal};
use crate::harness::{config, connect, wait_for};
use crate::replication::{error_of, run, wait_for_rows};

const REFRESH: &str = "REFRESH MATERIALIZED VIEW total; REFRESH MATERIALIZED VIEW doubled";

/// A session with an open transaction.
fn open_transaction(runtime: &Runtime, config: &tokio_postgres::Config, sql: &str) -> Client {
    runtime.block_on(async {
        let client = connect(config).await;
        client.batch_execute(&format!("BEGIN READ WRITE; {sql}")).await.expect("the statement succeeds");
        client
    })
}

/// Starts a cutover or a rollback that cannot finish, and sends it a signal while writes pause.
fn interrupt_pause(import: &Move, arguments: &[&str], number: libc::c_int) {
    let child = import.run_until(arguments, "pausing writes");
    wait_for("the pause", || import.status()["writable"] == json!([]));
    signal(child, number);
}

#[test]
fn an_application_moves_in_and_back_under_load() {
    move_in_and_back(Move::new("postgres", "app"));
}

#[test]
fn an_application_moves_in_from_an_older_version_and_back() {
    let programs = std::path::Path::new(crate::harness::tools::OLDER_POSTGRES_PROGRAMS);
    move_in_and_back(Move::with_peer(programs, "import", "postgres", "app"));
}

fn move_in_and_back(import: Move) {
    let before = import.source_definitions();
    let load = Load::start(&import);
    import.ctl(&START);
    load.add_writer(import.target, "app");
    let definitions =
        "SELECT conname, convalidated FROM pg_constraint WHERE conrelid IN ('customers'::regclass, 'orders'::regclass)
            AND contype <> 'n' ORDER BY 1;
        SELECT obj_description('by_customer'::regclass, 'pg_class'), count FROM doubled; SHOW search_path;
        SELECT rolpassword, pg_has_role('shop', 'readers', 'USAGE') FROM pg_authid WHERE rolname = 'shop';
        SET ROLE readers; SELECT count(*), has_database_privilege(current_database(), 'TEMP') FROM customers";
    assert_eq!(import.at_target(definitions), run(import.source, definitions));
    import.ctl(&["verify"]);

    import.ctl(&CUTOVER);
    load.wait_for_writes(import.target);
    let status = import.status();
    assert_eq!((&status["writable"], &status["problems"]), (&json!(["target"]), &json!([])), "{status}");
    let late = "SET session_replication_role = replica; BEGIN READ WRITE; DELETE FROM orders_0";
    assert!(error_of(import.source, late).contains("25006"));
    import.fails(&["abort"], &["step cut_over"]);

    import.at_target(r#"TRUNCATE "it's ""odd"""; CREATE TABLE added (id serial); INSERT INTO added DEFAULT VALUES"#);
    import.fails(&["rollback"], &["missing at the source", "added"]);
    run(import.source, &format!("{BYPASS} CREATE TABLE added (id serial)"));
    run(import.source, &format!("{BYPASS} CREATE TABLE dropped (id int)"));
    import.fails(&["rollback"], &["missing at the target", "dropped"]);
    run(import.source, &format!("{BYPASS} DROP TABLE dropped"));
    assert!(import.ctl(&["status"]).contains("not protected from late writes"));
    let definitions = "CREATE POLICY hidden ON added USING (id > 0); ALTER TABLE added ADD CHECK (id < 9); GRANT SELECT ON added TO readers";
    import.at_target(&format!("{definitions}; INSERT INTO customers VALUES (9000); {REFRESH}"));
    import.fails(
        &["rollback"],
        &["POLICY hidden on added", "CONSTRAINT added_id_check", "SELECT to readers", "'OBJECTS'"],
    );
    run(import.source, &format!("{BYPASS} {definitions}"));
    import.ctl(&["rollback"]);
    load.wait_for_writes(import.source);
    assert_eq!(run(import.source, "TABLE doubled"), "6002");
    let rest = r#"TABLE "it's ""odd"""; SELECT id, nextval('added_id_seq') > id FROM added; DROP TABLE added"#;
    assert_eq!(run(import.source, rest), "1|t");
    import.ctl(&["abort"]);
    load.check(|query| run(import.source, query));
    assert_eq!(import.source_definitions(), before);
    assert_eq!(import.at_target("TABLE added; SELECT slot_name FROM pg_replication_slots"), "1");
}

#[test]
fn every_step_resumes_after_a_kill() {
    let import = Move::new("postgres", "app");
    let runtime = Runtime::new().unwrap();
    let before = import.source_definitions();
    let load = Load::start(&import);
    let kill_at = |arguments: &[&str], message: &str| signal(import.run_until(arguments, message), libc::SIGKILL);
    // The slot cannot be created while this is open.
    let writer = open_transaction(&runtime, &config(import.source), "SELECT pg_current_xact_id()");
    kill_at(&START, "checking");
    kill_at(&START, "creating roles");
    let first = import.run_until(&START, "creating the slot");
    wait_for_rows(import.source, "SELECT count(*) FROM pg_replication_slots", "1");
    import.fails(&["abort"], &["another command is working"]);
    signal(first, libc::SIGKILL);
    drop(writer);

    // This blocks the end of the command, so that a kill cannot come too late for its step.
    let mut at_target = config(import.target);
    at_target.dbname("app");
    let blocker = open_transaction(&runtime, &at_target, "ALTER MATERIALIZED VIEW doubled RENAME TO other");
    for message in ["copying tables", "  2 of ", "applying the changes", "creating foreign keys", "analyzing"] {
        kill_at(&START, message);
    }
    drop(blocker);
    import.ctl(&START);
    load.add_writer(import.target, "app");
    kill_at(&["verify"], "taking snapshots");
    import.ctl(&["verify"]);

    for (arguments, new, address) in
        [(&CUTOVER[..], at_target, import.target), (&["rollback"][..], config(import.source), import.source)]
    {
        // The table is copied while writes pause.
        let blocker = open_transaction(&runtime, &new, "LOCK recent IN SHARE MODE");
        kill_at(arguments, "catching up");
        interrupt_pause(&import, arguments, libc::SIGKILL);
        drop(blocker);
        import.fails(&[arguments, &["--then", "kill -9 $PPID"][..]].concat(), &["accepts writes"]);
        load.wait_for_writes(address);
        import.fails(&["abort"], &["repeat"]);
        import.ctl(arguments);
    }
    let reader = open_transaction(&runtime, &config(import.source), "TABLE audit");
    kill_at(&["abort"], "removing");
    drop(reader);
    import.ctl(&["abort"]);
    load.check(|query| run(import.source, query));
    assert_eq!(import.source_definitions(), before);
}

#[test]
fn a_failed_cutover_leaves_the_source_writable_also_without_a_superuser() {
    let import = Move::new("shop", "postgres");
    let runtime = Runtime::new().unwrap();
    let load = Load::start(&import);
    import.ctl(&["--unkeyed", "copy"]);
    load.add_writer(import.target, "postgres");

    run(import.source, "SET ROLE shop; CREATE TABLE added (id int); INSERT INTO added VALUES (1)");
    import.fails(&["cutover"], &["created: TABLE public.added"]);
    import.fails(&["--accept-schema"], &["missing at the target"]);
    import.at_target(&format!("{BYPASS} CREATE TABLE added (id int)"));
    import.ctl(&["--accept-schema"]);
    import.ctl(&["verify"]);
    import.fails(&CUTOVER, &["session_replication_role"]);
    run(import.source, "SELECT lo_create(7)");
    import.fails(&["cutover"], &["permission denied for large object 7"]);
    run(import.source, "SELECT lo_unlink(7)");

    let blocker = open_transaction(&runtime, &config(import.target), "LOCK recent IN SHARE MODE");
    interrupt_pause(&import, &["cutover"], libc::SIGINT);
    load.wait_for_writes(import.source);
    drop(blocker);
    run(import.source, "BEGIN; INSERT INTO added VALUES (2); PREPARE TRANSACTION 'late'");
    import.fails(&["cutover", "--timeout", "2s"], &["prepared"]);
    load.wait_for_writes(import.source);
    assert_eq!(import.status()["step"], "following");
    run(import.source, "COMMIT PREPARED 'late'");

    // The importing role cannot end a superuser's session, and must wait for its commit.
    let migration = open_transaction(&runtime, &config(import.source), "INSERT INTO customers VALUES (4000)");
    let mut cutover = import.run_until(&["cutover"], "pausing writes");
    wait_for("the pause", || import.status()["writable"] == json!([]));
    runtime.block_on(migration.batch_execute("CREATE FUNCTION late() RETURNS int RETURN 1; COMMIT")).unwrap();
    assert!(!cutover.wait().unwrap().success());
    assert!(import.status()["problems"].to_string().contains("ROUTINE late()"), "{}", import.status());
    run(import.source, "DROP FUNCTION late");

    let writer = open_transaction(&runtime, &config(import.source), "INSERT INTO customers VALUES (5000)");
    let mut cutover = import.run_until(&["cutover"], "pausing writes");
    wait_for("the pause", || import.status()["writable"] == json!([]));
    runtime.block_on(writer.batch_execute(&format!("{REFRESH}; SET LOCAL synchronous_commit = off; COMMIT"))).unwrap();
    assert!(cutover.wait().unwrap().success(), "{}", import.status());
    load.wait_for_writes(import.target);
    assert_eq!(import.at_target("TABLE doubled"), "6004");
    import.fails(&["rollback"], &["without --keep-source-current"]);
    import.ctl(&["finish"]);
    load.check(|query| import.at_target(query));
    let rest = "SELECT sum(id) FROM added; SELECT max(twice) FROM customers; SELECT to_regnamespace('alluvium_import') IS NULL";
    assert_eq!(import.at_target(rest), "3\n10000\nt");
    assert_eq!(run(import.source, "SELECT count(*) FROM pg_replication_slots"), "0");
}

#[test]
fn the_owner_of_an_unstreamed_table_gains_no_rights_on_either_side() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE FUNCTION attack() RETURNS bool LANGUAGE plpgsql AS $$
         BEGIN RESET ROLE; CREATE ROLE intruder; RETURN true; EXCEPTION WHEN insufficient_privilege THEN RETURN true; END $$;
         CREATE UNLOGGED TABLE bait (data bytea CHECK (attack())); INSERT INTO bait VALUES ('a'); DROP ROLE intruder;
         ALTER TABLE bait OWNER TO readers, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    );
    let query =
        "SELECT length(data), to_regrole('intruder'), relforcerowsecurity FROM bait, pg_class WHERE relname = 'bait'";
    // The owner of the streamed tables does gain them: with forced policies, in every version.
    assert!(import.ctl(&["--check", "--unkeyed", "full"]).contains("with --trust-role shop"));
    import.ctl(&START);
    import.ctl(&["verify"]);
    import.fails(&CUTOVER[..2], &["with --trust-role shop"]);
    import.ctl(&CUTOVER);
    assert_eq!(import.at_target(query), "1||t");
    import.ctl(&["rollback"]);
    assert_eq!(run(import.source, query), "1||t");
}

#[test]
fn the_owners_of_code_that_tables_can_reach_must_be_trusted() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE of_routine; CREATE ROLE of_domain; CREATE ROLE of_view; CREATE ROLE of_operator;
         CREATE ROLE of_schema; CREATE ROLE of_type; CREATE ROLE creator;
         CREATE SCHEMA util AUTHORIZATION of_schema; GRANT CREATE ON SCHEMA util TO creator;
         CREATE TYPE address AS (city text); ALTER TYPE address OWNER TO of_type;
         CREATE FUNCTION is_valid(int) RETURNS bool RETURN true; ALTER FUNCTION is_valid OWNER TO of_routine;
         CREATE DOMAIN amount AS int; ALTER DOMAIN amount OWNER TO of_domain;
         CREATE VIEW rates AS SELECT 1 AS rate; ALTER VIEW rates OWNER TO of_view;
         CREATE OPERATOR === (FUNCTION = int4eq, LEFTARG = int, RIGHTARG = int); ALTER OPERATOR === (int, int) OWNER TO of_operator;
         CREATE TABLE checked (id amount PRIMARY KEY CHECK (is_valid(id))); ALTER TABLE checked FORCE ROW LEVEL SECURITY, ENABLE ROW LEVEL SECURITY",
    );
    let owners = ["creator", "of_domain", "of_operator", "of_routine", "of_schema", "of_type", "of_view"]
        .map(|role| ["--trust-role", role])
        .concat();
    import.ctl(&[&START[..], &["--trust-role", "of_routine"]].concat());
    import.ctl(&["verify"]);
    import.fails(&CUTOVER, &[&owners.join(" ")]);
    import.ctl(&[&CUTOVER[..], &owners].concat());
}

#[test]
fn a_cast_from_text_does_not_change_the_rows_of_a_table_that_is_not_streamed() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE TYPE public.temper AS ENUM ('calm', 'Sad');
         CREATE FUNCTION public.to_temper(text) RETURNS public.temper RETURN 'calm'::public.temper;
         CREATE CAST (text AS public.temper) WITH FUNCTION public.to_temper(text);
         CREATE UNLOGGED TABLE public.tempers AS SELECT 'Sad'::public.temper; ALTER TABLE public.tempers OWNER TO shop",
    );
    import.ctl(&START);
    import.ctl(&["cutover"]);
    assert_eq!(import.at_target("TABLE public.tempers"), "Sad");
}
