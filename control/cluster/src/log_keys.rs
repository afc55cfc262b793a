//! The key rings of log nodes, as the cluster sees them. Each ring lies beside its log, so only its node can rotate it.
//!
//! ```text
//! volatile/log-keys/rotation       the last rotation that was asked for   Rotation
//! volatile/log-keys/nodes/<number> the state of a node's ring             LogKeys
//! ```
//!
//! Neither holds a key. A node that was down follows the last rotation when it returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::client::change_signal::ChangeSignal;
use alluvium_logstore_api::nodes::LocalNode;
use alluvium_objects::{KeyRing, reload_master_keys};
use alluvium_storage::encryption::MasterKeys;
use serde::{Deserialize, Serialize};

use crate::RefusalKind;
use crate::instances::operation::Refusal;
use crate::metadata::{change, decode};

const PREFIX: &str = "volatile/log-keys/";
const ROTATION: &str = "volatile/log-keys/rotation";
const NODES: &str = "volatile/log-keys/nodes/";
/// The interval at which a log node retries after the log service has not responded.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The retry interval until the log node has published a record. It is short because the computes of a new cluster wait
/// for such a record.
const FIRST_LOOK_EVERY: Duration = Duration::from_millis(100);
/// The retry interval after a rotation has failed. It is long because each attempt may run the operator's key command.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A request to all log nodes to rotate their key rings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// An ID that differs from the ID of every earlier request.
    pub id: u64,
    /// The fingerprint of the master key that is to wrap the rings.
    pub master: String,
}

/// The record of a log node that has a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogKeys {
    /// The fingerprint of the master key that wraps the node's key ring.
    pub master: String,
    /// The number of the data key that encrypts.
    pub data_key: u32,
    /// The ID of the last [`Rotation`] that the node has carried out.
    pub rotation: Option<u64>,
    /// The reason why the node has not carried out the newest rotation.
    pub problem: Option<String>,
}

/// The records of the log nodes, by their numbers. Empty if the log is not encrypted.
pub async fn load(metadata: &dyn MetadataClient) -> Result<BTreeMap<u64, LogKeys>, Refusal> {
    let mut nodes = BTreeMap::new();
    for (key, value) in metadata.list(NODES).await? {
        if let Ok(node) = key[NODES.len()..].parse() {
            nodes.insert(node, decode(&key, &value)?);
        }
    }
    Ok(nodes)
}

/// Asks all log nodes to rotate their rings.
pub async fn request(metadata: &dyn MetadataClient, rotation: &Rotation) -> Result<(), Refusal> {
    change(metadata, ROTATION, |_| Some(rotation.clone())).await
}

/// The task that publishes one log node's key record and carries out its key rotations.
pub struct Follower {
    /// The node's number.
    pub node: u64,
    /// The node's key ring, which has already been read.
    pub ring: Arc<KeyRing>,
    /// The keys that the ring was opened with.
    pub masters: MasterKeys,
    /// A client of the log's leader.
    pub metadata: Arc<dyn MetadataClient>,
}

impl Follower {
    /// Keeps the node's record published and follows rotations, until the node stops.
    pub async fn run(self, store: Arc<dyn LocalNode>) {
        let mut record = None;
        let mut changes = ChangeSignal::new(PREFIX);
        while let Ok(view) = store.local_status().await {
            let members: Vec<u64> = view.members.into_iter().collect();
            let is_member = view.has_leader && members.contains(&self.node);
            // Only the log can fail here, and its own monitoring reports that.
            let is_published = is_member && self.round(&mut record, &members).await.is_ok();
            let has_problem = record.as_ref().is_some_and(|record: &LogKeys| record.problem.is_some());
            if is_published && !has_problem {
                changes.changed(&*store.local_metadata()).await;
                continue;
            }
            let pause = if record.is_none() { FIRST_LOOK_EVERY } else { LOOK_EVERY };
            tokio::time::sleep(if has_problem { RETRY_AFTER } else { pause }).await;
        }
    }

    /// Carries out a pending rotation, and publishes the node's record. `record` survives a failure to publish it, so
    /// that a rotation is not repeated.
    async fn round(&self, record: &mut Option<LogKeys>, members: &[u64]) -> Result<(), Refusal> {
        let metadata = &*self.metadata;
        let published = load(&*self.metadata).await?;
        let wanted = metadata.get(ROTATION).await?.map(|value| decode::<Rotation>(ROTATION, &value)).transpose()?;
        let (mut rotation, mut problem) = match record.as_ref().or(published.get(&self.node)) {
            Some(known) => (known.rotation, None),
            // A new node has a new ring.
            None => (wanted.as_ref().map(|wanted| wanted.id), None),
        };
        if let Some(wanted) = wanted.filter(|wanted| Some(wanted.id) != rotation) {
            match self.rotate(&wanted.master).await {
                Ok(()) => rotation = Some(wanted.id),
                Err(refusal) => problem = Some(refusal.message),
            }
        }
        let status = self.ring.status().expect("the ring was read before the log was opened");
        let own = LogKeys { master: status.master.to_string(), data_key: status.data_key, rotation, problem };
        if published.get(&self.node) != Some(record.insert(own)) {
            change(metadata, &format!("{NODES}{}", self.node), |_| record.clone()).await?;
        }
        for former in published.keys().filter(|other| !members.contains(other)) {
            change::<LogKeys>(metadata, &format!("{NODES}{former}"), |_| None).await?;
        }
        Ok(())
    }

    async fn rotate(&self, master: &str) -> Result<(), Refusal> {
        let refuse = |reason: String| Refusal::new(RefusalKind::FailedPrecondition, reason);
        reload_master_keys(&self.masters).await.map_err(|error| refuse(error.to_string()))?;
        let first = self.masters.first().0.to_string();
        if first != master {
            return Err(refuse(format!("its first encryption key is {first}, not {master}")));
        }
        self.ring.rotate().await.map(drop).map_err(|error| refuse(error.to_string()))
    }
}
