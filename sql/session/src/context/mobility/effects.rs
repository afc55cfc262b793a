//! Durable effects outside a transaction.
//!
//! A gateway repeats a request whose compute was lost, unless the log has a receipt of it. An effect that no commit carries would
//! leave no receipt. So each such effect first passes [`SessionContext::before_effect`]. `clippy.toml` forbids the calls that cause
//! them, and each exception names its [`Effect`] or says why no client can observe it.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TransactionOptions;
use alluvium_storage::Lsn;

use super::{CommitKind, ReceiptWriter, Repetition, StateChanges};
use crate::context::SessionContext;

/// The key of a row in the counters tree that nothing reads. A commit reaches the log only if it changes a page.
const MARKER_KEY: &[u8] = b"effect";
/// The size of that row's value. It never varies, so a branch at its size limit admits the commit.
const MARKER_BYTES: usize = 24;

/// A durable effect of a statement that a rollback does not undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// `nextval`
    Nextval,
    /// `setval`
    Setval,
    /// The advance of a replication slot by a SQL function.
    SlotAdvance,
    /// The creation, change or removal of a replication slot, on this server or on a publisher.
    SlotChange,
    /// A logical decoding message that belongs to no transaction.
    Message,
    /// The creation of a restore point.
    RestorePoint,
    /// The completion of a file or an object by COPY TO.
    Export,
}

impl Effect {
    /// Whether a request may run again after this effect. A new variant is not harmless unless it is added here.
    const fn is_harmless(self) -> bool {
        // A repeated `nextval` leaves a gap, as a rollback does. An advance becomes durable only when the client has the answer.
        matches!(self, Effect::Nextval | Effect::SlotAdvance)
    }
}

impl SessionContext {
    /// Must precede each durable effect outside the transaction. Unless the effect is harmless, it makes sure that the running
    /// request does not cause the effect twice. If the compute is then lost, the client gets the answer or 08007.
    ///
    /// It may wait for the log. It fails with 08007 if a lost replica may have caused the effect already.
    #[inline]
    pub fn before_effect(&self, effect: Effect) -> Result<()> {
        match self.receipt_writer() {
            Some(receipts) if !effect.is_harmless() => self.forbid_repetition(receipts),
            _ => Ok(()),
        }
    }

    #[cold]
    fn forbid_repetition(&self, receipts: &dyn ReceiptWriter) -> Result<()> {
        let store = &self.server.store;
        match receipts.repetition() {
            Repetition::InDoubt => {
                let message = "the compute node was lost, and the last request cannot be answered";
                let detail = "The request has an effect outside its transaction, which a replica may have caused.";
                Err(SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message).with_detail(detail))
            }
            Repetition::Forbidden { lsn } => store.block_until_durable(Lsn(lsn)),
            // A replica cannot write a receipt. Its successor stops the repeated request at this point instead.
            Repetition::Possible if store.writer_epoch().is_none() => Ok(()),
            Repetition::Possible => store.block_until_durable(self.log_partial_receipt(receipts)?),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "nothing reads the row")]
    fn log_partial_receipt(&self, receipts: &dyn ReceiptWriter) -> Result<Lsn> {
        let store = &self.server.store;
        // A switchover must wait for a request that cannot be repeated, even if it has written nothing else.
        self.transaction().map_or(Ok(()), |running| running.delay_handover())?;
        let counters = self.catalog()?.counters();
        if store.get_newest(counters, MARKER_KEY)?.is_none() {
            store.put_immediate(counters, MARKER_KEY, vec![0; MARKER_BYTES].into())?;
        }

        let receipt = receipts.compose(CommitKind::Inner, StateChanges::default());
        // No two messages have the same attachment and the same receipt, so the row changes.
        let mut marker = [&receipt.attachment.to_be_bytes()[..], &receipt.bytes[..]].concat();
        assert!(marker.len() <= MARKER_BYTES, "a partial receipt has {} bytes", receipt.bytes.len());
        marker.resize(MARKER_BYTES, 0);

        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let statement = transaction.begin_statement()?;
        statement.put(counters, MARKER_KEY, marker.into())?;
        statement.finish();
        transaction.set_receipt(receipt);
        let lsn = transaction.commit()?.ok_or_else(|| SqlError::internal("a partial receipt was not logged"))?;
        receipts.committed(lsn.0);
        Ok(lsn)
    }
}
