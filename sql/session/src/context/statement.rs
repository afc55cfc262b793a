//! [`StatementState`]: the state of a session that matters only while a statement runs.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_catalog::Oid;
use alluvium_planner::dependencies::PlanningReads;
use alluvium_types::functions::system::information::CursorEntry;
use parking_lot::Mutex;

use super::forwarding::Forwarded;
use super::frames::Frames;
use super::transaction_reports::KeptReport;

/// The state of the running statements. Statements nest, and open queries overlap, so no single moment ends this state. Instead each
/// value belongs to the call or the guard that has set it, and ends with that.
#[derive(Default)]
pub(crate) struct StatementState {
    /// The routines, triggers and security-restricted operations that are running.
    pub frames: Frames,
    /// The query for which the session exists, if the primary has forwarded one.
    pub forwarded: OnceLock<Box<Forwarded>>,
    /// The running calls, as the context of a notice and GET DIAGNOSTICS name them.
    pub call_stack: alluvium_plpgsql::CallStack,
    /// The row of the unnamed portal in `pg_cursors`. Each statement that reads that view replaces it when it starts.
    pub unnamed_portal: Mutex<Option<CursorEntry>>,
    /// The number of constants such as `'now'` that have been read. Only the difference across a piece of work has a meaning.
    pub clock_reads: AtomicU64,
    /// The attributes that row types have had while the running routines were called.
    pub row_type_history: Arc<alluvium_plpgsql::RowTypeHistory>,
    /// The limits that the running DDL sets for the statements of the routines that it calls.
    pub nesting: alluvium_ddl::Nesting,
    /// Whether the replica has caught up with the log for the client's statement.
    pub(super) has_caught_up: AtomicBool,
    /// Whether work is running to which `statement_timeout` does not apply.
    pub(super) is_timeout_suspended: AtomicBool,
    /// The last report that a statement on a replica has got from the primary.
    pub(super) transaction_report: Mutex<Option<KeptReport>>,
    /// Whether work is running whose notices the client does not get.
    pub(super) discards_notices: AtomicBool,
    /// The number of notices that have been raised, whether or not they were sent.
    pub(super) raised_notices: AtomicU64,
    /// The session state that the statement being planned has read.
    planning: Mutex<Option<PlanningReads>>,
    /// Whether `planning` may have a value. A statement whose plan is cached does not lock it.
    is_planning: AtomicBool,
    /// The tables of each query that stays open beside other statements.
    tables_in_use: Mutex<Vec<Weak<[Oid]>>>,
}

impl StatementState {
    /// Runs `plan`, and returns its result together with the session state that it has read.
    pub(crate) fn observed<T>(&self, plan: impl FnOnce() -> T) -> (T, PlanningReads) {
        // Planning may evaluate a function that plans a statement of its own.
        let outer = self.planning.lock().replace(PlanningReads::default());
        self.is_planning.store(true, Ordering::Relaxed);
        let planned = plan();
        self.is_planning.store(outer.is_some(), Ordering::Relaxed);
        (planned, std::mem::replace(&mut *self.planning.lock(), outer).unwrap_or_default())
    }

    /// Records a read of session state by the statement that is being planned.
    pub(crate) fn note_read(&self, note: impl FnOnce(&mut PlanningReads)) {
        if self.is_planning.load(Ordering::Relaxed)
            && let Some(reads) = &mut *self.planning.lock()
        {
            note(reads);
        }
    }

    /// Protects tables from the session's own DDL while a query over them stays open: until the result is dropped.
    pub(crate) fn use_tables(&self, tables: impl Iterator<Item = Oid>) -> Arc<[Oid]> {
        let tables: Arc<[Oid]> = tables.collect();
        let mut used = self.tables_in_use.lock();
        used.retain(|tables| tables.strong_count() > 0);
        used.push(Arc::downgrade(&tables));
        tables
    }

    /// The tables that open queries read, and those whose triggers are running.
    pub(crate) fn tables_in_use(&self) -> Vec<Oid> {
        self.tables_in_use
            .lock()
            .iter()
            .filter_map(|tables| tables.upgrade())
            .flat_map(|tables| tables.to_vec())
            .chain(self.frames.triggering_tables())
            .chain(self.nesting.tables_in_use())
            .collect()
    }
}
