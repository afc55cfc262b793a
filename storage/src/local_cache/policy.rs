//! Scan-resistant replacement: S3-FIFO (Yang et al., SOSP 2023).
//!
//! A new entry is on probation, in a queue of a tenth of the entries. It moves to the main queue if it is read there, and is
//! evicted otherwise. A scan therefore displaces only other entries on probation. The keys of those evicted are remembered for a
//! while, and enter the main queue directly when they return. The main queue is a clock.
//!
//! The entries lie in one array, and the table and the queues hold only their *positions* in it. An entry keeps its position, so a
//! cache in one file can use it as the number of a slot.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use hashbrown::HashTable;

/// The probation queue is shortened while it has more than this part (1/n) of the entries.
const PROBATION_SHARE: usize = 10;
/// Rounds of the clock that an entry survives without a read.
const MAX_USES: u8 = 3;

/// A map with an order of eviction. Every entry is in exactly one of the two queues.
#[derive(Debug)]
pub struct Replacement<K, V> {
    entries: Vec<Option<(K, V)>>,
    /// The recent reads of the entry at each position.
    uses: Vec<u8>,
    /// The positions without an entry.
    vacant: BTreeSet<u32>,
    table: HashTable<u32>,
    probation: VecDeque<u32>,
    main: VecDeque<u32>,
    /// Fingerprints of the keys that were evicted from probation or turned away, by their hashes. A later key overwrites an earlier
    /// one, so about as many are remembered as there are entries.
    ghosts: Vec<u16>,
}

impl<K, V> Default for Replacement<K, V> {
    fn default() -> Self {
        let (entries, uses, vacant, table, probation, main, ghosts) = Default::default();
        Replacement { entries, uses, vacant, table, probation, main, ghosts }
    }
}

/// The seed is fixed, because the order of eviction depends on it, and a simulation must repeat.
fn hash_of(key: &impl Hash) -> u64 {
    FixedState::default().hash_one(key)
}

fn key_at<K, V>(entries: &[Option<(K, V)>], position: u32) -> &K {
    &entries[position as usize].as_ref().expect("a listed position has an entry").0
}

impl<K: Clone + Eq + Hash, V> Replacement<K, V> {
    /// The number of entries.
    pub fn count(&self) -> usize {
        self.table.len()
    }

    /// The number of positions up to the highest one that has been used.
    pub fn positions(&self) -> u32 {
        self.entries.len() as u32
    }

    /// Returns the position and the value of an entry. With `counts_use`, that delays its eviction. The use counts even if the value
    /// turns out to be stale, because a newer value will take its place.
    pub fn locate(&mut self, key: &K, counts_use: bool) -> Option<(u32, &mut V)> {
        let position = *self.table.find(hash_of(key), |position| key_at(&self.entries, *position) == key)?;
        if counts_use {
            let uses = &mut self.uses[position as usize];
            *uses = (*uses + 1).min(MAX_USES);
        }
        self.entries[position as usize].as_mut().map(|(_, value)| (position, value))
    }

    /// Returns a value without marking its entry as used.
    pub fn peek(&mut self, key: &K) -> Option<&mut V> {
        self.locate(key, false).map(|(_, value)| value)
    }

    /// Returns a value and counts a use.
    pub fn read(&mut self, key: &K) -> Option<&V> {
        self.locate(key, true).map(|(_, value)| &*value)
    }

    /// Adds an entry at the lowest free position, or replaces the value of one. Returns the position.
    pub fn insert(&mut self, key: K, value: V) -> u32 {
        if let Some((position, known)) = self.locate(&key, false) {
            *known = value;
            return position;
        }
        let position = self.vacant.first().copied().unwrap_or(self.positions());
        self.occupy(position, key, value);
        position
    }

    /// Adds an entry at a given position. Returns false if its key or its position is taken.
    pub fn insert_at(&mut self, position: u32, key: K, value: V) -> bool {
        let is_free = self.entries.get(position as usize).is_none_or(Option::is_none) && self.peek(&key).is_none();
        if is_free {
            self.occupy(position, key, value);
        }
        is_free
    }

