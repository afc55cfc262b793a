//! [`StagedLeaf`]: the writes of one leaf, turned into records outside the sequencer.
//!
//! The records come with a copy of the leaf to which they have been applied. That copy is useless once another commit has changed the
//! leaf, which is the usual fate of a hot one. The record of a single update depends only on the row's slot and its old value, so it
//! outlives the copy: the sequencer compares those two, and replays the record on the newest version.

use alluvium_storage::btree::{self, LeafRecords, PageWriter};
use alluvium_storage::page::{EntryValue, Page};
use alluvium_storage::record::RedoOp;
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::SequencerError;
use super::writer::BatchWriter;
use crate::cache::reclamation::Guard;
use crate::cache::{CopiedPage, PageCache};

/// The writes that belong to one leaf.
#[derive(Clone, Copy)]
pub(super) struct LeafWrites<'a> {
    pub(super) tree: TreeId,
    pub(super) keys: &'a [&'a [u8]],
    /// The value of each key, or `None` for a delete.
    pub(super) values: &'a [Option<&'a [u8]>],
}

impl LeafWrites<'_> {
    /// Applies the writes to a private copy of their leaf. `None` if they change other pages too, which spoils the copy.
    fn apply_to(self, leaf: PageNo, copy: &mut Page) -> Option<LeafRecords> {
        btree::write_within_leaf(self.tree, leaf, copy, self.keys, self.values)
    }

    fn is_leaf(self, page: &Page) -> bool {
        page.is_slotted() && page.is_leaf() && page.tree() == self.tree
    }
}

/// The records of a leaf's writes.
pub(super) struct StagedLeaf {
    pub(super) leaf: PageNo,
    /// A sealed LSN at which the leaf has the version for which the records were made.
    base: Lsn,
    records: LeafRecords,
    /// That version with the records applied. Without it, the records are replayed.
    copy: Option<CopiedPage>,
}

impl StagedLeaf {
    /// Applies writes to a copy of their leaf. `None` if they change other pages too.
    pub(super) fn on_copy(mut copy: CopiedPage, writes: LeafWrites<'_>) -> Option<Self> {
        let records = writes.apply_to(copy.page, copy.content())?;
        Some(Self { leaf: copy.page, base: copy.source_lsn(), records, copy: Some(copy) })
    }

    /// Makes the record of a single update from the leaf's version at the sealed LSN `base`. It serves a leaf whose newest version is
    /// not sealed, and so cannot be copied. `None` for other writes.
    #[inline(never)]
    pub(super) fn for_replay(cache: &PageCache, leaf: PageNo, base: Lsn, writes: LeafWrites<'_>) -> Option<Self> {
        let ([key], [Some(_)]) = (writes.keys, writes.values) else { return None };
        let mut records = None;
        cache.glance(std::iter::once((leaf, ())), base, |(), page| {
            if writes.is_leaf(page) && page.search(key).is_ok() {
                records = writes.apply_to(leaf, &mut page.clone());
            }
        });
        Some(Self { leaf, base, records: records?, copy: None })
    }

    /// Gives up the copy if the leaf has changed since it was made.
    pub(super) fn drop_stale_copy(&mut self, cache: &PageCache, guard: &Guard) {
        self.copy.take_if(|copy| !copy.is_of_current(cache, guard));
    }

    /// Returns whether the records must be replayed, which may take a frame.
    pub(super) fn needs_replay(&self) -> bool {
        self.copy.is_none()
    }

    /// Returns whether the records are one update, and are what the same write would log for `newest`, the leaf's newest version.
    pub(super) fn can_replay_on(&self, newest: &Page, cache: &PageCache, writes: LeafWrites<'_>) -> bool {
        let ([key], [Some(value)], 1) = (writes.keys, writes.values, self.records.count) else { return false };
        let slot = match self.records.iter().next().map(|record| record.op) {
            Some(RedoOp::Update { slot, .. } | RedoOp::Splice { slot, .. } | RedoOp::Revise { slot, .. }) => {
                usize::from(slot)
            }
            _ => return false,
        };
        let has_row = writes.is_leaf(newest) && slot < newest.slot_count() && newest.compare_key(slot, key).is_eq();
        if !has_row || newest.value_growth_bytes(slot, value.len()) > newest.free_bytes() {
            return false;
        }
        let mut is_unchanged = false;
        cache.glance(std::iter::once((self.leaf, ())), self.base, |(), base| {
            let old = base.value(slot);
            is_unchanged = matches!(old, EntryValue::Inline(_)) && old == newest.value(slot);
        });
        is_unchanged
    }

    /// Logs the records and changes the leaf. The leaf must not have changed since it was validated.
    pub(super) fn apply(&mut self, writer: &mut BatchWriter<'_>) -> Result<(), SequencerError> {
        match &mut self.copy {
            Some(copy) => writer.install(copy, &self.records),
            None => self.records.iter().try_for_each(|record| writer.apply(self.leaf, &record.op))?,
        }
        Ok(())
    }
}
