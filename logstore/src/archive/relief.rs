//! Leadership transfer away from a leader that alone cannot reach the object store.
//!
//! A leader whose archive is late tries the store, and says in its [`alluvium_logstore_api::archive::ArchiveLagRecord`] if that fails. A follower that sees this note,
//! and reaches the store itself, asks for the leadership. While no node reaches the store, the leader stays.

use std::time::Duration;

use alluvium_logstore_api::archive::{ArchiveLagRecord, LATE_KEY};
use alluvium_storage::object::ObjectError;
use tokio::time::{sleep, timeout};

use super::{ArchiveConfig, RECOVERY_OBJECT};
use crate::client::local::LocalClient;
use crate::cluster::identity::node_id;
use crate::node::Read;
use crate::store::Request;

/// The prefix of the lag reason that a leader publishes when it cannot reach the object store.
pub(super) const UNREACHABLE: &str = "the log's leader cannot reach the object store";
/// The timeout of a one-byte read, after which the store counts as unreachable. It is also the interval between
/// attempts.
pub(super) const REACHED_WITHIN: Duration = Duration::from_secs(2);

/// Whether the store answers a read.
pub(super) async fn reaches_store(config: &ArchiveConfig) -> bool {
    let read = timeout(REACHED_WITHIN, config.store.get_range(RECOVERY_OBJECT, 0..1)).await;
    matches!(read, Ok(Ok(_) | Err(ObjectError::NotFound { .. })))
}

/// If the leader reports that it cannot reach the object store, returns its term and this follower's rank among the
/// other members.
async fn leader_in_need(log: &LocalClient) -> Option<(u64, u32)> {
    let (_, noted) =
        log.read(|reply| Read::Snapshot(LATE_KEY.to_owned(), reply)).await.ok()?.values.into_iter().next()?;
    let view = log.read(Read::View).await.ok().filter(|view| !view.is_leader && !view.disk_is_full)?;
    let own = node_id(view.raft_id);
    let leader = node_id(view.leader?);
    let rank = view.members.nodes().keys().filter(|node| **node < own && **node != leader).count();
    ArchiveLagRecord::decode(noted.bytes).ok()?.reason.starts_with(UNREACHABLE).then_some((view.term, rank as u32))
}

/// Takes over leadership whenever this follower can reach the object store and the leader cannot. Never returns.
pub(super) async fn relieve_leader(log: LocalClient, config: ArchiveConfig) {
    loop {
        sleep(REACHED_WITHIN).await;
        let Some((term, rank)) = leader_in_need(&log).await else { continue };
        if !reaches_store(&config).await {
            continue;
        }
        // A store that is back for all gives the leader time to notice. Followers ask one after another.
        sleep(REACHED_WITHIN * (2 + 2 * rank)).await;
        if reaches_store(&config).await && leader_in_need(&log).await == Some((term, rank)) {
            tracing::warn!(
                "requesting Raft leadership to archive WAL: this log node can reach the object store, and \
                 the leader cannot"
            );
            log.inbox.push(Request::TakeOver);
        }
    }
}
