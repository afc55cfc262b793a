//! [`PageSink`]: logs new pages before they are linked into a tree.
//!
//! Their numbers come in runs that the tree of pending frees names until they are attached, so neither a crash nor an
//! abort loses a page. They are logged in bounded batches, and can be evicted once they are
//! durable: a load of a gigabyte holds half a megabyte in memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::wait_interrupt;
use alluvium_storage::btree::TreeError;
use alluvium_storage::bulk::BulkSink;
use alluvium_storage::record::{Record, RedoOp};
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::state::Shared;
use crate::backpressure::Backpressure;
use crate::cache::CacheError;
use crate::engine::Engine;
use crate::sequencer::{PageRun, SequencerError};

/// The count of page numbers in the first allocation. It is small because many tables are small.
const FIRST_RUN_PAGES: u64 = 16;
const LAST_RUN_PAGES: u64 = 1024;
/// Pages written in one batch, half a megabyte: short enough not to hold up other commits.
const BATCH_PAGES: usize = 64;
/// The log that background work may have in flight when it begins a batch. The commits of others wait behind it.
const BACKGROUND_WINDOW_BYTES: u64 = 512 << 10;

/// A sink that logs new pages before they are linked into a tree.
pub(super) struct PageSink {
    engine: Arc<Engine>,
    interrupt: Arc<Interrupt>,
    /// The transaction and tree in which each run of page numbers is recorded as soon as it is allocated.
    owner: Option<(Arc<Shared>, TreeId)>,
    runs: Vec<PageRun>,
    /// For each run, the count of page numbers that were allocated before it.
    run_starts: Vec<u64>,
    /// The count of page numbers used from the last run.
    used: u64,
    allocated: u64,
    next_run_pages: u64,
    /// Finished pages, not written yet: encoded records.
    records: Vec<Vec<u8>>,
    /// The number of pages in one batch.
    batch_pages: usize,
    /// Whether other commits are paused until the pages are written.
    holds_up_commits: bool,
}

#[derive(Debug)]
pub(super) enum LoadError {
    Tree(TreeError),
    Sql(SqlError),
}

impl From<TreeError> for LoadError {
    fn from(error: TreeError) -> Self {
        Self::Tree(error)
    }
}

impl From<CacheError> for LoadError {
    fn from(error: CacheError) -> Self {
        Self::Sql(error.into())
    }
}

impl From<LoadError> for SqlError {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Sql(error) => error,
            LoadError::Tree(error) => SequencerError::Broken(error).into(),
        }
    }
}

impl PageSink {
    /// Creates a sink whose page numbers belong to a tree that the transaction has created.
    pub(super) fn of_tree(engine: Arc<Engine>, transaction: Arc<Shared>, tree: TreeId) -> Self {
        let interrupt = transaction.interrupt.clone();
        Self { owner: Some((transaction, tree)), ..Self::new(engine, interrupt) }
    }

    /// Creates a sink whose runs of page numbers the caller must attach or free.
    pub(super) fn new(engine: Arc<Engine>, interrupt: Arc<Interrupt>) -> Self {
        Self {
            batch_pages: batch_pages(&engine),
            engine,
            interrupt,
            owner: None,
            runs: Vec::new(),
            run_starts: Vec::new(),
            used: 0,
            allocated: 0,
            next_run_pages: FIRST_RUN_PAGES,
            records: Vec::new(),
            holds_up_commits: false,
        }
    }

    /// Records that other commits are paused from now on, so that the delay of loads must not apply to further pages.
    pub(super) fn note_commit_pause(&mut self) {
        self.holds_up_commits = true;
    }

    /// Returns the runs of page numbers allocated so far.
    pub(super) fn runs(&self) -> &[PageRun] {
        &self.runs
    }

    /// Returns the last allocated range of page numbers, and how many of them are in use.
    pub(super) fn last_run(&self) -> Option<(PageRun, u64)> {
        self.runs.last().map(|run| (*run, self.used))
    }

    /// Returns the count of page numbers allocated so far.
    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    /// Returns the page numbers at the positions `from..to` in allocation order.
    pub(super) fn numbers(&self, from: u64, to: u64) -> Vec<PageNo> {
        let number = |position: u64| {
            let run = self.run_starts.partition_point(|start| *start <= position) - 1;
            PageNo(self.runs[run].first.0 + position - self.run_starts[run])
        };
        (from..to).map(number).collect()
    }

