//! No schema change loses a deferred check of its own transaction.

use super::{Scene, connect};
use crate::harness::postgres::Postgres;
use crate::harness::schema_changes::{CHANGES, DEFERRED_KEY, ORPHANS, tables};

const KEY_CHANGES: &[&str] = &[
    "ALTER TABLE parent ALTER id TYPE bigint",
    "ALTER TABLE parent ALTER id TYPE numeric",
    "ALTER TABLE parent ADD extra int",
    "ALTER TABLE t ALTER parent TYPE bigint",
    "ALTER TABLE t DROP CONSTRAINT late",
    "ALTER TABLE t ALTER CONSTRAINT late NOT ENFORCED",
    "TRUNCATE t",
    "DROP TABLE parent CASCADE",
];

#[test]
fn a_change_after_a_deferred_violation_has_the_outcome_of_postgres() {
    let postgres = Postgres::start();
    let mut reference = connect(postgres.address);
    let mut scene = Scene::start(&[]);
    let duplicate = "UPDATE t SET tag = -2 WHERE tag = -1";
    let unprepared = CHANGES.iter().filter(|change| change.preparation.is_empty()).map(|change| change.statement);
    let statements: Vec<_> = unprepared.chain(KEY_CHANGES.iter().copied()).collect();
    for is_partitioned in [false, true] {
        for session in [&mut reference, &mut scene.migrator] {
            session.text(&tables(2, is_partitioned));
            session.text(&format!("{DEFERRED_KEY}, ADD UNIQUE (tag, part) INITIALLY DEFERRED"));
        }
        for write in ORPHANS.iter().map(|(write, _)| *write).chain([duplicate]) {
            for statement in &statements {
                let [expected, found] = [&mut reference, &mut scene.migrator].map(|session| {
                    session.text(&format!("BEGIN; {write}"));
                    [*statement, "SET CONSTRAINTS ALL IMMEDIATE", "ROLLBACK"]
                        .map(|step| session.run(step).state().map(str::to_owned))
                });
                // On partitions, the refusal can come from the other of the two steps. The last check fails in either case.
                let is_same =
                    if is_partitioned { found[1].is_some() == expected[1].is_some() } else { found == expected };
                assert!(is_same, "{write}; {statement}; partitioned: {is_partitioned}: {found:?}, not {expected:?}");
            }
        }
    }
}

#[test]
fn neither_a_detached_partition_nor_a_trigger_escapes_a_check() {
    let mut scene = Scene::start(&[]);
    let session = &mut scene.other;
    session.text(&format!("{}; {DEFERRED_KEY}", tables(2, true)));
    assert_eq!(session.run("DELETE FROM parent; ALTER TABLE t DETACH PARTITION t0; TRUNCATE t").state(), Some("23503"));
    session.text(
        "CREATE TABLE child (parent int REFERENCES parent);
        CREATE FUNCTION widen() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ALTER TABLE parent ALTER id TYPE bigint; RETURN NULL; END';
        CREATE TRIGGER \"Early\" AFTER INSERT ON child FOR EACH ROW EXECUTE FUNCTION widen()",
    );
    assert_eq!(session.run("INSERT INTO child VALUES (99)").state(), Some("55006"));
    scene.assert_clean();
}
