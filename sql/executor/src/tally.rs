//! [`Tally`]: the reads and writes of one execution, by table and index. They are added to the session's when it ends.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{AccessPath, Counter, Counters, Pages};
use alluvium_catalog::{Index, Table};
use hashbrown::HashMap;

/// The maximum number of additional access paths that are found by linear search.
const MAX_LISTED: usize = 8;

/// Returns the access path under which statistics are counted for a secondary index, or for the primary key if `index`
/// is `None`.
#[inline]
pub(crate) fn index_path(table: &Table, index: Option<&Index>) -> AccessPath {
    let primary = || table.primary_key.as_ref().map_or(0, |key| key.oid);
    AccessPath { table: table.oid, index: index.map_or_else(primary, |index| table.shown_oid(index)) }
}

/// The read and write counters of one execution, by table and index. They are added to the session's counters when the
/// execution ends.
#[derive(Default)]
pub(crate) struct Tally {
    /// The session that receives the counts, or `None` for expressions that read only their row.
    session: Option<Arc<Interrupt>>,
    /// The first access path that was counted, whose counters need no allocation. Its table is 0 until a path is
    /// counted.
    first_path: Cell<AccessPath>,
    first: RefCell<Counters>,
    others: RefCell<Option<Box<Others>>>,
}

#[derive(Default)]
struct Others {
    paths: Vec<(AccessPath, Counters)>,
    /// The position of the most recently used access path.
    last: usize,
    /// The positions of the access paths beyond the first [`MAX_LISTED`].
    places: HashMap<AccessPath, usize>,
}

impl Others {
    fn of(&mut self, path: AccessPath) -> &mut Counters {
        if self.paths.get(self.last).is_none_or(|(last, _)| *last != path) {
            let listed = self.paths.iter().take(MAX_LISTED).position(|(own, _)| *own == path);
            let end = self.paths.len();
            self.last =
                listed.unwrap_or_else(|| if end < MAX_LISTED { end } else { *self.places.entry(path).or_insert(end) });
            if self.last == end {
                self.paths.push((path, Counters::default()));
            }
        }
        &mut self.paths[self.last].1
    }
}

impl Tally {
    #[inline]
    pub(crate) fn new(session: &Arc<Interrupt>) -> Self {
        let mut tally = Self::default();
        tally.session = Some(Arc::clone(session));
        tally
    }

    /// Returns the session's interrupt, without the indirect call that asking the statement takes.
    #[inline(always)]
    pub(crate) fn interrupt(&self) -> &Interrupt {
        self.session.as_ref().expect("an expression over a row alone has no loop over rows")
    }

    /// Changes the counters of a path.
    #[inline]
    pub(crate) fn update(&self, path: AccessPath, update: impl FnOnce(&mut Counters)) {
        if self.first_path.get() != path {
            if self.first_path.get().table != 0 {
                return update(self.others.borrow_mut().get_or_insert_default().of(path));
            }
            self.first_path.set(path);
        }
        update(&mut self.first.borrow_mut());
    }

    /// Adds 1 to a counter.
    #[inline]
    pub(crate) fn count(&self, path: AccessPath, counter: Counter) {
        self.update(path, |counters| counters[counter] += 1);
    }

    /// Counts a row that has been inserted, updated or deleted.
    #[inline]
    pub(crate) fn count_write(&self, table: &Table, counter: Counter) {
        self.count(AccessPath::of_table(table.oid), counter);
    }

    /// Counts an entry of an index, and its row if that has been read.
    #[inline]
    pub(crate) fn count_entry(&self, path: AccessPath, is_fetched: bool) {
        self.update(path, |counters| {
            counters[Counter::Returned] += 1;
            counters[Counter::Fetched] += u64::from(is_fetched);
        });
    }

    /// Counts the search for one key of a unique index.
    pub(crate) fn count_lookup(&self, path: AccessPath, is_found: bool) {
        let found = u64::from(is_found);
        let lookup = Counters::of([(Counter::Scans, 1), (Counter::Returned, found), (Counter::Fetched, found)]);
        self.update(path, |counters| *counters += lookup);
    }

    /// Runs work that reads pages of the path's table, and evaluates no subquery.
    #[inline]
    pub(crate) fn in_table<T>(&self, path: AccessPath, read: impl FnOnce() -> T) -> T {
        self.with_pages(path, Counters::add_table_pages, read)
    }

    /// Runs work that reads pages of a secondary index and evaluates no subquery.
    #[inline]
    pub(crate) fn in_index<T>(&self, path: AccessPath, read: impl FnOnce() -> T) -> T {
        self.with_pages(path, Counters::add_index_pages, read)
    }

    /// Runs work that reads the pages of a key. It uses [`Tally::in_table`] for a primary key, which is the table's own
    /// tree, and [`Tally::in_index`] otherwise.
    #[inline]
    pub(crate) fn in_key<T>(&self, path: AccessPath, is_primary: bool, read: impl FnOnce() -> T) -> T {
        self.with_pages(path, if is_primary { Counters::add_table_pages } else { Counters::add_index_pages }, read)
    }

    #[inline]
    fn with_pages<T>(&self, path: AccessPath, add: impl FnOnce(&mut Counters, Pages), read: impl FnOnce() -> T) -> T {
        let usage = &self.session.as_ref().expect("an expression over a row alone reads no page").usage;
        let before = usage.pages();
        let result = read();
        if usage.pages() != before {
            self.update(path, |counters| add(counters, usage.pages_since(before)));
        }
        result
    }
}

impl Drop for Tally {
    #[inline]
    fn drop(&mut self) {
        let path = self.first_path.get();
        let Some(session) = self.session.as_ref().filter(|_| path.table != 0) else { return };
        session.usage.add(path, self.first.get_mut());
        if let Some(others) = self.others.get_mut() {
            others.paths.iter().for_each(|(path, counters)| session.usage.add(*path, counters));
        }
    }
}
