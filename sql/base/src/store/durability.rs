//! [`Durability`]: how far the log has confirmed the commits of a store.

use std::pin::Pin;

use alluvium_storage::Lsn;

use crate::error::Result;

/// The positions up to which commits are durable and visible, and the waits for them.
pub trait Durability {
    /// The newest LSN that a majority of the log has on disk.
    fn durable_lsn(&self) -> Lsn;
    /// The LSN of new snapshots: the durable one, or that of a later asynchronous commit.
    fn visible_lsn(&self) -> Lsn;
    /// Resolves when `lsn` is durable. Fails with 08007 if the outcome can no longer be determined.
    fn wait_durable(&self, lsn: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    /// Waits on this thread until `lsn` is durable. A worker thread of an async runtime first hands its other tasks to
    /// other threads.
    fn block_until_durable(&self, lsn: Lsn) -> Result<()>;
    /// Resolves when new snapshots show the commit that ends at `lsn`, for a session that depends on that commit.
    ///
    /// It fails if the commit may be lost. The error is the one that a new commit would get, such as 53100 or 57P01, or else 08007.
    fn wait_visible(&self, lsn: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>;
}
