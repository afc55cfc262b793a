//! Tests of the read-ahead of long scans.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

use super::scout::GROWTH;
use super::tests::write;
use super::{Cursor, LongScans, MAX_LEAVES_AHEAD, PageReader, TreeError, leaves};
use crate::ids::{PageNo, TreeId};
use crate::page::Page;
use crate::testing::MemoryPages;

const ROWS: usize = 12_000;
const LIMIT: usize = 1_000;

/// A reader that records which leaves are prefetched and read.
struct Recorder<'a> {
    pages: &'a MemoryPages,
    scans: LongScans,
    asked: RefCell<BTreeSet<PageNo>>,
    read: RefCell<BTreeSet<PageNo>>,
    /// The number of leaves that were read without having been prefetched.
    waited: Cell<usize>,
    /// The most leaves that were prefetched and not yet read.
    most_ahead: Cell<usize>,
    unreadable: Option<PageNo>,
}

impl PageReader for Recorder<'_> {
    type Error = TreeError;
    type Ref<'a>
        = &'a Page
    where
        Self: 'a;
    type Owned = Box<Page>;

    fn page(&self, page: PageNo) -> Result<&Page, TreeError> {
        if self.unreadable == Some(page) { Err(TreeError::NotResident { page }) } else { self.pages.page(page) }
    }

    fn page_owned(&self, page: PageNo) -> Result<Box<Page>, TreeError> {
        self.read.borrow_mut().insert(page);
        self.waited.set(self.waited.get() + usize::from(!self.asked.borrow_mut().remove(&page)));
        self.most_ahead.set(self.most_ahead.get().max(self.asked.borrow().len()));
        self.pages.page_owned(page)
    }

    fn prefetch(&self, pages: &mut dyn Iterator<Item = PageNo>) {
        for page in pages.filter(|page| self.pages.page(*page).unwrap().is_leaf()) {
            assert!(!self.read.borrow().contains(&page), "page {page} has been read");
            assert!(self.asked.borrow_mut().insert(page), "page {page} is prefetched twice");
        }
    }

    fn long_scans(&self) -> Option<&LongScans> {
        Some(&self.scans)
    }

    fn prefetch_leaves(&self, leaves: &[PageNo]) -> usize {
        self.prefetch(&mut leaves.iter().copied());
        LIMIT
    }
}

fn recorder(pages: &MemoryPages) -> Recorder<'_> {
    Recorder {
        pages,
        scans: LongScans::default(),
        asked: RefCell::default(),
        read: RefCell::default(),
        waited: Cell::default(),
        most_ahead: Cell::default(),
        unreadable: None,
    }
}

/// The keys of 64 rows share a long prefix that other keys lack, so inner pages have few children.
fn key(number: usize) -> Bytes {
    [&(number / 64).to_be_bytes()[..], &[7; 1_000], &number.to_be_bytes()].concat().into()
}

fn table() -> (MemoryPages, TreeId) {
    let mut pages = MemoryPages::new();
    let tree = pages.create_tree().unwrap();
    for first in (0..ROWS).step_by(200) {
        write(
            &mut pages,
            tree,
            &(first..first + 200).map(|number| (key(number).to_vec(), Some(vec![1; 1_200]))).collect(),
        );
    }
    assert!(pages.page(tree.0).unwrap().level() >= 2, "the leaves must have several parents");
    (pages, tree)
}

/// Reads the rows from `from` to `to` in either direction.
fn scan(reader: &Recorder<'_>, tree: TreeId, from: usize, to: usize, end: &Bound<Bytes>) -> Result<(), TreeError> {
    let mut cursor = Cursor::new(reader, tree);
    assert!(cursor.seek_at_or_above(&key(from))?);
    for step in 1..=from.abs_diff(to) {
        assert!(if from < to { cursor.next_row_until(end)? } else { cursor.previous_row_until(end)? });
        assert_eq!(cursor.key(), key(if from < to { from + step } else { from - step }));
    }
    Ok(())
}

#[test]
fn the_window_grows_across_inner_pages_and_ends_with_the_range() {
    let (pages, tree) = table();
    for (from, to) in [(0, ROWS - 1), (ROWS - 1, 0), (777, 9_000), (9_000, 777)] {
        let reader = recorder(&pages);
        scan(&reader, tree, from, to, &Bound::Included(key(to))).unwrap();
        assert_eq!(reader.asked.take(), BTreeSet::new(), "{from} to {to}: leaves beyond the end");
        assert!(reader.waited.get() <= 4, "{from} to {to}: {} leaves were waited for", reader.waited.get());
        let most = reader.most_ahead.get();
        assert!((LIMIT * 3 / 4..=LIMIT).contains(&most), "{from} to {to}: {most} leaves ahead");
    }
}

#[test]
fn a_scan_that_stops_early_wastes_a_bounded_multiple() {
    let (pages, tree) = table();
    for rows in [1, 100, 300, 1_000] {
        let reader = recorder(&pages);
        scan(&reader, tree, 0, rows, &Bound::Unbounded).unwrap();
        let read = reader.read.borrow().len();
        let wasted = reader.asked.borrow().len();
        assert!(wasted <= (GROWTH * read).max(MAX_LEAVES_AHEAD), "{wasted} leaves beyond {read}");
    }
}

#[test]
fn an_unreadable_inner_page_fails_only_the_scan_that_reaches_it() {
    let (pages, tree) = table();
    let mut unreadable = tree.0;
    while let Some(page) = Some(pages.page(unreadable).unwrap()).filter(|page| page.level() > 1) {
        unreadable = page.child(page.child_slot(&key(6_000)));
    }
    let reader = Recorder { unreadable: Some(unreadable), ..recorder(&pages) };
    assert_eq!(scan(&reader, tree, 0, 5_000, &Bound::Unbounded), Ok(()));
    let reader = Recorder { unreadable: Some(unreadable), ..recorder(&pages) };
    assert_eq!(scan(&reader, tree, 0, 7_000, &Bound::Unbounded), Err(TreeError::NotResident { page: unreadable }));
}

#[test]
fn a_scan_counts_as_long_until_it_turns_around() {
    let (pages, tree) = table();
    let mut count = 0;
    let mut add = |_, _: &[u8]| {
        count += 1;
        std::ops::ControlFlow::Continue(())
    };
    leaves(&pages, tree, &[], &mut add).unwrap();
    let reader = recorder(&pages);
    let mut cursor = Cursor::new(&reader, tree);
    cursor.seek_first().unwrap();
    assert_eq!(reader.scans.count(), 0);
    (0..ROWS / count * 100).for_each(|_| assert!(cursor.next_row().unwrap()));
    assert_eq!(reader.scans.count(), 1);
    reader.read.take();
    (0..ROWS / count * 4).for_each(|_| assert!(cursor.previous_row().unwrap()));
    assert_eq!(reader.scans.count(), 0);
}
