//! Slotted pages, reading: sorted slots with key heads in front, entries in a heap at the end.
//!
//! ```text
//!  32                 slots_start u16 · number of stems u16
//!  36                 prefix bytes
//!                     stems                        module `stems`
//!  slots_start        slot 0, slot 1, …            8 bytes each, in key order; module `slot`
//!                     (zeros)
//!  heap               entries, in no order, with dead bytes between them
//! ```
//!
//! A key is prefix + suffix, and a suffix is stem + head + tail. All keys of the page share the *prefix*. A *stem* is shared by
//! some adjacent keys, and a key need not have one. The *head* is the next four bytes, and is kept in the slot alone. Only the
//! *tail* is in the heap, so a search mostly stays within the stems and the slots. The order of keys is the order of
//! (rank among the stems, head, tail, length).
//!
//! Internal pages hold in each entry the page number of a child; slot 0 stands for everything below slot
//! 1, its suffix is empty and never compared.

use std::cmp::Ordering;

use super::compare::{compare_keys, strip_start};
use super::prefetch::prefetch;
use super::slot::{
    HEAD_BYTES, LENGTH_BYTES, LONG_REST_BYTES, OUT_OF_LINE, SLOT_BYTES, Slot, head_of, key_heap_bytes, order,
    order_of_slot, tail_of,
};
use super::stems::RankedKey;
use super::{
    DEAD, HEADER_BYTES, HEAP, OverflowRef, PREFETCH_BYTES, PREFIX, PREFIX_START, Page, PageKind, SLOTS, SLOTS_START,
};
use crate::ids::PageNo;

/// A leaf's value as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryValue<'a> {
    /// The bytes themselves.
    Inline(&'a [u8]),
    /// A reference to the overflow pages that hold the value.
    Overflow(OverflowRef),
}

/// The offset up to which slots are prefetched. A search reads only a small part of a longer array.
const MAX_PREFETCHED_SLOTS_END: usize = 2048;
/// The length of the start of a value that is prefetched together with the tail of its key.
const PREFETCHED_VALUE_BYTES: usize = 128;
/// The number of bytes of a value that are prefetched once its length is known. The processor detects a longer copy by itself.
const MAX_PREFETCHED_VALUE_BYTES: usize = 1024;

/// A search that has read the stems and the slots of a page, but not its heap.
#[derive(Clone, Copy, Default)]
pub(crate) struct BegunSearch<'k> {
    /// The first slot whose key may be the searched key or above it.
    slot: usize,
    /// The rest of the searched key, if that slot has the same stem and head.
    tied_rest: Option<&'k [u8]>,
}

/// First slot whose [`order`] is `wanted` or above.
///
/// In a large page the first round looks at many slots that do not depend on each other, so that a cold
/// page costs about two cache misses in a row here, where halving would cost one each time.
#[inline]
fn lower_bound(slots: &[[u8; SLOT_BYTES]], wanted: u64) -> usize {
    const ROUND: usize = 16;
    let below = |slot: &[u8; SLOT_BYTES]| order_of_slot(slot) < wanted;
    if slots.len() < 2 * ROUND {
        return slots.partition_point(below);
    }
    let step = slots.len() / ROUND;
    let pivots = slots.chunks_exact(step).take(ROUND).skip(1);
    let passed: usize = pivots.map(|chunk| usize::from(below(&chunk[0]))).sum();
    let from = passed * step;
    let to = if passed == ROUND - 1 { slots.len() } else { from + step };
    from + slots[from..to].partition_point(below)
}

impl Page {
    /// Returns the number of entries.
    #[inline]
    pub fn slot_count(&self) -> usize {
        self.u16_at(SLOTS)
    }

    /// The common prefix of all keys.
    #[inline]
    pub fn prefix(&self) -> &[u8] {
        &self.bytes()[PREFIX_START..PREFIX_START + self.u16_at(PREFIX)]
    }

    /// True for pages with slots.
    #[inline]
    pub fn is_slotted(&self) -> bool {
        matches!(self.kind(), PageKind::Leaf | PageKind::Internal)
    }

    /// First slot whose key is compared: internal pages leave out slot 0.
    #[inline]
    pub fn first_key_slot(&self) -> usize {
        usize::from(!self.is_leaf())
    }

    /// Bytes that new entries (each with its slot) may take, after compaction.
    pub fn free_bytes(&self) -> usize {
        self.heap_start() - self.slots_end() + self.dead_bytes()
    }

    /// Bytes that entries, slots, stems and the prefix take.
    pub fn used_bytes(&self) -> usize {
        super::PAGE_SIZE_BYTES - HEADER_BYTES - self.free_bytes()
    }

