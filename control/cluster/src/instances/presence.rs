//! Failure detector for nodes. They send heartbeats to the log's leader, which keeps them in memory, so that they cost the log
//! no writes.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use alluvium_logstore::client::{LogClient, LogError, ReplicaReport, StatusCaller};
use alluvium_storage::{BranchId, Lsn};
use tokio::time::Instant;

/// How often a node shows itself.
pub const SHOW_EVERY: Duration = Duration::from_millis(500);
/// A node that has not shown itself for so long is gone: another one takes its slot. A primary is followed by its standbys
/// long before, see the log's silence.
pub const GONE_AFTER: Duration = Duration::from_secs(2);
/// Where nodes show themselves: no branch has this number.
const NODES: BranchId = BranchId(0);

/// The heartbeats that one node has observed.
#[derive(Default)]
pub(crate) struct Presence {
    seen: HashMap<String, Instant>,
    looked: Option<Instant>,
    /// The nodes whose heartbeats the last look has found.
    pub heard: BTreeSet<String>,
}

impl Presence {
    /// Shows the node `me`, and returns those of `known` that are gone.
    pub async fn look<'a>(
        &mut self,
        log: &dyn LogClient,
        me: &str,
        known: impl Iterator<Item = &'a String>,
    ) -> Result<BTreeSet<String>, LogError> {
        let report = ReplicaReport { name: me.to_owned(), applied_lsn: Lsn::ZERO, lag: Duration::ZERO };
        let present = present(log, &StatusCaller::Replica(report)).await?;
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

/// The nodes that have shown themselves of late. A log node that has just become the leader knows none for a moment.
pub(crate) async fn present(log: &dyn LogClient, asker: &StatusCaller) -> Result<BTreeSet<String>, LogError> {
    let nodes = log.status_for(NODES, asker).await?.replicas.into_iter();
    Ok(nodes.filter(|node| node.silence < GONE_AFTER).map(|node| node.report.name).collect())
}

/// Says that a node ends.
pub(crate) async fn leave(log: &dyn LogClient, me: &str) -> Result<(), LogError> {
    log.status_for(NODES, &StatusCaller::ReplicaLeaving(me.to_owned())).await.map(drop)
}
