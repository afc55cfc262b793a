//! [`TransactionState`]: the state of a session that begins and ends with a transaction.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::persistence::transaction_number::{NumberSource, TransactionNumbers};
use alluvium_executor::copy::CopyProgress;
use alluvium_executor::events::Deferred;
use alluvium_executor::large_objects::Descriptors;
use alluvium_notifications::Announcements;
use alluvium_storage::row::RowVersion;
use alluvium_types::Datum;
use alluvium_types::functions::system::information::CopyEntry;
use parking_lot::{MappedMutexGuard, MutexGuard};

use super::SessionContext;
use super::service::TransactionExtension;
use super::timeouts::RunningTimer;
use crate::features::exported_snapshots::SnapshotExports;
use crate::plans::adapted::AdaptedPlans;

/// The state of one transaction. It is made at BEGIN and dropped at the end, so no value can reach the next transaction.
///
/// One mutex guards it. A caller that holds a guard must not use another part of the transaction's state.
pub(super) struct TransactionState {
    /// The transaction in the storage engine.
    pub handle: Arc<dyn Transaction>,
    /// The timer for `transaction_timeout`, while that setting is not 0.
    pub timer: Option<RunningTimer>,
    /// The value of `txid_current()`, and the `xmin` of the rows that the transaction writes outside of savepoints.
    pub number: Option<u64>,
    /// The `xmin` for each open savepoint, the innermost last. It is assigned at the first write.
    pub subtransactions: Vec<Option<u32>>,
    /// The number of subtransactions that have been given an ID and have not been rolled back.
    pub numbered_subtransactions: usize,
    /// The revision number in the row versions of the transaction's new rows, which is above those of the rows that it
    /// has removed.
    pub first_revision: u32,
    /// The value of `alluvium.as_of` at which the transaction reads a historical state.
    pub as_of: Option<Arc<str>>,
    pub deferred: Deferred,
    pub adapted_plans: AdaptedPlans,
    /// The LISTEN, UNLISTEN and NOTIFY actions. Few transactions have any, so they are made at their first use, like
    /// the values below.
    pub announcements: Option<Box<Announcements>>,
    /// The open large objects.
    pub descriptors: Option<Box<Descriptors>>,
    pub exports: Option<SnapshotExports>,
    /// The last COPY FROM. It is listed in `pg_stat_progress_copy` again during the commit, which writes its pages.
    pub last_load: Option<Box<CopyEntry>>,
    /// The state of the services that the transaction has used.
    pub extensions: Vec<Box<dyn TransactionExtension>>,
}

impl TransactionState {
    pub fn new(handle: Arc<dyn Transaction>) -> Self {
        Self {
            handle,
            timer: None,
            number: None,
            subtransactions: Vec::new(),
            numbered_subtransactions: 0,
            first_revision: 0,
            as_of: None,
            deferred: Deferred::default(),
            adapted_plans: AdaptedPlans::default(),
            announcements: None,
            descriptors: None,
            exports: None,
            last_load: None,
            extensions: Vec::new(),
        }
    }
}

