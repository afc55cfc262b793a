//! Space calculations for slotted pages.

use std::cmp::Ordering;

use super::compare::{common_prefix_len, strip_start};
use super::slot::{HEAD_BYTES, LENGTH_BYTES, SLOT_BYTES, stored_bytes, value_heap_bytes};
use super::stem_plan::{EntryShape, StemPlan};
use super::{BODY_BYTES, HEADER_BYTES, PREFIX, PREFIX_START, Page};

/// Whether an entry fits a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The entry fits the page as it is.
    Yes,
    /// The entry fits once the page's key prefix, which the new key lacks, is shortened to this length.
    AfterRebuild(usize),
    /// The entry does not fit.
    No,
}

impl Page {
    /// Bytes that an entry of this page takes, with its slot but without its stem.
    pub fn entry_bytes(&self, slot: usize) -> usize {
        SLOT_BYTES + self.entry_place(self.slot(slot)).len()
    }

    /// The most bytes that an entry with a key of `key_len` (prefix included) would take in this page. It takes fewer if
    /// the page has a stem for it.
    pub fn new_entry_bytes(&self, key_len: usize, value_len: usize) -> usize {
        stored_bytes(key_len.saturating_sub(self.u16_at(PREFIX)), value_len)
    }

    /// The free bytes that are needed to give a slot a value of this length.
    pub fn value_growth_bytes(&self, slot: usize, value_len: usize) -> usize {
        value_heap_bytes(value_len).saturating_sub(value_heap_bytes(self.raw_value(slot).0.len()))
    }

    /// Bytes of the body that the present entries would take after a rebuild with this prefix.
    pub fn size_with_prefix(&self, prefix_len: usize) -> usize {
        let own_prefix_len = self.u16_at(PREFIX);
        let first = self.first_key_slot();
        let mut buffers = [Vec::with_capacity(64), Vec::with_capacity(64)];
        let shapes = (0..self.slot_count()).map(|number| {
            let slot = self.slot(number);
            let stem_len = self.stem_of(slot.rank).map_or(0, <[u8]>::len);
            let key_len = if number < first { 0 } else { own_prefix_len + stem_len + self.rest_len(slot) };
            let shared_len = if number <= first {
                0
            } else {
                own_prefix_len + self.shared_suffix_len(number, stem_len, &mut buffers)
            };
            EntryShape { key_len, shared_len, value_len: self.value_place(slot).0.len() }
        });
        StemPlan::of(prefix_len, shapes).used_bytes()
    }

    /// Returns the number of bytes that the suffix of a slot, whose stem has `stem_len` bytes, shares with the suffix before it.
    #[inline]
    fn shared_suffix_len(&self, number: usize, stem_len: usize, buffers: &mut [Vec<u8>; 2]) -> usize {
        let before = self.slot(number - 1);
        let slot = self.slot(number);
        if before.rank == slot.rank {
            // This is the usual case. The zeros that pad a short head are no part of its key.
            let equal_len = (before.head ^ slot.head).leading_zeros() as usize / 8;
            let in_heads = equal_len.min(before.short_len).min(slot.short_len);
            let in_tails =
                if in_heads == HEAD_BYTES { common_prefix_len(self.tail(before), self.tail(slot)) } else { 0 };
            return stem_len + in_heads + in_tails;
        }
        for (buffer, number) in buffers.iter_mut().zip([number - 1, number]) {
            buffer.clear();
            self.append_suffix(number, buffer);
        }
        common_prefix_len(&buffers[0], &buffers[1])
    }

    /// The most bytes that the present entries would take if they were inserted into a page with this prefix.
    pub(crate) fn size_without_stems(&self, prefix_len: usize) -> usize {
        let sizes = (0..self.slot_count()).map(|number| {
            let slot = self.slot(number);
            let key_len = self.u16_at(PREFIX) + self.stem_of(slot.rank).map_or(0, <[u8]>::len) + self.rest_len(slot);
            stored_bytes(key_len.saturating_sub(prefix_len), self.value_place(slot).0.len())
        });
        sizes.sum()
    }

    /// Returns the sizes of the two bodies for each way to split this page with a new entry at `slot`, whose key has the
    /// page's prefix. Item `n` is the split that leaves `n + 1` entries on the left. Each side pays for the stems that it uses.
    pub(crate) fn split_sizes(&self, slot: usize, key: &[u8], value_len: usize) -> Vec<[usize; 2]> {
        let new = self.rank_key(&key[self.u16_at(PREFIX)..]);
        let entry = |index: usize| match index.cmp(&slot) {
            Ordering::Less => (self.slot(index).rank, self.entry_bytes(index)),
            Ordering::Equal => (new.rank, stored_bytes(new.rest.len(), value_len)),
            Ordering::Greater => (self.slot(index - 1).rank, self.entry_bytes(index - 1)),
        };
        let mut left = PREFIX_START - HEADER_BYTES + self.u16_at(PREFIX);
        let mut right = self.used_bytes() + entry(slot).1;
        let mut previous_rank = None;
        let sizes = (0..self.slot_count()).map(|index| {
            let (rank, bytes) = entry(index);
            let stem_bytes = self.stem_of(rank).map_or(0, |stem| LENGTH_BYTES + stem.len());
            left += bytes + if previous_rank.replace(rank) == Some(rank) { 0 } else { stem_bytes };
            right -= bytes + if entry(index + 1).0 == rank { 0 } else { stem_bytes };
            [left, right]
        });
        sizes.collect()
    }

    /// Whether a new entry fits.
    pub fn fit(&self, key: &[u8], value_len: usize) -> Fit {
        let shared = common_prefix_len(self.prefix(), key);
        if shared == self.u16_at(PREFIX) {
            let fits = self.new_entry_bytes(key.len(), value_len) <= self.free_bytes()
                || stored_bytes(self.rank_key(&key[shared..]).rest.len(), value_len) <= self.free_bytes();
            return if fits { Fit::Yes } else { Fit::No };
        }
        let new = stored_bytes(key.len() - shared, value_len);
        if self.size_with_prefix(shared) + new <= BODY_BYTES { Fit::AfterRebuild(shared) } else { Fit::No }
    }

    /// Returns the length of the common prefix of the keys in `slots`, counting only keys that searches compare. With
    /// fewer than two such keys, returns the page's own prefix length.
    pub fn shared_prefix_len(&self, slots: std::ops::Range<usize>) -> usize {
        let first = slots.start.max(self.first_key_slot());
        if first + 1 >= slots.end {
            return self.u16_at(PREFIX);
        }
        let mut low = Vec::new();
        let mut high = Vec::new();
        self.read_key(first, &mut low);
        self.read_key(slots.end - 1, &mut high);
        common_prefix_len(&low, &high)
    }

    /// Orders the key of a slot against another.
    pub fn compare_key(&self, slot: usize, key: &[u8]) -> Ordering {
        match strip_start(self.prefix(), key) {
            Ok(suffix) => self.compare_suffix(self.slot(slot), suffix),
            Err(order) => order,
        }
    }
}
