//! The index advisor. Each reading of the clock takes a millisecond, so every execution has the same time.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_session::Session;
use alluvium_session::testing::{connect_as, query, rows_and_tag};
use alluvium_syntax::Disclosure;

use super::server_with_clock;
use crate::{Advisor, Verification, workload};

const SETUP: &str = "CREATE TABLE parent (id int PRIMARY KEY, name text);
    CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE, a int, b int, name text, doc jsonb);
    INSERT INTO parent SELECT n, 'p' || n FROM generate_series(1, 200) n;
    INSERT INTO t SELECT n, 1 + n % 200, n % 10, n, 'Name' || n, jsonb_build_object('key', n) FROM generate_series(1, 3000) n;
    CREATE ROLE one LOGIN; CREATE ROLE other LOGIN; CREATE ROLE watcher LOGIN IN ROLE pg_read_all_stats;
    GRANT SELECT ON t TO one, other; ANALYZE";

fn prepared() -> Session {
    let now_us = AtomicI64::new(0);
    let server = server_with_clock(Arc::new(move || now_us.fetch_add(1000, Ordering::Relaxed)));
    // A test tells this session from those of the advisor by its client address.
    let mut session = connect_as(&server, "postgres");
    run(&mut session, SETUP);
    run(&mut session, "SELECT pg_stat_statements_reset()");
    session
}

#[track_caller]
fn run(session: &mut Session, text: &str) -> Vec<String> {
    rows_and_tag(session, text).unwrap_or_else(|error| panic!("{text}: {error}")).0
}

/// The advised indexes, each from its table's name on.
fn advice(session: &mut Session) -> Vec<String> {
    run(session, "SELECT split_part(definition, 'ON public.', 2) FROM alluvium_missing_indexes ORDER BY 1")
}

#[test]
fn each_kind_of_statement_gets_its_index() {
    let session = &mut prepared();
    let setup = "CREATE VIEW v AS SELECT b AS c FROM t; CREATE TABLE whole (a int, b int) PARTITION BY LIST (a);
        CREATE TABLE first PARTITION OF whole FOR VALUES IN (1, 2, 3); CREATE TABLE rest PARTITION OF whole DEFAULT;
        INSERT INTO whole SELECT a, b FROM t; ANALYZE whole; PREPARE p (text) AS SELECT * FROM t WHERE name LIKE $1";
    run(session, setup);
    for (statements, wanted) in [
        ("SELECT * FROM t WHERE id = 7; SELECT sum(b) FROM t; SELECT * FROM parent WHERE name = 'p1'", &[][..]),
        ("SELECT * FROM v WHERE c BETWEEN 7 AND 9", &["t USING btree (b)"]),
        ("SELECT * FROM t WHERE a = 1 AND b > 2900", &["t USING btree (a, b)"]),
        ("SELECT * FROM t WHERE a = 1 ORDER BY name DESC, id DESC LIMIT 200", &["t USING btree (a, name)"]),
        ("SELECT max(b) FROM t", &["t USING btree (b)"]),
        ("SELECT t.* FROM t JOIN parent p ON p.id = t.b WHERE p.name = 'p1'", &["t USING btree (b)"]),
        ("SELECT (SELECT name FROM t WHERE b = p.id) FROM parent p WHERE id < 3", &["t USING btree (b)"]),
        ("SELECT * FROM t WHERE b = 7 OR name = 'x'", &["t USING btree (b)", "t USING btree (name)"]),
        ("SELECT * FROM t WHERE lower(name) = 'name7'", &["t USING btree ((lower(name)))"]),
        ("SELECT * FROM t WHERE doc @> '{\"key\": 7}'", &["t USING gin (doc jsonb_path_ops)"]),
        ("EXECUTE p ('Name123%')", &["t USING btree (name)"]),
        ("SELECT * FROM whole WHERE b = 7", &["whole USING btree (b)"]),
        ("DELETE FROM parent WHERE id = 200", &["t USING btree (parent)"]),
        (
            "SELECT * FROM t WHERE parent = 1; SELECT * FROM t WHERE parent = 1 AND b > 2000",
            &["t USING btree (parent, b)"],
        ),
    ] {
        run(session, &format!("SELECT pg_stat_statements_reset(); {statements}"));
        assert_eq!(advice(session), wanted, "{statements}");
    }
    let row = "SELECT relid::regclass, gain_ms > 0, gain_share BETWEEN 0.1 AND 1, write_ms, bytes > 8192, cardinality(statements),
        queryids <@ ARRAY(SELECT queryid FROM pg_stat_statements) FROM alluvium_missing_indexes";
    assert_eq!(run(session, row), ["t|t|t|0|t|2|t"]);
    let definition = run(session, "SELECT definition FROM alluvium_missing_indexes").remove(0);
    run(session, &definition);
    assert_eq!(advice(session), [""; 0]);
}

