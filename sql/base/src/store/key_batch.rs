//! [`KeyBatch`]: keys whose pages are read together.

use std::ops::{Bound, Range};

use alluvium_storage::TreeId;

use super::KeyRange;

/// A batch of keys whose pages [`Statement::load`](super::Statement::load) reads together. The keys may belong to any
/// trees and come in any order.
#[derive(Debug, Default)]
pub struct KeyBatch {
    bytes: Vec<u8>,
    keys: Vec<(TreeId, Range<usize>)>,
}

impl KeyBatch {
    /// Adds a key, which need not exist.
    pub fn push(&mut self, tree: TreeId, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.keys.push((tree, start..self.bytes.len()));
    }

    /// Adds both ends of a range.
    pub fn push_ends(&mut self, tree: TreeId, range: &KeyRange) {
        for end in [&range.lower, &range.upper] {
            if let Bound::Included(key) | Bound::Excluded(key) = end {
                self.push(tree, key);
            }
        }
    }

    /// The number of keys, repeated ones included.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns whether the batch has no keys.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The keys in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = (TreeId, &[u8])> {
        self.keys.iter().map(|(tree, key)| (*tree, &self.bytes[key.clone()]))
    }

    /// The distinct keys of each tree, ascending.
    pub fn by_tree(&self) -> Vec<(TreeId, Vec<&[u8]>)> {
        let mut keys: Vec<_> = self.iter().collect();
        keys.sort_unstable();
        keys.dedup();
        let trees = keys.chunk_by(|a, b| a.0 == b.0);
        trees.map(|keys| (keys[0].0, keys.iter().map(|(_, key)| *key).collect())).collect()
    }
}
