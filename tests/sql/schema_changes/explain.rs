//! EXPLAIN of a schema change.

use serde_json::{Value, json};

use super::{REWRITE, Scene, WRITE, contents};
use crate::harness::conversation::{SYNC, execute, parse};
use crate::harness::schema_changes::{CHANGES, tables};

#[test]
fn explain_names_the_method_and_neither_waits_for_writers_nor_changes_anything() {
    let mut scene = Scene::start(&[]);
    scene.other.text(
        "CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql
            AS $$BEGIN ASSERT current_setting('application_name') <> 'explaining'; END$$;
        CREATE EVENT TRIGGER at_start ON ddl_command_start EXECUTE FUNCTION refuse();
        CREATE EVENT TRIGGER at_end ON ddl_command_end EXECUTE FUNCTION refuse()",
    );
    scene.migrator.text("SET application_name = explaining; SET lock_timeout = '20s'");
    for change in CHANGES {
        scene.other.text(&tables(2, false));
        scene.other.text(change.preparation);
        let before = contents(&mut scene.other);
        scene.writer.text(&format!("BEGIN; {WRITE}"));
        let plan = scene.migrator.text(&format!("EXPLAIN {}", change.statement));
        let is_right = match change.method {
            "" => plan.contains(": catalog only\n"),
            method => plan.contains(": online\n") && plan.contains(&format!("->  {method} on t  (rows=")),
        };
        assert!(is_right, "{}: {plan}", change.statement);
        scene.writer.text("ROLLBACK");
        assert_eq!(contents(&mut scene.other), before, "{}", change.statement);
    }
    scene.other.text("CREATE EVENT TRIGGER at_rewrite ON table_rewrite EXECUTE FUNCTION refuse()");
    assert!(scene.migrator.text(&format!("EXPLAIN {REWRITE}")).contains("Reason: An event trigger"));
    scene.assert_clean();
}

#[test]
fn explain_has_every_format_and_the_errors_of_its_statement() {
    let mut scene = Scene::start(&[]);
    let session = &mut scene.migrator;
    let text = ["ALTER TABLE: online", "  Final Locks: AccessExclusiveLock on t", "  ->  rewrite on t"];
    session.send(&[parse("", &format!("EXPLAIN (COSTS off) {REWRITE}")), execute("", &[]), SYNC.to_vec()].concat());
    assert_eq!(session.reply().rows, text);
    let mut explain = |format: &str| session.text(&format!("EXPLAIN (FORMAT {format}) {REWRITE}"));
    assert!(explain("xml").contains("<Method>rewrite</Method>"));
    assert!(explain("yaml").contains("Method: \"rewrite\""));
    let document: Value = serde_json::from_str(&explain("json")).unwrap();
    let change = &document[0]["Schema Change"];
    assert_eq!(change["Final Locks"], json!([{ "Relation Name": "t", "Mode": "AccessExclusiveLock" }]));
    assert!(["Rows", "Bytes"].iter().all(|name| change["Passes"][0][name].as_u64() > Some(0)), "{change}");
    session.text(&format!(
        "DO $$DECLARE plan json; BEGIN EXECUTE 'EXPLAIN (FORMAT json) {REWRITE}' INTO STRICT plan; END$$"
    ));
    for (statement, state) in [
        ("EXPLAIN ANALYZE ALTER TABLE t ADD extra int", "0A000"),
        ("EXPLAIN CREATE INDEX CONCURRENTLY ON t (code)", "0A000"),
        ("EXPLAIN REINDEX SCHEMA public", "0A000"),
        ("EXPLAIN ALTER ROLE postgres NOLOGIN", "42601"),
        ("EXPLAIN ALTER TABLE missing ADD extra int", "42P01"),
        ("EXPLAIN CREATE INDEX ON t (missing)", "42703"),
        ("CREATE ROLE stranger; SET ROLE stranger; EXPLAIN ALTER TABLE t ALTER id TYPE bigint", "42501"),
    ] {
        assert_eq!(session.run(statement).state(), Some(state), "{statement}");
    }
}