#[test]
fn an_index_must_pay_for_its_writes() {
    let session = &mut prepared();
    run(session, "SELECT * FROM t WHERE b = 7");
    for (write, wanted) in [("UPDATE t SET a = a", 1), ("UPDATE t SET b = b", 0)] {
        run(session, write);
        assert_eq!(advice(session).len(), 1, "one execution is a load");
        run(session, write);
        assert_eq!(advice(session).len(), wanted, "{write}");
    }
}

#[test]
fn values_and_advice_are_shown_only_to_those_who_may_see_the_statement() {
    let owner = &mut prepared();
    let [one, other, watcher] = &mut ["one", "other", "watcher"].map(|role| connect_as(&owner.context().server, role));
    run(one, "SET app.key = 'k'; PREPARE p AS SELECT * FROM t WHERE doc ->> 'secret' = $1; EXECUTE p ('value')");
    run(one, &format!("EXECUTE p ('{}')", "long".repeat(5000)));
    run(one, &format!("SELECT '{}' AS secret FROM t", "long".repeat(5000)));
    let samples = "SELECT userid::regrole, parameters, settings FROM alluvium_statement_samples WHERE userid = 'one'::regrole AND query ~ 'AS.*secre[t]'
        ORDER BY 2";
    let settings = r#"{app.key=k,"search_path=\"$user\", public"}"#;
    assert_eq!((run(other, samples), advice(other)), (Vec::new(), Vec::new()));
    assert_eq!(run(owner, samples), [format!("one|{{value}}|{settings}"), format!("one|NULL|{settings}")]);
    run(owner, "SELECT set_config('role', 'one', true) AS secret FROM parent LIMIT 1");
    for session in [&mut *watcher, &mut *one] {
        assert_eq!(run(session, samples), [""; 0], "the key is a literal");
        assert_eq!(run(session, &samples.replace("AS.*secre[t]", "^PREPARE")), ["one|NULL|NULL"; 2]);
        assert_eq!(advice(session), ["t USING btree (((doc ->> $1::text)))"]);
    }
    run(owner, "REVOKE SELECT ON t FROM one");
    assert_eq!(advice(owner), [""; 0], "it is planned with the rights of its role");
    run(owner, "SELECT pg_stat_statements_reset('one'::regrole, 0, 0)");
    assert_eq!(run(owner, samples), [""; 0]);
}

#[test]
fn a_statement_is_planned_with_its_own_path_and_policies() {
    let owner = &mut prepared();
    let setup = "CREATE SCHEMA own; CREATE TABLE own.t AS TABLE t; ANALYZE own.t; GRANT USAGE ON SCHEMA own TO one;
        GRANT SELECT ON own.t TO one; ALTER TABLE own.t ENABLE ROW LEVEL SECURITY;
        CREATE POLICY p ON own.t USING (b = current_setting('app.b')::int); CREATE TEMP TABLE t (b int)";
    run(owner, setup);
    run(&mut connect_as(&owner.context().server, "one"), "SET search_path = own; SET app.b = 7; SELECT * FROM t");
    let state =
        "SELECT definition, current_user, current_schema, current_setting('app.b', true) FROM alluvium_missing_indexes";
    assert_eq!(run(owner, state), ["CREATE INDEX ON own.t USING btree (b)|postgres|public|NULL"]);
}

#[test]
fn planning_runs_no_code_of_a_role() {
    let session = &mut prepared();
    let setup = "CREATE SEQUENCE runs; CREATE DOMAIN counted AS int CHECK (nextval('runs') > 0);
        CREATE TYPE pair AS (n counted); SELECT '(1)'::pair FROM t WHERE name = 'x';
        SELECT * FROM t WHERE to_tsvector('simple', name) @@ 'x'; SET enable_bitmapscan = off";
    run(session, setup);
    let runs = run(session, "SELECT last_value FROM runs");
    let advised = advice(session);
    assert!(matches!(&advised[..], [only] if only.starts_with("t USING gin ((to_tsvector(")), "{advised:?}");
    assert_eq!(run(session, "SELECT last_value FROM runs"), runs);
}

