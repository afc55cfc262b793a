//! Schema changes beside writers, with violating rows, cancels, rollbacks and failovers.
//!
//! A seed has several rounds. Each creates a table, starts the [`writer`]s, and runs one statement with at most one disturbance
//! ([`round`]). The audit then allows only the outcome of a blocking statement.

#[path = "../../../../../harness/schema_changes.rs"]
mod changes;
mod round;
mod writer;

use std::sync::Arc;

use alluvium_directory::record::MAIN_NAME;
use parking_lot::Mutex;

use self::changes::{CHANGES, COLUMNS, Change, DEFINITION, tables};
use self::round::{Round, WRITERS};
use super::audit::Auditor;
use super::events::SchemaChangeEvents;
use super::network::Session;
use super::{Run, operator, run_seed};
use crate::world::MAIN;

const ROUNDS: usize = 4;

/// Runs one seed on this thread, which must be the only use of its process. It panics when a check fails.
pub fn run_schema_changes(seed: u64) -> SchemaChangeEvents {
    let (events, of_nodes) = run_seed(seed, None, move |run| operate(run, seed));
    SchemaChangeEvents { trace: of_nodes.trace, promotions: of_nodes.promotions, ..events }
}

fn operate(run: &Arc<Run>, seed: u64) -> SchemaChangeEvents {
    operator::start_primary_instance(run);
    let mut auditor = Auditor::new(run, MAIN_NAME, MAIN);
    auditor.text("CREATE TABLE mark (name text)");
    let events = Arc::new(Mutex::default());
    for change in CHANGES.iter().cycle().skip(seed as usize % CHANGES.len() * ROUNDS).take(ROUNDS) {
        check_change(run, &mut auditor, change, &events);
    }
    events.lock().clone()
}

fn check_change(
    run: &Arc<Run>,
    auditor: &mut Auditor<'_>,
    change: &'static Change,
    events: &Arc<Mutex<SchemaChangeEvents>>,
) {
    let is_partitioned = change.suits_partitions && run.percent(30);
    // With the larger size, the writers can change more rows than a statement applies under its lock.
    let rows_per_writer = run.one_of(&[6, 6, 6, 110]);
    let tables = tables(WRITERS * rows_per_writer, is_partitioned);
    auditor.text(&format!("DELETE FROM mark; {tables}; COMMIT; {}", change.preparation));
    let definition = format!("{DEFINITION} ORDER BY 1");
    let old_definition = auditor.text(&definition);

    let outcome = Round::new(run, change, events).play(rows_per_writer);

    // An abandoned transaction holds locks until its commit is in the log's order, and this commit comes after it.
    auditor.text("LOCK mark; INSERT INTO mark VALUES ('audit'); COMMIT; LOCK t; INSERT INTO mark VALUES ('audit')");
    let is_applied = outcome.check_marks(&auditor.text("TABLE mark"), change);
    let query = format!("SELECT {COLUMNS} FROM t WHERE tag >= 0 ORDER BY tag");
    let rows = auditor.text(&query);
    outcome.models.iter().for_each(|model| model.check(&rows, change.statement));
    auditor.expect("SELECT count(*) FROM t WHERE tag < 0", "2");
    let is_redefined = is_applied && ["ALTER", "CREATE"].iter().any(|word| change.statement.starts_with(word));
    assert_eq!(auditor.text(&definition) != old_definition, is_redefined, "the definition after {change:?}");
    // This also finds pages that are neither used nor free.
    auditor.check_structure();
    auditor.await_rows("SELECT count(*) FROM alluvium_schema_changes", "0");
    run.wait_for("the standby to have the same rows", || {
        let port = run.ports(MAIN_NAME).into_iter().find(|port| port.epoch.is_none())?;
        let mut session = Session::open(run, port, &[]).ok()?;
        // A standby that lags may not have the table yet.
        session.client.query("SELECT FROM t LIMIT 0").ok()?;
        (session.text(&query).ok()? == rows).then_some(())
    });
    if is_applied {
        auditor.expect(&format!("SELECT {} FROM t", change.outcome), "t");
        let mut events = events.lock();
        events.partitioned += u64::from(is_partitioned);
        match change.method {
            "rewrite" => events.rewrites += 1,
            "index build" => events.builds += 1,
            "check" => events.checks += 1,
            _ => events.catalog_changes += 1,
        }
    }
}
