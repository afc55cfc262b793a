//! The functions `pg_stat_get_…`, which read single counters of tables, indexes and databases. They give 0 for an unknown OID.

use alluvium_base::error::Result;
use alluvium_base::usage::{Counter, Counters};
use alluvium_types::Datum;
use alluvium_types::functions::system::information::AnalyzeRuns;
use alluvium_types::functions::{EvalContext, SessionFunction as F};
use hashbrown::HashMap;

use crate::reach::{ReachesSession, SystemInformation};
use crate::{Catalog, Oid, Table};

const HITS: &[Counter] = &[Counter::TableHits, Counter::IndexHits];
const BLOCKS: &[Counter] = &[Counter::TableHits, Counter::TableReads, Counter::IndexHits, Counter::IndexReads];

/// Calls one of the `pg_stat_get_…` functions. Returns `None` for any other function.
pub(super) fn call(function: F, args: &[Datum], catalog: &Catalog, context: &EvalContext) -> Result<Option<Datum>> {
    let (&[Datum::Oid(oid)], information) = (args, context.session()?.as_ref()) else { return Ok(None) };
    let ended = |counters| sum(information.relation_usage(oid), counters);
    let running = |counters| sum(transaction_usage(context).remove(&oid).unwrap_or_default(), counters);
    let database = || information.database_usage(oid);
    Ok(Some(match function {
        F::PgStatGetNumscans => ended(&[Counter::Scans]),
        F::PgStatGetLastscan => last_scan(information.relation_usage(oid)),
        F::PgStatGetTuplesReturned => ended(&[Counter::Returned]),
        F::PgStatGetTuplesFetched => ended(&[Counter::Fetched]),
        F::PgStatGetTuplesInserted => ended(&[Counter::Inserted]),
        F::PgStatGetTuplesUpdated => ended(&[Counter::Updated]),
        F::PgStatGetTuplesDeleted => ended(&[Counter::Deleted]),
        F::PgStatGetBlocksFetched => ended(BLOCKS),
        F::PgStatGetBlocksHit => ended(HITS),
        F::PgStatGetXactNumscans => running(&[Counter::Scans]),
        F::PgStatGetXactTuplesReturned => running(&[Counter::Returned]),
        F::PgStatGetXactTuplesFetched => running(&[Counter::Fetched]),
        F::PgStatGetXactTuplesInserted => running(&[Counter::Inserted]),
        F::PgStatGetXactTuplesUpdated => running(&[Counter::Updated]),
        F::PgStatGetXactTuplesDeleted => running(&[Counter::Deleted]),
        F::PgStatGetXactBlocksFetched => running(BLOCKS),
        F::PgStatGetXactBlocksHit => running(HITS),
        // Rows have no dead versions and no chains of them, and there is no vacuum.
        F::PgStatGetDeadTuples
        | F::PgStatGetTuplesHotUpdated
        | F::PgStatGetXactTuplesHotUpdated
        | F::PgStatGetVacuumCount
        | F::PgStatGetAutovacuumCount => Datum::Int8(0),
        F::PgStatGetLastVacuumTime | F::PgStatGetLastAutovacuumTime | F::PgStatGetInsSinceVacuum => Datum::Null,
        F::PgStatGetLiveTuples => Datum::Int8(catalog.table(oid).map_or(0, |table| live_rows(table, information))),
        F::PgStatGetModSinceAnalyze => count(information.table_analyses(oid)?.changed_rows),
        F::PgStatGetAnalyzeCount => Datum::Int8(information.table_analyses(oid)?.manual.count),
        F::PgStatGetAutoanalyzeCount => Datum::Int8(information.table_analyses(oid)?.automatic.count),
        F::PgStatGetLastAnalyzeTime => last_run(information.table_analyses(oid)?.manual),
        F::PgStatGetLastAutoanalyzeTime => last_run(information.table_analyses(oid)?.automatic),
        F::PgStatGetDbNumbackends => {
            Datum::Int4(information.activity().iter().filter(|session| session.database == oid).count() as i32)
        }
        F::PgStatGetDbXactCommit => count(database().committed),
        F::PgStatGetDbXactRollback => count(database().rolled_back),
        F::PgStatGetDbBlocksFetched => {
            let pages = database().counts.pages;
            count(pages.hits + pages.reads)
        }
        F::PgStatGetDbBlocksHit => count(database().counts.pages.hits),
        F::PgStatGetDbBlkReadTime => Datum::Float8(database().counts.read_wait_us as f64 / 1e3),
        F::PgStatGetDbTuplesReturned => count(database().relations[Counter::Returned]),
        F::PgStatGetDbTuplesFetched => count(database().relations[Counter::Fetched]),
        F::PgStatGetDbTuplesInserted => count(database().relations[Counter::Inserted]),
        F::PgStatGetDbTuplesUpdated => count(database().relations[Counter::Updated]),
        F::PgStatGetDbTuplesDeleted => count(database().relations[Counter::Deleted]),
        F::PgStatGetDbTempFiles => count(database().temporary_files),
        F::PgStatGetDbTempBytes => count(database().temporary_bytes),
        F::PgStatGetDbDeadlocks => count(database().counts.deadlocks),
        F::PgStatGetDbSessions => count(database().sessions),
        F::PgStatGetDbStatResetTime if catalog.database(oid).is_none() => Datum::Null,
        F::PgStatGetDbStatResetTime => counted_since(database().reset_us, context),
        _ => return Ok(None),
    }))
}

