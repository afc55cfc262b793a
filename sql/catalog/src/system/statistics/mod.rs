//! Statistics views of tables, indexes and databases: `pg_stat_…_tables`, `pg_statio_…` and the like.
//!
//! The counters are those of [`alluvium_base::usage`]. The pages of long values and of sequences are not counted for each relation,
//! so those columns are NULL.

pub(super) mod plans;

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
use crate::functions::usage::{count, counted_since, last_run, live_rows, transaction_usage};

system_views! { "pg_catalog"
    12142 pg_stat_all_tables = all_tables {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8,
        n_live_tup: INT8, n_dead_tup: INT8, n_mod_since_analyze: INT8, n_ins_since_vacuum: INT8,
        last_vacuum: TIMESTAMPTZ, last_autovacuum: TIMESTAMPTZ, last_analyze: TIMESTAMPTZ,
        last_autoanalyze: TIMESTAMPTZ, vacuum_count: INT8, autovacuum_count: INT8, analyze_count: INT8,
        autoanalyze_count: INT8
    }
    12161 pg_stat_user_tables = user_tables {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8,
        n_live_tup: INT8, n_dead_tup: INT8, n_mod_since_analyze: INT8, n_ins_since_vacuum: INT8,
        last_vacuum: TIMESTAMPTZ, last_autovacuum: TIMESTAMPTZ, last_analyze: TIMESTAMPTZ,
        last_autoanalyze: TIMESTAMPTZ, vacuum_count: INT8, autovacuum_count: INT8, analyze_count: INT8,
        autoanalyze_count: INT8
    }
    12192 pg_stat_user_indexes = user_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_scan: INT8,
        idx_tup_read: INT8, idx_tup_fetch: INT8
    }
    12183 pg_stat_all_indexes = all_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_scan: INT8,
        idx_tup_read: INT8, idx_tup_fetch: INT8
    }
    12285 pg_stat_archiver = pg_stat_archiver {
        archived_count: INT8, last_archived_wal: TEXT, last_archived_time: TIMESTAMPTZ, failed_count: INT8,
        last_failed_wal: TEXT, last_failed_time: TIMESTAMPTZ, stats_reset: TIMESTAMPTZ
    }
    12289 pg_stat_bgwriter = pg_stat_bgwriter {
        checkpoints_timed: INT8, checkpoints_req: INT8, checkpoint_write_time: FLOAT8, checkpoint_sync_time: FLOAT8,
        buffers_checkpoint: INT8, buffers_clean: INT8, maxwritten_clean: INT8, buffers_backend: INT8,
        buffers_backend_fsync: INT8, buffers_alloc: INT8, stats_reset: TIMESTAMPTZ
    }
    12266 pg_stat_database = pg_stat_database {
        datid: OID, datname: NAME, numbackends: INT4, xact_commit: INT8, xact_rollback: INT8, blks_read: INT8,
        blks_hit: INT8, tup_returned: INT8, tup_fetched: INT8, tup_inserted: INT8, tup_updated: INT8,
        tup_deleted: INT8, conflicts: INT8, temp_files: INT8, temp_bytes: INT8, deadlocks: INT8,
        checksum_failures: INT8, checksum_last_failure: TIMESTAMPTZ, blk_read_time: FLOAT8, blk_write_time: FLOAT8,
        session_time: FLOAT8, active_time: FLOAT8, idle_in_transaction_time: FLOAT8, sessions: INT8,
        sessions_abandoned: INT8, sessions_fatal: INT8, sessions_killed: INT8, stats_reset: TIMESTAMPTZ
    }
    12301 pg_stat_io = pg_stat_io {
        backend_type: TEXT, object: TEXT, context: TEXT, reads: INT8, read_bytes: NUMERIC, read_time: FLOAT8,
        writes: INT8, write_bytes: NUMERIC, write_time: FLOAT8, writebacks: INT8, writeback_time: FLOAT8,
        extends: INT8, extend_bytes: NUMERIC, extend_time: FLOAT8, op_bytes: INT8, hits: INT8, evictions: INT8,
        reuses: INT8, fsyncs: INT8, fsync_time: FLOAT8, stats_reset: TIMESTAMPTZ
    }
    12271 pg_stat_database_conflicts = pg_stat_database_conflicts {
        datid: OID, datname: NAME, confl_tablespace: INT8, confl_lock: INT8, confl_snapshot: INT8,
        confl_bufferpin: INT8, confl_deadlock: INT8
    }
    12188 pg_stat_sys_indexes = system_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_scan: INT8,
        idx_tup_read: INT8, idx_tup_fetch: INT8
    }
    12152 pg_stat_sys_tables = system_tables {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8, n_live_tup: INT8,
        n_dead_tup: INT8, n_mod_since_analyze: INT8, n_ins_since_vacuum: INT8, last_vacuum: TIMESTAMPTZ,
        last_autovacuum: TIMESTAMPTZ, last_analyze: TIMESTAMPTZ, last_autoanalyze: TIMESTAMPTZ, vacuum_count: INT8,
        autovacuum_count: INT8, analyze_count: INT8, autoanalyze_count: INT8
    }
    12147 pg_stat_xact_all_tables = all_tables_in_transaction {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8
    }
    12157 pg_stat_xact_sys_tables = system_tables_in_transaction {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8
    }
    12166 pg_stat_xact_user_tables = user_tables_in_transaction {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8
    }
    12196 pg_statio_all_indexes = all_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_blks_read: INT8,
        idx_blks_hit: INT8
    }
    12209 pg_statio_all_sequences = all_sequences {
        relid: OID, schemaname: NAME, relname: NAME, blks_read: INT8, blks_hit: INT8
    }
    12170 pg_statio_all_tables = all_tables {
        relid: OID, schemaname: NAME, relname: NAME, heap_blks_read: INT8, heap_blks_hit: INT8, idx_blks_read: INT8,
        idx_blks_hit: INT8, toast_blks_read: INT8, toast_blks_hit: INT8, tidx_blks_read: INT8, tidx_blks_hit: INT8
    }
    12201 pg_statio_sys_indexes = system_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_blks_read: INT8,
        idx_blks_hit: INT8
    }
    12214 pg_statio_sys_sequences = system_sequences {
        relid: OID, schemaname: NAME, relname: NAME, blks_read: INT8, blks_hit: INT8
    }
    12175 pg_statio_sys_tables = system_tables {
        relid: OID, schemaname: NAME, relname: NAME, heap_blks_read: INT8, heap_blks_hit: INT8, idx_blks_read: INT8,
        idx_blks_hit: INT8, toast_blks_read: INT8, toast_blks_hit: INT8, tidx_blks_read: INT8, tidx_blks_hit: INT8
    }
    12205 pg_statio_user_indexes = user_indexes {
        relid: OID, indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, idx_blks_read: INT8,
        idx_blks_hit: INT8
    }
    12218 pg_statio_user_sequences = user_sequences {
        relid: OID, schemaname: NAME, relname: NAME, blks_read: INT8, blks_hit: INT8
    }
    12179 pg_statio_user_tables = user_tables {
        relid: OID, schemaname: NAME, relname: NAME, heap_blks_read: INT8, heap_blks_hit: INT8, idx_blks_read: INT8,
        idx_blks_hit: INT8, toast_blks_read: INT8, toast_blks_hit: INT8, tidx_blks_read: INT8, tidx_blks_hit: INT8
    }
    12980 alluvium_missing_indexes = missing_indexes {
        relid: OID, schemaname: NAME, relname: NAME, definition: TEXT, gain_ms: FLOAT8, gain_share: FLOAT8,
        write_ms: FLOAT8, bytes: INT8, queryids: INT8_ARRAY, statements: TEXT_ARRAY
    }
    12981 alluvium_unneeded_indexes = unneeded_indexes {
        indexrelid: OID, schemaname: NAME, relname: NAME, indexrelname: NAME, reason: TEXT, covered_by: NAME,
        idx_scan: INT8, bytes: INT8, counted_since: TIMESTAMPTZ
    }
    12982 alluvium_statement_samples = statement_samples {
        userid: OID, queryid: INT8, query: TEXT, parameters: TEXT_ARRAY, settings: TEXT_ARRAY
    }
}

