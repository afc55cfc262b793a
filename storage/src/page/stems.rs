//! Stems: bytes that several adjacent keys of a page have after the page's prefix, and that are stored once.
//!
//! In an index, a stem is typically an indexed value, and its entries are the list of row keys for that value. In a table
//! with a composite key, it is the leading columns and the equal high bytes of the next column, so that the heads in the slots
//! are bytes that differ. A page knows nothing about columns, and redo records and readers know nothing about stems.
//!
//! ```text
//!  after the prefix   for each stem, the total length of the stems up to its end u16 · the bytes of all stems
//! ```
//!
//! - The stems ascend. No stem is empty, or is the beginning of another stem.
//! - Every key that begins with a stem is stored without it. Its *rank* is `2 × n + 1` for stem `n`.
//! - Any other key has the rank `2 × n`, where `n` stems are below it. So ranks ascend with the keys.
//! - Every stem has a key. It is erased with its last key, so that a deleted value leaves the page.
//!
//! Stems are made only when a whole page is written (module `stem_plan`).

use std::cmp::Ordering;

use super::compare::strip_start;
use super::slot::{LENGTH_BYTES, MAX_RANK, SLOT_BYTES, Slot};
use super::{BODY_BYTES, PREFIX, PREFIX_START, Page, SLOTS_START, STEMS};

/// The greatest number of stems in a page.
pub(super) const MAX_STEMS: usize = MAX_RANK / 2;

const _: () = assert!(BODY_BYTES / (2 * SLOT_BYTES) <= MAX_STEMS, "a new stem has at least two keys");

/// A key in the form in which a page stores it.
#[derive(Clone, Copy)]
pub(super) struct RankedKey<'k> {
    pub rank: usize,
    /// The bytes after the page's prefix and the key's stem.
    pub rest: &'k [u8],
}

impl Page {
    #[inline]
    pub(super) fn stem_count(&self) -> usize {
        self.u16_at(STEMS)
    }

    /// The offset of the array of the stems' ends.
    #[inline]
    fn stem_ends_start(&self) -> usize {
        PREFIX_START + self.u16_at(PREFIX)
    }

    /// The offset of a stem. The stem after the last would begin where the slots do.
    #[inline]
    pub(super) fn stem_start(&self, number: usize) -> usize {
        let ends = self.stem_ends_start();
        let before = if number == 0 { 0 } else { self.u16_at(ends + LENGTH_BYTES * (number - 1)) };
        ends + LENGTH_BYTES * self.stem_count() + before
    }

    #[inline(always)]
    pub(super) fn stem(&self, number: usize) -> &[u8] {
        &self.bytes()[self.stem_start(number)..self.stem_start(number + 1)]
    }

    /// The stem of the keys of a rank, if they have one.
    #[inline]
    pub(super) fn stem_of(&self, rank: usize) -> Option<&[u8]> {
        (rank % 2 == 1).then(|| self.stem(rank / 2))
    }

    /// Finds the place of a key among the stems. `suffix` is the key without the page's prefix.
    #[inline(always)]
    pub(super) fn rank_key<'k>(&self, suffix: &'k [u8]) -> RankedKey<'k> {
        let mut low = 0;
        let mut high = self.stem_count();
        while low < high {
            let middle = (low + high) / 2;
            match strip_start(self.stem(middle), suffix) {
                Ok(rest) => return RankedKey { rank: 2 * middle + 1, rest },
                Err(Ordering::Less) => low = middle + 1,
                Err(_) => high = middle,
            }
        }
        RankedKey { rank: 2 * low, rest: suffix }
    }

    /// Writes the stems of a page that has no entries yet.
    pub(super) fn put_stems<'s>(&mut self, stems: impl ExactSizeIterator<Item = &'s [u8]>) {
        assert!(self.slot_count() == 0 && stems.len() <= MAX_STEMS, "{} stems for {self:?}", stems.len());
        self.put_u16(STEMS, stems.len());
        let start = self.stem_start(0);
        let mut total = 0;
        for (number, stem) in stems.enumerate() {
            self.bytes_mut()[start + total..][..stem.len()].copy_from_slice(stem);
            total += stem.len();
            self.put_u16(self.stem_ends_start() + LENGTH_BYTES * number, total);
        }
        self.put_u16(SLOTS_START, start + total);
    }

    /// Erases the stems that have no key left after the keys directly before `slot` were removed.
    pub(super) fn erase_stems_before(&mut self, slot: usize) {
        let count = self.stem_count();
        let first = if slot == 0 { 0 } else { self.slot(slot - 1).rank.div_ceil(2) };
        let end = if slot == self.slot_count() { count } else { self.slot(slot).rank / 2 };
        if first >= end {
            return;
        }
        let erased = end - first;
        let kept = self.stem_start(0)..self.stem_start(first);
        let following = self.stem_start(end)..self.slots_end();
        let erased_len = following.start - kept.end;
        let ends = self.stem_ends_start();
        for number in end..count {
            let total = self.u16_at(ends + LENGTH_BYTES * number);
            self.put_u16(ends + LENGTH_BYTES * (number - erased), total - erased_len);
        }
        let freed = LENGTH_BYTES * erased + erased_len;
        let bytes = self.bytes_mut();
        bytes.copy_within(kept.clone(), kept.start - LENGTH_BYTES * erased);
        bytes.copy_within(following.clone(), following.start - freed);
        bytes[following.end - freed..following.end].fill(0);
        self.put_u16(STEMS, count - erased);
        self.put_u16(SLOTS_START, self.slots_start() - freed);
        for number in slot..self.slot_count() {
            let old = self.slot(number);
            self.put_slot(number, Slot { rank: old.rank - 2 * erased, ..old });
        }
    }
}
