//! A cache node's part in the cluster: it sends heartbeats, publishes its record, and takes the size that an operator asks for.
//! Without such a size it lends its first one, and its share of the computes' loans besides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::Refusal;
use alluvium_cluster::instances::presence::SHOW_EVERY;
use alluvium_cluster::memory::loans::{Absences, share};
use alluvium_cluster::memory::{CacheRecord, MemoryDirectory};
use alluvium_pagecache::node::CacheNode;
use tokio::time::{Instant, sleep};

/// The record is rewritten when the used memory has changed by this part (1/n) of the size: each change costs the log a write.
const WORTH_TELLING: u64 = 32;
/// The absence after which other nodes take over a node's share of the memory lent to computes. A new log leader
/// briefly sees all nodes as absent.
const LENDS_NOTHING_AFTER: Duration = Duration::from_secs(2);
/// The record of a node that has been absent for so long is removed.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// A cache node's cluster agent. It sends heartbeats, publishes the node's record, and applies the size that an
/// operator requests.
pub struct CacheAgent {
    /// The cluster's directory.
    pub directory: MemoryDirectory,
    /// The node's name.
    pub name: String,
    /// The node's initial record.
    pub record: CacheRecord,
    /// The node's cached pages.
    pub node: Arc<CacheNode>,
}

impl CacheAgent {
    /// Runs the agent until the future is dropped. The cache node serves reads even while the log service is
    /// unavailable.
    pub async fn run(self) {
        let directory = self.directory.clone();
        let name = self.name.clone();
        // Apart from the rounds, whose calls can add up to more than the time after which a node counts as gone.
        let heartbeats = async {
            loop {
                // The rounds report an outage of the log service.
                let _ = tokio::join!(directory.show_cache_node(&name), sleep(SHOW_EVERY));
            }
        };
        tokio::select! {
            biased;
            () = heartbeats => {}
            () = self.rounds() => {}
        }
    }

    async fn rounds(mut self) {
        let mut absent = BTreeMap::new();
        let mut has_failed = false;
        let first_bytes = self.record.memory_bytes;
        let mut borrowers = Absences::default();
        loop {
            let outcome = self.round(first_bytes, &mut absent, &mut borrowers).await;
            if let Err(error) = &outcome
                && !has_failed
            {
                tracing::warn!(%error, "this cache node cannot access the cluster metadata; retrying");
            }
            has_failed = outcome.is_err();
            let (hits, misses) = self.node.hits_and_misses();
            metrics::counter!("alluvium_cache_node_hits_total").absolute(hits);
            metrics::counter!("alluvium_cache_node_misses_total").absolute(misses);
            metrics::gauge!("alluvium_cache_node_used_bytes").set(self.node.used_bytes() as f64);
            metrics::gauge!("alluvium_cache_node_capacity_bytes").set(self.record.memory_bytes as f64);
            sleep(SHOW_EVERY).await;
        }
    }

    async fn round(
        &mut self,
        first_bytes: u64,
        absent: &mut BTreeMap<String, Instant>,
        borrowers: &mut Absences,
    ) -> Result<(), Refusal> {
        let nodes = self.directory.cache_nodes().await?;
        let wanted = match self.directory.wanted_cache_bytes(&self.name).await? {
            Some(wanted) => wanted,
            None if first_bytes >= self.record.max_memory_bytes => first_bytes,
            None => {
                let loans = self.directory.loans(borrowers, Instant::now()).await?;
                let lends = |name: &String| absent.get(name).is_none_or(|since| since.elapsed() < LENDS_NOTHING_AFTER);
                let others = nodes.iter().filter(|node| node.name != self.name && lends(&node.name));
                let all: Vec<_> = others.map(|node| &node.record).chain([&self.record]).collect();
                first_bytes.saturating_add(share(&loans, &all, &self.record))
            }
        };
        let memory_bytes = wanted.min(self.record.max_memory_bytes);
        let is_resized = memory_bytes != self.record.memory_bytes;
        if is_resized {
            tracing::info!(memory_bytes, "changed the memory size of this cache node");
            let node = self.node.clone();
            alluvium_blocking::blocking(move || node.resize(memory_bytes)).await;
            self.record.memory_bytes = memory_bytes;
        }
        let used_bytes = self.node.used_bytes();
        if is_resized || used_bytes.abs_diff(self.record.used_bytes) > memory_bytes / WORTH_TELLING {
            self.record.used_bytes = used_bytes;
        }
        if !nodes.iter().any(|node| node.name == self.name && node.record == self.record) {
            self.directory.register_cache_node(&self.name, &self.record).await?;
        }
        absent.retain(|name, _| nodes.iter().any(|node| node.name == *name && !node.is_present));
        for node in nodes.iter().filter(|node| !node.is_present) {
            if absent.entry(node.name.clone()).or_insert_with(Instant::now).elapsed() >= FORGET_AFTER {
                self.directory.remove_cache_node(&node.name).await?;
            }
        }
        Ok(())
    }
}