/// A counter as a `bigint`.
pub(crate) fn count(count: u64) -> Datum {
    Datum::Int8(count.cast_signed())
}

fn sum(all: Counters, counters: &[Counter]) -> Datum {
    count(counters.iter().map(|counter| all[*counter]).sum())
}

/// The counters of the running transaction, by relation.
pub(crate) fn transaction_usage(context: &EvalContext) -> HashMap<Oid, Counters> {
    let mut relations = HashMap::<Oid, Counters>::new();
    if let Some(interrupt) = context.interrupt() {
        interrupt.usage.visit_transaction(|oid, more| *relations.entry(oid).or_default() += more);
    }
    relations
}

/// Estimates the number of rows in a table. The count of the last ANALYZE is scaled by the tree's growth since then.
/// Without that count, the tree's own estimate is used.
pub(crate) fn live_rows(table: &Table, information: &dyn SystemInformation) -> i64 {
    let rows = match (information.tree_rows(table.tree), &table.statistics) {
        (Some(now), Some(analysed)) if analysed.fingerprint.estimated_rows > 0.0 && analysed.rows > 0.0 => {
            analysed.rows * (now / analysed.fingerprint.estimated_rows)
        }
        (Some(now), _) => now,
        (None, analysed) => analysed.as_ref().map_or(0.0, |analysed| analysed.rows),
    };
    rows.round() as i64
}

/// Returns the time of the last scan of a table or an index since the counters were reset.
pub(crate) fn last_scan(counters: Counters) -> Datum {
    match counters[Counter::LastScanUs] {
        0 => Datum::Null,
        time_us => Datum::Timestamptz(time_us.cast_signed()),
    }
}

/// Returns the time of the last ANALYZE since the counters were reset.
pub(crate) fn last_run(runs: AnalyzeRuns) -> Datum {
    runs.last_us.filter(|_| runs.count > 0).map_or(Datum::Null, Datum::Timestamptz)
}

/// The time of the last reset, or else that of the server's start; null without a session.
pub(crate) fn counted_since(reset_us: Option<i64>, context: &EvalContext) -> Datum {
    let started = || {
        context.session().and_then(|session| session.call(F::PgPostmasterStartTime, &[], context)).unwrap_or_default()
    };
    reset_us.map_or_else(started, Datum::Timestamptz)
}
