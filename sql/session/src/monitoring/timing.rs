//! The measurement of statements for `pg_stat_statements`: of a client's statement with its commit, and of nested ones.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::page_reads::PageReads;
use alluvium_settings::TrackedStatements;

use super::advisor::samples::Execution;
use super::statement_statistics::{Call, Shaped};
use crate::statements::prepared::CachedPlan;
use crate::{Prepared, Session, SessionContext};

/// A client's statement that has ended, and is counted together with the commit that follows it.
pub(crate) struct Uncommitted {
    prepared: Arc<Prepared>,
    plan: Option<Arc<CachedPlan>>,
    call: Call,
    execution: Option<Execution>,
    /// The beginning of the commit, or of the wait for its durability.
    committing_since_us: Option<i64>,
}

impl Session {
    /// Counts a client's statement that has ended. One that a commit may follow is kept until [`Session::count_commit`].
    #[inline]
    pub(crate) fn count_statement(
        &mut self,
        portal: &str,
        prepared: Arc<Prepared>,
        plan: Option<Arc<CachedPlan>>,
        call: Call,
    ) {
        let context = &self.context;
        if context.settings.lock().typed().tracked_statements == TrackedStatements::None {
            return;
        }
        let call = Call { role: context.role(), database: context.database, ..call };
        let has_committed = self.commit_lsn.is_some();
        if has_committed || self.has_implicit_transaction() && context.may_have_written() {
            let committing_since_us = has_committed.then(|| (context.server.clock)());
            let execution = self.execution_of(portal);
            self.uncommitted = Some(Uncommitted { prepared, plan, call, execution, committing_since_us });
        } else if context.count(&prepared, plan.as_deref(), &call) {
            self.offer_sample(&prepared, self.execution_of(portal), &call);
        }
    }

    /// Notes that an implicit transaction begins to commit. The client's time before its Sync message does not count.
    #[inline]
    pub(crate) fn begin_timing_commit(&mut self) {
        if let Some(uncommitted) = &mut self.uncommitted {
            uncommitted.committing_since_us.get_or_insert_with(|| (self.context.server.clock)());
        }
    }

    /// Counts the last statement with the time of its commit, if it has committed. To be called when that is durable.
    #[inline]
    pub fn count_commit(&mut self) {
        if let Some(Uncommitted { call, committing_since_us: Some(since_us), .. }) = &mut self.uncommitted {
            call.spent_us += (self.context.server.clock)().saturating_sub(*since_us).max(0);
            self.count_without_commit();
        }
    }

    /// Counts the statement that has been kept, because another one follows it or its transaction has failed.
    #[inline]
    pub(crate) fn count_without_commit(&mut self) {
        if self.uncommitted.is_some()
            && let Some(Uncommitted { prepared, plan, call, execution, .. }) = self.uncommitted.take()
            && self.context.count(&prepared, plan.as_deref(), &call)
        {
            self.offer_sample(&prepared, execution, &call);
        }
    }
}

impl SessionContext {
    /// Returns whether the execution is one of the first, which the index advisor may sample.
    #[inline]
    fn count(&self, prepared: &Prepared, plan: Option<&CachedPlan>, call: &Call) -> bool {
        let plan = plan.and_then(|plan| plan.recorded.get());
        self.server.statements.add(self.activity.process, prepared.shaped(), plan, call)
    }
}

/// The measurement of a nested statement. Unless that has failed, it is counted when this is dropped.
pub(crate) struct NestedTiming {
    context: Arc<SessionContext>,
    shaped: Shaped,
    pub call: Call,
    has_failed: bool,
}

impl NestedTiming {
    /// `None` unless nested statements are tracked.
    #[inline]
    pub(crate) fn new(context: &Arc<SessionContext>, shaped: impl FnOnce() -> Shaped) -> Option<Box<Self>> {
        let is_tracked = context.settings.lock().typed().tracked_statements == TrackedStatements::All;
        is_tracked.then(|| {
            let call = Call { role: context.role(), database: context.database, is_nested: true, ..Call::default() };
            Box::new(Self { context: Arc::clone(context), shaped: shaped(), call, has_failed: false })
        })
    }

    /// Runs a part of the statement's work, and adds it to the measurement if there is one.
    #[inline]
    pub(crate) fn measure<T>(timing: &mut Option<Box<Self>>, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = timing.as_ref().map(|timing| timing.now());
        let result = work();
        if let (Some(timing), Some((began_us, reads_before))) = (timing, before) {
            let (now_us, reads) = timing.now();
            timing.call.spent_us += now_us.saturating_sub(began_us).max(0);
            timing.call.reads += reads - reads_before;
            timing.has_failed |= result.is_err();
        }
        result
    }

    fn now(&self) -> (i64, PageReads) {
        ((self.context.server.clock)(), self.context.server.store.page_reads())
    }
}

impl Drop for NestedTiming {
    fn drop(&mut self) {
        if !self.has_failed {
            self.context.server.statements.add(self.context.activity.process, &self.shaped, None, &self.call);
        }
    }
}
