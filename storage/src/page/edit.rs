//! Modification of slotted pages. Used by [`crate::record::redo`] for writers and replay alike, and for the images of bulk loads.
//!
//! Every operation is a function of the page's bytes and its arguments, checks its arguments before the
//! first change, and leaves a page on which [`Page::check`] succeeds. Room is made by compaction where it
//! is needed, which is part of the operation and so needs no record of its own. Bytes of removed entries
//! are zeroed at once, so that a deleted value is only in older versions of its page.

use std::cmp::Ordering;
use std::ops::Range;

use super::slot::{
    LENGTH_BYTES, LONG_REST_BYTES, OUT_OF_LINE, SLOT_BYTES, Slot, head_of, key_heap_bytes, stored_bytes, tail_of,
    value_heap_bytes,
};
use super::stems::RankedKey;
use super::{
    DEAD, HEAP, MAX_INLINE_VALUE_BYTES, MAX_KEY_BYTES, OverflowRef, PAGE_SIZE_BYTES, PREFIX, PREFIX_START, Page,
    PageBuilder, PageKind, SLOTS, SLOTS_START,
};
use crate::ids::TreeId;
use crate::record::redo::RedoError;
use crate::row::{COUNTER_BYTES, split_counters};

/// An entry on its way into a page: the key without the page's prefix, and the stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryBytes<'a> {
    /// Key after the page's prefix; empty for slot 0 of an internal page.
    pub suffix: &'a [u8],
    /// Value, encoded [`OverflowRef`] or child page number.
    pub value: &'a [u8],
    /// The value is an [`OverflowRef`].
    pub out_of_line: bool,
}

pub(super) const NO_ROOM: RedoError = RedoError("the page is full");

impl Page {
    /// Initializes an empty slotted page.
    pub(crate) fn format_slotted(
        &mut self,
        kind: PageKind,
        level: u8,
        flags: u8,
        tree: TreeId,
        prefix: &[u8],
    ) -> Result<(), RedoError> {
        if (kind == PageKind::Leaf) != (level == 0) {
            return Err(RedoError("level and kind of page disagree"));
        }
        if prefix.len() > MAX_KEY_BYTES {
            return Err(RedoError("prefix exceeds the maximum key length"));
        }
        self.reset(kind, level, flags, tree);
        self.put_u16(HEAP, PAGE_SIZE_BYTES);
        self.put_u16(PREFIX, prefix.len());
        self.put_u16(SLOTS_START, PREFIX_START + prefix.len());
        self.bytes_mut()[PREFIX_START..PREFIX_START + prefix.len()].copy_from_slice(prefix);
        Ok(())
    }

    pub(crate) fn set_flags(&mut self, flags: u8) {
        self.bytes_mut()[super::FLAGS] = flags;
    }

    pub(crate) fn insert_entry(&mut self, slot: usize, entry: EntryBytes<'_>) -> Result<(), RedoError> {
        let key = self.check_new_entry(slot, entry)?;
        self.make_room(stored_bytes(key.rest.len(), entry.value.len()))?;
        let new = self.push_heap(key, entry.value, entry.out_of_line);
        let at = self.slots_start() + SLOT_BYTES * slot;
        let end = self.slots_end();
        self.bytes_mut().copy_within(at..end, at + SLOT_BYTES);
        self.put_slot(slot, new);
        self.put_u16(SLOTS, self.slot_count() + 1);
        Ok(())
    }

