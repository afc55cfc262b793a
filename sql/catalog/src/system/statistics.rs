//! Statistics views of tables and indexes: `pg_stat_…_tables`, `pg_statio_…` and the like.
//!
//! Reads and the kinds of writes are not counted for each table, so those columns are NULL; numbers of rows are estimated from the tree.

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::SystemContext;
use super::listings::schema;
use super::relations::indexes_of;
use super::rows::{Rows, ToDatum, row, system_views};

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
    12147 pg_stat_xact_all_tables = all_tables {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8
    }
    12157 pg_stat_xact_sys_tables = system_tables {
        relid: OID, schemaname: NAME, relname: NAME, seq_scan: INT8, seq_tup_read: INT8, idx_scan: INT8,
        idx_tup_fetch: INT8, n_tup_ins: INT8, n_tup_upd: INT8, n_tup_del: INT8, n_tup_hot_upd: INT8
    }
    12166 pg_stat_xact_user_tables = user_tables {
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
}

/// Adds the rows of one list: its columns are `relid`, `schemaname`, `relname` and counters.
fn user_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for table in context.tables() {
        row!(rows, relid: table.oid, schemaname: schema(context, table.schema), relname: &table.name);
        if rows.has("n_live_tup") {
            let live = context.information().tree_rows(table.tree);
            let analysed = table.statistics.as_ref().map(|statistics| statistics.rows);
            // Deleted rows leave nothing behind that a vacuum would have to remove.
            rows.amend("n_live_tup", live.or(analysed).map_or(0, |rows| rows as i64).to_datum());
            for counter in ["n_dead_tup", "vacuum_count", "autovacuum_count"] {
                rows.amend(counter, Datum::Int8(0));
            }
            let analyses = context.information().table_analyses(table.oid)?;
            rows.amend("n_mod_since_analyze", Datum::Int8(analyses.changed_rows.cast_signed()));
            for (last, count, runs) in [
                ("last_analyze", "analyze_count", analyses.manual),
                ("last_autoanalyze", "autoanalyze_count", analyses.automatic),
            ] {
                rows.amend(last, runs.last_us.map_or(Datum::Null, Datum::Timestamptz));
                rows.amend(count, Datum::Int8(runs.count));
            }
        }
    }
    Ok(())
}

fn system_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for view in context.system_views().filter(|view| view.is_table()) {
        row!(rows, relid: view.oid, schemaname: view.schema, relname: view.name);
    }
    Ok(())
}

fn all_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    user_tables(context, rows)?;
    system_tables(context, rows)
}

fn user_indexes(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for table in context.tables() {
        for index in indexes_of(table) {
            row!(rows,
                relid: table.oid, indexrelid: index.oid(), schemaname: schema(context, table.schema),
                relname: &table.name, indexrelname: index.name());
        }
    }
    Ok(())
}

/// System tables have no indexes here.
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

/// There is no background writer to count anything: pages are never written back.
fn pg_stat_bgwriter(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    row!(rows,
        checkpoints_timed: 0i64, checkpoints_req: 0i64, checkpoint_write_time: 0.0f64, checkpoint_sync_time: 0.0f64,
        buffers_checkpoint: 0i64, buffers_clean: 0i64, maxwritten_clean: 0i64, buffers_backend: 0i64,
        buffers_backend_fsync: 0i64, buffers_alloc: 0i64, stats_reset: context.started());
    Ok(())
}

/// No `archive_command` runs: the log service archives by itself.
fn pg_stat_archiver(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    row!(rows, archived_count: 0i64, failed_count: 0i64, stats_reset: context.started());
    Ok(())
}

/// Conflicts with recovery, which a primary does not have.
fn pg_stat_database_conflicts(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for database in context.catalog.databases() {
        row!(rows,
            datid: database.oid, datname: &database.name, confl_tablespace: 0i64, confl_lock: 0i64,
            confl_snapshot: 0i64, confl_bufferpin: 0i64, confl_deadlock: 0i64);
    }
    Ok(())
}
