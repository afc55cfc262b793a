//! The views of the extension `pg_stat_statements`.

use alluvium_base::error::Result;
use alluvium_types::{Datum, Numeric};

use crate::READ_ALL_STATS_OID;
use crate::functions::usage::{count, counted_since};
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    pg_stat_statements,
    pg_stat_statements_info,
}

/// Adds the rows of `pg_stat_statements`. Planning is included in a statement's execution time.
fn pg_stat_statements(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    let sees_all = context.catalog.acts_as(reader, READ_ALL_STATS_OID);
    for totals in context.information().statements() {
        let visible = sees_all || context.catalog.acts_as(reader, totals.role);
        let query = if visible { &*totals.text } else { "<insufficient privilege>" };
        let [hits, disk, cache_nodes, page_servers] = totals.reads.pages.map(|pages| pages as i64);
        row!(rows,
            userid: totals.role, dbid: totals.database, toplevel: !totals.is_nested, queryid: visible.then_some(totals.id),
            query: query, calls: totals.calls, total_exec_time: totals.total_ms,
            min_exec_time: if totals.least_ms.is_finite() { totals.least_ms } else { 0.0 },
            max_exec_time: totals.most_ms, mean_exec_time: totals.mean_ms, stddev_exec_time: totals.deviation_ms(),
            rows: totals.rows, shared_blks_hit: hits, shared_blks_read: disk + cache_nodes + page_servers,
            shared_blk_read_time: totals.reads.wait_us as f64 / 1000.0, stats_since: Datum::Timestamptz(totals.since_us),
            minmax_stats_since: Datum::Timestamptz(totals.extremes_reset_us.unwrap_or(totals.since_us)),
            local_disk_blks_read: disk, cache_node_blks_read: cache_nodes, page_server_blks_read: page_servers,
            round_trips: totals.reads.round_trips as i64, shared_blks_dirtied: count(totals.writes.pages),
            wal_records: count(totals.writes.records), wal_bytes: Datum::Numeric(Numeric::new(totals.writes.bytes.into(), 0)));
    }
    Ok(())
}

fn pg_stat_statements_info(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let removals = context.information().statement_removals();
    row!(rows, dealloc: count(removals.evictions), stats_reset: counted_since(removals.reset_us, context.eval));
    Ok(())
}
