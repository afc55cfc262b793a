//! Transaction IDs on a replica. The log does not say which transactions are running, so a replica asks its primary.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TransactionOptions;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_catalog::persistence::transaction_number::{NumberSource, TransactionReport};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;

use super::SessionContext;
use super::server::Server;

/// The time for which a statement reuses a report. A routine that polls in a loop must learn of a rollback, which changes no LSN.
const REPORT_LASTS_US: i64 = 50_000;

/// The primary's report on one snapshot of one statement.
pub(crate) struct KeptReport {
    at: Lsn,
    statement_timestamp_us: i64,
    /// The time at which the report arrived.
    received_us: i64,
    report: Arc<TransactionReport>,
}

impl Server {
    /// Answers a replica that reads at `at`, with the status of the transaction `number` if one is given. The call may block.
    ///
    /// The caller must have seen `at` become durable on this server. Otherwise another primary may have written that part of the log.
    pub fn report_transactions(&self, at: Lsn, number: Option<u64>) -> Result<TransactionReport> {
        assert!(!self.store.is_standby(), "only a primary knows the running transactions");
        let transaction = self.store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = || self.catalogs.committed(POSTGRES_DATABASE_OID).map(|catalog| catalog.counters());
        let source = NumberSource { transaction: &*transaction, store: &*self.store, counters: &counters };
        self.catalogs.transactions().report(at, number, source)
    }

    /// Asks the primary for [`Server::report_transactions`].
    pub(crate) fn ask_primary(&self, at: Lsn, number: Option<u64>) -> Result<TransactionReport> {
        let unreachable =
            || SqlError::unsupported("the states of transactions on a replica that cannot reach a primary");
        self.host.primary.as_ref().ok_or_else(unreachable)?.report_transactions(at, number)
    }
}

impl SessionContext {
    /// Returns the primary's report on the snapshot `at`, or on any snapshot of the statement. A statement may need the report for each
    /// row, so it keeps the last one for [`REPORT_LASTS_US`].
    pub(crate) fn transaction_report(&self, at: Option<Lsn>, eval: &EvalContext) -> Result<Arc<TransactionReport>> {
        let statement_timestamp_us = eval.statement_timestamp_us;
        if let Some(kept) = &*self.statement.transaction_report.lock()
            && kept.statement_timestamp_us == statement_timestamp_us
            && (0..REPORT_LASTS_US).contains(&((self.server.clock)() - kept.received_us))
            && at.is_none_or(|at| at == kept.at)
        {
            return Ok(kept.report.clone());
        }
        let at = at.unwrap_or_else(|| self.server.store.visible_lsn());
        let report = Arc::new(self.server.ask_primary(at, None)?);
        let received_us = (self.server.clock)();
        *self.statement.transaction_report.lock() =
            Some(KeptReport { at, statement_timestamp_us, received_us, report: report.clone() });
        Ok(report)
    }
}
