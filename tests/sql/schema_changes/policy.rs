//! A statement that must block says so, and `alluvium.online_ddl = require` refuses it.

use super::{ALL_ARE_LARGE, REWRITE, Scene, WRITE, contents};
use crate::harness::tools::psql;

const NOTICE: &str = "NOTICE:  this statement blocks other users of table \"t\"\nDETAIL:  ";

/// Runs a script in a transaction that is rolled back, and returns its notices.
fn notices(scene: &Scene, script: &str) -> String {
    let output = psql(scene.program.address, &["-Atq"], &format!("BEGIN; {script}; ROLLBACK"));
    let messages = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{script}: {messages}");
    messages
}

#[test]
fn a_blocking_statement_is_announced_explained_and_refused() {
    let mut scene = Scene::start(&[]);
    scene.other.text("CREATE FUNCTION unsteady(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN $1; END'");
    scene.migrator.text("SET alluvium.online_ddl = require");
    let before = contents(&mut scene.other);
    for (earlier, statement) in [
        (WRITE, REWRITE),
        ("ALTER TABLE parent ADD extra int", REWRITE),
        ("SELECT 1", "ALTER TABLE t ADD extra int GENERATED ALWAYS AS IDENTITY, ALTER extra RESTART 100"),
        ("SELECT 1", "ALTER TABLE t ADD extra serial, ADD other int DEFAULT nextval('t_extra_seq') + 1"),
        ("ALTER TABLE t ADD extra int", "CREATE INDEX ON t (extra)"),
        ("LOCK t IN SHARE MODE", "ALTER TABLE t ALTER code SET NOT NULL"),
        ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1", REWRITE),
        ("SELECT 1", "ALTER TABLE t ALTER code TYPE bigint USING unsteady(code)"),
        ("SELECT 1", "ALTER TABLE t ALTER id TYPE uuid USING gen_random_uuid()"),
    ] {
        let told = notices(&scene, &format!("{ALL_ARE_LARGE}; {earlier}; {statement}"));
        assert_eq!(told.matches(NOTICE).count(), 1, "{earlier}; {statement}: {told}");
        scene.migrator.text(&format!("BEGIN; {earlier}"));
        let plan = scene.migrator.text(&format!("EXPLAIN {statement}"));
        assert!(plan.contains(": blocking\n  Reason: "), "{earlier}; {statement}: {plan}");
        assert_eq!(scene.migrator.run(statement).state(), Some("55000"), "{earlier}; {statement}");
        scene.migrator.text("ROLLBACK");
    }
    assert_eq!(contents(&mut scene.other), before);
}

#[test]
fn harmless_statements_are_neither_announced_nor_refused() {
    let scene = Scene::start(&[]);
    for script in [
        format!("{WRITE}; {REWRITE}"),
        format!("{ALL_ARE_LARGE}; TABLE t; {REWRITE}"),
        format!(
            "{ALL_ARE_LARGE}; CREATE TYPE size AS ENUM ('short'); ALTER TABLE t ALTER note TYPE size USING note::size"
        ),
        format!(
            "{ALL_ARE_LARGE}; ALTER TABLE t ADD extra int; ALTER TABLE t ADD FOREIGN KEY (extra) REFERENCES parent, ADD CHECK (extra > 0)"
        ),
        format!("{ALL_ARE_LARGE}; {WRITE}; ALTER TABLE t ADD extra int DEFAULT 1"),
        format!("{ALL_ARE_LARGE}; CREATE TABLE fresh AS TABLE t; CREATE INDEX ON fresh (id)"),
        format!("{ALL_ARE_LARGE}; SET alluvium.online_ddl = off; {WRITE}; {REWRITE}"),
    ] {
        assert_eq!(notices(&scene, &format!("SET alluvium.online_ddl = require; {script}")), "", "{script}");
    }
}
