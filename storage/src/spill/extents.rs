//! [`Extents`]: best-fit allocation of ranges of a file, with coalescing of free neighbours.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The used and free ranges of a file. Its memory grows with the number of gaps, and not with the size of the file.
#[derive(Debug, Default)]
pub(super) struct Extents {
    /// The end of the last range in use.
    end: u64,
    /// The length of each gap, by its offset. No two gaps are adjacent, and none reaches `end`.
    by_offset: BTreeMap<u64, u64>,
    /// The same gaps, as pairs of length and offset.
    by_length: BTreeSet<(u64, u64)>,
}

impl Extents {
    /// Returns the offset of `length` unused bytes, or `None` if they would end beyond `limit`.
    pub(super) fn allocate(&mut self, length: u64, limit: u64) -> Option<u64> {
        if let Some(&(gap, offset)) = self.by_length.range((length, 0)..).next() {
            self.remove_gap(offset, gap);
            if gap > length {
                self.add_gap(offset + length, gap - length);
            }
            return Some(offset);
        }
        let end = self.end.checked_add(length).filter(|end| *end <= limit)?;
        Some(std::mem::replace(&mut self.end, end))
    }

    /// Frees an allocated range. Returns the whole free range around it, which ends at `u64::MAX` if nothing follows.
    pub(super) fn free(&mut self, mut range: Range<u64>) -> Range<u64> {
        assert!(range.end <= self.end, "{range:?} was not allocated from a file of {} bytes", self.end);
        if let Some((&offset, &gap)) = self.by_offset.range(..range.end).next_back() {
            assert!(offset + gap <= range.start, "{range:?} is freed twice");
            if offset + gap == range.start {
                self.remove_gap(offset, gap);
                range.start = offset;
            }
        }
        if range.end == self.end {
            self.end = range.start;
            return range.start..u64::MAX;
        }
        if let Some(&gap) = self.by_offset.get(&range.end) {
            self.remove_gap(range.end, gap);
            range.end += gap;
        }
        self.add_gap(range.start, range.end - range.start);
        range
    }

    fn add_gap(&mut self, offset: u64, length: u64) {
        self.by_offset.insert(offset, length);
        self.by_length.insert((length, offset));
    }

    fn remove_gap(&mut self, offset: u64, length: u64) {
        self.by_offset.remove(&offset);
        self.by_length.remove(&(length, offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terabyte_is_filled_reused_and_given_back_with_few_gaps() {
        const LIMIT: u64 = 1 << 40;
        let length_of = |number: usize| (1 + number as u64 * 7 % 8) << 20;
        let mut extents = Extents::default();
        let mut used = Vec::new();
        while let Some(offset) = extents.allocate(length_of(used.len()), LIMIT) {
            used.push(offset..offset + length_of(used.len()));
        }
        assert!(extents.end > LIMIT - (8 << 20) && extents.by_offset.is_empty());
        for number in (0..used.len()).step_by(3) {
            extents.free(used[number].clone());
            let offset = extents.allocate(length_of(number), LIMIT).expect("the freed range fits");
            used[number] = offset..offset + length_of(number);
        }
        assert!(used.is_sorted_by(|one, next| one.end <= next.start));
        for parity in [1, 0] {
            for range in used.iter().skip(parity).step_by(2) {
                extents.free(range.clone());
            }
        }
        assert_eq!((extents.end, extents.by_offset.len(), extents.by_length.len()), (0, 0, 0));
    }
}