/// Adds the rows of an index advisor view, which the advisor's service computes.
fn add_advice(call: AdviceCall, context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    context.eval.ask_service(call, &[]).map(|found| rows.extend(found))
}

fn missing_indexes(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    add_advice(AdviceCall::Missing, context, rows)
}

fn unneeded_indexes(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    add_advice(AdviceCall::Unneeded, context, rows)
}

fn statement_samples(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    add_advice(AdviceCall::Samples, context, rows)
}

/// The counters of a table or an index, by its OID.
type Usage<'a> = &'a dyn Fn(Oid) -> Counters;

fn user_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    add_user_tables(context, &|oid| context.information().relation_usage(oid), rows)
}

fn system_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    add_system_tables(context, &|oid| context.information().relation_usage(oid), rows);
    Ok(())
}

fn all_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    user_tables(context, rows)?;
    system_tables(context, rows)
}

fn user_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let usage = transaction_usage(context.eval);
    add_user_tables(context, &|oid| usage.get(&oid).copied().unwrap_or_default(), rows)
}

fn system_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let usage = transaction_usage(context.eval);
    add_system_tables(context, &|oid| usage.get(&oid).copied().unwrap_or_default(), rows);
    Ok(())
}

fn all_tables_in_transaction(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    user_tables_in_transaction(context, rows)?;
    system_tables_in_transaction(context, rows)
}