    /// Removes `count` entries from `slot` on. In an internal page the entry that becomes the first
    /// loses its key.
    pub(crate) fn remove_entries(&mut self, slot: usize, count: usize) -> Result<(), RedoError> {
        let end = slot + count;
        if !self.is_slotted() || end > self.slot_count() {
            return Err(RedoError("entries to remove do not exist"));
        }
        let dead: usize = (slot..end).map(|slot| self.erase_entry(self.slot(slot))).sum();
        let start = self.slots_start();
        let slots_end = self.slots_end();
        let bytes = self.bytes_mut();
        bytes.copy_within(start + SLOT_BYTES * end..slots_end, start + SLOT_BYTES * slot);
        bytes[slots_end - SLOT_BYTES * count..slots_end].fill(0);
        self.put_u16(SLOTS, self.slot_count() - count);
        self.put_u16(DEAD, self.dead_bytes() + dead);
        if slot == 0 && self.kind() == PageKind::Internal && self.slot_count() > 0 {
            self.forget_first_key();
            self.erase_stems_before(1);
        } else {
            self.erase_stems_before(slot);
        }
        if self.slot_count() == 0 {
            self.empty_heap();
        }
        Ok(())
    }

    /// Replaces a value by another.
    pub(crate) fn replace_value(&mut self, slot: usize, value: &[u8], out_of_line: bool) -> Result<(), RedoError> {
        if !self.is_slotted() || slot >= self.slot_count() {
            return Err(RedoError("entry to update does not exist"));
        }
        self.check_value(value, out_of_line)?;
        let old = self.slot(slot);
        let old_bytes = value_heap_bytes(self.raw_value(slot).0.len());
        let new_bytes = value_heap_bytes(value.len());
        if new_bytes <= old_bytes {
            self.put_value(old.offset, value, out_of_line);
            self.bytes_mut()[old.offset + new_bytes..old.offset + old_bytes].fill(0);
            self.put_slot(slot, Slot { has_value: !value.is_empty(), ..old });
            self.put_u16(DEAD, self.dead_bytes() + old_bytes - new_bytes);
            return Ok(());
        }
        if new_bytes - old_bytes > self.free_bytes() {
            return Err(NO_ROOM);
        }
        // The key is needed after its entry is gone: compaction drops what no slot points to.
        let mut rest = Vec::new();
        self.append_rest(old, &mut rest);
        if key_heap_bytes(rest.len()) + new_bytes > self.heap_start() - self.slots_end() {
            self.compact(Some(slot));
        } else {
            let dead = self.erase_entry(old);
            self.put_u16(DEAD, self.dead_bytes() + dead);
        }
        let new = self.push_heap(RankedKey { rank: old.rank, rest: &rest }, value, out_of_line);
        self.put_slot(slot, new);
        Ok(())
    }

    /// Replaces the middle of an inline value, keeping `keep_front` and `keep_back` bytes of it.
    #[inline]
    pub(crate) fn splice_value(
        &mut self,
        slot: usize,
        keep_front: usize,
        keep_back: usize,
        middle: &[u8],
    ) -> Result<(), RedoError> {
        if !self.is_leaf() || slot >= self.slot_count() {
            return Err(RedoError("entry to update does not exist"));
        }
        let (range, out_of_line) = self.raw_value_range(slot);
        if out_of_line || keep_front + keep_back > range.len() {
            return Err(RedoError("part of a value to update does not exist"));
        }
        if keep_front + middle.len() + keep_back == range.len() {
            let start = range.start + keep_front;
            self.bytes_mut()[start..start + middle.len()].copy_from_slice(middle);
            return Ok(());
        }
        self.resize_value(slot, range, keep_front, keep_back, middle)
    }

    /// Replaces `removed` bytes at `offset` of an inline value, and advances the two counters at its end. This
    /// implements [`RedoOp::Revise`](crate::record::RedoOp::Revise).
    pub(crate) fn revise_value(
        &mut self,
        slot: usize,
        offset: usize,
        removed: usize,
        middle: &[u8],
        steps: (i32, u16),
    ) -> Result<(), RedoError> {
        if !self.is_leaf() || slot >= self.slot_count() {
            return Err(RedoError("entry to update does not exist"));
        }
        let missing = RedoError("part of a value to update does not exist");
        let (front, [first, second]) = split_counters(self.raw_value(slot).0).ok_or(missing)?;
        let kept = front.len().checked_sub(offset + removed).ok_or(missing)?;
        self.splice_value(slot, offset, kept + COUNTER_BYTES, middle)?;
        let counters = [first.wrapping_add_signed(steps.0), second.wrapping_add(steps.1.into())].map(u32::to_le_bytes);
        let end = self.raw_value_range(slot).0.end;
        self.bytes_mut()[end - COUNTER_BYTES..end].copy_from_slice(counters.as_flattened());
        Ok(())
    }

