//! [`Scout`]: the read-ahead of a long scan, which runs through the inner pages in front of its cursor.
//!
//! The window grows with the number of leaves that the scan has read. A scan that stops early has therefore requested only a fixed
//! multiple of what it has used, and a long one soon has tens of MiB in flight. The page reader sets the limit, and no leaf beyond the
//! end of the scan's range is requested.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::cursor::last_slot;
use super::read::check_child;
use super::read_ahead::ReadAhead;
use super::{MAX_LEAVES_AHEAD, PageReader};
use crate::ids::{PageNo, TreeId};
use crate::page::Page;

/// The number of leaves in the window for each leaf that the scan has read.
pub(super) const GROWTH: usize = 3;
/// The number of missing leaves at which a large window is filled up. A small one is filled when a quarter is missing.
const REFILL_LEAVES: usize = 512;
/// The number of windows for which the parents of leaves are prefetched. They must arrive one round trip before their leaves are
/// requested, and the window grows in that time.
const PARENT_WINDOWS: usize = 8;
/// The most parents of leaves that are prefetched at a time.
const MAX_PARENTS_AHEAD: usize = 64;

/// The count of the long scans that share the memory of a cache.
#[derive(Debug, Default)]
pub struct LongScans(Arc<()>);

impl LongScans {
    /// Returns the number of cursors that are in a long scan, including those that are suspended.
    pub fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// A second position in a tree, on the last leaf that has been prefetched for a cursor.
#[derive(Debug)]
pub(super) struct Scout {
    tree: TreeId,
    forward: bool,
    /// The inner pages from the root down, each with the slot taken. It is empty once the scout has stopped.
    path: SmallVec<(PageNo, usize), 6>,
    /// The number of leaves that the cursor has read.
    passed: usize,
    /// The number of prefetched leaves beyond the cursor's leaf.
    ahead: usize,
    /// The largest window that the reader allows, in leaves.
    limit: usize,
    /// The reference by which [`LongScans`] counts this scan.
    _counted: Arc<()>,
}

/// Returns the slots of an inner page from `first` on, in the direction of a scan and up to its end.
fn slots_from(
    page: &Page,
    first: Option<usize>,
    forward: bool,
    end: &Bound<Bytes>,
) -> impl Iterator<Item = usize> + use<> {
    let last = last_slot(page, forward, end).unwrap_or(if forward { page.slot_count() - 1 } else { 0 });
    let slots = std::iter::successors(first, move |slot| after(*slot, forward));
    slots.take_while(move |slot| if forward { *slot <= last } else { *slot >= last })
}

fn after(slot: usize, forward: bool) -> Option<usize> {
    if forward { Some(slot + 1) } else { slot.checked_sub(1) }
}

impl Scout {
    /// Takes over from `read_ahead`, for a cursor that is about to read the leaf at the end of `path`. Returns `None` if the reader
    /// does not support long scans.
    pub(super) fn start<R: PageReader>(
        reader: &R,
        tree: TreeId,
        path: &[(PageNo, usize)],
        read_ahead: &ReadAhead,
        forward: bool,
        end: &Bound<Bytes>,
    ) -> Option<Box<Scout>> {
        let counted = reader.long_scans()?.0.clone();
        let ahead = read_ahead.asked();
        let mut path = SmallVec::from(path);
        let (_, slot): &mut (PageNo, usize) = path.last_mut()?;
        *slot = if forward { *slot + ahead } else { slot.checked_sub(ahead)? };
        let passed = read_ahead.passed();
        let scout = Scout { tree, forward, path, passed, ahead, limit: MAX_LEAVES_AHEAD, _counted: counted };
        scout.prefetch_parents(reader, MAX_LEAVES_AHEAD, end).ok()?;
        Some(Box::new(scout))
    }

    /// Records that the cursor moves to the adjacent leaf, and prefetches further leaves. Returns false if the scout is of no more
    /// use, because the cursor has turned around or has passed the place where the scout stopped.
    pub(super) fn pass<R: PageReader>(&mut self, reader: &R, forward: bool, end: &Bound<Bytes>) -> bool {
        if forward != self.forward {
            return false;
        }
        self.passed += 1;
        // The leaf that the cursor is about to read still counts as ahead.
        let wanted = (self.passed * GROWTH).max(MAX_LEAVES_AHEAD).min(self.limit);
        let missing = (wanted + 1).saturating_sub(self.ahead);
        if !self.path.is_empty() && missing > (wanted / 4).min(REFILL_LEAVES - 1) {
            let mut leaves = Vec::with_capacity(missing);
            let walked = self.walk(reader, missing, end, &mut leaves);
            self.ahead += leaves.len();
            self.limit = reader.prefetch_leaves(&leaves);
            if walked.and_then(|()| self.prefetch_parents(reader, wanted, end)).is_err() {
                // The scan may end before the unreadable page. Otherwise the cursor reports the error when it gets there.
                self.path.clear();
            }
        }
        self.ahead.checked_sub(1).inspect(|ahead| self.ahead = *ahead).is_some()
    }

    /// Moves on by up to `count` leaves, and appends their numbers to `leaves`. Only inner pages are read.
    fn walk<R: PageReader>(
        &mut self,
        reader: &R,
        count: usize,
        end: &Bound<Bytes>,
        leaves: &mut Vec<PageNo>,
    ) -> Result<(), R::Error> {
        let forward = self.forward;
        while leaves.len() < count
            && let Some((mut number, slot)) = self.path.pop()
        {
            let mut page = reader.page(number)?;
            let mut first = after(slot, forward);
            while page.level() > 1
                && let Some(slot) = slots_from(&page, first, forward, end).next()
            {
                self.path.push((number, slot));
                number = page.child(slot);
                let level = page.level();
                drop(page);
                page = reader.page(number)?;
                // The level must fall with each step, which bounds the descent also in a damaged tree.
                check_child(&page, self.tree, number, level)?;
                first = Some(if forward { 0 } else { page.slot_count() - 1 });
            }
            // A page without further slots stays off the path, so the walk goes on in its parent.
            let slots = slots_from(&page, first, forward, end).take(count - leaves.len());
            if let Some(slot) = slots.inspect(|slot| leaves.push(page.child(*slot))).last() {
                self.path.push((number, slot));
            }
        }
        Ok(())
    }

    /// Prefetches the inner pages that the scout will enter next, for a window of `wanted` leaves.
    fn prefetch_parents<R: PageReader>(&self, reader: &R, wanted: usize, end: &Bound<Bytes>) -> Result<(), R::Error> {
        let [.., (above, slot), (parent, _)] = self.path[..] else { return Ok(()) };
        let fanout = reader.page(parent)?.slot_count();
        let count = (wanted * PARENT_WINDOWS).div_ceil(fanout).min(MAX_PARENTS_AHEAD);
        let page = reader.page(above)?;
        let slots = slots_from(&page, after(slot, self.forward), self.forward, end);
        reader.prefetch(&mut slots.take(count).map(|slot| page.child(slot)));
        Ok(())
    }
}
