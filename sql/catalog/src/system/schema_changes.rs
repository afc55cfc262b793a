//! System views of running schema changes and maintenance commands. Their totals are estimates.

use alluvium_base::error::Result;
use alluvium_types::functions::system::progress::{Phase, SchemaChangeEntry};
use alluvium_types::{Datum, Interval};

use super::SystemContext;
use super::cluster::sees_sessions_of;
use super::rows::{Rows, row, system_views};

system_views! {
    pg_stat_progress_analyze,
    pg_stat_progress_cluster,
    pg_stat_progress_create_index,
    alluvium_schema_changes,
}

fn pg_stat_progress_analyze(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for change in visible_changes(context, |change| change.method == SchemaChangeEntry::SAMPLING, rows) {
        let steps = change.steps;
        let phase = match change.phase {
            Phase::Scanning if steps.children_total > 0 => "acquiring inherited sample rows",
            Phase::Scanning => "acquiring sample rows",
            other => other.name(),
        };
        row!(rows,
            pid: change.process as i32, datid: change.database, datname: database_name(context, &change),
            relid: change.table, phase: phase,
            sample_blks_total: steps.pages_total as i64, sample_blks_scanned: steps.pages_done as i64,
            ext_stats_total: steps.statistics_total as i64, ext_stats_computed: steps.statistics_done as i64,
            child_tables_total: steps.children_total as i64, child_tables_done: steps.children_done as i64,
            current_child_table_relid: steps.current_child, delay_time: Datum::Float8(0.0));
    }
    Ok(())
}

fn pg_stat_progress_cluster(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let methods = [SchemaChangeEntry::REWRITE, SchemaChangeEntry::PACKING];
    for change in visible_changes(context, |change| methods.contains(&change.method), rows) {
        let phase = match change.phase {
            Phase::Scanning => "seq scanning heap",
            Phase::Loading => "writing new heap",
            other => other.name(),
        };
        if change.method == SchemaChangeEntry::PACKING {
            // Packing counts leaves, and not rows.
            let pages_done = change.steps.pages_done;
            row!(rows,
                pid: change.process as i32, datid: change.database, datname: database_name(context, &change),
                relid: change.table, command: change.command, phase: phase, cluster_index_relid: change.index,
                heap_blks_total: int8(change.estimated_pages.max(Some(pages_done))),
                heap_blks_scanned: pages_done as i64, index_rebuild_count: change.steps.indexes_done as i64);
            continue;
        }
        let during = |phase, count| int8(count).filter(|_| change.phase == phase);
        row!(rows,
            pid: change.process as i32, datid: change.database, datname: database_name(context, &change),
            relid: change.table, command: change.command, phase: phase, cluster_index_relid: change.index,
            heap_tuples_scanned: during(Phase::Scanning, change.rows_done()),
            heap_tuples_written: during(Phase::Loading, change.rows_done()),
            heap_blks_total: int8(change.estimated_pages),
            heap_blks_scanned: during(Phase::Scanning, change.pages_done()));
    }
    Ok(())
}

fn pg_stat_progress_create_index(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for change in visible_changes(context, |change| change.method == SchemaChangeEntry::INDEX_BUILD, rows) {
        // These are the names of PostgreSQL's nearest phases.
        let phase = match change.phase {
            Phase::Scanning => "building index: scanning table",
            Phase::Loading => "building index: loading tuples in tree",
            Phase::CatchingUp => "index validation: scanning table",
            Phase::WaitingForWriters => "waiting for writers before validation",
            other => other.name(),
        };
        row!(rows,
            pid: change.process as i32, datid: change.database, datname: database_name(context, &change),
            relid: change.table, index_relid: change.index, command: change.command, phase: phase,
            blocks_total: int8(change.estimated_pages), blocks_done: int8(change.pages_done()),
            tuples_total: int8(change.rows_total()), tuples_done: int8(change.rows_done()));
    }
    Ok(())
}

fn alluvium_schema_changes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let interval = |microseconds| Datum::Interval(Interval { microseconds, ..Interval::default() });
    for change in visible_changes(context, SchemaChangeEntry::changes_schema, rows) {
        row!(rows,
            pid: change.process as i32, datid: change.database, datname: database_name(context, &change),
            relid: change.table, command: change.command, method: change.method, phase: change.phase.name(),
            rows_done: int8(change.rows_done()), rows_total: int8(change.rows_total()),
            phase_time_left: change.time_left_us((context.eval.clock)()).map(interval));
    }
    Ok(())
}

/// Returns the changes that a view lists and whose details the role may see. For each other one, it adds a row with only
/// the session and the database, as PostgreSQL does.
fn visible_changes(
    context: &SystemContext<'_>,
    is_listed: impl Fn(&SchemaChangeEntry) -> bool,
    rows: &mut Rows<'_>,
) -> Vec<SchemaChangeEntry> {
    let mut changes = context.information().schema_changes();
    changes.retain(is_listed);
    for hidden in changes.extract_if(.., |change| !sees_sessions_of(context, change.role)) {
        row!(rows, pid: hidden.process as i32, datid: hidden.database, datname: database_name(context, &hidden));
    }
    changes
}

fn database_name(context: &SystemContext<'_>, change: &SchemaChangeEntry) -> Option<String> {
    context.catalog.database(change.database).map(|database| database.name.clone())
}

fn int8(count: Option<u64>) -> Option<i64> {
    count.map(u64::cast_signed)
}
