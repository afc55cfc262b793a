//! [`ReadSet`]: the keys and ranges that a serializable transaction has read.

use std::collections::BTreeMap;
use std::ops::Bound;

use alluvium_base::store::KeyRange;
use alluvium_storage::TreeId;

use crate::transaction::{TreeWrites, Write};

/// Memory of one read set. Beyond it, the tree with the most entries counts as read whole.
const LIMIT_BYTES: usize = 4 << 20;
/// The cost of an entry besides its keys.
const ENTRY_BYTES: usize = 64;

/// The keys from `lower` on and below `upper`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interval {
    pub(super) lower: Box<[u8]>,
    /// `None`: to the end of the tree.
    pub(super) upper: Option<Box<[u8]>>,
}

/// The smallest key above `key`.
pub(super) fn successor(key: &[u8]) -> Box<[u8]> {
    [key, &[0]].concat().into()
}

impl Interval {
    fn of(range: &KeyRange) -> Self {
        let lower = match &range.lower {
            Bound::Included(key) => Box::from(&key[..]),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Box::default(),
        };
        let upper = match &range.upper {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(Box::from(&key[..])),
            Bound::Unbounded => None,
        };
        Self { lower, upper }
    }

    fn contains(&self, key: &[u8]) -> bool {
        *self.lower <= *key && self.upper.as_deref().is_none_or(|upper| key < upper)
    }

    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.lower.len() + self.upper.as_deref().map_or(0, <[u8]>::len)
    }
}

/// The part of a row that a transaction depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dependency {
    /// Only that it exists: the finding of a uniqueness or foreign-key check.
    Existence,
    /// Its value, or its absence.
    Value,
}

#[derive(Default)]
struct TreeReads {
    is_whole: bool,
    keys: BTreeMap<Box<[u8]>, Dependency>,
    /// In the order of the scans until [`ReadSet::merge_ranges`], then ascending and disjoint.
    ranges: Vec<Interval>,
    bytes: usize,
}

/// See the module.
#[derive(Default)]
pub(crate) struct ReadSet {
    trees: BTreeMap<TreeId, TreeReads>,
    bytes: usize,
}

impl ReadSet {
    /// Records the lookup of a key.
    pub(crate) fn add_key(&mut self, tree: TreeId, key: &[u8]) {
        self.add_dependency(tree, key, Dependency::Value);
    }

    /// Records that a key was found in the newest state. Only its deletion conflicts.
    pub(crate) fn add_existing(&mut self, tree: TreeId, key: &[u8]) {
        self.add_dependency(tree, key, Dependency::Existence);
    }

    /// Records a read of all rows of a tree.
    pub(crate) fn add_tree(&mut self, tree: TreeId) {
        let before = self.trees.insert(tree, TreeReads { is_whole: true, ..TreeReads::default() });
        self.bytes -= before.map_or(0, |reads| reads.bytes);
    }

    /// Records a scan, and returns its number for [`ReadSet::range_mut`].
    pub(super) fn add_range(&mut self, tree: TreeId, range: &KeyRange) -> usize {
        let reads = self.trees.entry(tree).or_default();
        let number = reads.ranges.len();
        if !reads.is_whole {
            let interval = Interval::of(range);
            let bytes = interval.bytes();
            reads.ranges.push(interval);
            self.charge(tree, bytes);
        }
        number
    }

    /// The range of a scan, unless its tree counts as read whole by now.
    pub(super) fn range_mut(&mut self, tree: TreeId, number: usize) -> Option<&mut Interval> {
        self.trees.get_mut(&tree)?.ranges.get_mut(number)
    }

    fn add_dependency(&mut self, tree: TreeId, key: &[u8], dependency: Dependency) {
        let reads = self.trees.entry(tree).or_default();
        match reads.keys.get_mut(key) {
            Some(known) if dependency == Dependency::Value => *known = dependency,
            None if !reads.is_whole => {
                reads.keys.insert(key.into(), dependency);
                self.charge(tree, ENTRY_BYTES + key.len());
            }
            _ => {}
        }
    }

    /// Accounts for memory, and keeps the limit.
    pub(super) fn charge(&mut self, tree: TreeId, bytes: usize) {
        self.trees.entry(tree).or_default().bytes += bytes;
        self.bytes += bytes;
        while self.bytes > LIMIT_BYTES
            && let Some((largest, _)) = self.trees.iter().max_by_key(|(_, reads)| reads.bytes)
        {
            self.add_tree(*largest);
        }
    }

