//! [`Applier`]: applies the messages of a subscription's stream. It has no thread and no socket; a worker drives it.
//!
//! ```text
//! admit → Begin, changes …, Commit → admit → Begin, changes …, Commit → commit
//! ```
//!
//! - A local transaction holds whole source transactions, and the origin after the last of them. So each is applied exactly once.
//! - A change is skipped if the initial copy of its table holds its commit.
//! - Code of a table's owner runs with that role's rights, in a security-restricted operation.
//! - The source is not trusted: it can write only to the subscription's tables, and a message out of order is 08P01.
//!   It can run DDL only as far as the subscription allows.

mod bulk;
mod ddl;
mod parameters;
mod read_ahead;
mod relations;
mod rights;
pub(crate) mod session;
pub(crate) mod target;
#[cfg(test)]
mod tests;
mod writer;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_decoding::protocol::Message;
use alluvium_executor::Window;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::subscription_status::{Receipt, SubscriptionError};

use self::relations::Relations;
use self::session::WorkerSession;
use self::writer::RowChange;
use crate::subscriptions::progress::OriginProgress;

fn violation(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, format!("invalid replication stream: {reason}"))
}

/// A source transaction between its Begin and its Commit.
#[derive(Clone, Copy)]
struct SourceTransaction {
    commit: Lsn,
    is_skipped: bool,
}

/// Applies the messages of a subscription's stream. After an error it must be dropped, which rolls its transaction
/// back.
pub struct Applier {
    worker: WorkerSession,
    relations: Relations,
    window: Window,
    /// The position in the source's log that the next commit stores.
    origin: OriginProgress,
    durable_lsn: Lsn,
    current: Option<SourceTransaction>,
    /// The number of source transactions that have begun in the local transaction.
    transactions: u64,
    /// The number of rows that the source transactions in the local transaction did not find.
    missing_rows: u64,
}

impl Applier {
    /// Creates an applier that starts at the subscription's stored position. All tables must have been copied.
    pub fn new(mut worker: WorkerSession) -> Result<Self> {
        let is_copied = worker.tables_to_copy()?.is_empty();
        let early = || SqlError::internal("changes are applied before the initial copy");
        let origin = worker.origin().filter(|_| is_copied).ok_or_else(early)?;
        {
            let statistics = &mut worker.monitor.lock().statistics;
            statistics.process = Some(worker.session.context().activity.process);
            // The error of a transaction stays until that transaction has been applied.
            statistics.last_error.take_if(|(last, _)| last.lsn.is_none());
        }
        let relations = Relations::new(
            std::mem::take(&mut worker.progress.tables),
            std::mem::take(&mut worker.routing),
            worker.rights(),
        );
        Ok(Self {
            worker,
            relations,
            window: Window::new(false),
            origin,
            durable_lsn: origin.lsn,
            current: None,
            transactions: 0,
            missing_rows: 0,
        })
    }

    /// Returns the stored position in the source's log. No higher position may be confirmed to the source.
    pub fn durable_lsn(&self) -> Lsn {
        self.durable_lsn
    }

    /// Returns the position in the source's log that `Applier::commit` would store.
    pub fn pending_lsn(&self) -> Lsn {
        self.origin.lsn
    }

    /// Whether a source transaction has begun and not ended.
    pub fn is_in_transaction(&self) -> bool {
        self.current.is_some()
    }

    /// The number of source transactions in the local one.
    pub fn transactions(&self) -> u64 {
        self.transactions
    }

    /// Returns the commit LSN of the last source transaction in the local transaction.
    pub fn newest_commit(&self) -> Option<Lsn> {
        (self.transactions > 0).then(|| self.current.map_or(self.origin.last_commit, |current| current.commit))
    }

    /// The position that a session waits for with `alluvium_hold`.
    pub fn awaited_lsn(&self) -> Option<Lsn> {
        self.worker.monitor.lock().held_at().filter(|until| *until > self.durable_lsn)
    }

    /// Asks whether the source transaction of a Begin message may be applied now. If not, the caller commits and asks again later.
    pub fn admit(&mut self, commit: Lsn, time_us: i64) -> Result<bool> {
        if self.is_in_transaction() || commit < self.origin.lsn {
            return Err(violation(format_args!("the transaction at {commit} begins out of order")));
        }
        // Transactions arrive in the order of their commits.
        self.origin.lsn = commit;
        let mut monitor = self.worker.monitor.lock();
        if self.transactions == 0 {
            monitor.pending_since_us = Some(time_us);
        }
        let is_admitted = monitor.held_at().is_none_or(|until| commit < until);
        monitor.is_applying |= is_admitted;
        Ok(is_admitted)
    }

