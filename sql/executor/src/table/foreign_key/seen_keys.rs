//! [`SeenKeys`]: the referenced keys that the validation of a foreign key need not look up again.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

/// The memory of a key besides its bytes, with the free slots of the table.
const KEY_OVERHEAD_BYTES: usize = 24;
/// The memory limit of the set. A larger set would miss the CPU cache as often as the lookups that it saves.
const MAX_BYTES: usize = 16 << 20;

/// A set of keys that forgets all of them when it is full.
pub(super) struct SeenKeys {
    bytes: Vec<u8>,
    /// The start and the end of each key in `bytes`.
    places: HashTable<(u32, u32)>,
    limit_bytes: usize,
}

impl SeenKeys {
    pub fn new(limit_bytes: usize) -> Self {
        Self { bytes: Vec::new(), places: HashTable::new(), limit_bytes: limit_bytes.min(MAX_BYTES) }
    }

    /// Adds a key, and returns whether it is new.
    pub fn insert(&mut self, key: &[u8]) -> bool {
        let Self { bytes, places, limit_bytes } = self;
        let hash = hash_of(key);
        if places.find(hash, |place| key_at(bytes, *place) == key).is_some() {
            return false;
        }
        if bytes.len() + places.len() * KEY_OVERHEAD_BYTES >= *limit_bytes {
            bytes.clear();
            places.clear();
        }
        let start = bytes.len() as u32;
        bytes.extend_from_slice(key);
        places.insert_unique(hash, (start, bytes.len() as u32), |place| hash_of(key_at(bytes, *place)));
        true
    }
}

fn key_at(bytes: &[u8], place: (u32, u32)) -> &[u8] {
    let (start, end) = place;
    &bytes[start as usize..end as usize]
}

fn hash_of(key: &[u8]) -> u64 {
    FixedState::with_seed(0).hash_one(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_kept_up_to_the_limit() {
        let mut seen = SeenKeys::new(100 * (1 + KEY_OVERHEAD_BYTES));
        assert!((0..100).all(|key| seen.insert(&[key])));
        assert!(!(0..100).any(|key| seen.insert(&[key])));
        assert!(seen.insert(&[100]) && seen.insert(&[0]) && !seen.insert(&[100]));
    }
}
