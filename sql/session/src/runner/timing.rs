//! The measurement of nested statements for `pg_stat_statements`.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::log_writes::LogWrites;
use alluvium_base::page_reads::PageReads;
use alluvium_monitoring::statement_statistics::{Call, Shaped};
use alluvium_settings::TrackedStatements;

use crate::context::SessionContext;

/// The measurement of a nested statement. Dropping the measurement counts the statement, unless the statement has
/// failed.
pub(crate) struct NestedTiming {
    context: Arc<SessionContext>,
    shaped: Shaped,
    pub call: Call,
    has_failed: bool,
}

impl NestedTiming {
    /// Creates a measurement, or returns `None` if nested statements are not tracked.
    #[inline]
    pub(crate) fn new(context: &Arc<SessionContext>, shaped: impl FnOnce() -> Shaped) -> Option<Box<Self>> {
        let is_tracked = context.settings().typed().tracked_statements == TrackedStatements::All;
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
        if let (Some(timing), Some((began_us, reads_before, writes_before))) = (timing, before) {
            let (now_us, reads, writes) = timing.now();
            timing.call.begun_us = began_us;
            timing.call.spent_us += now_us.saturating_sub(began_us).max(0);
            timing.call.reads += reads - reads_before;
            timing.call.writes += writes - writes_before;
            timing.has_failed |= result.is_err();
        }
        result
    }

    fn now(&self) -> (i64, PageReads, LogWrites) {
        ((self.context.server.clock)(), self.context.server.store.page_reads(), LogWrites::of_thread())
    }
}

impl Drop for NestedTiming {
    fn drop(&mut self) {
        if !self.has_failed {
            self.context.server.statements.add(self.context.activity.process, &self.shaped, None, &self.call);
        }
    }
}
