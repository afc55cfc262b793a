//! The state with which another compute can continue a session.
//!
//! A gateway keeps the state as a map of [entries]. The session *exports* the entries that have changed, and each of its commits
//! carries the changes since then in a receipt. State that cannot move *pins* the session, which then ends with its compute.
//!
//! # Invariants
//!
//! - An export shows the state after a rollback of the running transaction. A receipt shows the state after its commit.
//! - A pinned session exports no entries. Its changes accumulate, and all are exported when the pin ends.
//! - The patterns in `export.rs` name every field, so a new field does not compile until it is exported, pins the session, or is
//!   declared transient.

pub(crate) mod effects;
pub(crate) mod entries;
mod export;

use std::sync::{Arc, OnceLock};

use alluvium_base::error::Result;
use alluvium_base::store::{Receipt, Transaction};
use alluvium_notifications::Announcing;
use alluvium_storage::Lsn;
use alluvium_syntax::ast::TransactionModes;
use parking_lot::Mutex;

use self::entries::CarriedState;
use self::export::{Exported, Outcome};
use super::SessionContext;

/// The size of all keys and values beyond which a session is pinned.
pub const MAX_STATE_BYTES: usize = 1 << 20;

/// The changes of a session's state since its last export.
#[derive(Debug, Default)]
pub struct StateChanges {
    /// The changed entries, whose keys are distinct and not empty. An entry without a value must be forgotten.
    pub entries: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The reason why the session cannot move at present, whether or not that has changed.
    pub pin: Option<&'static str>,
}

/// The occasion of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitKind {
    /// The commit of an implicit transaction by `Session::end_statement_group`.
    Group,
    /// A COMMIT statement of the client.
    Statement {
        /// Whether the statement has AND CHAIN.
        chain: bool,
    },
    /// A commit after which its statement goes on, as in a procedure or in REINDEX CONCURRENTLY.
    Inner,
}

/// The answer to whether a gateway could repeat the present message of its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    /// The message would run again if its compute were lost.
    Possible,
    /// The message has logged a partial receipt.
    Forbidden {
        /// The LSN of the message's last commit, which may not be durable yet.
        lsn: u64,
    },
    /// The message is being repeated after the loss of a replica, which leaves no receipts.
    InDoubt,
}

/// The source of the receipts that a session's commits carry.
pub trait ReceiptWriter: Send + Sync {
    /// Returns the receipt for a commit that may write to the log. It is called after the deferred triggers. `changes` has all
    /// changes since the last export, as if the commit had succeeded. They do not count as exported.
    fn compose(&self, kind: CommitKind, changes: StateChanges) -> Receipt;

    /// Reports that the commit of the last receipt has been logged at `lsn`. It may not be durable yet.
    fn committed(&self, lsn: u64);

    /// Returns whether the present message could be repeated.
    fn repetition(&self) -> Repetition;
}

/// The bookkeeping of a session that can move.
#[derive(Default)]
pub(crate) struct Mobility {
    receipts: OnceLock<Arc<dyn ReceiptWriter>>,
    exported: Mutex<Exported>,
    /// The modes of the last transaction block.
    pub modes: Mutex<TransactionModes>,
}

impl SessionContext {
    /// Returns the session's bookkeeping. The first call begins to record changes.
    pub(crate) fn mobility(&self) -> &Mobility {
        self.connection.mobility.get_or_init(|| {
            self.connection.sequences.lock().track_changes();
            self.connection.named_statements.lock().track_changes();
            self.activity.now.lock().has_gateway = true;
            Box::default()
        })
    }

    /// Makes all later commits carry receipts.
    pub(crate) fn set_receipt_writer(&self, receipts: Arc<dyn ReceiptWriter>) {
        assert!(self.mobility().receipts.set(receipts).is_ok(), "session {} is movable already", self.activity.process);
    }

    #[inline]
    fn receipt_writer(&self) -> Option<&dyn ReceiptWriter> {
        self.connection.mobility.get()?.receipts.get().map(Arc::as_ref)
    }

    /// Commits a transaction of the store, with a receipt if the session can move. `announcing` has its LISTEN and UNLISTEN.
    #[inline]
    pub(crate) fn commit_with_receipt(
        &self,
        transaction: &dyn Transaction,
        kind: CommitKind,
        announcing: Option<&Announcing<'_>>,
    ) -> Result<Option<Lsn>> {
        let receipts = self.receipt_writer();
        let Some(receipts) = receipts.filter(|_| transaction.has_logged_writes()) else { return transaction.commit() };
        transaction.set_receipt(receipts.compose(kind, self.state_changes(Outcome::Committed(announcing))));
        Ok(transaction.commit()?.inspect(|lsn| receipts.committed(lsn.0)))
    }

    /// Returns the changes since the last call, as if the running transaction had been rolled back.
    pub(crate) fn export_changes(&self) -> StateChanges {
        let changes = self.state_changes(Outcome::RolledBack);
        self.activity.now.lock().pin = changes.pin;
        changes
    }

    /// Gives a new session, which has its settings already, the rest of the state. The `entries` count as exported.
    pub(crate) fn take_over(&self, state: CarriedState, entries: Vec<(Vec<u8>, Vec<u8>)>) {
        let CarriedState { scalars, statements, sequences, settings: _ } = state;
        let mobility = self.mobility();
        self.take_over_past(scalars.past.clone());
        *mobility.modes.lock() = scalars.modes;

        let mut own = self.connection.sequences.lock();
        sequences.into_iter().for_each(|(oid, value)| own.set_current(oid, value));
        scalars.last_sequence.into_iter().for_each(|oid| own.set_last_used(oid));
        own.clear_changes();

        let mut own = self.connection.named_statements.lock();
        statements.into_iter().for_each(|(name, statement)| own.insert(name, statement));
        own.clear_changes();

        *mobility.exported.lock() = Exported::new(scalars, entries);
    }
}
