//! Scan-resistant replacement: S3-FIFO (Yang et al., SOSP 2023).
//!
//! A new entry is on probation, in a queue of a tenth of the entries. It moves to the main queue if it is read there, and is
//! evicted otherwise. A scan therefore displaces only other entries on probation. The keys of those evicted are remembered for a
//! while, and enter the main queue directly when they return. The main queue is a clock.

use std::collections::VecDeque;
use std::hash::Hash;

use hashbrown::{HashMap, HashSet};

/// The probation queue is shortened while it has more than this part (1/n) of the entries.
const PROBATION_SHARE: usize = 10;
/// Rounds of the clock that an entry survives without a read.
const MAX_USES: u8 = 3;

#[derive(Debug)]
struct Entry<V> {
    value: V,
    uses: u8,
}

/// A map with an order of eviction. Every key is in exactly one of the two queues.
#[derive(Debug)]
pub struct Replacement<K, V> {
    entries: HashMap<K, Entry<V>>,
    probation: VecDeque<K>,
    main: VecDeque<K>,
    /// Keys evicted from probation, at most as many as there are entries.
    ghosts: HashSet<K>,
    ghost_order: VecDeque<K>,
}

impl<K, V> Default for Replacement<K, V> {
    fn default() -> Self {
        let (entries, probation, main, ghosts, ghost_order) = Default::default();
        Replacement { entries, probation, main, ghosts, ghost_order }
    }
}

impl<K: Clone + Eq + Hash, V> Replacement<K, V> {
    /// The number of entries.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns a value without marking its entry as used.
    pub fn peek(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|entry| &mut entry.value)
    }

    /// Returns a value and counts a use. The use counts even if the value turns out to be stale, because a newer value
    /// will take its place.
    pub fn read(&mut self, key: &K) -> Option<&V> {
        let entry = self.entries.get_mut(key)?;
        entry.uses = (entry.uses + 1).min(MAX_USES);
        Some(&entry.value)
    }

    /// Adds an entry, or replaces the value of one.
    pub fn insert(&mut self, key: K, value: V) {
        if let Some(known) = self.peek(&key) {
            *known = value;
            return;
        }
        self.entries.insert(key.clone(), Entry { value, uses: 0 });
        let queue = if self.ghosts.remove(&key) { &mut self.main } else { &mut self.probation };
        queue.push_back(key);
    }

    /// Removes the entry that is least worth keeping.
    pub fn evict(&mut self) -> Option<(K, V)> {
        loop {
            let is_probation = self.main.is_empty() || self.probation.len() * PROBATION_SHARE > self.entries.len();
            let key = if is_probation { self.probation.pop_front() } else { self.main.pop_front() }?;
            let entry = self.entries.get_mut(&key).expect("a queued key has an entry");
            if entry.uses > 0 {
                entry.uses -= 1;
                self.main.push_back(key);
                continue;
            }
            if is_probation {
                self.remember(key.clone());
            }
            return self.entries.remove(&key).map(|entry| (key, entry.value));
        }
    }

    fn remember(&mut self, key: K) {
        self.ghosts.insert(key.clone());
        self.ghost_order.push_back(key);
        while self.ghost_order.len() > self.entries.len()
            && let Some(oldest) = self.ghost_order.pop_front()
        {
            self.ghosts.remove(&oldest);
        }
    }

    /// Removes the entries whose values fail the test.
    pub fn retain(&mut self, keep: impl Fn(&V) -> bool) {
        self.entries.retain(|_, entry| keep(&entry.value));
        self.probation.retain(|key| self.entries.contains_key(key));
        self.main.retain(|key| self.entries.contains_key(key));
    }

    /// All entries, in no order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.entries.iter_mut().map(|(key, entry)| (key.clone(), &mut entry.value))
    }

    /// All keys: those of the main queue, then those on probation, the newest first in each.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.main.iter().rev().chain(self.probation.iter().rev())
    }
}