fn add_user_tables(context: &SystemContext<'_>, usage: Usage<'_>, rows: &mut Rows) -> Result<()> {
    for table in context.tables() {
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

fn add_system_tables(context: &SystemContext<'_>, usage: Usage<'_>, rows: &mut Rows) {
    for view in context.system_views().filter(|view| view.is_table()) {
        row!(rows, relid: view.oid, schemaname: view.schema, relname: view.name);
        amend_table(rows, usage(view.oid), None);
    }
}

/// Sets the counters of the last row. `of_indexes`: the sums over the table's indexes, if it has any.
fn amend_table(rows: &mut Rows, own: Counters, of_indexes: Option<Counters>) {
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
    // Rows have no dead versions and no chains of them, and there is no vacuum.
    rows.zero_counters(&["idx_scan", "idx_tup_fetch"]);
}

fn user_indexes(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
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
        }
    }
    Ok(())
}

/// Adds no rows, because system tables have no indexes here.
fn system_indexes(_: &SystemContext<'_>, _: &mut Rows) -> Result<()> {
    Ok(())
}

fn all_indexes(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    user_indexes(context, rows)
}

fn user_sequences(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for sequence in context.sequences() {
        row!(rows, relid: sequence.oid, schemaname: schema(context, sequence.schema), relname: &sequence.name);
    }
    Ok(())
}

fn system_sequences(_: &SystemContext<'_>, _: &mut Rows) -> Result<()> {
    Ok(())
}

fn all_sequences(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    user_sequences(context, rows)
}

fn pg_stat_database(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let activity = context.information().activity();
    for database in context.catalog.databases() {
        let connected = activity.iter().filter(|session| session.database == database.oid).count();
        let usage = context.information().database_usage(database.oid);
        let tuples = |counter| count(usage.relations[counter]);
        let counts = usage.counts;
        row!(rows,
            datid: database.oid, datname: &database.name, numbackends: connected as i32,
            xact_commit: count(usage.committed), xact_rollback: count(usage.rolled_back),
            blks_read: count(counts.pages.reads), blks_hit: count(counts.pages.hits),
            tup_returned: tuples(Counter::Returned), tup_fetched: tuples(Counter::Fetched),
            tup_inserted: tuples(Counter::Inserted), tup_updated: tuples(Counter::Updated),
            tup_deleted: tuples(Counter::Deleted), temp_files: count(usage.temporary_files),
            temp_bytes: count(usage.temporary_bytes), deadlocks: count(counts.deadlocks),
            blk_read_time: counts.read_wait_us as f64 / 1e3, sessions: count(usage.sessions),
            stats_reset: counted_since(usage.reset_us, context.eval));
        rows.zero_counters(&["checksum_failures"]);
    }
    Ok(())
}

/// Adds the rows of `pg_stat_io`, with the columns of PostgreSQL 16 to 18. A compute never writes, extends or syncs a
/// relation, so those counters are NULL.
fn pg_stat_io(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let usage = context.information().io_usage();
    for (backend, counts) in [("client backend", usage.clients), ("background worker", usage.background)] {
        let read_bytes = i128::from(counts.pages.reads) * PAGE_SIZE_BYTES as i128;
        row!(rows,
            backend_type: backend, object: "relation", context: "normal", reads: count(counts.pages.reads),
            read_bytes: Datum::Numeric(Numeric::new(read_bytes, 0)), read_time: counts.read_wait_us as f64 / 1e3,
            op_bytes: PAGE_SIZE_BYTES as i64, hits: count(counts.pages.hits),
            stats_reset: counted_since(usage.reset_us, context.eval));
    }
    Ok(())
}

/// Fills `pg_stat_bgwriter`. There is no background writer activity to count, because pages are never written back.
fn pg_stat_bgwriter(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    row!(rows,
        checkpoints_timed: 0i64, checkpoints_req: 0i64, checkpoint_write_time: 0.0f64, checkpoint_sync_time: 0.0f64,
        buffers_checkpoint: 0i64, buffers_clean: 0i64, maxwritten_clean: 0i64, buffers_backend: 0i64,
        buffers_backend_fsync: 0i64, buffers_alloc: 0i64, stats_reset: context.started());
    Ok(())
}

/// Fills `pg_stat_archiver`. No `archive_command` runs, because the log service does its own archiving.
fn pg_stat_archiver(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    row!(rows, archived_count: 0i64, failed_count: 0i64, stats_reset: context.started());
    Ok(())
}

/// Adds the rows of `pg_stat_database_conflicts`. A primary has no conflicts with recovery.
fn pg_stat_database_conflicts(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for database in context.catalog.databases() {
        row!(rows,
            datid: database.oid, datname: &database.name, confl_tablespace: 0i64, confl_lock: 0i64,
            confl_snapshot: 0i64, confl_bufferpin: 0i64, confl_deadlock: 0i64);
    }
    Ok(())
}