#[test]
fn a_workload_has_the_statements_that_took_longest() {
    let session = &mut prepared();
    run(
        session,
        &(0..400).map(|number| format!("SELECT 1 AS c{number} FROM parent WHERE id = 1;")).collect::<String>(),
    );
    run(session, &"SELECT * FROM t WHERE b = 7;".repeat(3));
    assert_eq!(run(session, "SELECT count(*) FROM alluvium_statement_samples"), ["300"]);
    assert_eq!(advice(session), ["t USING btree (b)"]);
}

#[test]
fn no_more_than_64_indexes_are_advised_at_once() {
    let session = &mut prepared();
    let columns: String = (0..70).map(|number| format!(", n AS c{number}")).collect();
    run(session, &format!("CREATE TABLE wide AS SELECT n{columns} FROM generate_series(1, 400) n; ANALYZE wide"));
    run(session, &(0..70).map(|number| format!("SELECT n FROM wide WHERE c{number} = 1;")).collect::<String>());
    assert_eq!(advice(session).len(), 64);
}

#[test]
fn unneeded_indexes_are_unused_or_covered() {
    let session = &mut prepared();
    let setup = "CREATE INDEX of_key ON t (parent); CREATE UNIQUE INDEX is_unique ON t (name); CREATE INDEX as_unique ON t (name);
        CREATE INDEX as_primary ON t (id); CREATE INDEX short ON t (b); CREATE INDEX long ON t (b, a); CREATE INDEX twin ON t (b, a);
        CREATE INDEX partial ON t (b) WHERE a = 1; CREATE INDEX lowered ON t (lower(name)); CREATE INDEX raised ON t (upper(name));
        CREATE TABLE whole (a int, b int) PARTITION BY LIST (a); CREATE TABLE part PARTITION OF whole DEFAULT;
        CREATE INDEX of_a ON whole (a); CREATE INDEX of_b ON whole (b); SET enable_seqscan = off;
        SELECT * FROM t WHERE b = 7; SELECT * FROM t WHERE lower(name) = 'x'; SELECT * FROM whole WHERE b = 1";
    run(session, setup);
    assert_eq!(
        run(session, "SELECT indexrelname, reason, covered_by FROM alluvium_unneeded_indexes ORDER BY 1"),
        [
            "as_primary|redundant|t_pkey",
            "as_unique|redundant|is_unique",
            "of_a|unused|NULL",
            "partial|unused|NULL",
            "raised|unused|NULL",
            "short|redundant|long",
            "twin|redundant|long"
        ]
    );
}

fn verify(session: &Session, definition: &str) -> alluvium_base::error::Result<Verification> {
    let server = &session.context().server;
    Advisor::new(server.clone(), "postgres")?.verify(
        &workload(server, "postgres")?,
        &[definition.to_owned()],
        &str::to_owned,
    )
}

#[test]
fn a_verification_only_reads_and_has_the_rights_of_each_role() {
    let owner = &mut prepared();
    let setup = "CREATE TABLE log (n int); GRANT ALL ON log, t TO one;
        CREATE FUNCTION write() RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (1) RETURNING n';
        CREATE FUNCTION pretend() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN write(); END';
        CREATE FUNCTION own() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN
            ASSERT (current_user, session_user, current_setting('app.key')) = ('one'::name, 'one'::name, 'k'::text); RETURN 1;
        END $$";
    run(owner, setup);
    let statements = "SET app.key = 'k'; SELECT own() FROM t WHERE b = 7; SELECT write() FROM t WHERE b = 7;
        SELECT pretend() FROM t WHERE b = 7; UPDATE t SET a = a + 1 WHERE b = 7; SELECT 1 FROM t WHERE name = 'x'";
    run(&mut connect_as(&owner.context().server, "one"), statements);
    assert_eq!(verify(owner, "CREATE INDEX ON public.t USING btree (a)").unwrap_err().code(), "42704");
    let verified = verify(owner, "CREATE INDEX ON public.t USING btree (b)").unwrap();
    let outcome = |own: &crate::VerifiedStatement| {
        format!(
            "{}: {:?}",
            &own.text.show(Disclosure::Whole)[..12],
            own.measured.err().map(|reason| reason.to_string())
        )
    };
    let mut outcomes: Vec<_> = verified.statements.iter().map(outcome).collect();
    outcomes.sort();
    let wanted = [
        "SELECT own(): None",
        "SELECT prete: Some(\"it failed with SQLSTATE 25006\")",
        "SELECT write: Some(\"it calls a volatile function\")",
        "UPDATE t SET: Some(\"it writes or locks rows\")",
    ];
    assert_eq!(outcomes, wanted);
    assert_eq!(
        query(owner, "SELECT count(*), (SELECT a FROM t WHERE b = 7), to_regclass('t_b_idx') FROM log"),
        "2|8|t_b_idx SELECT 1"
    );
}

