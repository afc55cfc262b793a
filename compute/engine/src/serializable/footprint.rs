//! [`Footprint`]: the keys that one transaction has read, or has written.

use std::collections::BTreeMap;

use alluvium_storage::TreeId;

use super::key_map::{ENTRY_BYTES, KeyMap, Span};

/// The property of a tree's rows that is read or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    /// The values of the tree's rows, or their absence.
    Rows(TreeId),
    /// Only the existence of rows, as a uniqueness or foreign key check reads it. Only a deletion counts as a write to
    /// it.
    Existence(TreeId),
}

/// The read set or the write set of one transaction.
#[derive(Default)]
pub(super) struct Footprint {
    targets: BTreeMap<Target, KeyMap<bool>>,
    bytes: usize,
}

impl Footprint {
    /// Adds a span of keys. If the set exceeds `limit_bytes` plus one entry for each target, the largest targets are
    /// widened to all their keys.
    pub(super) fn add(&mut self, target: Target, span: Span<'_>, limit_bytes: usize) {
        let keys = self.targets.entry(target).or_default();
        self.bytes -= keys.bytes();
        keys.raise(span, true);
        self.bytes += keys.bytes();
        while self.bytes > limit_bytes + self.targets.len() * ENTRY_BYTES
            && let Some(largest) = self.targets.values_mut().max_by_key(|keys| keys.bytes())
        {
            self.bytes -= std::mem::take(largest).bytes();
            largest.raise(Span::ALL, true);
            self.bytes += largest.bytes();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// Returns whether the set contains any key of the span.
    pub(super) fn overlaps(&self, target: Target, span: Span<'_>) -> bool {
        self.targets.get(&target).is_some_and(|keys| keys.reaches(span, true))
    }

    /// Returns whether two sets have a key in common.
    pub(super) fn intersects(&self, other: &Self) -> bool {
        self.targets.iter().any(|(target, ours)| {
            let Some(theirs) = other.targets.get(target) else { return false };
            let (small, large) = if ours.bytes() <= theirs.bytes() { (ours, theirs) } else { (theirs, ours) };
            small.spans().any(|span| large.reaches(span, true))
        })
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = (Target, Span<'_>)> {
        self.targets.iter().flat_map(|(target, keys)| keys.spans().map(move |span| (*target, span)))
    }
}
