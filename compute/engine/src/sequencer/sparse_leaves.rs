//! [`SparseLeaves`]: the places at which commits have left sparse leaves, until the reclaimer's thread has packed them.
//!
//! A place is a hint. Its loss, in a restart or beyond the bound, costs only space. Packing goes on from a place as long as it gains
//! pages, so a few places are enough for a long stretch of sparse leaves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_storage::TreeId;
use alluvium_storage::page::meta::{CATALOG_TREE, PENDING_FREES_TREE};
use parking_lot::Mutex;

/// The memory of all places. When it is exceeded, every second place is forgotten.
const LIMIT_BYTES: usize = 1 << 20;
/// The memory of a place besides its key.
const PLACE_BYTES: usize = 64;
/// The number of leaves that are examined at a new place: the sparse leaf and its two siblings.
const FIRST_WINDOW_LEAVES: usize = 3;

/// A key of a tree from which leaves are to be packed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) tree: TreeId,
    pub(crate) key: Vec<u8>,
}

impl Place {
    fn bytes(&self) -> usize {
        self.key.len() + PLACE_BYTES
    }
}

/// The places at which leaves may be worth packing. No other lock is taken while its mutex is held.
#[derive(Default)]
pub(crate) struct SparseLeaves {
    places: Mutex<Places>,
    /// Whether places have been noted that the reclaimer has not been told of.
    has_news: AtomicBool,
}

#[derive(Default)]
struct Places {
    /// The number of leaves to examine at each place.
    windows: BTreeMap<Place, usize>,
    bytes: usize,
}

impl Places {
    fn insert(&mut self, place: Place, window_leaves: usize) {
        let bytes = place.bytes();
        if self.windows.insert(place, window_leaves).is_none() {
            self.bytes += bytes;
        }
        if self.bytes > LIMIT_BYTES {
            let mut is_kept = false;
            self.windows.retain(|_, _| {
                is_kept = !is_kept;
                is_kept
            });
            self.bytes = self.windows.keys().map(Place::bytes).sum();
        }
    }
}

impl SparseLeaves {
    /// Notes that the leaf of a key is sparse. The trees of the system are small, and are left alone.
    pub(crate) fn note(&self, tree: TreeId, key: Vec<u8>) {
        if tree != CATALOG_TREE && tree != PENDING_FREES_TREE {
            self.places.lock().insert(Place { tree, key }, FIRST_WINDOW_LEAVES);
            self.has_news.store(true, Ordering::Release);
        }
    }

    /// Returns whether a place has been noted since the last call.
    #[inline]
    pub(crate) fn take_news(&self) -> bool {
        self.has_news.load(Ordering::Relaxed) && self.has_news.swap(false, Ordering::AcqRel)
    }

    /// Removes the first place, and returns it with the number of leaves to examine there.
    pub(crate) fn pop(&self) -> Option<(Place, usize)> {
        let mut places = self.places.lock();
        let first = places.windows.pop_first()?;
        places.bytes -= first.0.bytes();
        Some(first)
    }

    /// Replaces the places from `from` up to `next` by that key, after the leaves between them have been packed.
    pub(crate) fn advance(&self, from: Place, next: Vec<u8>, window_leaves: usize) {
        let mut places = self.places.lock();
        let next = Place { tree: from.tree, key: next };
        let passed = places.windows.extract_if(from..next.clone(), |_, _| true);
        let passed_bytes: usize = passed.map(|(place, _)| place.bytes()).sum();
        places.bytes -= passed_bytes;
        places.insert(next, window_leaves);
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::PageNo;

    use super::*;

    #[test]
    fn places_beyond_the_bound_are_thinned_out() {
        let sparse = SparseLeaves::default();
        (0..100_000_u32).for_each(|leaf| sparse.note(TreeId(PageNo(9)), leaf.to_be_bytes().to_vec()));
        let places: Vec<Place> = std::iter::from_fn(|| sparse.pop()).map(|(place, _)| place).collect();
        assert!((LIMIT_BYTES / 2..=LIMIT_BYTES).contains(&places.iter().map(Place::bytes).sum()));
        assert_eq!(places[0].key, [0; 4], "packing goes on only to the right");
        assert_eq!(sparse.places.lock().bytes, 0);
    }
}
