//! [`LeafRebuilder`]: applies a run of writes to one leaf, in the way that costs the least log.
//!
//! The writes are first made to a copy of the leaf, which yields their redo records. If the leaf has no room for them, or the records
//! cost more than the leaf itself, the rows of the copy and the remaining writes are merged on new pages.

use std::ops::Deref;

use super::{BulkSink, LeafBuilder, NewLeaf, SpareLeaf};
use crate::btree::write_overflow_to;
use crate::btree::{Effort, LeafAt, LeafEdit, PageReader, Replacement, TreeError, collect_overflow, is_inline};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, EntryValue, Page, PageBuilder};

/// The maximum stored size of the rows that are buffered in order to distribute them evenly over leaves. Beyond it, leaves are
/// simply filled in order. The buffer holds whole keys, so it reaches 10 MB if they are of the greatest length and nearly equal.
const BALANCE_BYTES: usize = 4 * BODY_BYTES;
/// The fill factor of the new leaves, if there is more than one.
const FILL_PERCENT: usize = 90;

/// The approximate size of the log that a new leaf takes besides its rows: its header, the pointer to it, and the freeing of the old leaf.
const NEW_LEAF_BYTES: usize = 64;

/// Merges a leaf's rows with writes to it. The old leaf stays as it is.
pub struct LeafRebuilder {
    tree: TreeId,
    leaf: PageNo,
    /// A copy of the old leaf, with the writes that `edit` has made.
    page: Box<Page>,
    /// The used size of the old leaf.
    old_bytes: usize,
    /// The records of all writes so far, until the rebuilder decides on new pages.
    edit: Option<LeafEdit>,
    record_share: f64,
    upper: Option<Vec<u8>>,
    next_slot: usize,
    first_key: Option<Box<[u8]>>,
    last_key: Vec<u8>,
    /// The rows that are buffered until there is a `builder`.
    rows: PageBuilder,
    builder: Option<LeafBuilder>,
    outdated: Vec<PageNo>,
    has_overflow: bool,
    scratch: Vec<u8>,
}

impl LeafRebuilder {
    /// Creates a rebuilder for a leaf of `tree`. The leaf is changed by records if they cost at most `record_share` (0 to 1) of
    /// its image. A root always gets new pages, because the commit may have to change it in memory.
    pub fn new(tree: TreeId, leaf: LeafAt<impl Deref<Target = Page>>, record_share: f64) -> Self {
        Self {
            tree,
            leaf: leaf.number,
            page: Box::new(Page::clone(&leaf.page)),
            old_bytes: leaf.page.used_bytes(),
            edit: (leaf.number != tree.0).then(|| LeafEdit::new(tree, leaf.number)),
            record_share,
            upper: leaf.upper,
            next_slot: 0,
            first_key: None,
            last_key: Vec::new(),
            rows: PageBuilder::new(0),
            builder: None,
            outdated: Vec::new(),
            has_overflow: false,
            scratch: Vec::new(),
        }
    }

