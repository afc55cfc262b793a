//! A schema change is not misled by the definitions, the clock and the sessions that change beside it.

use super::{Scene, WRITE};
use crate::harness::conversation::query;
use crate::harness::wait_for;

fn define_factor(factor: u32) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION factor() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {factor}; END'"
    )
}

#[test]
fn all_rows_are_computed_by_the_definitions_that_hold_at_the_end() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.online_ddl = require");
    scene.other.text(&define_factor(1));
    scene.other.text(
        "CREATE FUNCTION scaled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 * public.factor(); END';
        CREATE TEXT SEARCH CONFIGURATION words (COPY = english)",
    );
    for (statement, factor, state) in [
        ("ALTER TABLE t ADD CHECK (scaled(code) < 100)", 10, "23514"),
        ("ALTER TABLE t ADD extra int GENERATED ALWAYS AS (scaled(code)) STORED", 2, ""),
        ("CREATE INDEX scaled ON t (scaled(code))", 3, ""),
        ("CREATE INDEX CONCURRENTLY scaled ON t (scaled(code))", 4, ""),
    ] {
        scene.hold(WRITE, statement);
        scene.other.text(&define_factor(factor));
        assert_eq!(scene.release(), state, "{statement}");
        scene.assert_clean();
        scene.other.text("DROP INDEX IF EXISTS scaled");
    }
    assert_eq!(scene.other.text("SELECT every(extra = code * 2) FROM t"), "t");

    scene.hold(WRITE, "ALTER TABLE t ADD terms tsvector GENERATED ALWAYS AS (to_tsvector('words', note)) STORED");
    scene.other.text("ALTER TEXT SEARCH CONFIGURATION words DROP MAPPING FOR asciiword");
    assert_eq!(scene.release(), "");
    assert_eq!(scene.other.text("SELECT max(length(terms)) FROM t"), "0");
}

#[test]
fn a_blocking_change_starts_again_twice_for_a_replaced_function() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.online_ddl = off");
    scene.other.text(&define_factor(1));
    // Each run pauses in its third row, on the lock that the factor names.
    scene.other.text(
        "CREATE TABLE r AS SELECT generate_series(1, 4) n;
        CREATE FUNCTION scaled(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
        'BEGIN PERFORM pg_advisory_xact_lock_shared(public.factor()) WHERE n = 3; RETURN n * public.factor(); END'",
    );
    for (statement, replacements, state) in [
        ("CREATE INDEX scaled ON r (scaled(n))", 1, ""),
        ("ALTER TABLE r ADD CHECK (scaled(n) <> 12)", 1, "23514"),
        ("ALTER TABLE r ADD extra int GENERATED ALWAYS AS (scaled(n)) STORED", 3, "40001"),
        ("ALTER TABLE r ADD extra int GENERATED ALWAYS AS (scaled(n)) STORED", 2, ""),
    ] {
        scene.other.text(&define_factor(11));
        scene.writer.text(&format!("SELECT pg_advisory_lock(10 + g) FROM generate_series(1, {replacements}) g"));
        scene.migrator.send(&query(statement));
        for factor in 11..11 + replacements {
            let waiters = format!("SELECT count(*) FROM pg_locks WHERE objid = {factor} AND NOT granted");
            wait_for(&format!("a run with the factor {factor}"), || scene.other.text(&waiters) == "1");
            scene.other.text(&define_factor(factor + 1));
            scene.writer.text(&format!("SELECT pg_advisory_unlock({factor})"));
        }
        assert_eq!(scene.answer(), state, "{statement}");
        scene.assert_clean();
        scene.other.text("DROP INDEX IF EXISTS scaled");
    }
    assert_eq!(scene.other.text("SELECT every(extra = n * 13) FROM r"), "t");
}

#[test]
fn an_index_build_outside_a_block_starts_again_for_a_replaced_function() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.online_ddl = off");
    scene.other.text(&define_factor(1));
    // REINDEX has committed its work on `earlier` when it pauses in `r`.
    scene.migrator.text(
        "CREATE FUNCTION scaled(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
        'BEGIN PERFORM pg_advisory_xact_lock_shared(7) WHERE n = 3; RETURN n * public.factor(); END';
        CREATE TABLE earlier (n int UNIQUE); INSERT INTO earlier VALUES (1);
        CREATE TABLE r AS SELECT generate_series(1, 4) n; CREATE INDEX ON r (scaled(n));
        CREATE TEMPORARY TABLE own AS TABLE r",
    );
    for (statement, table, factor) in [
        ("REINDEX SCHEMA public", "r", 2),
        ("REINDEX DATABASE", "r", 3),
        ("CREATE INDEX CONCURRENTLY ON own (scaled(n))", "own", 4),
        ("REINDEX TABLE CONCURRENTLY own", "own", 5),
    ] {
        scene.writer.text("SELECT pg_advisory_lock(7)");
        scene.migrator.send(&query(statement));
        wait_for(statement, || {
            scene.other.text("SELECT count(*) FROM pg_locks WHERE objid = 7 AND NOT granted") == "1"
        });
        scene.other.text(&define_factor(factor));
        scene.writer.text("SELECT pg_advisory_unlock(7)");
        assert_eq!(scene.answer(), "", "{statement}");
        for checked in ["earlier", table] {
            assert_eq!(
                scene.migrator.text(&format!("SELECT count(*) FROM alluvium_check('{checked}'::regclass)")),
                "0"
            );
        }
    }
}

#[test]
fn a_writer_that_passes_a_new_constraint_has_its_own_time() {
    let mut scene = Scene::start(&[]);
    scene.other.text("ALTER TABLE t ADD at timestamptz; CREATE DOMAIN past AS timestamptz CHECK (VALUE <= now())");
    scene.migrator.text("SET alluvium.online_ddl = require");
    for (action, value, state) in [
        ("ADD CHECK (at <= now())", "now() + '1 hour'", "23514"),
        ("ADD CHECK (at <= now() AND at <= statement_timestamp())", "now()", ""),
        ("ALTER at TYPE past", "now()", ""),
    ] {
        scene.other.text("UPDATE t SET at = NULL");
        scene.hold(WRITE, &format!("ALTER TABLE t {action}"));
        scene.other.text(&format!("UPDATE t SET at = {value} WHERE id = 1"));
        assert_eq!(scene.release(), state, "{action}");
    }
}

#[test]
fn no_writer_passes_a_constraint_that_reads_its_session() {
    let mut scene = Scene::start(&[]);
    scene.other.text("CREATE DOMAIN past AS timestamptz; ALTER TABLE t ADD at past");
    for statement in [
        "ALTER TABLE t ADD CHECK (note <> current_user)",
        "ALTER TABLE t ADD CHECK (note <> current_setting('application_name'))",
        "ALTER DOMAIN past ADD CHECK (VALUE <= now())",
    ] {
        scene.hold(WRITE, statement);
        assert_eq!(scene.other.run("BEGIN; LOCK t IN ROW EXCLUSIVE MODE NOWAIT").state(), Some("55P03"), "{statement}");
        scene.other.text("ROLLBACK");
        assert_eq!(scene.release(), "");
    }
}
