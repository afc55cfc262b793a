//! [`UnsortedWrites`]: writes that are sorted together, once a reader needs their order.
//!
//! A statement that changes many rows writes the keys of secondary indexes in no order. Inserting each into a large sorted map misses
//! the CPU cache several times. Here a write is appended, and a small hash table answers the lookups of single keys.

use std::hash::BuildHasher;

use alluvium_storage::page::key_order;
use hashbrown::HashTable;

use crate::writes::{TreeWrites, Write};

/// The ratio of sorted to unsorted writes up to which a merge builds a new map. Beyond it, the writes are inserted one by one.
const MAX_REBUILD_RATIO: usize = 16;

/// The newest write of each of some keys of one tree.
#[derive(Default)]
pub(super) struct UnsortedWrites {
    /// The keys, in the order of `writes`.
    keys: Vec<u8>,
    /// Each write, with the end of its key.
    writes: Vec<(usize, Write)>,
    /// The hash and the number of each write. With the hashes, the table grows without reading keys.
    numbers: HashTable<(u32, u32)>,
}

fn hash_of(key: &[u8]) -> u32 {
    foldhash::quality::FixedState::default().hash_one(key) as u32
}

/// Repeats a hash, because the table uses the lowest and the highest bits of 64.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << u32::BITS | u64::from(hash)
}

impl UnsortedWrites {
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    fn key(&self, number: usize) -> &[u8] {
        let start = number.checked_sub(1).map_or(0, |before| self.writes[before].0);
        &self.keys[start..self.writes[number].0]
    }

    fn find(&self, key: &[u8], hash: u32) -> Option<usize> {
        let found = self.numbers.find(widened(hash), |&(own, number)| own == hash && self.key(number as usize) == key);
        found.map(|&(_, number)| number as usize)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Write> {
        self.find(key, hash_of(key)).map(|number| &self.writes[number].1)
    }

    /// Sets the write of a key, and returns the unsorted one that it replaces.
    pub(super) fn insert(&mut self, key: &[u8], write: Write) -> Option<Write> {
        let hash = hash_of(key);
        if let Some(number) = self.find(key, hash) {
            return Some(std::mem::replace(&mut self.writes[number].1, write));
        }
        let number = u32::try_from(self.writes.len()).expect("writes are sorted long before they are so many");
        self.numbers.insert_unique(widened(hash), (hash, number), |&(hash, _)| widened(hash));
        self.keys.extend_from_slice(key);
        self.writes.push((self.keys.len(), write));
        None
    }

    /// Moves the writes into a map of older ones. `replaced` gets each of these that is overwritten.
    pub(super) fn merge_into(mut self, map: &mut TreeWrites, mut replaced: impl FnMut(&[u8], Write)) {
        self.numbers = HashTable::new();
        let count = self.len();
        let mut order = key_order(count, &|number| self.key(number)).into_iter().peekable();
        let mut insert_below = |limit: Option<&[u8]>, map: &mut TreeWrites| {
            while let Some(number) = order.next_if(|number| limit.is_none_or(|limit| self.key(*number) < limit)) {
                let write = std::mem::replace(&mut self.writes[number].1, Write::Delete);
                if let Some(older) = map.insert(self.key(number), write) {
                    replaced(self.key(number), older);
                }
            }
        };
        if map.len() / MAX_REBUILD_RATIO <= count {
            // Keys arrive in ascending order, so each insertion appends.
            std::mem::take(map).consume(|key, write| {
                insert_below(Some(key), map);
                map.insert(key, write);
            });
        }
        insert_below(None, map);
    }
}
