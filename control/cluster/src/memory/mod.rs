//! Directory of elastic memory: the cache nodes, and the sizes that operators ask of cache nodes and computes.
//!
//! ```text
//! volatile/caches/<name>   the address, zone and size of a cache node   CacheRecord
//! volatile/loans/<name>    the memory that a compute borrows            Loan
//! sizes/caches/<name>      the size asked of a cache node               bytes
//! sizes/computes/<name>    the size asked of a compute                  bytes
//! ```
//!
//! A process reads the size that is asked of it, applies it, and publishes the result in its record. The size outlives a restart
//! under the same name.

pub mod loans;
pub mod sizer;

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::change_signal::ChangeSignal;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::liveness::group::Group;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::instances::operation::{Refusal, RefusalKind};
use crate::instances::presence;
use crate::instances::record::Node;
use crate::instances::view::NodeStatus;
use crate::metadata::{NODES, change, decode};

const CACHES: &str = "volatile/caches/";
const CACHE_SIZES: &str = "sizes/caches/";
/// The prefix of the keys that hold the sizes which operators have given to computes.
pub const COMPUTE_SIZES: &str = "sizes/computes/";

/// Smallest memory of a compute. Less leaves no room for the pages that one transaction touches.
pub const MIN_COMPUTE_BYTES: u64 = 64 << 20;
/// Time that a process gets to publish its new size.
const RESIZED_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The record that a cache node publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRecord {
    /// The `host:port` at which computes reach the cache node.
    pub address: String,
    /// The cache node's zone, or empty if it has none.
    pub zone: String,
    /// The memory that the cache node lends.
    pub memory_bytes: u64,
    /// The maximum memory that the cache node can be asked to lend.
    pub max_memory_bytes: u64,
    /// The memory of the cached pages, accurate to a few percent of the node's size.
    pub used_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheNodeStatus {
    pub name: String,
    pub record: CacheRecord,
    /// Whether the cache node has sent a heartbeat recently.
    pub is_present: bool,
}

/// The directory of elastic memory: the cache nodes, and the sizes that operators request for cache nodes and computes.
#[derive(Clone)]
pub struct MemoryDirectory {
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
}

/// The prefix that distinguishes the heartbeats of cache nodes from those of computes.
pub(crate) const CACHE_HEARTBEAT: &str = "cache/";

fn heartbeat_name(name: &str) -> String {
    format!("{CACHE_HEARTBEAT}{name}")
}

fn check_size(bytes: u64, least: u64, most: u64) -> Result<(), Refusal> {
    if (least..=most).contains(&bytes) {
        return Ok(());
    }
    let message = format!("the memory must be from {least} to {most} bytes; --max-memory sets the upper limit");
    Err(Refusal::new(RefusalKind::InvalidArgument, message))
}

fn not_resized(name: &str) -> Refusal {
    let message = format!("{name} has not reported its new size yet; the size applies once it is running");
    Refusal::new(RefusalKind::Unavailable, message)
}

impl MemoryDirectory {
    /// The directory of the cluster that a log service belongs to.
    pub fn new(log: Arc<dyn LogClient>, metadata: Arc<dyn MetadataClient>) -> MemoryDirectory {
        MemoryDirectory { log, metadata }
    }

    /// All cache nodes, by name.
    pub async fn cache_nodes(&self) -> Result<Vec<CacheNodeStatus>, Refusal> {
        let records = self.metadata.list(CACHES).await?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let present = presence::present(&*self.log).await?;
        let mut nodes = Vec::with_capacity(records.len());
        for (key, value) in &records {
            let name = key[CACHES.len()..].to_owned();
            let is_present = present.contains(&heartbeat_name(&name));
            nodes.push(CacheNodeStatus { name, record: decode(key, value)?, is_present });
        }
        Ok(nodes)
    }

    /// Resolves when a cache node has published its record, or the log has failed.
    pub async fn first_cache_node(&self) {
        let mut changes = ChangeSignal::new(CACHES);
        while self.metadata.list(CACHES).await.is_ok_and(|records| records.is_empty()) {
            changes.changed(&*self.metadata).await;
        }
    }

    /// One cache node.
    pub async fn cache_node(&self, name: &str) -> Result<CacheNodeStatus, Refusal> {
        let found = self.cache_nodes().await?.into_iter().find(|node| node.name == name);
        found.ok_or_else(|| Refusal::new(RefusalKind::NotFound, format!("there is no cache node {name:?}")))
    }

    /// Sends a cache node's heartbeat.
    pub async fn show_cache_node(&self, name: &str) -> Result<(), Refusal> {
        Group::Nodes.show(&*self.log, &heartbeat_name(name)).await?;
        Ok(())
    }

    /// Publishes a cache node's record.
    pub async fn register_cache_node(&self, name: &str, record: &CacheRecord) -> Result<(), Refusal> {
        change(&*self.metadata, &format!("{CACHES}{name}"), |_| Some(record.clone())).await
    }

    /// Withdraws the record of a cache node that stops.
    pub async fn deregister_cache_node(&self, name: &str) -> Result<(), Refusal> {
        change::<CacheRecord>(&*self.metadata, &format!("{CACHES}{name}"), |_| None).await?;
        Ok(presence::leave(&*self.log, &heartbeat_name(name)).await?)
    }

    /// Removes a cache node that is gone, and the size that was asked of it.
    pub async fn remove_cache_node(&self, name: &str) -> Result<(), Refusal> {
        if self.cache_node(name).await?.is_present {
            let message = format!("cache node {name} is running: resize it to 0, or stop its process");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        change::<u64>(&*self.metadata, &format!("{CACHE_SIZES}{name}"), |_| None).await?;
        self.deregister_cache_node(name).await
    }

    /// The size asked of a cache node, if any.
    pub async fn wanted_cache_bytes(&self, name: &str) -> Result<Option<u64>, Refusal> {
        self.wanted(&format!("{CACHE_SIZES}{name}")).await
    }

    /// The size asked of a compute, if any.
    pub async fn wanted_compute_bytes(&self, name: &str) -> Result<Option<u64>, Refusal> {
        self.wanted(&format!("{COMPUTE_SIZES}{name}")).await
    }

    async fn wanted(&self, key: &str) -> Result<Option<u64>, Refusal> {
        self.metadata.get(key).await?.map(|value| decode(key, &value)).transpose()
    }

    /// Asks a cache node to lend so much memory, and waits until it does. With 0 it holds no pages and gets no requests.
    pub async fn resize_cache_node(&self, name: &str, bytes: u64) -> Result<CacheNodeStatus, Refusal> {
        check_size(bytes, 0, self.cache_node(name).await?.record.max_memory_bytes)?;
        change(&*self.metadata, &format!("{CACHE_SIZES}{name}"), |_| Some(bytes)).await?;
        let deadline = Instant::now() + RESIZED_WITHIN;
        while Instant::now() < deadline {
            let node = self.cache_node(name).await?;
            if node.record.memory_bytes == bytes {
                return Ok(node);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(not_resized(name))
    }

    async fn compute(&self, name: &str) -> Result<Node, Refusal> {
        let key = format!("{NODES}{name}");
        let missing = || Refusal::new(RefusalKind::NotFound, format!("there is no compute {name:?}"));
        decode(&key, &self.metadata.get(&key).await?.ok_or_else(missing)?)
    }

    /// Asks a compute to use so much memory, and waits until it has begun to.
    pub async fn resize_compute(&self, name: &str, bytes: u64) -> Result<NodeStatus, Refusal> {
        let most = self.compute(name).await?.max_memory_bytes;
        if most == 0 {
            let message = format!("{name} cannot be resized: only a process of `alluvium compute` can");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        check_size(bytes, MIN_COMPUTE_BYTES, most)?;
        change(&*self.metadata, &format!("{COMPUTE_SIZES}{name}"), |_| Some(bytes)).await?;
        let deadline = Instant::now() + RESIZED_WITHIN;
        while Instant::now() < deadline {
            let node = self.compute(name).await?;
            if node.memory_bytes == bytes {
                return Ok(NodeStatus { name: name.to_owned(), node, is_present: true, lag_seconds: None });
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(not_resized(name))
    }
}