    /// Adds a write to the leaf. Keys must ascend strictly, and a value of `None` deletes the row. `reader` must be the
    /// reader that supplied the leaf.
    pub fn push<R, S, E>(&mut self, reader: &R, sink: &mut S, key: &[u8], value: Option<&[u8]>) -> Result<(), E>
    where
        R: PageReader,
        S: BulkSink,
        E: From<R::Error> + From<S::Error> + From<TreeError>,
    {
        if self.first_key.is_none() {
            self.first_key = Some(key.into());
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        let long_value = value.filter(|value| !is_inline(key, value));
        let reference = long_value.map(|value| write_overflow_to(sink, self.tree, value)).transpose()?;
        let reference = reference.map(|reference| reference.encode());
        let stored = reference.as_ref().map(|reference| &reference[..]).or(value);
        let out_of_line = reference.is_some();
        self.has_overflow |= out_of_line;
        if let Some(edit) = &mut self.edit {
            let is_written = match stored {
                Some(stored) => edit.put(&mut self.page, key, stored, out_of_line)?,
                None => edit.delete(&mut self.page, key).map(|()| true)?,
            };
            while let Some(reference) = edit.take_released() {
                collect_overflow(|head| reader.page(head), self.tree, reference, &mut self.outdated)?;
            }
            let cost_bytes = edit.cost_bytes();
            if !is_written || !self.prefers_records(cost_bytes, BODY_BYTES) {
                self.give_up_records()?;
            }
            if is_written {
                return Ok(());
            }
        }
        while self.next_slot < self.page.slot_count() && self.page.compare_key(self.next_slot, key).is_lt() {
            self.keep_row(sink)?;
        }
        if self.next_slot < self.page.slot_count() && self.page.compare_key(self.next_slot, key).is_eq() {
            if let EntryValue::Overflow(reference) = self.page.value(self.next_slot) {
                collect_overflow(|head| reader.page(head), self.tree, reference, &mut self.outdated)?;
            }
            self.next_slot += 1;
        }
        Ok(stored.map_or(Ok(()), |stored| self.add(sink, key, stored, out_of_line))?)
    }

    /// Returns whether records of this cost are preferred to a new leaf with so many bytes of rows.
    fn prefers_records(&self, cost_bytes: usize, leaf_bytes: usize) -> bool {
        cost_bytes as f64 <= self.record_share * (leaf_bytes + NEW_LEAF_BYTES) as f64
    }

    /// Decides on new pages. The writes so far are in the copy, and are merged like the old rows.
    fn give_up_records(&mut self) -> Result<(), TreeError> {
        self.edit.take().map_or(Ok(()), |edit| edit.finish(&mut self.page).map(drop))
    }

    /// Returns how many leading `spares` can be used in place of the next writes. These leaves must be consecutive,
    /// within the old leaf's key range, and above a write that was pushed. The old leaf must have no row in their
    /// range.
    pub fn reusable(&self, spares: &[SpareLeaf]) -> usize {
        let first = spares.first().map(|first| &*first.leaf.separator);
        let Some(mut from) = first.filter(|from| self.first_key.is_some() && self.last_key.as_slice() < *from) else {
            return 0;
        };
        for (count, spare) in spares.iter().enumerate() {
            let is_beyond = self.upper.as_deref().is_some_and(|upper| *upper < *spare.end);
            if is_beyond || *spare.leaf.separator != *from || self.has_row_between(from, &spare.end) {
                return count;
            }
            from = &spare.end;
        }
        spares.len()
    }

    /// Takes [reusable](LeafRebuilder::reusable) leaves in place of the writes in their range, of which `last_key` is the last.
    pub fn reuse<S: BulkSink>(&mut self, sink: &mut S, spares: &[SpareLeaf], last_key: &[u8]) -> Result<(), S::Error> {
        self.give_up_records()?;
        while self.next_slot < self.page.slot_count() && self.page.compare_key(self.next_slot, last_key).is_lt() {
            self.keep_row(sink)?;
        }
        if self.builder.is_none() {
            self.fill(sink, BODY_BYTES * FILL_PERCENT / 100)?;
        }
        self.last_key = last_key.to_vec();
        let builder = self.builder.as_mut().expect("just made");
        spares.iter().try_for_each(|spare| builder.push_leaf(sink, spare))
    }

    /// Whether the old leaf has a row from `from` on and below `end`.
    fn has_row_between(&self, from: &[u8], end: &[u8]) -> bool {
        let (Ok(slot) | Err(slot)) = self.page.search(from);
        slot < self.page.slot_count() && self.page.compare_key(slot, end).is_lt()
    }

    /// Copies the old leaf's next row to the new leaves.
    fn keep_row<S: BulkSink>(&mut self, sink: &mut S) -> Result<(), S::Error> {
        let mut key = std::mem::take(&mut self.scratch);
        self.page.read_key(self.next_slot, &mut key);
        let (stored, out_of_line) = self.page.raw_value(self.next_slot);
        match &mut self.builder {
            Some(builder) => builder.push_stored(sink, &key, stored, out_of_line)?,
            None => self.rows.push(&key, stored, out_of_line),
        }
        self.scratch = key;
        self.next_slot += 1;
        self.fill_if_many(sink)
    }

    fn add<S: BulkSink>(&mut self, sink: &mut S, key: &[u8], stored: &[u8], out_of_line: bool) -> Result<(), S::Error> {
        if let Some(builder) = &mut self.builder {
            return builder.push_stored(sink, key, stored, out_of_line);
        }
        self.rows.push(key, stored, out_of_line);
        self.fill_if_many(sink)
    }

    fn fill_if_many<S: BulkSink>(&mut self, sink: &mut S) -> Result<(), S::Error> {
        if self.builder.is_none() && self.rows.used_bytes() > BALANCE_BYTES {
            self.fill(sink, BODY_BYTES * FILL_PERCENT / 100)?;
        }
        Ok(())
    }

    /// Passes the buffered rows to a leaf builder.
    fn fill<S: BulkSink>(&mut self, sink: &mut S, limit_bytes: usize) -> Result<(), S::Error> {
        let mut builder = LeafBuilder::new(self.tree, limit_bytes);
        for (key, stored, out_of_line) in self.rows.entries() {
            builder.push_stored(sink, key, stored, out_of_line)?;
        }
        self.rows.clear();
        self.builder = Some(builder);
        Ok(())
    }

    /// Returns the replacement for the old leaf. At least one write must have been pushed.
    pub fn finish<S: BulkSink>(mut self, sink: &mut S) -> Result<Replacement, S::Error> {
        if let Some(edit) = self.edit.take() {
            let records = edit.finish(&mut self.page)?;
            if self.page.slot_count() > 0 && self.prefers_records(records.cost_bytes(), self.page.used_bytes()) {
                let is_sparse = self.has_become_sparse(self.page.used_bytes());
                return Ok(Replacement { records: Some(records), is_sparse, ..self.into_replacement(Vec::new()) });
            }
        }
        while self.next_slot < self.page.slot_count() {
            self.keep_row(sink)?;
        }
        let is_sparse =
            self.builder.is_none() && self.rows.entry_count() > 0 && self.has_become_sparse(self.rows.used_bytes());
        if self.builder.is_none() {
            self.fill(sink, self.even_limit())?;
        }
        let mut leaves = self.builder.take().expect("just made").finish(sink)?;
        // The first and the last leaf have an open end.
        for next in 2..leaves.len() {
            let from = &*leaves[next - 1].separator;
            let end = &*leaves[next].separator;
            // A later rebuild may have further writes on either side of those that were pushed.
            let is_inside =
                self.first_key.as_deref().is_some_and(|first| first < from) && end <= self.last_key.as_slice();
            let is_reusable = is_inside && !self.has_overflow && !self.has_row_between(from, end);
            leaves[next - 1].is_reusable = is_reusable;
        }
        Ok(Replacement { is_sparse, ..self.into_replacement(leaves) })
    }

    fn has_become_sparse(&self, new_bytes: usize) -> bool {
        new_bytes < self.old_bytes && Effort::Background.is_sparse(new_bytes)
    }

    fn into_replacement(self, leaves: Vec<NewLeaf>) -> Replacement {
        Replacement {
            leaf: self.leaf,
            records: None,
            first_key: self.first_key.unwrap_or_default(),
            last_key: self.last_key.into(),
            leaves,
            outdated: self.outdated,
            has_overflow: self.has_overflow,
            is_sparse: false,
        }
    }

    /// Returns the fill limit that distributes the rows about evenly over the leaves. This avoids a nearly empty last
    /// leaf when a leaf's rows have grown only a little.
    fn even_limit(&self) -> usize {
        let total = self.rows.used_bytes();
        if total <= BODY_BYTES {
            return BODY_BYTES;
        }
        let leaves = total.div_ceil(BODY_BYTES * FILL_PERCENT / 100);
        total / leaves + self.rows.largest_entry_bytes().min(BODY_BYTES / 8)
    }
}
