//! The bounds of a catch-up: the rows under the lock, the removed keys of a round, and the number of attempts.

use super::{REWRITE, Scene, Session, WRITE, connect, has_answer};
use crate::harness::wait_for;

/// Hands the table from the open transaction of the writer to one of `next`, which runs `write`. That one commits while the
/// statement is in the queue of the lock, unless the machine is too slow to notice that moment.
fn write_before_the_lock(scene: &mut Scene, next: &mut Session, write: &str) {
    next.text(&format!("BEGIN; {write}"));
    scene.writer.text("COMMIT");
    for _ in 0..200 {
        if scene.other.run("LOCK t IN ROW EXCLUSIVE MODE NOWAIT; SELECT").state().is_some() {
            break;
        }
    }
    next.text("COMMIT");
}

#[test]
fn a_large_commit_just_before_the_lock_is_applied() {
    let mut scene = Scene::start(&[]);
    let mut next = connect(scene.program.address);
    scene.hold(WRITE, REWRITE);
    write_before_the_lock(&mut scene, &mut next, "INSERT INTO t (id, amount) SELECT generate_series(101, 10100), 1");
    assert_eq!(scene.answer(), "");
    assert_eq!(scene.other.text("SELECT sum(amount) FROM t"), "10001");
    scene.assert_clean();
}

#[test]
fn a_violation_is_found_among_more_removed_keys_and_rows_than_a_round_keeps() {
    let mut scene = Scene::start(&[]);
    scene.other.text(
        "CREATE TABLE wide (tenant int, name text, PRIMARY KEY (tenant, name));
        CREATE TABLE child (LIKE wide); CREATE INDEX ON child (tenant);
        INSERT INTO wide VALUES (1, 'common'); INSERT INTO child SELECT 1, 'common' FROM generate_series(1, 20000)",
    );
    let statement = "BEGIN; ALTER TABLE child ADD FOREIGN KEY (tenant, name) REFERENCES wide; ROLLBACK";
    for state in ["", "23503"] {
        for other_keys in [0, 3000] {
            scene.other.text(&format!(
                "INSERT INTO wide SELECT 0, repeat('k', 1000) || generate_series(1, {other_keys}) UNION ALL SELECT 1, 'last';
                INSERT INTO child SELECT 1, 'last' WHERE '{state}' <> ''"
            ));
            scene.hold("DELETE FROM wide WHERE name <> 'common'", statement);
            assert_eq!(scene.release(), state);
            scene.migrator.text("ROLLBACK");
        }
    }
    scene.assert_clean();
}

#[test]
fn a_statement_that_always_has_to_give_way_comes_to_an_end() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.online_ddl = require");
    scene.hold(WRITE, REWRITE);
    for _ in 0..20 {
        let waits = "SELECT count(*) FROM alluvium_schema_changes WHERE phase = 'waiting for lock'";
        wait_for("the next attempt", || has_answer(&scene.migrator) || scene.other.text(waits) == "1");
        scene.writer.text("SAVEPOINT s; LOCK t IN SHARE UPDATE EXCLUSIVE MODE; ROLLBACK TO s");
    }
    assert_eq!(scene.release(), "55000");
    scene.assert_clean();
}

#[test]
fn a_foreign_key_that_no_index_serves_is_added_beside_endless_deletions() {
    let mut scene = Scene::start(&[]);
    scene.other.text("ALTER TABLE parent ALTER id TYPE numeric; INSERT INTO parent SELECT generate_series(100, 1100)");
    scene.hold(WRITE, "ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES parent");
    scene.writer.text("COMMIT; BEGIN; DELETE FROM parent WHERE id = 100");
    // Each transaction is open for most of the time, and so nearly each attempt finds a new deletion under its lock.
    let has_ended = (101..=1100).any(|id| {
        scene.writer.text(&format!("COMMIT; BEGIN; DELETE FROM parent WHERE id = {id}; SELECT pg_sleep(0.02)"));
        has_answer(&scene.migrator)
    });
    assert!(has_ended);
    assert_eq!(scene.release(), "");
    scene.assert_clean();
}
