//! The position of the log that a shard's layers depend on, kept in an object beside its manifest.
//!
//! A running server detects a rollback through its client ([`logstore::history`]). A new one has seen nothing yet, and the end of the
//! stream proves nothing once an older copy has been written to. So each flush records the client's position before it changes the
//! manifest, and a reader of the manifest checks that position afterwards.

use logstore::client::LogClient;
use logstore::history::LogPosition;
use storage::layer::shard_prefix;
use storage::object::{ObjectError, ObjectStore};

use crate::config::PageServerConfig;
use crate::owner::OwnerError;

const VERSION: u8 = 1;

/// A restored log has a new history, so each timeline has its own object.
fn key(config: &PageServerConfig) -> String {
    format!("{}/log-position-{}", shard_prefix(config.branch, config.shard), config.first_generation.timeline())
}

fn encode(position: LogPosition) -> Vec<u8> {
    let mut bytes = [&[VERSION][..], &position.term_id.to_le_bytes(), &position.index.to_le_bytes()].concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<LogPosition> {
    let number = |at: usize| bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes);
    Some(LogPosition { term_id: number(1)?, index: number(9)? }).filter(|position| encode(*position) == bytes)
}

/// Stores a position that covers all log that the shard has read.
pub(crate) async fn record(
    config: &PageServerConfig,
    store: &ObjectStore,
    log: &dyn LogClient,
) -> Result<(), ObjectError> {
    match log.position() {
        Some(position) => store.put(&key(config), encode(position).into()).await,
        None => Ok(()),
    }
}

/// Fails if the log lacks the stored position. The manifest must have been read before the call.
pub(crate) async fn check(
    config: &PageServerConfig,
    store: &ObjectStore,
    log: &dyn LogClient,
) -> Result<(), OwnerError> {
    if log.position().is_none() {
        return Ok(());
    }
    let key = key(config);
    match store.get(&key).await.map(|bytes| decode(&bytes)) {
        Ok(Some(position)) => log.check_position(position).await?,
        Ok(None) => tracing::warn!(object = key, "an object is damaged; the next flush writes it again"),
        Err(ObjectError::NotFound { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
