//! Statistics views of tables, indexes and databases: `pg_stat_…_tables`, `pg_statio_…` and the like.
//!
//! The counters are those of [`alluvium_base::usage`]. The pages of long values and of sequences are not counted for each relation,
//! so those columns are NULL.

pub(super) mod budgets;
pub(super) mod plans;
mod statements;

use alluvium_base::error::Result;
use alluvium_base::usage::{Counter, Counters};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_types::functions::system::index_advice::AdviceCall;
use alluvium_types::{Datum, Numeric};

use super::SystemContext;
use super::listings::schema;
use super::relations::indexes_of;
use super::rows::{Rows, row, system_views};
use crate::Oid;
use crate::functions::usage::{count, counted_since, last_run, last_scan, live_rows, transaction_usage};
use crate::reach::ReachesSession;

system_views! {
    pg_stat_all_tables = all_tables,
    pg_stat_user_tables = user_tables,
    pg_stat_user_indexes = user_indexes,
    pg_stat_all_indexes = user_indexes,
    pg_stat_archiver = idle_process,
    pg_stat_bgwriter = idle_process,
    pg_stat_database,
    pg_stat_io,
    pg_stat_database_conflicts,
    pg_stat_sys_tables = system_tables,
    pg_stat_xact_all_tables = all_tables_in_transaction,
    pg_stat_xact_sys_tables = system_tables_in_transaction,
    pg_stat_xact_user_tables = user_tables_in_transaction,
    pg_statio_all_indexes = user_indexes,
    pg_statio_all_sequences = user_sequences,
    pg_statio_all_tables = all_tables,
    pg_statio_sys_tables = system_tables,
    pg_statio_user_indexes = user_indexes,
    pg_statio_user_sequences = user_sequences,
    pg_statio_user_tables = user_tables,
    alluvium_missing_indexes = missing_indexes,
    alluvium_unneeded_indexes = unneeded_indexes,
    alluvium_statement_samples = statement_samples,
    pg_stat_checkpointer = idle_process,
    pg_stat_wal,
}

/// Adds the rows of an index advisor view, which the advisor's service computes.
fn add_advice(call: AdviceCall, context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    context.eval.ask_service(call, &[]).map(|found| rows.extend(found))
}

fn missing_indexes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_advice(AdviceCall::Missing, context, rows)
}

fn unneeded_indexes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_advice(AdviceCall::Unneeded, context, rows)
}

fn statement_samples(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_advice(AdviceCall::Samples, context, rows)
}

/// The counters of a table or an index, by its OID.
type Usage<'a> = &'a dyn Fn(Oid) -> Counters;

fn user_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_user_tables(context, &|oid| context.information().relation_usage(oid), rows)
}

fn system_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_system_tables(context, &|oid| context.information().relation_usage(oid), rows);
    Ok(())
}

fn all_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    user_tables(context, rows)?;
    system_tables(context, rows)
}

fn user_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let usage = transaction_usage(context.eval);
    add_user_tables(context, &|oid| usage.get(&oid).copied().unwrap_or_default(), rows)
}

fn system_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let usage = transaction_usage(context.eval);
    add_system_tables(context, &|oid| usage.get(&oid).copied().unwrap_or_default(), rows);
    Ok(())
}

fn all_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    user_tables_in_transaction(context, rows)?;
    system_tables_in_transaction(context, rows)
}

fn add_user_tables(context: &SystemContext<'_>, usage: Usage<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        if !rows.admits("schemaname", schema(context, table.schema)) || !rows.admits("relname", &table.name) {
            continue;
        }
        row!(rows, relid: table.oid, schemaname: schema(context, table.schema), relname: &table.name);
        let of_indexes = indexes_of(table).map(|index| usage(index.oid())).reduce(|mut sum, more| {
            sum += more;
            sum
        });
        amend_table(rows, usage(table.oid), of_indexes);
        if rows.has("n_live_tup") {
            rows.amend("n_live_tup", Datum::Int8(live_rows(table, context.information())));
            let analyses = context.information().table_analyses(table.oid)?;
            rows.amend("n_mod_since_analyze", count(analyses.changed_rows));
            for (last, number, runs) in [
                ("last_analyze", "analyze_count", analyses.manual),
                ("last_autoanalyze", "autoanalyze_count", analyses.automatic),
            ] {
                rows.amend(last, last_run(runs));
                rows.amend(number, Datum::Int8(runs.count));
            }
        }
    }
    Ok(())
}

fn add_system_tables(context: &SystemContext<'_>, usage: Usage<'_>, rows: &mut Rows<'_>) {
    for view in context.system_views().filter(|view| view.is_table()) {
        row!(rows, relid: view.oid, schemaname: view.schema, relname: view.name);
        amend_table(rows, usage(view.oid), None);
        if rows.has("analyze_count") {
            // A system table is computed, so it is never analyzed. Its rows are not counted.
            rows.amend("analyze_count", count(0));
            rows.amend("autoanalyze_count", count(0));
        }
    }
}