    /// Applies a message. A Begin must have been [admitted](Applier::admit).
    pub fn apply(&mut self, message: &Message<'_>) -> Result<(), SubscriptionError> {
        let subscription = &self.worker.subscription;
        match (message, self.current) {
            (Message::Relation(relation), _) => self.relations.describe(relation)?,
            // Values are read as the types of the local columns.
            (Message::Type { .. }, _) => {}
            (&Message::Begin { commit_lsn: commit, .. }, None) => {
                let is_skipped = subscription.skip_lsn == Some(commit.0);
                if is_skipped {
                    tracing::info!(subscription = %subscription.name, lsn = %commit, "skipping a source transaction");
                }
                self.current = Some(SourceTransaction { commit, is_skipped });
                self.transactions += 1;
            }
            (Message::Origin { .. }, Some(current)) => {
                let is_skipped = current.is_skipped || subscription.local_origin_only;
                self.current = Some(SourceTransaction { is_skipped, ..current });
            }
            (&Message::Commit { commit_lsn, end_lsn, .. }, Some(current)) => {
                if commit_lsn != current.commit || end_lsn <= commit_lsn {
                    return Err(violation("the positions of a commit do not match those of its transaction").into());
                }
                self.origin.lsn = end_lsn;
                self.origin.last_commit = commit_lsn;
                self.current = None;
            }
            (Message::Begin { .. } | Message::Logical { .. }, _) | (_, None) => {
                return Err(violation("a message is out of order, or was not requested").into());
            }
            (_, Some(SourceTransaction { is_skipped: true, .. })) => {}
            (Message::Insert { relation, new }, Some(current)) if self.relations.is_ddl(*relation) => {
                let row = self.relations.ddl_row(*relation, new)?;
                self.execute(&row, current.commit)?;
            }
            (Message::Insert { relation, new }, Some(current)) => {
                self.write(*relation, RowChange::Insert { new }, current.commit)?;
            }
            (Message::Update { relation, old, new }, Some(current)) => {
                let old = old.as_ref().map_or(&new[..], |old| old.values());
                self.write(*relation, RowChange::Update { old, new }, current.commit)?;
            }
            (Message::Delete { relation, old }, Some(current)) => {
                self.write(*relation, RowChange::Delete { old: old.values() }, current.commit)?;
            }
            (Message::Truncate { relations, restart_identity, .. }, Some(current)) => {
                self.relations.truncate(&self.worker.runner()?, relations, *restart_identity, current.commit)?;
            }
        }
        Ok(())
    }

    /// Advances to the position of a keepalive or of the end of a commit. The source has sent every commit below that
    /// position.
    pub fn advance(&mut self, lsn: Lsn, sent_us: i64) {
        if !self.is_in_transaction() {
            self.origin.lsn = self.origin.lsn.max(lsn);
        }
        let received_us = (self.worker.session.context().server.clock)();
        self.worker.monitor.lock().statistics.received = Some(Receipt { lsn: self.origin.lsn, sent_us, received_us });
    }

    /// Records that all received changes have been applied.
    pub fn note_idle(&self) {
        self.worker.monitor.lock().pending_since_us = None;
    }

    /// Commits the applied changes together with the position in the source's log, and waits until they are durable. No
    /// source transaction may be open.
    pub fn commit(&mut self) -> Result<()> {
        assert!(!self.is_in_transaction(), "a local transaction holds whole source transactions");
        let origin = self.origin;
        self.worker.with_progress(|rows| rows.put_origin(origin))?;
        if self.worker.subscription.skip_lsn.is_some_and(|skip| Lsn(skip) < origin.lsn) {
            self.worker.alter(|subscription| subscription.skip_lsn = None)?;
        }
        self.relations.end_transaction();
        self.worker.commit_from(origin.lsn)?;
        self.durable_lsn = origin.lsn;
        let mut monitor = self.worker.monitor.lock();
        monitor.is_applying = false;
        monitor.statistics.transactions += std::mem::take(&mut self.transactions);
        monitor.statistics.missing_rows += std::mem::take(&mut self.missing_rows);
        monitor.statistics.last_error.take_if(|(last, _)| last.lsn < Some(origin.lsn));
        Ok(())
    }

    fn write(&mut self, relation: u32, change: RowChange<'_>, commit: Lsn) -> Result<(), SubscriptionError> {
        let written = self.relations.write(self.worker.session.runner()?, relation, change, commit);
        if written == Ok(true) {
            return Ok(());
        }
        let (table, key) = self.relations.place_of(relation, change);
        if let Err(error) = written {
            let root = self.relations.routing_needed_after(&error, relation);
            let error = root.map_or(error, |root| self.worker.begin_routing(root));
            return Err(SubscriptionError { error, table, key, lsn: Some(commit) });
        }
        self.missing_rows += 1;
        let subscription = self.worker.subscription.name.as_str();
        let table = table.as_deref();
        let key = key.as_deref();
        tracing::warn!(subscription, table, key, lsn = %commit, "skipped the change of a row that does not exist");
        Ok(())
    }
}

impl Drop for Applier {
    fn drop(&mut self) {
        let mut monitor = self.worker.monitor.lock();
        monitor.is_applying = false;
        monitor.statistics.process = None;
    }
}