#[test]
fn a_verification_replays_twenty_statements() {
    let session = &mut prepared();
    run(
        session,
        &(0..25).map(|number| format!("SELECT 1 AS c{number} FROM parent WHERE name = 'p1';")).collect::<String>(),
    );
    assert_eq!(verify(session, "CREATE INDEX ON public.parent USING btree (name)").unwrap().statements.len(), 20);
}

#[test]
fn a_statement_that_does_not_end_is_given_up() {
    let session = &mut prepared();
    let setup = "CREATE FUNCTION endless() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN
        WHILE inet_client_port() IS NULL LOOP PERFORM clock_timestamp(); END LOOP; RETURN 1; END $$;
        SELECT endless() FROM t WHERE b = 7; COMMIT";
    run(session, setup);
    let server = session.context().server.clone();
    let advisor = Advisor::new(server.clone(), "postgres").unwrap();
    let workload = workload(&server, "postgres").unwrap();
    let ids = ["CREATE INDEX ON public.t USING btree (b)".to_owned()];
    let verified = std::thread::scope(|scope| {
        let running = scope.spawn(|| advisor.verify(&workload, &ids, &str::to_owned));
        while !running.is_finished() {
            // The clock passes a limit only while the function reads it.
            advisor.supervise();
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        running.join().unwrap()
    });
    assert_eq!(verified.unwrap().statements[0].measured.unwrap_err().to_string(), "its runs took more than 30 s");
    advisor.stop();
    assert_eq!(advisor.advise(&workload).unwrap_err().code(), "57014");
}

#[test]
fn a_superuser_replays_no_routine_of_another_role() {
    let session = &mut prepared();
    let setup = "CREATE FUNCTION f() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
        SELECT f() FROM t WHERE b = 7; ALTER FUNCTION f OWNER TO one";
    run(session, setup);
    let verified = verify(session, "CREATE INDEX ON public.t USING btree (b)").unwrap();
    assert_eq!(verified.statements[0].measured.unwrap_err().to_string(), "it failed with SQLSTATE 42501");
}

#[test]
fn values_reach_no_other_role_through_a_definition_or_a_prepared_text() {
    let session = &mut prepared();
    run(session, "PREPARE p (text, text) AS SELECT * FROM t WHERE md5(name || $1) = $2; EXECUTE p ('secret', '1')");
    run(session, "PREPARE q AS SELECT * FROM t WHERE name = 'secret'; SET ROLE one; EXECUTE q; RESET ROLE");
    run(session, "SET SESSION AUTHORIZATION one; EXECUTE q; RESET SESSION AUTHORIZATION");
    assert!(advice(session).concat().contains("secret"));
    let seen = advice(&mut connect_as(&session.context().server, "watcher")).concat();
    assert!(seen.contains("md5") && !seen.contains("secret"), "{seen}");
    let samples =
        run(&mut connect_as(&session.context().server, "one"), "SELECT s::text FROM alluvium_statement_samples s");
    assert!(!samples.concat().contains("secret"), "{samples:?}");
}

#[test]
fn only_superusers_see_the_literals_and_comments_of_past_statements() {
    let owner = &mut prepared();
    let [sender, same_role, watcher] =
        &mut ["one", "one", "watcher"].map(|role| connect_as(&owner.context().server, role));
    run(sender, "SELECT id /* of mallory */ FROM t WHERE md5(name || 'pepper') = 'digest' AND id <> 987654321");
    // Without a connection, a statement is counted when the next one begins.
    run(sender, "SELECT");
    for (view, column, seen_by_superusers) in [
        ("alluvium_statement_samples", "query", &["mallory", "pepper", "digest", "987654321"][..]),
        ("alluvium_missing_indexes", "concat(definition, statements)", &["mallory", "pepper"]),
        ("alluvium_statement_plans", "concat(query, plan)", &["mallory"]),
    ] {
        let seen = |reader: &mut Session| {
            let text = run(reader, &format!("SELECT {column} FROM {view}")).concat();
            assert!(text.contains("md5"), "{view}: {text}");
            Vec::from_iter(["mallory", "pepper", "digest", "987654321"].into_iter().filter(|word| text.contains(word)))
        };
        assert_eq!(seen(owner), seen_by_superusers, "{view}");
        assert_eq!([seen(same_role), seen(watcher)], [[""; 0]; 2], "{view}");
    }
    let counted = run(watcher, "SELECT query FROM pg_stat_statements").concat();
    assert!(counted.contains("/* of mallory */") && !counted.contains("pepper"), "{counted}");
}