/// Sets the counters of the last row. `of_indexes`: the sums over the table's indexes, if it has any.
fn amend_table(rows: &mut Rows<'_>, own: Counters, of_indexes: Option<Counters>) {
    let indexed = |counter, more| of_indexes.map_or(Datum::Null, |sum| count(sum[counter] + more));
    if rows.has("heap_blks_read") {
        rows.amend("heap_blks_read", count(own[Counter::TableReads]));
        rows.amend("heap_blks_hit", count(own[Counter::TableHits]));
        rows.amend("idx_blks_read", indexed(Counter::IndexReads, 0));
        rows.amend("idx_blks_hit", indexed(Counter::IndexHits, 0));
        return;
    }
    rows.amend("seq_scan", count(own[Counter::Scans]));
    rows.amend("seq_tup_read", count(own[Counter::Returned]));
    rows.amend("idx_scan", indexed(Counter::Scans, 0));
    rows.amend("idx_tup_fetch", indexed(Counter::Fetched, own[Counter::Fetched]));
    rows.amend("n_tup_ins", count(own[Counter::Inserted]));
    rows.amend("n_tup_upd", count(own[Counter::Updated]));
    rows.amend("n_tup_del", count(own[Counter::Deleted]));
    if rows.has("last_seq_scan") {
        rows.amend("last_seq_scan", last_scan(own));
        rows.amend("last_idx_scan", of_indexes.map_or(Datum::Null, last_scan));
    }
}

fn user_indexes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let columns: &[_] = match rows.has("idx_scan") {
        true => {
            &[("idx_scan", Counter::Scans), ("idx_tup_read", Counter::Returned), ("idx_tup_fetch", Counter::Fetched)]
        }
        false => &[("idx_blks_read", Counter::IndexReads), ("idx_blks_hit", Counter::IndexHits)],
    };
    for table in context.tables() {
        for index in indexes_of(table) {
            row!(rows,
                relid: table.oid, indexrelid: index.oid(), schemaname: schema(context, table.schema),
                relname: &table.name, indexrelname: index.name());
            let usage = context.information().relation_usage(index.oid());
            columns.iter().for_each(|(column, counter)| rows.amend(column, count(usage[*counter])));
            if rows.has("last_idx_scan") {
                rows.amend("last_idx_scan", last_scan(usage));
            }
        }
    }
    Ok(())
}

fn user_sequences(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for sequence in context.sequences() {
        row!(rows, relid: sequence.oid, schemaname: schema(context, sequence.schema), relname: &sequence.name);
    }
    Ok(())
}

fn pg_stat_database(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let activity = context.information().activity();
    for database in context.catalog.databases() {
        let connected = activity.iter().filter(|session| session.database == database.oid).count();
        let usage = context.information().database_usage(database.oid);
        let tuples = |counter| count(usage.relations[counter]);
        let counts = usage.counts;
        let times = usage.times;
        row!(rows,
            datid: database.oid, datname: &database.name, numbackends: connected as i32,
            xact_commit: count(usage.committed), xact_rollback: count(usage.rolled_back),
            blks_read: count(counts.pages.reads), blks_hit: count(counts.pages.hits),
            tup_returned: tuples(Counter::Returned), tup_fetched: tuples(Counter::Fetched),
            tup_inserted: tuples(Counter::Inserted), tup_updated: tuples(Counter::Updated),
            tup_deleted: tuples(Counter::Deleted), temp_files: count(usage.temporary_files),
            temp_bytes: count(usage.temporary_bytes), deadlocks: count(counts.deadlocks),
            blk_read_time: counts.read_wait_us as f64 / 1e3, sessions: count(usage.sessions),
            session_time: (times.active_us + times.idle_us + times.idle_in_transaction_us) as f64 / 1e3,
            active_time: times.active_us as f64 / 1e3, idle_in_transaction_time: times.idle_in_transaction_us as f64 / 1e3,
            stats_reset: counted_since(usage.reset_us, context.eval));
    }
    Ok(())
}

fn pg_stat_io(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let usage = context.information().io_usage();
    for (backend, counts) in [("client backend", usage.clients), ("background worker", usage.background)] {
        let read_bytes = i128::from(counts.pages.reads) * PAGE_SIZE_BYTES as i128;
        row!(rows,
            backend_type: backend, object: "relation", context: "normal", reads: count(counts.pages.reads),
            read_bytes: Datum::Numeric(Numeric::new(read_bytes, 0)), read_time: counts.read_wait_us as f64 / 1e3,
            hits: count(counts.pages.hits),
            stats_reset: counted_since(usage.reset_us, context.eval));
    }
    Ok(())
}

/// Adds the row of a background process of PostgreSQL whose work a compute never does. The description has its counters.
fn idle_process(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows, stats_reset: context.started());
    Ok(())
}

fn pg_stat_wal(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows, wal_bytes: Datum::Numeric(Numeric::new(i128::from(context.store.durable_lsn().0), 0)));
    Ok(())
}

fn pg_stat_database_conflicts(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for database in context.catalog.databases() {
        row!(rows, datid: database.oid, datname: &database.name);
    }
    Ok(())
}