    fn occupy(&mut self, position: u32, key: K, value: V) {
        if !self.vacant.remove(&position) {
            self.vacant.extend(self.positions()..position);
            self.entries.resize_with(position as usize + 1, || None);
            self.uses.resize(position as usize + 1, 0);
        }
        let hash = hash_of(&key);
        let (ghost, fingerprint) = self.ghost(hash);
        if *ghost == fingerprint {
            *ghost = 0;
            self.main.push_back(position);
        } else {
            self.probation.push_back(position);
        }
        self.entries[position as usize] = Some((key, value));
        self.uses[position as usize] = 0;
        self.table.insert_unique(hash, position, |position| hash_of(key_at(&self.entries, *position)));
    }

    /// Returns the place of a key among the ghosts, and its fingerprint, which is not zero.
    fn ghost(&mut self, hash: u64) -> (&mut u16, u16) {
        if self.ghosts.len() < self.count().max(1) {
            self.ghosts = vec![0; self.count().next_power_of_two()];
        }
        let place = hash as usize & (self.ghosts.len() - 1);
        (&mut self.ghosts[place], ((hash >> 48) as u16).max(1))
    }

    /// Remembers a key that has no entry, and returns whether it was remembered already.
    pub fn recurs(&mut self, key: &K) -> bool {
        let (ghost, fingerprint) = self.ghost(hash_of(key));
        std::mem::replace(ghost, fingerprint) == fingerprint
    }

    /// Removes the entry that is least worth keeping.
    pub fn evict(&mut self) -> Option<(K, V)> {
        loop {
            let is_probation = self.main.is_empty() || self.probation.len() * PROBATION_SHARE > self.count();
            let position = if is_probation { self.probation.pop_front() } else { self.main.pop_front() }?;
            let uses = &mut self.uses[position as usize];
            if *uses > 0 {
                *uses -= 1;
                self.main.push_back(position);
                continue;
            }
            let (key, value) = self.vacate(position);
            if is_probation {
                self.recurs(&key);
            }
            return Some((key, value));
        }
    }

    /// Removes an entry from all but the queues.
    fn vacate(&mut self, position: u32) -> (K, V) {
        let (key, value) = self.entries[position as usize].take().expect("a listed position has an entry");
        self.table.find_entry(hash_of(&key), |listed| *listed == position).expect("every entry is listed").remove();
        self.vacant.insert(position);
        (key, value)
    }

    /// Removes the entries that fail a test of their position, key and value. Positions above the last entry count as unused again.
    pub fn retain(&mut self, mut keep: impl FnMut(u32, &K, &V) -> bool) {
        for position in 0..self.positions() {
            if self.entries[position as usize].as_ref().is_some_and(|(key, value)| !keep(position, key, value)) {
                self.vacate(position);
            }
        }
        self.probation.retain(|position| self.entries[*position as usize].is_some());
        self.main.retain(|position| self.entries[*position as usize].is_some());
        while self.entries.pop_if(|entry| entry.is_none()).is_some() {
            self.vacant.pop_last();
        }
    }

    /// All entries, in no order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.entries.iter_mut().flatten().map(|(key, value)| (key.clone(), value))
    }

    /// All keys: those of the main queue, then those on probation, the newest first in each.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.main.iter().rev().chain(self.probation.iter().rev()).map(|position| key_at(&self.entries, *position))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn entries_keep_their_positions_and_share_none(steps in prop::collection::vec((0..5u8, 0..24u32, 0..16u32), 0..200)) {
            let mut map = Replacement::default();
            let mut model = BTreeMap::new();
            for (step, key, number) in steps {
                let is_free = |position: &u32| model.values().all(|taken| taken != position);
                match step {
                    0 | 1 => {
                        let expected = model.get(&key).copied().or_else(|| (0..).find(is_free)).unwrap();
                        prop_assert_eq!(map.insert(key, ()), expected);
                        model.insert(key, expected);
                    }
                    2 => {
                        let fits = is_free(&number) && !model.contains_key(&key);
                        prop_assert_eq!(map.insert_at(number, key, ()), fits);
                        model.extend(fits.then_some((key, number)));
                    }
                    3 => prop_assert_eq!(model.is_empty(), map.evict().and_then(|(key, ())| model.remove(&key)).is_none()),
                    _ => {
                        map.retain(|position, _, ()| position < 2 * number);
                        model.retain(|_, position| *position < 2 * number);
                        prop_assert!(map.positions() <= 2 * number);
                    }
                }
                prop_assert_eq!((map.count(), map.keys().count()), (model.len(), model.len()));
                for (key, position) in &model {
                    prop_assert_eq!(map.locate(key, step == 0).map(|(found, ())| found), Some(*position));
                }
            }
        }
    }
}