    /// Where `key` is, or the slot that it would be inserted at.
    #[inline]
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.finish_search(self.begin_search(key))
    }

    /// Does the first half of [`Page::search`].
    #[inline(always)]
    pub(crate) fn begin_search<'k>(&self, key: &'k [u8]) -> BegunSearch<'k> {
        let slots = self.slots();
        let first = self.first_key_slot().min(slots.len());
        let key = match strip_start(self.prefix(), key) {
            Ok(suffix) => self.rank_key(suffix),
            Err(Ordering::Greater) => return BegunSearch { slot: first, tied_rest: None },
            Err(_) => return BegunSearch { slot: slots.len(), tied_rest: None },
        };
        let wanted = order(key.rank, head_of(key.rest));
        let slot = first + lower_bound(&slots[first..], wanted);
        let is_tied = slots.get(slot).is_some_and(|slot| order_of_slot(slot) == wanted);
        BegunSearch { slot, tied_rest: is_tied.then_some(key.rest) }
    }

    /// Prefetches the entry that a search will probably find. In an internal page, that is the entry of the child.
    #[inline]
    pub(crate) fn prefetch_found(&self, search: BegunSearch<'_>) {
        if let Some(rest) = search.tied_rest {
            let offset = self.slot(search.slot).offset;
            let end = self.bytes().len().min(offset + PREFETCHED_VALUE_BYTES);
            prefetch(&self.bytes()[offset.saturating_sub(tail_of(rest).len())..end]);
        } else if !self.is_leaf() {
            self.prefetch_heap(self.slot(search.slot.saturating_sub(1)));
        }
    }

    /// Prefetches the part of a value that [`Page::prefetch_found`] has left out. This reads the value's length. Leaves only.
    #[inline]
    pub(crate) fn prefetch_rest_of_value(&self, slot: usize) {
        let (value, _) = self.raw_value(slot);
        let value = &value[..value.len().min(MAX_PREFETCHED_VALUE_BYTES)];
        // A value is not aligned, so the cache lines at both ends of the rest may be partial.
        if let Some(rest @ [.., last]) = value.get(PREFETCHED_VALUE_BYTES / 2..) {
            prefetch(rest);
            prefetch(last);
        }
    }

    /// Does the second half of [`Page::search`]. The search must have begun in this page.
    #[inline(always)]
    pub(crate) fn finish_search(&self, search: BegunSearch<'_>) -> Result<usize, usize> {
        let BegunSearch { slot, tied_rest } = search;
        // Heads repeat seldom, so one comparison usually decides.
        let Some(rest) = tied_rest else { return Err(slot) };
        match self.compare_tail(self.slot(slot), rest) {
            Ordering::Equal => Ok(slot),
            Ordering::Greater => Err(slot),
            Ordering::Less => self.search_ties(slot, rest),
        }
    }

    /// Searches the slots after `first` that have its stem and head.
    fn search_ties(&self, first: usize, rest: &[u8]) -> Result<usize, usize> {
        let wanted = self.slot(first).order();
        let later = &self.slots()[first + 1..];
        let same = later.partition_point(|slot| order_of_slot(slot) == wanted);
        let found = later[..same].binary_search_by(|slot| self.compare_tail(Slot::decode(*slot), rest));
        found.map(|at| first + 1 + at).map_err(|at| first + 1 + at)
    }

    /// Orders a slot's key against the rest of a key that has the same stem and head.
    #[inline(always)]
    fn compare_tail(&self, slot: Slot, rest: &[u8]) -> Ordering {
        if slot.short_len <= HEAD_BYTES || rest.len() <= HEAD_BYTES {
            return slot.short_len.cmp(&rest.len());
        }
        compare_keys(self.tail(slot), tail_of(rest))
    }

    /// Orders a slot's key against a key whose rank is known.
    pub(super) fn compare_ranked(&self, slot: Slot, key: RankedKey<'_>) -> Ordering {
        slot.order().cmp(&order(key.rank, head_of(key.rest))).then_with(|| self.compare_tail(slot, key.rest))
    }

    /// Orders a slot's suffix against another.
    #[inline]
    pub(super) fn compare_suffix(&self, slot: Slot, suffix: &[u8]) -> Ordering {
        match self.stem_of(slot.rank).map_or(Ok(suffix), |stem| strip_start(stem, suffix)) {
            Ok(rest) => slot.head.cmp(&head_of(rest)).then_with(|| self.compare_tail(slot, rest)),
            Err(order) => order,
        }
    }

    /// Returns whether a search needs the heap to tell the key of a slot from an adjacent key.
    pub(crate) fn has_tied_head(&self, slot: usize) -> bool {
        let near = slot.saturating_sub(1).max(self.first_key_slot())..self.slot_count().min(slot + 2);
        self.slots()[near].windows(2).any(|pair| order_of_slot(&pair[0]) == order_of_slot(&pair[1]))
    }

    /// The slot of the child that `key` belongs to. Internal pages only.
    #[inline]
    pub fn child_slot(&self, key: &[u8]) -> usize {
        match self.search(key) {
            Ok(slot) => slot,
            Err(slot) => slot.saturating_sub(1),
        }
    }

    /// The child in a slot. Internal pages only.
    #[inline]
    pub fn child(&self, slot: usize) -> PageNo {
        let (value, _) = self.raw_value(slot);
        PageNo(u64::from_le_bytes(value.try_into().expect("a child is eight bytes")))
    }

    /// Writes the whole key of a slot into `key`, replacing what it holds.
    pub fn read_key(&self, slot: usize, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(self.prefix());
        self.append_suffix(slot, key);
    }

    /// Appends the key of a slot without the page's prefix.
    #[inline]
    pub fn append_suffix(&self, slot: usize, out: &mut Vec<u8>) {
        let slot = self.slot(slot);
        if let Some(stem) = self.stem_of(slot.rank) {
            out.extend_from_slice(stem);
        }
        self.append_rest(slot, out);
    }

    /// Appends the head and the tail of a slot's key.
    #[inline(always)]
    pub(super) fn append_rest(&self, slot: Slot, out: &mut Vec<u8>) {
        // A copy of a constant length needs no call.
        out.extend_from_slice(&slot.head.to_be_bytes());
        match HEAD_BYTES.checked_sub(slot.short_len) {
            Some(padding) => out.truncate(out.len() - padding),
            None => out.extend_from_slice(self.tail(slot)),
        }
    }

    /// Prefetches the stems and the slots, as far as [`Page::prefetch`] has not. This reads the header of the page.
    #[inline]
    pub fn prefetch_slots(&self) {
        prefetch(self.bytes().get(PREFETCH_BYTES..self.slots_end().min(MAX_PREFETCHED_SLOTS_END)).unwrap_or_default());
    }

    /// Tells the processor that all entries are about to be read, so that their cache misses overlap.
    pub(crate) fn prefetch_entries(&self) {
        for slot in self.slots() {
            self.prefetch_heap(Slot::decode(*slot));
        }
    }

    /// Prefetches the start of an entry's value, or the end of its key if it has no value.
    #[inline]
    fn prefetch_heap(&self, slot: Slot) {
        prefetch(&self.bytes()[slot.offset - usize::from(!slot.has_value)]);
    }

    /// The value of a slot. Leaves only.
    #[inline]
    pub fn value(&self, slot: usize) -> EntryValue<'_> {
        let (bytes, out_of_line) = self.raw_value(slot);
        if out_of_line {
            EntryValue::Overflow(OverflowRef::decode(bytes.try_into().expect("checked: sixteen bytes")))
        } else {
            EntryValue::Inline(bytes)
        }
    }

    /// The stored bytes of a slot's value and whether they are an [`OverflowRef`].
    #[inline(always)]
    pub fn raw_value(&self, slot: usize) -> (&[u8], bool) {
        let (range, out_of_line) = self.raw_value_range(slot);
        (&self.bytes()[range], out_of_line)
    }

    #[inline]
    pub(super) fn raw_value_range(&self, slot: usize) -> (std::ops::Range<usize>, bool) {
        self.value_place(self.slot(slot))
    }

    #[inline]
    pub(super) fn value_place(&self, slot: Slot) -> (std::ops::Range<usize>, bool) {
        if !slot.has_value {
            return (slot.offset..slot.offset, false);
        }
        let word = self.u16_at(slot.offset);
        let start = slot.offset + LENGTH_BYTES;
        (start..start + (word & !OUT_OF_LINE), word & OUT_OF_LINE != 0)
    }

    /// Returns the byte range of [`Page::raw_value`] within the page, for callers that keep the page and the range.
    pub fn value_range(&self, slot: usize) -> std::ops::Range<usize> {
        self.raw_value_range(slot).0
    }

    #[inline]
    pub(super) fn slots_start(&self) -> usize {
        self.u16_at(SLOTS_START)
    }

    #[inline]
    pub(super) fn slots_end(&self) -> usize {
        self.slots_start() + SLOT_BYTES * self.slot_count()
    }

    pub(super) fn heap_start(&self) -> usize {
        self.u16_at(HEAP)
    }

    pub(super) fn dead_bytes(&self) -> usize {
        self.u16_at(DEAD)
    }

    #[inline]
    fn slots(&self) -> &[[u8; SLOT_BYTES]] {
        self.bytes()[self.slots_start()..self.slots_end()].as_chunks().0
    }

    #[inline]
    pub(super) fn slot(&self, slot: usize) -> Slot {
        Slot::decode(self.slots()[slot])
    }

    /// The length of the head and the tail of a slot's key.
    #[inline]
    pub(super) fn rest_len(&self, slot: Slot) -> usize {
        slot.short_len + if slot.short_len == LONG_REST_BYTES { self.u16_at(slot.offset - LENGTH_BYTES) } else { 0 }
    }

    #[inline]
    pub(super) fn tail(&self, slot: Slot) -> &[u8] {
        let rest_len = self.rest_len(slot);
        let start = slot.offset - key_heap_bytes(rest_len);
        &self.bytes()[start..start + rest_len.saturating_sub(HEAD_BYTES)]
    }

    /// The place of a slot's entry in the heap. It is empty if the slot holds the whole entry.
    pub(super) fn entry_place(&self, slot: Slot) -> std::ops::Range<usize> {
        slot.offset - key_heap_bytes(self.rest_len(slot))..self.value_place(slot).0.end
    }
}
