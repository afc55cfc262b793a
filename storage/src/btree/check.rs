//! The structural check of one tree.
//!
//! [`visit_tree`] holds a path of pages and nothing else, however large the tree; what it finds goes to a
//! [`TreeVisitor`]. [`check_tree`] collects everything, for tests.

use super::read::{check_child, check_overflow, check_root};
use super::{PageReader, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, FLAG_OVERFLOW, HEAD_FANOUT, OverflowRef, Page, overflow_pages};

/// The number of leaves that are prefetched ahead of the leaf being checked.
const AHEAD: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeSummary {
    /// Pages between the root and a row, both ends counted.
    pub height: u32,
    pub rows: u64,
    /// Leaves.
    pub leaf_pages: u64,
    /// Inner pages.
    pub internal_pages: u64,
    /// Pages of values out of line.
    pub overflow_pages: u64,
    /// The bytes used in all leaves. Together with the number of leaves, this gives the fill factor.
    pub leaf_used_bytes: u64,
}

/// The callbacks of [`visit_tree`]. An error returned by a callback ends the traversal.
pub trait TreeVisitor<E> {
    /// Called for each page of the tree. Returns false if the page was already visited.
    fn reach(&mut self, page: PageNo) -> bool;
    /// Reports a problem with a page.
    fn problem(&mut self, page: PageNo, reason: &'static str) -> Result<(), E>;
    /// Handles a page that cannot be read. The visitor records a problem if the page is corrupt, or returns an error to
    /// end the traversal.
    fn unreadable(&mut self, page: PageNo, error: E) -> Result<(), E>;
    /// Lets the visitor end the traversal by returning an error. Called before each page is read.
    fn poll(&mut self) -> Result<(), E> {
        Ok(())
    }
}

/// Reads and checks a whole tree. Each page must be reached once, belong to the tree and have the right level. Its keys
/// must be in order and within the bounds set by its parent. Every large value must be complete. The subtree below an
/// invalid page is skipped.
pub fn visit_tree<R: PageReader>(
    reader: &R,
    tree: TreeId,
    visitor: &mut dyn TreeVisitor<R::Error>,
) -> Result<TreeSummary, R::Error> {
    visit_from_root(reader, tree, visitor, false)
}

/// Checks a dropped tree like [`visit_tree`], but reads only the pages that [`reclaim_step`](super::reclaim_step) needs to free it.
/// The other pages are only reached, because they [may be of any kind](crate::bulk::Discarded).
pub fn visit_dropped_tree<R: PageReader>(
    reader: &R,
    tree: TreeId,
    visitor: &mut dyn TreeVisitor<R::Error>,
) -> Result<TreeSummary, R::Error> {
    visit_from_root(reader, tree, visitor, true)
}

fn visit_from_root<R: PageReader>(
    reader: &R,
    tree: TreeId,
    visitor: &mut dyn TreeVisitor<R::Error>,
    is_dropped: bool,
) -> Result<TreeSummary, R::Error> {
    let summary = TreeSummary::default();
    let mut visit = Visit { reader, tree, visitor, summary, overflow_seen: false, reads_leaves: true };
    let Some(root) = visit.open(tree.0)? else { return Ok(visit.summary) };
    visit.reads_leaves = !is_dropped || root.flags() & FLAG_OVERFLOW != 0;
    match check_root(&root, tree) {
        Ok(()) => visit.page(tree.0, &root, None, None)?,
        Err(problem) => visit.report(tree.0, &problem)?,
    }
    visit.summary.height = u32::from(root.level()) + 1;
    if visit.overflow_seen && root.flags() & FLAG_OVERFLOW == 0 {
        visit.visitor.problem(tree.0, "root lacks the flag for out-of-line values")?;
    }
    Ok(visit.summary)
}

struct Visit<'r, R: PageReader> {
    reader: &'r R,
    tree: TreeId,
    visitor: &'r mut dyn TreeVisitor<R::Error>,
    summary: TreeSummary,
    overflow_seen: bool,
    reads_leaves: bool,
}

