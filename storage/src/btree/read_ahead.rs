//! [`ReadAhead`]: leaves are asked for before they are needed.

use super::PageReader;
use crate::ids::PageNo;
use crate::page::Page;

/// Leaves prefetched at the start of a scan. Few, because a scan that stops early would have fetched the others for nothing.
const FIRST_LEAVES: usize = 16;
/// Leaves prefetched by a long scan: the more are on their way, the shorter is the wait for each. A
/// [`PageReader::prefetch`] that takes fewer at a time leaves the others to be waited for.
pub const MAX_LEAVES_AHEAD: usize = 128;
/// Leaves that lie no further apart than this are worth fetching with all between them: together, a page costs less than a
/// tenth of what it takes to wait for one alone.
const NEAR_LEAVES: usize = 8;

/// Read-ahead state of a scan that moves from leaf to leaf in one direction and may skip some.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The parent of the last leaf, how many leaves it has beyond that one, and the direction.
    last: Option<(PageNo, usize, bool)>,
    /// Leaves that have followed each other closely, the last included.
    passed: usize,
    /// Leaves of that parent beyond the last one that have been asked for.
    asked: usize,
}

impl ReadAhead {
    /// Whether the scan has passed so many leaves that it will probably go on.
    pub(super) fn is_long(&self) -> bool {
        self.passed >= FIRST_LEAVES
    }

    /// The leaf in `slot` of its parent is next: asks for those beyond it. `last` is the slot in which the scan ends, if that is known.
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