    #[cold]
    fn resize_value(
        &mut self,
        slot: usize,
        range: Range<usize>,
        front: usize,
        back: usize,
        middle: &[u8],
    ) -> Result<(), RedoError> {
        let old = &self.bytes()[range];
        let value = [&old[..front], middle, &old[old.len() - back..]].concat();
        self.replace_value(slot, &value, false)
    }

    /// Rewrites the page without dead bytes, with the best stems, and with a prefix of this length, taken from the present
    /// prefix and the first key.
    pub(crate) fn rebuild(&mut self, prefix_len: usize) -> Result<(), RedoError> {
        if !self.is_slotted() {
            return Err(RedoError("only pages with slots have a prefix"));
        }
        let first = self.first_key_slot();
        let count = self.slot_count();
        let mut key = Vec::new();
        if first < count {
            self.read_key(first, &mut key);
        } else {
            key.extend_from_slice(self.prefix());
        }
        let prefix = key.get(..prefix_len).ok_or(RedoError("new prefix is longer than a key"))?.to_vec();
        if prefix_len > self.prefix().len() && first + 1 < count && prefix_len > self.shared_prefix_len(0..count) {
            return Err(RedoError("a key lacks the new prefix"));
        }
        let mut builder = PageBuilder::with_prefix(self.level(), prefix);
        for slot in 0..count {
            self.read_key(slot, &mut key);
            let (value, out_of_line) = self.raw_value(slot);
            builder.push(&key, value, out_of_line);
        }
        let flags = self.flags();
        let tree = self.tree();
        builder.write_to(self, flags, tree)
    }

    /// Appends an entry that is known to fit and to be in order.
    pub(super) fn push_last(&mut self, key: RankedKey<'_>, value: &[u8], out_of_line: bool) {
        let new = self.push_heap(key, value, out_of_line);
        let count = self.slot_count();
        self.put_u16(SLOTS, count + 1);
        self.put_slot(count, new);
    }

    /// Zeroes an entry in the heap, and returns its length.
    fn erase_entry(&mut self, slot: Slot) -> usize {
        let place = self.entry_place(slot);
        self.bytes_mut()[place.clone()].fill(0);
        place.len()
    }

    pub(super) fn put_slot(&mut self, slot: usize, content: Slot) {
        let at = self.slots_start() + SLOT_BYTES * slot;
        self.bytes_mut()[at..at + SLOT_BYTES].copy_from_slice(&content.encode());
    }

    /// Writes an entry below the heap and returns its slot.
    fn push_heap(&mut self, key: RankedKey<'_>, value: &[u8], out_of_line: bool) -> Slot {
        let RankedKey { rank, rest } = key;
        let offset = self.heap_start() - value_heap_bytes(value.len());
        let start = offset - key_heap_bytes(rest.len());
        let tail = tail_of(rest);
        self.bytes_mut()[start..start + tail.len()].copy_from_slice(tail);
        if let Some(excess) = rest.len().checked_sub(LONG_REST_BYTES) {
            self.put_u16(offset - LENGTH_BYTES, excess);
        }
        self.put_value(offset, value, out_of_line);
        self.put_u16(HEAP, start);
        let short_len = rest.len().min(LONG_REST_BYTES);
        Slot { offset, has_value: !value.is_empty(), short_len, head: head_of(rest), rank }
    }

