//! The state of a session that keeps its queries on the primary, and the state of the session that runs a forwarded query on a replica.
//!
//! That session *declines* its query when it meets anything that may differ on the primary. No exception handler can undo this.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::InterruptReason;
use alluvium_base::store::Transaction;
use alluvium_catalog::Oid;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use parking_lot::Mutex;

use super::SessionContext;
use super::connection::ConnectionState;
use crate::plans::prepared::CachedPlan;

/// The classes of errors that follow from the data and the catalog alone, and so arise on every compute.
const PORTABLE_ERROR_CLASSES: [&str; 6] = ["20", "21", "22", "23", "42", "P0"];

/// The state of a query that the primary has forwarded to this compute.
#[derive(Default)]
pub(crate) struct Forwarded {
    /// The primary's `transaction_timestamp()`.
    pub transaction_timestamp_us: i64,
    /// The primary's `statement_timestamp()`.
    pub statement_timestamp_us: i64,
    /// The first reason for which the query was declined.
    pub declined: OnceLock<String>,
    /// The tables that the query and its routines have read.
    pub tables: Mutex<BTreeSet<Oid>>,
}

impl Forwarded {
    /// Gives an evaluation context of the session the primary's timestamps, and confines its functions.
    #[cold]
    pub(super) fn confine(&self, eval: &mut EvalContext) {
        eval.set_timestamps(self.transaction_timestamp_us, self.statement_timestamp_us);
        eval.confine_to_forwarded_query();
    }
}

impl SessionContext {
    /// Returns the reason why no query can be forwarded now, if there is one. The query's statement must have begun.
    pub(crate) fn obstacle_to_forwarding(&self, transaction: &dyn Transaction) -> Option<&'static str> {
        let ConnectionState {
            changes,
            is_replay,
            extensions,
            // These are sent with the query.
            settings: _,
            // These show in `changes` and in the transaction.
            temporary: _,
            past: _,
            // The replica declines a query that uses these.
            sequences: _,
            named_statements: _,
            portals: _,
            advisory_locks: _,
            listener: _,
            notices: _,
            usage: _,
            tid_aliases: _,
            generator: _,
            // These affect no result.
            audit: _,
            spill_space: _,
            mobility: _,
        } = &self.connection;
        let has_temporary_objects = changes.lock().leaves_temporary_objects(true);
        let is_internal = is_replay.load(Ordering::Relaxed) || self.statement.frames.role().is_some();
        let has_service_state = extensions.list().iter().any(|extension| extension.pin(self).is_some());
        let reasons = [
            (has_temporary_objects, "the session has temporary objects"),
            (transaction.has_logged_writes() || self.has_changed_catalog(), "the transaction has written"),
            (transaction.reads_history(), "alluvium.as_of is set"),
            (transaction.tracks_reads(), "the transaction is SERIALIZABLE and has no safe snapshot"),
            (is_internal || has_service_state, "the session has state that only the primary knows"),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    /// Declines the running query if it is a forwarded one. The interrupt only saves further work.
    pub(crate) fn decline(&self, reason: &str) {
        if let Some(forwarded) = self.statement.forwarded.get() {
            forwarded.declined.get_or_init(|| reason.to_owned());
            self.interrupt.raise(InterruptReason::Shutdown);
        }
    }

    /// Notes an error that an exception handler may catch. It declines a forwarded query unless the primary would raise it too.
    pub(crate) fn note_catchable(&self, error: &SqlError) {
        if self.statement.forwarded.get().is_some() && !PORTABLE_ERROR_CLASSES.contains(&&error.code()[..2]) {
            self.decline(&format!("a routine has met error {}", error.code()));
        }
    }

    /// Notes that a plan is about to be used. In a forwarded query, it fails if only the primary may run the plan.
    #[inline]
    pub(crate) fn admit_plan(self: &Arc<Self>, plan: &CachedPlan, values: &[Datum]) -> Result<()> {
        self.statement.forwarded.get().map_or(Ok(()), |forwarded| self.admit_forwarded(forwarded, plan, values))
    }

    #[cold]
    fn admit_forwarded(self: &Arc<Self>, forwarded: &Forwarded, plan: &CachedPlan, values: &[Datum]) -> Result<()> {
        if let Some(obstacle) = &plan.forwardability().obstacle {
            self.decline(obstacle);
        }
        forwarded.tables.lock().extend(plan.planned.tables.iter().map(|(table, _)| *table));
        for partitions in &plan.partitions {
            partitions.for_each(values, &self.eval_context(), |table, _| {
                forwarded.tables.lock().insert(table);
                Ok(())
            })?;
        }
        self.interrupt.check()
    }
}
