//! A cache node's part in the cluster: it sends heartbeats, publishes its record, and takes the size that an operator asks for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::Refusal;
use alluvium_cluster::instances::presence::SHOW_EVERY;
use alluvium_cluster::memory::{CacheRecord, MemoryDirectory};
use tokio::time::{Instant, sleep};

use crate::node::CacheNode;

/// The record is rewritten when the used memory has changed by this part (1/n) of the size: each change costs the log a write.
const WORTH_TELLING: u64 = 32;
/// The record of a node that has been absent for so long is removed.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The agent of one node.
pub struct CacheAgent {
    /// The cluster's directory.
    pub directory: MemoryDirectory,
    /// The node's name.
    pub name: String,
    /// Its record at the start.
    pub record: CacheRecord,
    /// Its pages.
    pub node: Arc<CacheNode>,
}

impl CacheAgent {
    /// Works until it is dropped. The node serves reads whether the log answers or not.
    pub async fn run(self) {
        let (directory, name) = (self.directory.clone(), self.name.clone());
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
        let (mut absent, mut has_failed) = (BTreeMap::new(), false);
        loop {
            let outcome = self.round(&mut absent).await;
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

    async fn round(&mut self, absent: &mut BTreeMap<String, Instant>) -> Result<(), Refusal> {
        let wanted = self.directory.wanted_cache_bytes(&self.name).await?;
        let memory_bytes = wanted.map_or(self.record.memory_bytes, |wanted| wanted.min(self.record.max_memory_bytes));
        let is_resized = memory_bytes != self.record.memory_bytes;
        if is_resized {
            tracing::info!(memory_bytes, "changed the memory size of this cache node");
            let node = self.node.clone();
            alluvium_storage::blocking::blocking(move || node.resize(memory_bytes)).await;
            self.record.memory_bytes = memory_bytes;
        }
        let used_bytes = self.node.used_bytes();
        if is_resized || used_bytes.abs_diff(self.record.used_bytes) > memory_bytes / WORTH_TELLING {
            self.record.used_bytes = used_bytes;
        }
        let nodes = self.directory.cache_nodes().await?;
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