impl SessionContext {
    /// Locks and returns the state of the running transaction. The caller must be in a transaction.
    #[inline]
    pub(super) fn running(&self) -> MappedMutexGuard<'_, TransactionState> {
        MutexGuard::map(self.transaction.lock(), |state| state.as_mut().expect("a transaction is running"))
    }

    /// Remembers a COPY FROM that has read all its rows, for the commit of the running transaction.
    pub(crate) fn note_finished_load(&self, progress: &Arc<CopyProgress>) {
        let entry = self.server.copies.entry_of(progress);
        self.running().last_load = entry.map(Box::new);
    }

    /// The running transaction.
    pub fn transaction(&self) -> Option<Arc<dyn Transaction>> {
        self.transaction.lock().as_ref().map(|state| state.handle.clone())
    }

    /// Returns the transaction ID of the running transaction, if it has written or locked a row, run DDL or asked for one.
    pub fn transaction_number(&self) -> Option<u64> {
        self.transaction.lock().as_ref()?.number
    }

    /// Returns the transaction ID of the running transaction, and assigns one if necessary.
    pub fn assign_transaction_number(&self) -> Result<u64> {
        if let Some(number) = self.transaction_number() {
            return Ok(number);
        }
        let number = self.with_numbers(|numbers, source| numbers.allocate(self.activity.process, source))?;
        self.running().number = Some(number);
        self.activity.now.lock().transaction_number = Some(number);
        Ok(number)
    }

    /// The version of the running transaction's new rows, once it has removed a row of the version `removed`.
    pub(crate) fn row_version(&self, removed: Option<RowVersion>) -> Result<RowVersion> {
        let mut state = self.running();
        if let Some(removed) = removed {
            state.first_revision = state.first_revision.max(removed.revision.wrapping_add(1));
        }
        let number = state.number;
        let revision = state.first_revision;
        let innermost = state.subtransactions.last().copied();
        drop(state);
        let top = match number {
            Some(number) => number,
            // A replica cannot reserve numbers, and writes nothing that another session sees.
            None if self.server.store.is_standby() => return Ok(RowVersion { revision, ..RowVersion::FROZEN }),
            None => self.assign_transaction_number()?,
        };
        let writer = match innermost {
            None => top as u32,
            Some(Some(writer)) => writer,
            Some(None) => self.assign_subtransaction_number(top)?,
        };
        Ok(RowVersion { origin: top as u32, writer, revision })
    }

    /// Gives the innermost savepoint its `xmin`.
    fn assign_subtransaction_number(&self, top: u64) -> Result<u32> {
        let number =
            self.with_numbers(|numbers, source| numbers.allocate_within(self.activity.process, top, source))?;
        let mut state = self.running();
        state.numbered_subtransactions += 1;
        *state.subtransactions.last_mut().expect("a savepoint is open") = Some(number as u32);
        Ok(number as u32)
    }

    /// Returns whether the running transaction or one of its subtransactions has written a version.
    pub(crate) fn is_own_version(&self, version: RowVersion) -> bool {
        let state = self.running();
        let Some(top) = state.number else {
            return self.server.store.is_standby() && version.writer == RowVersion::FROZEN.writer;
        };
        let has_subtransactions = state.numbered_subtransactions > 0;
        drop(state);
        version.writer == top as u32
            || has_subtransactions
                && self.server.catalogs.transactions().is_within(self.activity.process, top, version.writer)
    }

    /// Calls `work` with the server's transaction numbers, and with a source from which the running transaction can
    /// reserve more.
    pub(crate) fn with_numbers<T>(
        &self,
        work: impl FnOnce(&TransactionNumbers, NumberSource<'_>) -> Result<T>,
    ) -> Result<T> {
        let outside = || SqlError::unsupported("a transaction ID outside of a transaction");
        let transaction = self.transaction().ok_or_else(outside)?;
        let counters = || self.catalog().map(|catalog| catalog.counters());
        let source = NumberSource { transaction: &*transaction, store: &*self.server.store, counters: &counters };
        work(self.server.catalogs.transactions(), source)
    }

    /// Fails with 25006 in a read-only transaction.
    pub(crate) fn require_writable(&self, function: &str) -> Result<()> {
        if !self.transaction().is_some_and(|transaction| transaction.options().read_only) {
            return Ok(());
        }
        let message = format!("cannot execute {function} in a read-only transaction");
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
    }

    /// The deferred constraints of the running transaction.
    pub(crate) fn deferred(&self) -> MappedMutexGuard<'_, Deferred> {
        MappedMutexGuard::map(self.running(), |state| &mut state.deferred)
    }

    /// The plans that the running transaction has adapted to the snapshots of calling statements.
    pub(crate) fn adapted_plans(&self) -> MappedMutexGuard<'_, AdaptedPlans> {
        MappedMutexGuard::map(self.running(), |state| &mut state.adapted_plans)
    }

    /// The large objects that the running transaction has open.
    pub(crate) fn descriptors(&self) -> MappedMutexGuard<'_, Descriptors> {
        MappedMutexGuard::map(self.running(), |state| &mut **state.descriptors.get_or_insert_default())
    }

    /// Returns the LISTEN, UNLISTEN and NOTIFY actions that take effect when the running transaction commits.
    pub(crate) fn announcements(&self) -> MappedMutexGuard<'_, Announcements> {
        MappedMutexGuard::map(self.running(), |state| &mut **state.announcements.get_or_insert_default())
    }

    /// Executes NOTIFY and `pg_notify()`.
    pub(crate) fn announce(&self, channel: &str, payload: &str) -> Result<()> {
        self.refuse_during_recovery("NOTIFY")?;
        self.announcements().announce(self.activity.process, channel, payload, || self.work_space().1)
    }

    /// Exports the running statement's snapshot, and returns its name.
    pub(crate) fn export_snapshot(&self) -> Result<Datum> {
        let transaction =
            self.transaction().ok_or_else(|| SqlError::internal("a function ran without a transaction"))?;
        // The importer would need no privilege for the past, and would read it with today's catalog.
        if transaction.reads_history() {
            return Err(SqlError::unsupported("exporting a snapshot while alluvium.as_of is set"));
        }
        let lsn = transaction.retain_snapshot()?;
        let mut state = self.running();
        let exports = state.exports.get_or_insert_with(|| self.server.begin_exports(self.database));
        exports.add(lsn, transaction.options()).map(Datum::text)
    }

    /// Calls `access` with a service's state in the running transaction, which is made at the first call. `access` must not use the session.
    pub fn with_transaction_extension<E: TransactionExtension + Default>(&self, access: impl FnOnce(&mut E)) {
        let mut state = self.running();
        // The hooks may block, so the commit must leave the socket's thread.
        self.note_work(true, false);
        if let Some(known) = state.extensions.iter_mut().find_map(|known| (&mut **known as &mut dyn Any).downcast_mut())
        {
            return access(known);
        }
        let mut extension = E::default();
        access(&mut extension);
        state.extensions.push(Box::new(extension));
    }
}