    /// Writes a value with its length. An empty value takes no bytes.
    fn put_value(&mut self, offset: usize, value: &[u8], out_of_line: bool) {
        if !value.is_empty() {
            self.put_u16(offset, value.len() | if out_of_line { OUT_OF_LINE } else { 0 });
            self.bytes_mut()[offset + LENGTH_BYTES..][..value.len()].copy_from_slice(value);
        }
    }

    /// Makes room for `total` bytes between the slots and the heap.
    fn make_room(&mut self, total: usize) -> Result<(), RedoError> {
        if total <= self.heap_start() - self.slots_end() {
            return Ok(());
        }
        if total > self.free_bytes() {
            return Err(NO_ROOM);
        }
        self.compact(None);
        Ok(())
    }

    /// Moves all entries to the page's end, leaving no dead bytes. The entry of `dropped` is left out:
    /// its slot must be given a new one.
    fn compact(&mut self, dropped: Option<usize>) {
        let old = self.clone();
        self.empty_heap();
        for number in 0..old.slot_count() {
            if Some(number) == dropped {
                continue;
            }
            let slot = old.slot(number);
            let place = old.entry_place(slot);
            let start = self.heap_start() - place.len();
            let offset = start + slot.offset - place.start;
            self.bytes_mut()[start..start + place.len()].copy_from_slice(&old.bytes()[place]);
            self.put_u16(HEAP, start);
            self.put_slot(number, Slot { offset, ..slot });
        }
    }

    fn empty_heap(&mut self) {
        let end = self.slots_end();
        self.bytes_mut()[end..].fill(0);
        self.put_u16(HEAP, PAGE_SIZE_BYTES);
        self.put_u16(DEAD, 0);
    }

    /// Removes the key from slot 0 of an internal page. The value stays in place, and the key's tail becomes dead
    /// space.
    fn forget_first_key(&mut self) {
        let slot = self.slot(0);
        let key_bytes = key_heap_bytes(self.rest_len(slot));
        self.bytes_mut()[slot.offset - key_bytes..slot.offset].fill(0);
        self.put_slot(0, Slot { short_len: 0, head: 0, rank: 0, ..slot });
        self.put_u16(DEAD, self.dead_bytes() + key_bytes);
    }

    fn check_value(&self, value: &[u8], out_of_line: bool) -> Result<(), RedoError> {
        let fits = match (self.kind(), out_of_line) {
            (PageKind::Leaf, false) => value.len() <= MAX_INLINE_VALUE_BYTES,
            (PageKind::Leaf, true) => value.len() == OverflowRef::ENCODED_BYTES,
            (PageKind::Internal, false) => value.len() == 8,
            _ => false,
        };
        if fits { Ok(()) } else { Err(RedoError("value is invalid for this page kind")) }
    }

    /// Validates a new entry, including its key order. A record that was meant for another page rarely sorts between
    /// the adjacent keys. Returns the key as the page would store it.
    fn check_new_entry<'k>(&self, slot: usize, entry: EntryBytes<'k>) -> Result<RankedKey<'k>, RedoError> {
        let count = self.slot_count();
        if !self.is_slotted() || slot > count {
            return Err(RedoError("slot to insert at does not exist"));
        }
        if self.u16_at(PREFIX) + entry.suffix.len() > MAX_KEY_BYTES {
            return Err(RedoError("key exceeds the maximum key length"));
        }
        self.check_value(entry.value, entry.out_of_line)?;
        let first = self.first_key_slot();
        let key = self.rank_key(entry.suffix);
        if slot < first {
            let lonely = count == 0 && entry.suffix.is_empty();
            return if lonely { Ok(key) } else { Err(RedoError("first child has a key or is not the first")) };
        }
        let above_left = slot == first || self.compare_ranked(self.slot(slot - 1), key) == Ordering::Less;
        let below_right = slot == count || self.compare_ranked(self.slot(slot), key) == Ordering::Greater;
        if above_left && below_right { Ok(key) } else { Err(RedoError("key is out of order")) }
    }
}
