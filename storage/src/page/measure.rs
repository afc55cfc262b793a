//! Space calculations for slotted pages.

use std::cmp::Ordering;

use super::compare::{common_prefix_len, strip_start};
use super::slotted::{ENTRY_HEADER_BYTES, HEAD_BYTES, SLOT_BYTES};
use super::{BODY_BYTES, PREFIX, Page};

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
    /// Bytes, slot included, that an entry of this page takes.
    pub fn entry_bytes(&self, slot: usize) -> usize {
        SLOT_BYTES + self.entry_len(self.slot(slot))
    }

    /// Bytes that an entry with a key of `key_len` (prefix included) would take in this page.
    pub fn new_entry_bytes(&self, key_len: usize, value_len: usize) -> usize {
        let suffix_len = key_len.saturating_sub(self.u16_at(PREFIX));
        SLOT_BYTES + ENTRY_HEADER_BYTES + suffix_len.saturating_sub(HEAD_BYTES) + value_len
    }

    /// Bytes of the body that the present entries would take under another prefix.
    pub fn size_with_prefix(&self, prefix_len: usize) -> usize {
        let first = self.first_key_slot();
        let present = self.u16_at(PREFIX);
        let entry = |number: usize| {
            let slot = self.slot(number);
            let key_len = if number < first { 0 } else { present + slot.suffix_len };
            let tail = key_len.saturating_sub(prefix_len).saturating_sub(HEAD_BYTES);
            SLOT_BYTES + self.entry_len(slot) - slot.tail_len() + tail
        };
        prefix_len.next_multiple_of(SLOT_BYTES) + (0..self.slot_count()).map(entry).sum::<usize>()
    }

    /// Whether a new entry fits.
    pub fn fit(&self, key: &[u8], value_len: usize) -> Fit {
        let shared = common_prefix_len(self.prefix(), key);
        if shared == self.u16_at(PREFIX) {
            let fits = self.new_entry_bytes(key.len(), value_len) <= self.free_bytes();
            return if fits { Fit::Yes } else { Fit::No };
        }
        let tail = (key.len() - shared).saturating_sub(HEAD_BYTES);
        let new = SLOT_BYTES + ENTRY_HEADER_BYTES + tail + value_len;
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