    /// Whether a key, or its absence, was read at the snapshot. Takes time linear in the tree's scans.
    pub(crate) fn has_read(&self, tree: TreeId, key: &[u8]) -> bool {
        self.trees.get(&tree).is_some_and(|reads| {
            reads.is_whole
                || reads.keys.get(key) == Some(&Dependency::Value)
                || reads.ranges.iter().any(|range| range.contains(key))
        })
    }

    /// Sorts and joins the ranges, as [`ReadSet::conflicts`] needs them. The numbers of scans lose their meaning.
    pub(super) fn merge_ranges(&mut self) {
        for reads in self.trees.values_mut() {
            reads.ranges.retain(|range| range.contains(&range.lower));
            reads.ranges.sort_unstable_by(|a, b| a.lower.cmp(&b.lower));
            reads.ranges.dedup_by(|next, kept| {
                let overlaps = kept.contains(&next.lower);
                if overlaps {
                    kept.upper = kept.upper.take().zip(next.upper.take()).map(|(a, b)| a.max(b));
                }
                overlaps
            });
        }
    }

    /// The trees that were read.
    pub(super) fn trees(&self) -> impl Iterator<Item = TreeId> {
        self.trees.keys().copied()
    }

    /// Whether writes change what was read. `None` stands for writes to any key of the tree.
    pub(super) fn conflicts(&self, tree: TreeId, writes: Option<&TreeWrites>) -> bool {
        let Some(reads) = self.trees.get(&tree) else { return false };
        let Some(writes) = writes.filter(|_| !reads.is_whole) else { return true };
        let changes =
            |dependency: &Dependency, write: &Write| *dependency == Dependency::Value || *write == Write::Delete;
        // The smaller side is iterated, and the larger one searched.
        if writes.len() <= reads.keys.len() + reads.ranges.len() {
            return writes.iter().any(|(key, write)| {
                let above = reads.ranges.partition_point(|range| range.lower <= *key);
                reads.keys.get(key).is_some_and(|dependency| changes(dependency, write))
                    || above.checked_sub(1).is_some_and(|at| reads.ranges[at].contains(key))
            });
        }
        let first_from = |lower: &[u8]| writes.range::<[u8], _>((Bound::Included(lower), Bound::Unbounded)).next();
        reads.keys.iter().any(|(key, dependency)| writes.get(key).is_some_and(|write| changes(dependency, write)))
            || reads.ranges.iter().any(|range| first_from(&range.lower).is_some_and(|(key, _)| range.contains(key)))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds;

    use alluvium_storage::PageNo;
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    const TREE: TreeId = TreeId(PageNo(7));

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(0..3u8, 0..4).prop_map(Bytes::from)
    }

    fn bound() -> impl Strategy<Value = Bound<Bytes>> {
        prop_oneof![4 => key().prop_map(Bound::Included), 4 => key().prop_map(Bound::Excluded), 1 => Just(Bound::Unbounded)]
    }

    proptest! {
        #[test]
        fn a_conflict_is_a_write_to_what_was_read(
            ranges in proptest::collection::vec((bound(), bound()), 0..4),
            keys in proptest::collection::vec(key(), 0..3),
            written in proptest::collection::vec(key(), 1..6),
        ) {
            let mut reads = ReadSet::default();
            for (lower, upper) in ranges.clone() {
                reads.add_range(TREE, &KeyRange { lower, upper });
            }
            keys.iter().for_each(|key| reads.add_key(TREE, key));
            let expected = written.iter().any(|key| keys.contains(key) || ranges.iter().any(|range| range.contains(key)));
            prop_assert_eq!(written.iter().any(|key| reads.has_read(TREE, key)), expected);
            reads.merge_ranges();
            let writes = written.iter().map(|key| (Box::from(&key[..]), Write::Put(Bytes::new()))).collect();
            prop_assert_eq!(reads.conflicts(TREE, Some(&writes)), expected);
        }
    }

    #[test]
    fn the_largest_tree_counts_as_whole_beyond_the_limit() {
        let (mut reads, other) = (ReadSet::default(), TreeId(PageNo(8)));
        reads.add_key(other, b"a");
        (0..LIMIT_BYTES / ENTRY_BYTES).for_each(|number| reads.add_key(TREE, &number.to_be_bytes()));
        assert!(reads.bytes < 2 * ENTRY_BYTES, "{} bytes", reads.bytes);
        assert!(reads.has_read(TREE, b"never read") && !reads.has_read(other, b"never read"));
    }
}
