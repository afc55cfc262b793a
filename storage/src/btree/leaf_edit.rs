//! [`LeafEdit`]: applies writes to a private copy of one leaf, and keeps their redo records.
//!
//! A commit does this outside the sequencer. Inside, it only has to check that the leaf is unchanged, and to log the records.

use std::ops::Range;

use super::prepare::Path;
use super::split::{NewEntry, insert_entry};
use super::write::update_op;
use super::{PageWriter, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, EntryValue, OverflowRef, Page};
use crate::record::redo::redo;
use crate::record::{Record, RedoOp};
use crate::varint::Input;

/// The size of its records from which an edit accepts no further value. The records of a leaf thus fit into one part of a batch.
const MAX_RECORD_BYTES: usize = 4 * BODY_BYTES;
const _: () = assert!(MAX_RECORD_BYTES + 3 * BODY_BYTES < crate::batch::MIN_PART_BYTES);

/// The amount that is added to the size of a record when it is compared with a page image. Every tier handles records one by one,
/// and a page server keeps an entry in memory for each.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// The redo records of one leaf, encoded as in the log.
#[derive(Clone, Debug, Default)]
pub struct LeafRecords {
    /// The records, one after another.
    pub encoded: Vec<u8>,
    /// The number of records.
    pub count: u32,
}

impl LeafRecords {
    /// Returns the size of a page image that costs about as much as these records.
    pub fn cost_bytes(&self) -> usize {
        self.encoded.len() + self.count as usize * RECORD_OVERHEAD_BYTES
    }

    /// Decodes the records.
    pub fn iter(&self) -> impl Iterator<Item = Record<'_>> {
        let mut input = Input::new(&self.encoded);
        (0..self.count).map(move |_| Record::decode(&mut input).expect("an edit has encoded the records"))
    }
}

/// Adjacent entries of a leaf that are about to be deleted by one record. The leaf must not change until that record is taken.
#[derive(Debug, Default)]
pub(super) struct Deletions(Range<usize>);

impl Deletions {
    /// Returns the slot of a key. The entry after the pending ones is found without a search.
    pub(super) fn find(&self, leaf: &Page, key: &[u8]) -> Option<usize> {
        let next = self.0.end;
        let is_next = !self.0.is_empty() && next < leaf.slot_count() && leaf.compare_key(next, key).is_eq();
        if is_next { Some(next) } else { leaf.search(key).ok() }
    }

    /// Adds the entry in a later slot. If it is not adjacent, the result is the record for the earlier entries, which the caller
    /// must apply now.
    pub(super) fn add(&mut self, slot: usize) -> Option<RedoOp<'static>> {
        assert!(slot >= self.0.end, "slot {slot} is deleted after the slots {:?}", self.0);
        if slot == self.0.end {
            self.0.end += 1;
            return None;
        }
        let moved_to = slot - self.0.len();
        let earlier = self.take();
        self.0 = moved_to..moved_to + 1;
        earlier
    }

    /// Takes the record that deletes the pending entries, if there are any.
    pub(super) fn take(&mut self) -> Option<RedoOp<'static>> {
        let slots = std::mem::take(&mut self.0);
        (!slots.is_empty()).then(|| RedoOp::Delete { slot: slots.start as u16, count: slots.len() as u16 })
    }
}

/// A series of writes to a private copy of a leaf. The keys must ascend strictly, and every call must get the same copy.
#[derive(Debug)]
pub struct LeafEdit {
    tree: TreeId,
    leaf: PageNo,
    records: LeafRecords,
    deletions: Deletions,
    released: Vec<OverflowRef>,
}

impl LeafEdit {
    /// Begins an edit of the page `leaf`.
    pub fn new(tree: TreeId, leaf: PageNo) -> Self {
        let records = LeafRecords { encoded: Vec::with_capacity(128), count: 0 };
        Self { tree, leaf, records, deletions: Deletions::default(), released: Vec::new() }
    }

    /// Writes a value that is in its stored form, and returns whether the leaf has room for it. If not, the edit's records are
    /// of no use. The copy then has all earlier writes, and may have lost the old value of this key.
    pub fn put(&mut self, copy: &mut Page, key: &[u8], stored: &[u8], out_of_line: bool) -> Result<bool, TreeError> {
        let pending = self.deletions.take();
        self.apply(copy, pending)?;
        if self.records.encoded.len() >= MAX_RECORD_BYTES {
            return Ok(false);
        }
        let found = copy.search(key);
        let (Ok(slot) | Err(slot)) = found;
        if found.is_ok() {
            if let (EntryValue::Inline(old), false) = (copy.value(slot), out_of_line)
                && copy.value_growth_bytes(slot, stored.len()) <= copy.free_bytes()
            {
                let op = update_op(slot, old, stored);
                return self.apply(copy, Some(op)).map(|()| true);
            }
            // The old or the new value is out of line, or the new one does not fit the leaf as it is.
            self.release(copy, slot);
            self.apply(copy, Some(RedoOp::Delete { slot: slot as u16, count: 1 }))?;
        }
        let Self { tree, leaf, .. } = *self;
        let new = NewEntry { key, value: stored, out_of_line };
        match insert_entry(&mut SinglePage { edit: self, copy }, tree, &mut Path::new(), leaf, slot, new) {
            // A split has asked for the meta page, in order to allocate a page.
            Err(TreeError::NotResident { .. }) => Ok(false),
            outcome => outcome,
        }
    }

    /// Deletes a key. Deleting a missing key does nothing.
    pub fn delete(&mut self, copy: &mut Page, key: &[u8]) -> Result<(), TreeError> {
        let Some(slot) = self.deletions.find(copy, key) else { return Ok(()) };
        self.release(copy, slot);
        let earlier = self.deletions.add(slot);
        self.apply(copy, earlier)
    }

    /// Takes one of the out-of-line values that the copy no longer refers to. A commit that uses the copy must free their pages.
    pub fn take_released(&mut self) -> Option<OverflowRef> {
        self.released.pop()
    }

    /// Returns the [cost](LeafRecords::cost_bytes) of the records so far.
    pub fn cost_bytes(&self) -> usize {
        self.records.cost_bytes()
    }

    /// Completes the copy, and returns the records that turn the leaf into it.
    pub fn finish(mut self, copy: &mut Page) -> Result<LeafRecords, TreeError> {
        assert!(self.released.is_empty(), "the pages of {} values would be lost", self.released.len());
        let pending = self.deletions.take();
        self.apply(copy, pending)?;
        Ok(self.records)
    }

    fn release(&mut self, copy: &Page, slot: usize) {
        if let EntryValue::Overflow(reference) = copy.value(slot) {
            self.released.push(reference);
        }
    }

    fn apply(&mut self, copy: &mut Page, op: Option<RedoOp<'_>>) -> Result<(), TreeError> {
        let Some(op) = op else { return Ok(()) };
        Record { page: self.leaf, op }.encode(&mut self.records.encoded);
        self.records.count += 1;
        redo(copy, &op).map_err(|error| TreeError::Damaged { tree: self.tree, page: self.leaf, reason: error.0 })
    }
}

/// A writer that has no page other than the copy.
struct SinglePage<'a> {
    edit: &'a mut LeafEdit,
    copy: &'a mut Page,
}

impl PageWriter for SinglePage<'_> {
    type Error = TreeError;

    fn resident(&self, page: PageNo) -> Option<&Page> {
        (page == self.edit.leaf).then_some(&*self.copy)
    }

    fn apply(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), TreeError> {
        assert_eq!(page, self.edit.leaf, "an edit changes only its leaf");
        self.edit.apply(self.copy, Some(*op))
    }
}
