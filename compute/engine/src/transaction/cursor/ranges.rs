//! [`RangesCursor`]: the committed rows of many keys and short ranges, with one descent for all of them.
//!
//! Each level of the tree has a queue of the pages that are still to be read. An empty queue is filled from the one above, with about
//! a batch of pages. So ascending ranges read each page once, the missing pages of a level take one round trip, and the misses of
//! the CPU's caches overlap as well. Only the current leaf is pinned, and its values are not copied.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, PeekVisitor, RangeBatch};
use alluvium_storage::btree::{self, Depth, PageReader, TreeError};
use alluvium_storage::page::prefetch::prefetch;
use alluvium_storage::page::{EntryValue, Page};
use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;

use crate::cache::tree_reads::required;
use crate::cache::{CacheError, PageCache, ScanReader, SealedPage};
use crate::sync::striped::LocalArc;

/// The leaves that are prefetched together: first their headers, and one group later their entries. All headers fall into the same few
/// sets of the CPU's caches, so many more would evict each other.
const GROUP_LEAVES: usize = 4;
/// The number of ranges from which an inner page is prefetched whole.
const MANY_RANGES: usize = 16;
/// The bytes that are prefetched of a page, and of each value. The reader of a single key may need no more.
const HEAD_BYTES: usize = 128;

/// A page, and the positions of the ranges that may have keys below it.
struct Visit {
    page: PageNo,
    ranges: Range<usize>,
    /// The slots of the page's first range, once the leaf has been searched for it.
    slots: Option<Range<usize>>,
}

/// The queue of one level. It holds at most a batch and the children of one page.
#[derive(Default)]
struct Level {
    visits: VecDeque<Visit>,
    /// The number of leading queue entries whose pages have been loaded.
    loaded: usize,
}

/// A cursor over the committed rows of many keys and short ranges, with one descent for all of them.
pub(in crate::transaction) struct RangesCursor {
    reader: ScanReader,
    tree: TreeId,
    at: Lsn,
    ranges: Arc<RangeBatch>,
    is_started: bool,
    /// The levels below the root, from the leaves up.
    levels: Vec<Level>,
    /// The numbers of queued leaves whose headers, and whose entries, have been prefetched.
    prefetched: [usize; 2],
    leaf: Option<SealedPage>,
    /// The ranges of the leaf after the current one.
    later_ranges: Range<usize>,
    /// The slots of the current range after the current one.
    later_slots: Range<usize>,
    /// The ranges before this position need no further row.
    first_open: usize,
    slot: usize,
    key: Vec<u8>,
    /// The value, if it is in overflow pages.
    assembled: Option<Vec<u8>>,
}

impl RangesCursor {
    pub(in crate::transaction) fn new(
        cache: LocalArc<PageCache>,
        tree: TreeId,
        at: Lsn,
        ranges: Arc<RangeBatch>,
    ) -> Self {
        Self {
            reader: ScanReader::new(cache, at),
            tree,
            at,
            is_started: ranges.is_empty(),
            ranges,
            levels: Vec::new(),
            prefetched: [0; 2],
            leaf: None,
            later_ranges: 0..0,
            later_slots: 0..0,
            first_open: 0,
            slot: 0,
            key: Vec::new(),
            assembled: None,
        }
    }

    /// A page of the tree. `level` is `None` for the root.
    fn read(&self, number: PageNo, level: Option<usize>) -> Result<SealedPage, CacheError> {
        let page = self.reader.page_owned(number)?;
        let is_sound = page.is_slotted() && page.tree() == self.tree && (page.is_leaf() || page.slot_count() > 0);
        if is_sound && level.is_none_or(|level| level == usize::from(page.level())) {
            return Ok(page);
        }
        Err(TreeError::Damaged { tree: self.tree, page: number, reason: "page does not match its place" }.into())
    }

    fn start(&mut self) -> Result<(), CacheError> {
        let root = self.read(self.tree.0, None)?;
        let all = 0..self.ranges.len();
        self.levels.resize_with(root.level().into(), Level::default);
        match self.levels.last_mut() {
            Some(children) => queue_children(&root, &self.ranges, all, &mut children.visits),
            None => (self.leaf, self.later_ranges) = (Some(root), all),
        }
        Ok(())
    }

