//! Leader placement: moves leadership next to the busiest writer. An append to a leader on the writer's own machine
//! saves a journey through the network each way; so leadership goes to the node beside which most is written.
//!
//! Only a preference: nothing but latency depends on which node leads.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The maximum number of append streams that are tracked. Further streams count as having no location.
const MAX_STREAMS: usize = 1024;

/// Write volume on this node, by the writer's location. Shared by the streams and the node's thread.
#[derive(Default)]
pub struct Writers {
    streams: Mutex<Vec<(String, Weak<AtomicU64>)>>,
}

/// The byte counter of one append stream.
pub struct Writer {
    bytes: Arc<AtomicU64>,
}

impl Writer {
    /// Records that the writer has sent `bytes`.
    pub fn wrote(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Writers {
    /// Registers an append stream whose writer is colocated with the node at the address `near`. `near` is empty if
    /// there is no such node.
    pub fn register(&self, near: &str) -> Writer {
        let bytes = Arc::new(AtomicU64::new(0));
        let mut streams = self.streams.lock();
        streams.retain(|(_, bytes)| bytes.strong_count() > 0);
        if streams.len() < MAX_STREAMS {
            streams.push((near.to_owned(), Arc::downgrade(&bytes)));
        }
        Writer { bytes }
    }

    /// Returns the address of the node whose colocated writers have sent more than half of the bytes since the last
    /// call.
    pub fn majority(&self) -> Option<String> {
        let mut by_place = BTreeMap::<String, u64>::new();
        for (near, bytes) in &*self.streams.lock() {
            let bytes = bytes.upgrade().map_or(0, |bytes| bytes.swap(0, Ordering::Relaxed));
            *by_place.entry(near.clone()).or_default() += bytes;
        }
        let total: u64 = by_place.values().sum();
        let found = by_place.into_iter().find(|(near, bytes)| !near.is_empty() && bytes * 2 > total);
        found.map(|(near, _)| near)
    }
}
