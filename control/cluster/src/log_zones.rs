//! Zones of log nodes, which they publish for the cluster's status: `volatile/log-zones/<node number>`, as [`LogZone`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::nodes::LocalNode;
use serde::{Deserialize, Serialize};

use crate::instances::operation::Refusal;
use crate::metadata::{change, decode};

const PREFIX: &str = "volatile/log-zones/";
/// The interval at which a log node publishes its zone. `RETRY_AFTER` applies until it has succeeded.
const PUBLISH_EVERY: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The record of a log node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogZone {
    pub zone: String,
    /// The number of log nodes, those without a zone included.
    pub members: usize,
}

/// The zones of the log nodes that have one, by their numbers.
pub async fn load(metadata: &dyn MetadataClient) -> Result<BTreeMap<u64, LogZone>, Refusal> {
    let mut zones = BTreeMap::new();
    for (key, value) in metadata.list(PREFIX).await? {
        if let Ok(node) = key[PREFIX.len()..].parse() {
            zones.insert(node, decode(&key, &value)?);
        }
    }
    Ok(zones)
}

/// Keeps the zone of a log node published, without end.
pub async fn keep_published(node: u64, zone: String, store: Arc<dyn LocalNode>, log: Arc<dyn MetadataClient>) {
    let mut pause = RETRY_AFTER;
    loop {
        tokio::time::sleep(pause).await;
        let Ok(view) = store.local_status().await else { return };
        // A node that has not joined yet knows no members.
        let is_done =
            view.has_leader && view.members.contains(&node) && publish(&*log, node, &zone, &view.members).await.is_ok();
        pause = if is_done { PUBLISH_EVERY } else { RETRY_AFTER };
    }
}

/// Publishes a node's zone (empty: none), and removes those of nodes that are no longer members.
async fn publish(metadata: &dyn MetadataClient, node: u64, zone: &str, members: &BTreeSet<u64>) -> Result<(), Refusal> {
    let own = (!zone.is_empty() && members.contains(&node))
        .then(|| LogZone { zone: zone.to_owned(), members: members.len() });
    change(metadata, &format!("{PREFIX}{node}"), |_| own.clone()).await?;
    for former in load(metadata).await?.into_keys().filter(|other| !members.contains(other)) {
        change::<LogZone>(metadata, &format!("{PREFIX}{former}"), |_| None).await?;
    }
    Ok(())
}

/// The zones without which the log has no majority.
pub fn indispensable(zones: &BTreeMap<u64, LogZone>) -> BTreeSet<&str> {
    let nodes_in = |zone: &str| zones.values().filter(|other| other.zone == zone).count();
    zones.values().filter(|node| 2 * nodes_in(&node.zone) >= node.members).map(|node| node.zone.as_str()).collect()
}
