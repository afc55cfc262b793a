//! Failure detector for nodes. They send heartbeats to the log's leader, which keeps them in memory, so that they cost the log
//! no writes.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_logstore_api::liveness::group::Group;
use tokio::time::Instant;

/// The interval between a node's heartbeats.
pub const SHOW_EVERY: Duration = Duration::from_millis(500);
/// The time without a heartbeat after which a node counts as gone, and another node takes its slot. Standbys replace a
/// primary much sooner, based on its silence at the log.
pub const GONE_AFTER: Duration = Duration::from_secs(2);

/// The heartbeats that one node has observed.
#[derive(Default)]
pub(crate) struct Presence {
    seen: HashMap<String, Instant>,
    looked: Option<Instant>,
    /// The nodes whose heartbeats the last poll found.
    pub heard: BTreeSet<String>,
}

impl Presence {
    /// Sends a heartbeat for the node `me`, and returns the nodes in `known` that are gone.
    pub async fn look<'a>(
        &mut self,
        log: &dyn LogClient,
        me: &str,
        known: impl Iterator<Item = &'a String>,
    ) -> Result<BTreeSet<String>, LogError> {
        let present: BTreeSet<String> = Group::Nodes.show(log, me).await?.heard_within(GONE_AFTER).collect();
        let now = Instant::now();
        // A node that has not looked for a while has missed heartbeats, and a new leader of the log has none yet. So an absence
        // counts from the moment when it is first observed.
        if self.looked.is_none_or(|looked| now.duration_since(looked) > GONE_AFTER / 2) {
            self.seen.clear();
        }
        self.looked = Some(now);
        self.seen.extend(present.iter().map(|name| (name.clone(), now)));
        self.heard = present;
        let mut gone = BTreeSet::new();
        for name in known {
            if now.duration_since(*self.seen.entry(name.clone()).or_insert(now)) >= GONE_AFTER {
                gone.insert(name.clone());
            }
        }
        Ok(gone)
    }
}

/// Returns the nodes that have sent a heartbeat recently. The result is briefly empty after a log node has become the
/// leader.
pub(crate) async fn present(log: &dyn LogClient) -> Result<BTreeSet<String>, LogError> {
    Ok(Group::Nodes.members(log).await?.heard_within(GONE_AFTER).collect())
}

/// Reports that a node is shutting down.
pub(crate) async fn leave(log: &dyn LogClient, me: &str) -> Result<(), LogError> {
    Group::Nodes.leave(log, me).await
}