impl<'r, R: PageReader> Visit<'r, R> {
    /// A page, unless it was reached before or cannot be read.
    fn open(&mut self, number: PageNo) -> Result<Option<R::Ref<'r>>, R::Error> {
        if !self.reach(number)? {
            return Ok(None);
        }
        match self.reader.page(number) {
            Ok(page) => Ok(Some(page)),
            Err(error) => self.visitor.unreadable(number, error).map(|()| None),
        }
    }

    /// Counts a use of a page. Returns false if that use is invalid.
    fn reach(&mut self, number: PageNo) -> Result<bool, R::Error> {
        self.visitor.poll()?;
        let is_first = self.visitor.reach(number);
        if !is_first {
            self.visitor.problem(number, "page is referenced twice, or does not belong to the tree")?;
        }
        Ok(is_first)
    }

    fn report(&mut self, number: PageNo, problem: &TreeError) -> Result<(), R::Error> {
        let reason = match problem {
            TreeError::Damaged { reason, .. } => reason,
            _ => "page does not match its parent's downlink",
        };
        self.visitor.problem(number, reason)
    }

    /// Checks a page and everything below it. Keys must lie in `low..high`.
    fn page(&mut self, number: PageNo, page: &Page, low: Option<&[u8]>, high: Option<&[u8]>) -> Result<(), R::Error> {
        if page.check().is_err() {
            return self.visitor.problem(number, "invalid page structure");
        }
        let mut key = Vec::new();
        for slot in [page.first_key_slot(), page.slot_count().wrapping_sub(1)] {
            if slot < page.slot_count() && slot >= page.first_key_slot() {
                page.read_key(slot, &mut key);
                if low.is_some_and(|low| key.as_slice() < low) || high.is_some_and(|high| key.as_slice() >= high) {
                    self.visitor.problem(number, "keys are outside the parent's bounds")?;
                }
            }
        }
        if !page.is_leaf() {
            self.summary.internal_pages += 1;
            return self.children(page, low, high);
        }
        self.summary.leaf_pages += 1;
        self.summary.rows += page.slot_count() as u64;
        self.summary.leaf_used_bytes += page.used_bytes() as u64;
        if page.slot_count() == 0 && number != self.tree.0 {
            self.visitor.problem(number, "empty leaf")?;
        }
        for slot in 0..page.slot_count() {
            if let EntryValue::Overflow(reference) = page.value(slot) {
                self.overflow_seen = true;
                self.overflow(reference)?;
            }
        }
        Ok(())
    }

    fn children(&mut self, page: &Page, low: Option<&[u8]>, high: Option<&[u8]>) -> Result<(), R::Error> {
        if page.level() == 1 && !self.reads_leaves {
            return (0..page.slot_count()).try_for_each(|slot| self.reach(page.child(slot)).map(drop));
        }
        let mut left = low.map(<[u8]>::to_vec);
        let mut right = Vec::new();
        for slot in 0..page.slot_count() {
            let last = slot + 1 == page.slot_count();
            if !last {
                page.read_key(slot + 1, &mut right);
            }
            if page.level() == 1 && slot % AHEAD == 0 {
                let ahead = slot..(slot + AHEAD).min(page.slot_count());
                self.reader.prefetch(&mut ahead.map(|slot| page.child(slot)));
            }
            let number = page.child(slot);
            if let Some(child) = self.open(number)? {
                match check_child(&child, self.tree, number, page.level()) {
                    Ok(()) => self.page(number, &child, left.as_deref(), if last { high } else { Some(&right) })?,
                    Err(problem) => self.report(number, &problem)?,
                }
            }
            left = Some(right.clone());
        }
        Ok(())
    }

    /// Reads one overflow page of a value. Returns the length of its data, the pages that it lists, and the next head
    /// page.
    fn piece(&mut self, number: PageNo) -> Result<Option<Piece>, R::Error> {
        let Some(page) = self.open(number)? else { return Ok(None) };
        if check_overflow(&page, self.tree, number).is_err() || page.check().is_err() {
            self.visitor.problem(number, "not an overflow page")?;
            return Ok(None);
        }
        self.summary.overflow_pages += 1;
        let bytes = page.overflow_data().len() as u64;
        let next = page.overflow_next();
        Ok(Some(Piece { bytes, named: page.overflow_pages().collect(), next }))
    }

    fn overflow(&mut self, reference: OverflowRef) -> Result<(), R::Error> {
        let length = usize::try_from(reference.length_bytes).unwrap_or(usize::MAX);
        if length > super::MAX_VALUE_BYTES {
            return self.visitor.problem(reference.first, "value exceeds the maximum length");
        }
        let most = overflow_pages(length);
        let mut bytes = 0;
        let mut pages = 0;
        let mut head = Some(reference.first);
        // Every page is opened once only, so a chain that runs in a circle ends.
        while let Some(number) = head.take() {
            let Some(piece) = self.piece(number)? else { return Ok(()) };
            bytes += piece.bytes;
            pages += 1;
            for numbers in piece.named.chunks(AHEAD) {
                self.reader.prefetch(&mut numbers.iter().copied());
                for number in numbers {
                    let Some(named) = self.piece(*number)? else { return Ok(()) };
                    bytes += named.bytes;
                    pages += 1;
                }
            }
            head = piece.next;
        }
        if bytes != reference.length_bytes || pages != most {
            self.visitor.problem(reference.first, "value length does not match its leaf entry")?;
        }
        Ok(())
    }
}

/// One overflow page of a value that is stored out of line.
struct Piece {
    bytes: u64,
    /// The pages that this overflow page lists, at most [`HEAD_FANOUT`].
    named: Vec<PageNo>,
    next: Option<PageNo>,
}

const _: () = assert!(HEAD_FANOUT <= 1024, "an overflow page must list few pages");

/// The pages of a tree, and its problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeReport {
    /// The size statistics of the tree.
    pub summary: TreeSummary,
    /// Every page reached, in no order.
    pub pages: Vec<PageNo>,
    /// The problems found. Empty for an intact tree.
    pub problems: Vec<TreeError>,
}

impl std::ops::Deref for TreeReport {
    type Target = TreeSummary;

    fn deref(&self) -> &TreeSummary {
        &self.summary
    }
}

struct Collect {
    tree: TreeId,
    seen: super::PageSet,
    report: TreeReport,
}

impl<E> TreeVisitor<E> for Collect {
    fn reach(&mut self, page: PageNo) -> bool {
        self.report.pages.push(page);
        self.seen.insert(page)
    }

    fn problem(&mut self, page: PageNo, reason: &'static str) -> Result<(), E> {
        self.report.problems.push(TreeError::Damaged { tree: self.tree, page, reason });
        Ok(())
    }

    fn unreadable(&mut self, _: PageNo, error: E) -> Result<(), E> {
        Err(error)
    }
}

/// Runs [`visit_tree`] and collects all pages and problems in memory. Intended for small trees.
pub fn check_tree<R: PageReader>(reader: &R, tree: TreeId) -> Result<TreeReport, R::Error> {
    let mut collect = Collect { tree, seen: super::PageSet::default(), report: TreeReport::default() };
    collect.report.summary = visit_tree(reader, tree, &mut collect)?;
    Ok(collect.report)
}
