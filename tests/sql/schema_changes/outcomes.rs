//! A statement has the rows and the errors that it has on PostgreSQL after the same writes, and a failure leaves nothing.

use super::{REWRITE, Scene, WRITE, connect, contents};
use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::schema_changes::{CHANGES, COLUMNS, tables};

const LONG_VALUES: &str =
    "UPDATE t SET note = (SELECT string_agg(md5(g::text), '') FROM generate_series(1, 400) g) WHERE id BETWEEN 1 AND 6";
/// The writes that commit last. They concern long values, keys, partitions and unique values.
const LAST_WRITES: &str = "
    DELETE FROM t WHERE id = 1; DELETE FROM parent WHERE id = 1;
    UPDATE t SET id = 1 WHERE id = 2;
    UPDATE t SET note = reverse(note) WHERE id = 3;
    UPDATE t SET part = 1, amount = 7 WHERE id = 4;
    UPDATE t SET code = 99 WHERE id = 5; UPDATE t SET code = 5 WHERE id = 7; UPDATE t SET code = 7 WHERE id = 5;
    INSERT INTO parent VALUES (50); UPDATE t SET parent = 50 WHERE id = 8; DELETE FROM parent WHERE id = 8";

fn compare_with_postgres(is_partitioned: bool) {
    let postgres = Postgres::start();
    let mut reference = connect(postgres.address);
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.online_ddl = require");
    // These are enough rows for a second round.
    let many = format!("INSERT INTO t ({COLUMNS}) SELECT g, g, g % 2, g, g, 0, 'new' FROM generate_series(100, 349) g");
    for change in CHANGES.iter().filter(|change| change.suits_partitions || !is_partitioned) {
        let violations = change.violations.iter().copied();
        for (write, state) in violations.chain([(LAST_WRITES, "")]) {
            println!("{} beside {write}", change.statement);
            let earlier_write = if state.is_empty() { &many } else { WRITE };
            for session in [&mut reference, &mut scene.other] {
                session.text(&format!("{}; {LONG_VALUES}", tables(20, is_partitioned)));
                session.text(change.preparation);
            }
            reference.text(&format!("{earlier_write}; {write}"));
            assert_eq!(reference.run(change.statement).state().unwrap_or_default(), state);

            scene.hold(write, change.statement);
            assert_eq!(scene.other.text("SELECT method FROM alluvium_schema_changes"), change.method);
            scene.other.text(earlier_write);
            assert_eq!(scene.release(), state);
            assert_eq!(contents(&mut scene.other), contents(&mut reference));
        }
        scene.other.text(&format!("INSERT INTO t ({COLUMNS}) VALUES (60, 60, 0, 60, 1, 0, 'later')"));
        assert_eq!(scene.other.text(&format!("SELECT {} FROM t", change.outcome)), "t");
        for (write, state) in change.violations {
            assert_eq!(scene.other.run(write).state(), Some(*state), "{write}");
        }
        scene.assert_clean();
    }
}

#[test]
fn each_statement_has_the_outcome_of_postgres() {
    compare_with_postgres(false);
}

#[test]
fn each_statement_has_the_outcome_of_postgres_on_partitions() {
    compare_with_postgres(true);
}

#[test]
fn a_cancel_a_rollback_and_a_kill_leave_nothing() {
    let mut scene = Scene::start(&[]);
    scene.other.text(LONG_VALUES);
    let before = contents(&mut scene.other);
    let write = "UPDATE t SET amount = amount";
    for statement in [REWRITE, "CREATE INDEX ON t (code)", "ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES parent"] {
        scene.hold(write, statement);
        assert_eq!(scene.other.text("SELECT pg_cancel_backend(pid) FROM alluvium_schema_changes"), "t");
        assert_eq!(scene.answer(), "57014");
        scene.writer.text("COMMIT");
        for end in ["ROLLBACK", "ROLLBACK TO s; UPDATE t SET amount = amount; COMMIT"] {
            scene.hold(write, &format!("BEGIN; SAVEPOINT s; {statement}; DELETE FROM t; {end}"));
            assert_eq!(scene.release(), "");
        }
        assert_eq!(contents(&mut scene.other), before, "{statement}");
        scene.assert_clean();
    }
    scene.hold(write, REWRITE);
    scene.program.kill();
    let program = Program::start(scene.directory.path());
    assert_eq!(contents(&mut connect(program.address)), before);
    assert_eq!(program.check(), "");
}

#[test]
fn a_view_that_appears_meanwhile_is_respected() {
    let mut scene = Scene::start(&[]);
    for (view, state) in [("SELECT id FROM t", "0A000"), ("SELECT code FROM t", "")] {
        scene.hold(WRITE, REWRITE);
        scene.writer.text(&format!("CREATE VIEW v AS {view}"));
        assert_eq!(scene.release(), state);
        assert_eq!(scene.other.text("SELECT count(*) FROM v; DROP VIEW v"), "22");
        scene.assert_clean();
    }
}

#[test]
fn the_copy_fires_no_trigger_and_an_owner_keeps_the_rows_that_a_policy_hides() {
    let mut scene = Scene::start(&[]);
    scene.other.text(
        "CREATE ROLE app; ALTER TABLE t OWNER TO app, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE SEQUENCE calls;
        CREATE FUNCTION count_call() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN PERFORM nextval('calls'); RETURN NULL; END$$;
        CREATE TRIGGER counted AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION count_call();
        GRANT CREATE ON SCHEMA public TO app",
    );
    scene.migrator.text("SET SESSION AUTHORIZATION app; SET alluvium.online_ddl = require");
    scene.hold(WRITE, REWRITE);
    assert_eq!(scene.release(), "");
    assert_eq!(scene.writer.text("SELECT count(*), sum(amount), nextval('calls') FROM t"), "22|1|2");
    scene.assert_clean();
}

#[test]
fn the_function_of_a_default_runs_once_and_cannot_replace_the_table() {
    let mut scene = Scene::start(&[]);
    let session = &mut scene.migrator;
    session.text(
        "CREATE SEQUENCE calls;
        CREATE FUNCTION run(text) RETURNS int LANGUAGE plpgsql AS $$BEGIN EXECUTE $1; RETURN nextval('calls'); END$$;
        CREATE FUNCTION disguised(text) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN run($1); END'",
    );
    let add = "ALTER TABLE t ADD extra int DEFAULT disguised('SELECT')";
    assert_eq!(session.run(&format!("EXPLAIN {add}")).state(), Some("0A000"));
    assert_eq!(session.text(&format!("{add}; SELECT DISTINCT extra FROM t")), "1");
    for function in ["disguised", "run"] {
        let statement = format!("ALTER TABLE t ADD other int DEFAULT {function}('TRUNCATE t')");
        assert_eq!(session.run(&statement).state(), Some("0A000"), "{function}");
    }
    session.text("ALTER TABLE t ADD other int GENERATED ALWAYS AS IDENTITY, ALTER other RESTART 100");
    assert_eq!(session.text("SELECT max(other), nextval('t_other_seq') FROM t"), "22|100");
    scene.assert_clean();
}