    /// Whether a level has another page. It is then at the front of its queue, and has been loaded.
    fn fill(&mut self, level: usize) -> Result<bool, CacheError> {
        let Some(Level { visits, loaded }) = self.levels.get(level) else { return Ok(false) };
        if *loaded > 0 {
            return Ok(true);
        }
        let batch = self.reader.cache().batch_pages();
        let is_empty = visits.is_empty();
        while is_empty && self.levels[level].visits.len() < batch && self.fill(level + 1)? {
            let Visit { page, ranges, .. } = self.pop(level + 1);
            let parent = self.read(page, Some(level + 1))?;
            queue_children(&parent, &self.ranges, ranges, &mut self.levels[level].visits);
        }
        let Level { visits, loaded } = &mut self.levels[level];
        let pages = || visits.iter().take(batch).map(|visit| visit.page);
        if !self.reader.cache().glance(pages().map(|page| (page, ())), self.at, |(), _| {}) {
            self.reader.load(&pages().collect::<Vec<_>>())?;
        }
        *loaded = visits.len().min(batch);
        Ok(*loaded > 0)
    }

    fn pop(&mut self, level: usize) -> Visit {
        self.levels[level].loaded -= 1;
        self.levels[level].visits.pop_front().expect("the level has been filled")
    }

    /// Goes on to the next leaf, if there is one.
    fn next_leaf(&mut self) -> Result<bool, CacheError> {
        self.leaf = None;
        while self.fill(0)? {
            if self.prefetched[1] <= GROUP_LEAVES {
                self.prefetch_leaves();
            }
            self.prefetched = self.prefetched.map(|count| count - 1);
            let Visit { page, ranges, slots } = self.pop(0);
            self.later_ranges = ranges.start.max(self.first_open)..ranges.end;
            if self.later_ranges.is_empty() {
                continue;
            }
            self.leaf = Some(self.read(page, Some(0))?);
            if let Some(slots) = slots.filter(|_| self.later_ranges == ranges) {
                self.later_slots = slots;
                self.later_ranges.start = ranges.start + 1;
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Prefetches the headers of three groups of leaves and the entries of two, as far as that has not been done.
    fn prefetch_leaves(&mut self) {
        let Self { reader, at, ranges, levels, prefetched, .. } = self;
        let cache = reader.cache();
        let visits = &mut levels[0].visits;
        let ends = [3, 2].map(|groups| visits.len().min(groups * GROUP_LEAVES));
        let [headers, entries] = std::mem::replace(prefetched, ends);
        let pages = visits.range(headers..ends[0]).map(|visit| (visit.page, ()));
        cache.glance(pages, *at, |(), page| prefetch(&page.bytes()[..HEAD_BYTES]));
        let (count, bytes) = if ranges.only_firsts { (1, usize::MAX) } else { (usize::MAX, HEAD_BYTES) };
        cache.glance(visits.range_mut(entries..ends[1]).map(|visit| (visit.page, visit)), *at, |visit, page| {
            for slots in visit.ranges.clone().filter(|_| page.is_leaf()).map(|range| slots_of(page, ranges.get(range)))
            {
                visit.slots.get_or_insert(slots.clone());
                for (value, _) in slots.take(count).map(|slot| page.raw_value(slot)) {
                    prefetch(&value[..value.len().min(bytes)]);
                }
            }
        });
    }

    /// Visits the first leaves of the queue, as far as they are in memory.
    fn peek_leaves(&self, count: usize, mut each: impl FnMut(&Visit, &Page)) {
        let visits = self.levels.first().into_iter().flat_map(|leaves| &leaves.visits).take(count);
        self.reader.cache().glance(visits.map(|visit| (visit.page, visit)), self.at, |visit, page| {
            if page.is_leaf() {
                each(visit, page);
            }
        });
    }

    /// Loads the overflow pages of the current value together with those of the next ones.
    #[cold]
    fn load_values(&self, leaf: &Page) -> Result<(), CacheError> {
        let mut keys = vec![self.key.clone()];
        let batch = self.reader.cache().batch_pages();
        let mut add = |leaf: &Page, slots: Range<usize>| {
            for slot in slots.filter(|slot| leaf.raw_value(*slot).1).take(batch.saturating_sub(keys.len())) {
                let mut key = Vec::new();
                leaf.read_key(slot, &mut key);
                keys.push(key);
            }
        };
        add(leaf, self.later_slots.clone());
        self.later_ranges.clone().for_each(|range| add(leaf, slots_of(leaf, self.ranges.get(range))));
        self.peek_leaves(self.levels.first().map_or(0, |leaves| leaves.loaded), |visit, leaf| {
            visit.ranges.clone().for_each(|range| add(leaf, slots_of(leaf, self.ranges.get(range))));
        });
        keys.sort_unstable();
        self.reader.cache().load_paths(&[(self.tree, keys.iter().map(Vec::as_slice).collect())], self.at, Depth::Values)
    }

    /// Prefetches the whole value that follows a row of a range, so that it arrives while that row is used.
    fn prefetch_next(&self, leaf: &Page) {
        let first = |leaf: &Page, mut slots: Range<usize>| {
            if let Some(slot) = slots.next() {
                prefetch(leaf.raw_value(slot).0);
            }
        };
        match (self.later_slots.is_empty(), self.later_ranges.clone().next()) {
            (false, _) => first(leaf, self.later_slots.clone()),
            (true, Some(range)) => first(leaf, slots_of(leaf, self.ranges.get(range))),
            (true, None) => self.peek_leaves(1, |visit, leaf| first(leaf, visit.slots.clone().unwrap_or_default())),
        }
    }

    fn step(&mut self) -> Result<bool, CacheError> {
        if !std::mem::replace(&mut self.is_started, true) {
            self.start()?;
        }
        while self.later_slots.is_empty() {
            if let Some((leaf, range)) = self.leaf.as_ref().zip(self.later_ranges.next()) {
                self.later_slots = slots_of(leaf, self.ranges.get(range));
            } else if !self.next_leaf()? {
                return Ok(false);
            }
        }
        let leaf = self.leaf.as_ref().expect("slots belong to a leaf");
        self.slot = self.later_slots.start;
        self.assembled = None;
        self.later_slots.start += 1;
        leaf.read_key(self.slot, &mut self.key);
        if let EntryValue::Overflow(reference) = leaf.value(self.slot) {
            if !self.reader.cache().glance(std::iter::once((reference.first, ())), self.at, |(), _| {}) {
                self.load_values(leaf)?;
            }
            btree::read_overflow(&self.reader, self.tree, reference, self.assembled.insert(Vec::new()))?;
        }
        if self.ranges.only_firsts {
            (self.later_slots, self.first_open) = (0..0, self.later_ranges.start);
        } else if self.ranges.get(self.later_ranges.start - 1).1.is_some() {
            self.prefetch_next(leaf);
        }
        Ok(true)
    }
}

/// Queues the children of an inner page that some ranges need.
fn queue_children(parent: &Page, ranges: &RangeBatch, positions: Range<usize>, visits: &mut VecDeque<Visit>) {
    if positions.len() >= MANY_RANGES {
        prefetch(parent.bytes());
    }
    for at in positions {
        let (first, last) = ranges.get(at);
        let from = parent.child_slot(first);
        for page in (from..=last.map_or(from, |last| parent.child_slot(last))).map(|slot| parent.child(slot)) {
            match visits.back_mut() {
                Some(visit) if visit.page == page && visit.ranges.end == at => visit.ranges.end += 1,
                _ => visits.push_back(Visit { page, ranges: at..at + 1, slots: None }),
            }
        }
    }
}

/// The slots of a leaf whose keys lie in a range.
fn slots_of(leaf: &Page, range: (&[u8], Option<&[u8]>)) -> Range<usize> {
    let (first, last) = range;
    let from = leaf.search(first);
    let to = last.map_or(from, |last| leaf.search(last));
    from.unwrap_or_else(|slot| slot)..to.map_or_else(|slot| slot, |slot| slot + 1)
}

impl Cursor for RangesCursor {
    fn advance(&mut self) -> Result<bool> {
        let outcome = self.step();
        if matches!(outcome, Ok(true)) {
            return Ok(true);
        }
        self.levels = Vec::new();
        self.leaf = None;
        self.later_slots = 0..0;
        required(self.reader.cache(), self.tree, self.at, outcome).map(|_| false)
    }

    fn key(&self) -> &[u8] {
        assert!(self.leaf.is_some(), "the cursor is not positioned on a row");
        &self.key
    }

    fn value(&self) -> &[u8] {
        let leaf = self.leaf.as_ref().expect("the cursor is on a row");
        self.assembled.as_deref().unwrap_or_else(|| leaf.raw_value(self.slot).0)
    }

    /// Only the rest of the current range is visited.
    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        let last = self.leaf.as_ref().and_then(|_| self.ranges.get(self.later_ranges.start - 1).1);
        let Some(last) = last.filter(|_| !self.ranges.only_firsts) else { return Ok(()) };
        let lower = Excluded(Bytes::copy_from_slice(&self.key));
        let upper = Included(Bytes::copy_from_slice(last));
        super::peek(
            self.reader.cache().clone(),
            self.tree,
            self.at,
            &KeyRange { lower, upper },
            Direction::Forward,
            visit,
        )
    }
}
