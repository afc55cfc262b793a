//! Discovery of cache nodes: a compute's pool follows the directory of memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::memory::{CacheNodeStatus, MemoryDirectory};
use alluvium_pagecache::pool::{CachePool, PoolMember};
use tokio::time::{Instant, sleep};

/// Interval at which the directory is read.
const REFRESH_EVERY: Duration = Duration::from_millis(500);
/// The time for which a node remains a member without heartbeats, because a new log leader has not received any yet.
const ABSENCE_GRACE: Duration = Duration::from_secs(1);

/// Keeps a pool's list of members up to date, and never returns. The list stays unchanged while the log is unavailable.
pub async fn follow(pool: Arc<CachePool>, directory: MemoryDirectory) {
    let mut seen: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        if let Ok(mut nodes) = directory.cache_nodes().await {
            let now = Instant::now();
            seen.extend(nodes.iter().filter(|node| node.is_present).map(|node| (node.name.clone(), now)));
            seen.retain(|_, at| now - *at < ABSENCE_GRACE);
            nodes.retain(|node| seen.contains_key(&node.name));
            pool.set_members(&nodes.into_iter().map(member).collect::<Vec<_>>());
        }
        sleep(REFRESH_EVERY).await;
        if seen.is_empty() {
            directory.first_cache_node().await;
        }
    }
}

fn member(node: CacheNodeStatus) -> PoolMember {
    let CacheNodeStatus { name, record, .. } = node;
    PoolMember { name, address: record.address, zone: record.zone, memory_bytes: record.memory_bytes }
}
