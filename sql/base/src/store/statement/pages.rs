//! The pages below the rows of a statement: read-ahead, samples, copies and checks.

use alluvium_storage::{Lsn, PageNo, TreeId};

use crate::error::Result;
use crate::store::{Direction, KeyBatch, KeyRange, PeekVisitor, Statement, StatementId};

/// The number of leaves that [`Statement::leaves`] lists at a time.
const LISTED_LEAVES: usize = 4096;

/// A statement's access to pages. The engine implements this trait, and other code calls it through [`Statement`].
#[allow(missing_docs)]
pub trait StatementPages {
    fn leaves(&self, id: StatementId, tree: TreeId, from: &[u8], most: usize) -> Result<Vec<Leaf>>;
    fn load(&self, id: StatementId, keys: &KeyBatch) -> Result<()>;
    fn peek(
        &self,
        id: StatementId,
        tree: TreeId,
        range: &KeyRange,
        direction: Direction,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<()>;
    fn sample_leaves(&self, id: StatementId, tree: TreeId, choice: LeafChoice<'_>) -> Result<Option<LeafSample>>;
    fn copy_trees(&self, id: StatementId, trees: &[TreeId]) -> Result<Vec<TreeId>>;
    fn check_pages(
        &self,
        id: StatementId,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()>;
}

impl Statement {
    /// Returns the leaves of a tree at the snapshot, in key order. There are no leaves if the tree did not exist yet. They are listed
    /// a batch at a time, because all leaves of a terabyte would take several gigabytes. The iterator ends after an error.
    pub fn leaves(&self, tree: TreeId) -> impl Iterator<Item = Result<Leaf>> {
        let mut batch = Vec::new().into_iter();
        let mut next_key: Option<Box<[u8]>> = Some(Box::default());
        std::iter::from_fn(move || {
            if batch.as_slice().is_empty() {
                let from = next_key.take()?;
                let listed = self
                    .interrupt()
                    .check()
                    .and_then(|()| self.transaction.leaves(self.id, tree, &from, LISTED_LEAVES + 1));
                let mut leaves = match listed {
                    Ok(leaves) => leaves,
                    Err(error) => return Some(Err(error)),
                };
                if leaves.len() > LISTED_LEAVES {
                    next_key = leaves.pop().map(|leaf| leaf.lower);
                }
                batch = leaves.into_iter();
            }
            batch.next().map(Ok)
        })
    }

    /// Prefetches the pages of the keys and their values, with one round trip for each tree level. This affects only
    /// the speed of later reads. Corruption is left for those reads to report.
    pub fn load(&self, keys: &KeyBatch) -> Result<()> {
        if keys.is_empty() { Ok(()) } else { self.transaction.load(self.id, keys) }
    }

    /// Visits the committed rows of a range, to find keys for [`Statement::load`]. The rows must not decide a result: the
    /// transaction's writes are left out, and SERIALIZABLE records no read.
    pub fn peek(&self, tree: TreeId, range: &KeyRange, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.peek_in(tree, range, Direction::Forward, visit)
    }

    /// Visits the committed rows of a range like [`Statement::peek`], in the given direction.
    pub fn peek_in(
        &self,
        tree: TreeId,
        range: &KeyRange,
        direction: Direction,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<()> {
        self.transaction.peek(self.id, tree, range, direction, visit)
    }

    /// Returns the leaves of a tree that `choice` accepts. Only inner pages are read. Returns `None`
    /// if the leaves say little about the rows: the tree has no pages, or the statement sees many uncommitted writes to it.
    pub fn sample_leaves(&self, tree: TreeId, choice: LeafChoice<'_>) -> Result<Option<LeafSample>> {
        self.transaction.sample_leaves(self.id, tree, choice)
    }

    /// Creates a copy of each tree as this statement sees it, and returns the copies in the same order. They behave like trees
    /// that the transaction has created and loaded. Many small trees cost less in one call than in a call each.
    pub fn copy_trees(&self, trees: &[TreeId]) -> Result<Vec<TreeId>> {
        self.transaction.copy_trees(self.id, trees)
    }

    /// Checks the pages of `trees` as of the snapshot. It verifies checksums and structure, that no page is free or
    /// reachable twice, and that cached copies match the stored bytes. If `whole` is true, `trees` are all trees of the
    /// catalog, so every other page must be free or have another use. `found` is called for each problem, and an error
    /// from it ends the check. Trees that the transaction has created are skipped.
    pub fn check_pages(
        &self,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()> {
        self.transaction.check_pages(self.id, trees, whole, found)
    }
}

/// A leaf page of a tree, which holds adjacent rows, as seen at a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The page that holds the leaf's rows.
    pub page: PageNo,
    /// The inclusive lower bound of the leaf's keys. All of its keys are below the lower bound of the next leaf.
    pub lower: Box<[u8]>,
    /// An LSN after which no commit that is visible to the snapshot has changed the page.
    pub last_change: Lsn,
}

/// The way in which [`Statement::sample_leaves`] chooses.
#[derive(Clone, Copy)]
pub struct LeafChoice<'a> {
    /// The maximum number of inner pages whose leaves are candidates. They are evenly spread, and their siblings are not read.
    pub most_parents: u64,
    /// The test of a candidate. It is given the candidate's position, counted from 0, and the share (0 to 1) of the parents that are read.
    pub chooses: &'a dyn Fn(u64, f64) -> bool,
}

/// Some leaves of a tree, for ANALYZE and TABLESAMPLE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafSample {
    /// The keys of each chosen leaf, ascending.
    pub ranges: Vec<KeyRange>,
    /// The number of all leaves. It is an estimate unless all parents were read.
    pub leaves: u64,
}

/// Something wrong with a page, as [`Statement::check_pages`] finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageProblem {
    /// The tree that was being traversed when the problem was found. `None` if the problem concerns the branch as a
    /// whole.
    pub tree: Option<TreeId>,
    pub page: PageNo,
    pub problem: String,
}
