//! [`ReadAhead`]: leaves are asked for before they are needed.

use super::PageReader;
use crate::ids::PageNo;
use crate::page::Page;

/// Leaves prefetched at the start of a scan. Few, because a scan that stops early would have fetched the others for nothing.
const FIRST_LEAVES: usize = 16;
/// The number of leaves that a long scan prefetches. More requests in flight shorten the wait for each leaf. If
/// [`PageReader::prefetch`] accepts fewer at a time, the scan must wait for the rest.
pub const MAX_LEAVES_AHEAD: usize = 128;
/// The maximum distance between two leaves at which the leaves between them are worth fetching too. A page in a batched
/// fetch costs less than a tenth of a page fetched alone.
const NEAR_LEAVES: usize = 8;

/// Read-ahead state of a scan that moves from leaf to leaf in one direction and may skip some.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The parent of the last leaf, how many leaves it has beyond that one, and the direction.
    last: Option<(PageNo, usize, bool)>,
    /// The number of leaves visited in close succession, including the last leaf.
    passed: usize,
    /// The number of leaves that have been prefetched beyond the last leaf, under the same parent.
    asked: usize,
}

impl ReadAhead {
    /// Whether the scan has passed so many leaves that it will probably go on.
    pub(super) fn is_long(&self) -> bool {
        self.passed >= FIRST_LEAVES
    }

    /// Returns the number of leaves that the scan has passed in close succession.
    pub(super) fn passed(&self) -> usize {
        self.passed
    }

    /// Returns the number of leaves that have been prefetched beyond the last leaf, under the same parent.
    pub(super) fn asked(&self) -> usize {
        self.asked
    }

    /// Records that the leaf in `slot` of `parent` is read next, and prefetches the leaves beyond it. `last` is the
    /// slot in which the scan ends, if known.
    pub(super) fn pass<R: PageReader>(
        &mut self,
        reader: &R,
        number: PageNo,
        parent: &Page,
        slot: usize,
        forward: bool,
        last: Option<usize>,
    ) {
        let beyond = if forward { parent.slot_count() - 1 - slot } else { slot };
        let distance = match self.last.replace((number, beyond, forward)) {
            None => 0,
            Some((.., direction)) if direction != forward => usize::MAX,
            Some((last, left, _)) if last == number => left.abs_diff(beyond),
            Some((_, left, _)) => left + parent.slot_count() - beyond,
        };
        self.asked = self.asked.saturating_sub(distance);
        self.passed = if distance <= NEAR_LEAVES { self.passed + 1 } else { 1 };
        let wanted = match self.passed {
            0..2 if last.is_none() => return,
            passed if passed < FIRST_LEAVES => FIRST_LEAVES,
            _ => MAX_LEAVES_AHEAD,
        };
        let beyond = last.map_or(beyond, |last| last.abs_diff(slot));
        // A quarter of them at a time.
        if self.asked > wanted - wanted / 4 || self.asked >= beyond {
            return;
        }
        let ahead = self.asked + 1..wanted.min(beyond) + 1;
        self.asked = wanted.min(beyond);
        reader.prefetch(&mut ahead.map(|far| parent.child(if forward { slot + far } else { slot - far })));
    }
}