    /// Writes the buffered pages.
    pub(super) fn flush(&mut self) -> Result<()> {
        if self.records.is_empty() {
            return Ok(());
        }
        self.interrupt.check()?;
        self.engine.sequencer.cache.make_room_for(self.records.len())?;
        let lsn = self.engine.sequencer.write_loaded(&self.records)?;
        self.records.clear();
        if self.owner.as_ref().is_some_and(|(transaction, _)| transaction.is_background.load(Ordering::Relaxed)) {
            return keep_background_pace(&self.engine, lsn);
        }
        if self.holds_up_commits {
            return keep_pace_by(&self.engine, lsn, Backpressure::pay_as_any_writer);
        }
        keep_pace(&self.engine, lsn)
    }

    /// Ends the load of a sink from [`PageSink::of_tree`] by writing the tree's root. Returns the LSN from which the tree can be read.
    pub(super) fn attach(&mut self, root: &RedoOp<'_>) -> Result<Lsn> {
        self.flush()?;
        let (transaction, tree) = self.owner.as_ref().expect("only the sink of a tree is attached");
        let last = self.last_run();
        let lsn = self.engine.sequencer.attach_loaded(*tree, root, last)?;
        if let Some((run, used)) = last {
            transaction.shorten_run(*tree, run, used);
        }
        Ok(lsn)
    }
}

/// Returns the number of new pages for one batch. It is at most a sixteenth of the cache, because the pages stay there until they
/// are durable.
pub(super) fn batch_pages(engine: &Engine) -> usize {
    BATCH_PAGES.min(engine.cache.capacity_pages() as usize / 16).max(1)
}

/// Waits after a batch of new pages that ends at `lsn`, if the log or the page servers are too far behind.
pub(super) fn keep_pace(engine: &Engine, lsn: Lsn) -> Result<()> {
    keep_pace_by(engine, lsn, Backpressure::pay)
}

/// Waits like [`keep_pace`], with `pay` for the backpressure delay.
fn keep_pace_by(engine: &Engine, lsn: Lsn, pay: fn(&Backpressure) -> Result<()>) -> Result<()> {
    // What is not durable cannot be evicted: the load must not fill the memory with it.
    let cache_bytes = u64::from(engine.cache.capacity_pages()) * alluvium_storage::page::PAGE_SIZE_BYTES as u64;
    let limit = engine.contact.load_window.bytes().min(cache_bytes / 8);
    if lsn.since(engine.positions.durable().min(lsn)) > limit {
        engine.block_durable(Lsn(lsn.0 - limit / 2))?;
    }
    pay(&engine.backpressure)?;
    wait_interrupt().map_or(Ok(()), |interrupt| interrupt.await_budget(Need::Log))
}

/// Waits like [`keep_pace`], for work that gives way to the commits of others.
pub(super) fn keep_background_pace(engine: &Engine, lsn: Lsn) -> Result<()> {
    crate::backpressure::charge_as_background();
    engine.block_durable(Lsn(lsn.0.saturating_sub(BACKGROUND_WINDOW_BYTES)))?;
    keep_pace(engine, lsn)
}

impl BulkSink for PageSink {
    type Error = LoadError;

    fn allocate(&mut self) -> Result<PageNo, LoadError> {
        let run = match self.runs.last().filter(|run| self.used < run.pages) {
            Some(run) => *run,
            None => {
                // A sink without a tree belongs to a commit, which is checked as a whole.
                if self.owner.is_some() {
                    super::size_limit::admit_load(&self.engine).map_err(LoadError::Sql)?;
                }
                let run = self.engine.sequencer.take_run(self.next_run_pages).map_err(LoadError::Sql)?;
                if let Some((transaction, tree)) = &self.owner {
                    transaction.add_run(*tree, run);
                }
                self.runs.push(run);
                self.run_starts.push(self.allocated);
                self.next_run_pages = (2 * self.next_run_pages).min(LAST_RUN_PAGES);
                self.used = 0;
                run
            }
        };
        self.used += 1;
        self.allocated += 1;
        Ok(PageNo(run.first.0 + self.used - 1))
    }

    fn write(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), LoadError> {
        let mut record = Vec::new();
        Record { page, op: *op }.encode(&mut record);
        self.records.push(record);
        if self.records.len() >= self.batch_pages {
            self.flush().map_err(LoadError::Sql)?;
        }
        Ok(())
    }
}
