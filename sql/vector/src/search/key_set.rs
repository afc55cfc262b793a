//! [`KeySet`]: a compact set of row keys.

use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::hash_table::{Entry, HashTable};

/// Stored keys of rows, one after another in one buffer.
#[derive(Debug, Default)]
pub struct KeySet {
    bytes: Vec<u8>,
    /// The end of each key in `bytes`.
    ends: Vec<usize>,
    /// Positions in `ends`.
    table: HashTable<usize>,
    hasher: RandomState,
}

fn range(ends: &[usize], at: usize) -> Range<usize> {
    at.checked_sub(1).map_or(0, |before| ends[before])..ends[at]
}

impl KeySet {
    /// Adds a key, and returns whether it is new.
    pub fn insert(&mut self, key: &[u8]) -> bool {
        let Self { bytes, ends, table, hasher } = self;
        let stored = |at: &usize| &bytes[range(ends, *at)];
        let entry = table.entry(hasher.hash_one(key), |at| stored(at) == key, |at| hasher.hash_one(stored(at)));
        let Entry::Vacant(vacant) = entry else { return false };
        vacant.insert(ends.len());
        bytes.extend_from_slice(key);
        ends.push(bytes.len());
        true
    }

    /// Reserves room for `count` more keys.
    pub(super) fn reserve(&mut self, count: usize) {
        let Self { bytes, ends, table, hasher } = self;
        table.reserve(count, |at| hasher.hash_one(&bytes[range(ends, *at)]));
        ends.reserve(count);
    }

    /// Returns whether the set contains a key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.table.find(self.hasher.hash_one(key), |at| self.bytes[range(&self.ends, *at)] == *key).is_some()
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns whether the set has no keys.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the memory that the set holds.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + size_of::<usize>() * self.ends.capacity() + self.table.allocation_size()
    }

    /// The keys in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| &self.bytes[range(&self.ends, at)])
    }
}
