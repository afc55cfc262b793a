//! [`Receipts`]: the outcome of commits whose answers were lost, for sessions that move between computes.

use std::pin::Pin;

use crate::error::Result;

/// The maximum length of the contents of a [`Receipt`].
pub const MAX_RECEIPT_BYTES: usize = alluvium_storage::batch::MAX_RECEIPT_BYTES;

/// A note that is in the log if and only if its commit is. The wire protocol makes it, and must not depend on the log's formats.
pub type Receipt = alluvium_storage::batch::Receipt;

/// The contents of the receipts of one attachment in log order, or `None` if the log cannot tell.
pub type FoundReceipts = Option<Vec<Vec<u8>>>;

/// The part of a store that a session needs in order to continue on it after another compute has served the session.
pub trait Receipts {
    /// The id of the branch. A restore in place changes it.
    fn branch(&self) -> String;
    /// The epoch in which this compute writes the log. It is `None` on a replica.
    fn writer_epoch(&self) -> Option<u64>;
    /// Whether this compute is fenced, has failed, has shut down, has handed over its writes or has no contact with the log.
    fn is_unavailable(&self) -> bool;
    /// Waits until all that this compute has applied is durable, and returns the receipts of `attachment` in the commits after
    /// `since`. That position is an earlier [durable LSN](super::Durability::durable_lsn) of any primary of the branch.
    ///
    /// The result is `None` if the log no longer reaches back to `since`, or ends before it. After an error, ask again later.
    fn receipts(&self, attachment: u64, since: u64) -> Pin<Box<dyn Future<Output = Result<FoundReceipts>> + Send>>;
    /// Resolves when new snapshots are at or after `position`. The caller must limit the time that it waits.
    fn reach(&self, position: u64) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>;
}
