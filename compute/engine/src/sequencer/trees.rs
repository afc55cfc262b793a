//! Internal batches: creating trees, writing bulk-loaded pages, packing leaves, freeing pages.
//!
//! Pages that no tree leads to are named in the tree of pending frees by the very batch that takes their numbers. So a
//! crash, like an abort, leaves rows that say what to free, and never a lost page.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_storage::btree::{self, Packing, PageWriter, Prepared, Reclaimed};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::{Page, meta, safe_snapshot};
use alluvium_storage::record::{Record, RedoOp};
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::commit::refused;
use super::writer::BatchWriter;
use super::{Sequencer, SequencerError};

/// Pages freed in one batch.
const RECLAIM_PAGES: usize = 512;
/// The number of freed trees that are remembered, so that their late writers get SQLSTATE 40001. Writers of trees freed
/// earlier get XX001, because the root is gone.
const FREED_TREES_KEPT: usize = 4096;

/// A range of consecutive page numbers, as recorded in the tree of pending frees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageRun {
    pub(crate) first: PageNo,
    pub(crate) pages: u64,
}

impl PageRun {
    pub(crate) fn pending_free(self) -> PendingFree {
        PendingFree::Run { first: self.first, pages: self.pages }
    }

    fn numbers(self) -> impl Iterator<Item = PageNo> {
        (self.first.0..self.first.0 + self.pages).map(PageNo)
    }
}

impl Sequencer {
    /// Runs one internal batch, and retries until its pages are in memory.
    pub(super) fn upkeep_batch<T>(
        &self,
        mut change: impl FnMut(&mut BatchWriter<'_>) -> Result<T, SequencerError>,
    ) -> Result<(T, Lsn)> {
        let mut pins = Vec::new();
        let mut made_room = 0;
        loop {
            let mut made = None;
            let outcome = {
                let mut inner = self.enter()?;
                let outcome = self.batch(&mut inner, None, &mut [], |writer| {
                    made = Some(change(writer)?);
                    Ok(())
                });
                self.leave_to_waiter(inner);
                outcome
            };
            match outcome {
                Ok(lsn) => {
                    self.recent_writes.note_upkeep(lsn);
                    return Ok((made.expect("set by a change that went well"), lsn));
                }
                Err(SequencerError::NotResident(page)) => pins.push(self.cache.load_current(page)?),
                Err(SequencerError::NoRoom(pages)) if made_room < 4 => {
                    made_room += 1;
                    self.cache.make_room_for(pages)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    pub(super) fn prepare_upkeep(
        &self,
        writer: &BatchWriter<'_>,
        rows: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<Prepared, SequencerError> {
        let prepared = btree::prepare(writer, self.pending_frees_tree, pairs(rows)).map_err(refused)?;
        self.check_room(std::slice::from_ref(&prepared), true)?;
        Ok(prepared)
    }

    /// Writes the first batch of a new branch.
    pub(crate) fn initialize(&self) -> Result<Lsn> {
        Ok(self.upkeep_batch(|writer| meta::initialize(writer))?.1)
    }

    /// Logs a batch that needs no page and changes none.
    pub(crate) fn append_empty_batch(&self) -> Result<()> {
        let mark = |writer: &mut BatchWriter<'_>| {
            writer.keep_if_empty();
            Ok(())
        };
        self.upkeep_batch(mark).map(drop)
    }

    /// Updates the row from which replicas read the newest safe snapshot for serializable reads. Returns an LSN at
    /// which the updated row is visible.
    pub(crate) fn publish_safe_snapshot(&self) -> Result<Lsn> {
        let (_, lsn) = self.upkeep_batch(|writer| {
            self.serializable.publish::<SequencerError>(|snapshot| {
                let rows = [(safe_snapshot::KEY.to_vec(), snapshot.map(safe_snapshot::encode))];
                let prepared = self.prepare_upkeep(writer, &rows)?;
                btree::apply_sorted(writer, &prepared, pairs(&rows))
            })
        })?;
        Ok(lsn)
    }

    /// Creates an unattached tree: an empty root that is listed in the tree of pending frees. Its page number was never
    /// used before and will never be another root, so a tree id denotes the same tree at every LSN.
    pub(crate) fn create_tree(&self) -> Result<TreeId> {
        let (trees, _) = self.create_trees(&[None])?;
        Ok(trees[0])
    }

    /// Creates several trees like [`Sequencer::create_tree`] in one batch, and returns them with the end of that batch. Each tree is
    /// empty, or has the rows of the given page, which must lead to no other page.
    pub(crate) fn create_trees(&self, contents: &[Option<Box<Page>>]) -> Result<(Vec<TreeId>, Lsn)> {
        assert!(contents.iter().flatten().all(|root| btree::is_single_page(root, root.tree())), "trees share no pages");
        self.upkeep_batch(|writer| {
            let roots = PageRun { first: writer.latest(meta::META_PAGE)?.next_page(), pages: contents.len() as u64 };
            let rows: Vec<_> = roots.numbers().map(|first| put(PageRun { first, pages: 1 })).collect();
            let prepared = btree::prepare(writer, self.pending_frees_tree, pairs(&rows)).map_err(refused)?;
            self.check_room_with(std::slice::from_ref(&prepared), true, contents.len())?;
            meta::allocate_run(writer, roots.pages)?;
            let trees: Vec<TreeId> = roots.numbers().map(TreeId).collect();
            for (&tree, content) in trees.iter().zip(contents) {
                match content {
                    Some(root) => writer.apply(tree.0, &RedoOp::image_of(&root.copy_for(tree)))?,
                    None => writer.apply(tree.0, &RedoOp::Format { level: 0, flags: 0, tree, prefix: &[] })?,
                }
            }
            btree::apply_sorted(writer, &prepared, pairs(&rows))?;
            Ok(trees)
        })
    }

    /// Makes a tree that is not attached yet empty again.
    pub(crate) fn reset_tree(&self, tree: TreeId) -> Result<()> {
        self.upkeep_batch(|writer| writer.apply(tree.0, &RedoOp::Format { level: 0, flags: 0, tree, prefix: &[] }))?;
        Ok(())
    }

    /// Allocates a range of consecutive page numbers for a bulk load.
    pub(crate) fn take_run(&self, pages: u64) -> Result<PageRun> {
        let (run, _) = self.upkeep_batch(|writer| {
            let run = PageRun { first: writer.latest(meta::META_PAGE)?.next_page(), pages };
            let rows = [put(run)];
            let prepared = self.prepare_upkeep(writer, &rows)?;
            meta::allocate_run(writer, pages)?;
            btree::apply_sorted(writer, &prepared, pairs(&rows))?;
            Ok(run)
        })?;
        Ok(run)
    }

    /// Writes pages of a load: encoded records, each of which initializes its page.
    pub(crate) fn write_loaded(&self, records: &[Vec<u8>]) -> Result<Lsn> {
        let decoded: Vec<Record<'_>> =
            records.iter().map(|record| Record::decode_exact(record)).collect::<Result<_, _>>().map_err(|error| {
                alluvium_base::error::SqlError::internal(format!("cannot decode a bulk-loaded page: {error}"))
            })?;
        let (_, lsn) = self.upkeep_batch(|writer| {
            writer.reserve(records.iter().map(Vec::len).sum());
            for record in &decoded {
                writer.apply(record.page, &record.op)?;
            }
            Ok(())
        })?;
        Ok(lsn)
    }

    /// Finishes a bulk load by writing the root page and freeing the unused page numbers of the last allocated range.
    pub(crate) fn attach_loaded(&self, tree: TreeId, root: &RedoOp<'_>, last: Option<(PageRun, u64)>) -> Result<Lsn> {
        let (_, lsn) = self.upkeep_batch(|writer| {
            let rows: Vec<_> = last
                .filter(|(run, used)| *used < run.pages)
                .map(|(run, used)| if used == 0 { remove(run) } else { put(PageRun { pages: used, ..run }) })
                .into_iter()
                .collect();
            let prepared = self.prepare_upkeep(writer, &rows)?;
            writer.apply(tree.0, root)?;
            if let Some((run, used)) = last {
                let unused: Vec<PageNo> = run.numbers().skip(used as usize).collect();
                writer.free(&unused)?;
            }
            btree::apply_sorted(writer, &prepared, pairs(&rows))?;
            Ok(())
        })?;
        Ok(lsn)
    }

    /// Packs leaves that were read at `read_at`, and returns the end of the batch. Returns `None` and does nothing if they have changed.
    pub(crate) fn pack(&self, packing: &Packing, read_at: Lsn) -> Result<Option<Lsn>> {
        let (is_packed, lsn) = self.upkeep_batch(|writer| {
            if packing.leaves().iter().any(|leaf| self.cache.last_change(*leaf) > read_at) {
                // The plan lacks the writes of a later commit.
                return Ok(false);
            }
            // A split at the edge of a leaf, or of the parent, separates leaves without changing them.
            let Some(pages) = btree::measure_packing(writer, packing).map_err(refused)? else { return Ok(false) };
            self.check_room_with(&[], true, pages)?;
            btree::pack(writer, packing).map(|()| true)
        })?;
        Ok(is_packed.then_some(lsn))
    }

    /// Frees a run of page numbers that was not attached to a tree.
    pub(crate) fn free_run(&self, run: PageRun) -> Result<()> {
        let mut left = run;
        // From the end, so that what is left keeps its row's key.
        while left.pages > 0 {
            let step = left.pages.min(RECLAIM_PAGES as u64);
            let rest = PageRun { pages: left.pages - step, ..left };
            let freed: Vec<PageNo> = left.numbers().skip(rest.pages as usize).collect();
            self.upkeep_batch(|writer| {
                let rows = [if rest.pages == 0 { remove(rest) } else { put(rest) }];
                let prepared = self.prepare_upkeep(writer, &rows)?;
                writer.free(&freed)?;
                btree::apply_sorted(writer, &prepared, pairs(&rows))
            })?;
            left = rest;
        }
        Ok(())
    }

    /// Notes that a dropped tree has been freed.
    fn forget_dropped(&self, tree: TreeId) {
        let mut inner = self.inner.lock();
        inner.freed_trees.push_back(tree);
        if inner.freed_trees.len() > FREED_TREES_KEPT
            && let Some(oldest) = inner.freed_trees.pop_front()
        {
            inner.dropped.remove(&oldest);
        }
    }

    /// Frees, in one batch, those of some dropped trees that consist of a single page in memory. Returns the trees that are gone.
    pub(crate) fn reclaim_small(&self, trees: &BTreeSet<TreeId>) -> Result<Vec<TreeId>> {
        let (freed, _) = self.upkeep_batch(|writer| {
            let is_small =
                |tree: &TreeId| writer.resident(tree.0).is_some_and(|root| btree::is_single_page(root, *tree));
            let small: Vec<TreeId> = trees.iter().copied().filter(is_small).collect();
            if small.is_empty() {
                return Ok(small);
            }
            let rows: Vec<_> = small.iter().map(|&tree| (PendingFree::Dropped { tree }.key().to_vec(), None)).collect();
            let prepared = self.prepare_upkeep(writer, &rows)?;
            writer.free(&small.iter().map(|tree| tree.0).collect::<Vec<_>>())?;
            btree::apply_sorted(writer, &prepared, pairs(&rows))?;
            Ok(small)
        })?;
        freed.iter().for_each(|tree| self.forget_dropped(*tree));
        Ok(freed)
    }

    /// Performs one step of freeing a dropped tree. Returns true when the tree is gone.
    pub(crate) fn reclaim_step(&self, tree: TreeId) -> Result<bool> {
        let row = PendingFree::Dropped { tree };
        let (done, _) = self.upkeep_batch(|writer| {
            let rows = [(row.key().to_vec(), None)];
            let prepared = self.prepare_upkeep(writer, &rows)?;
            let done = btree::reclaim_step(writer, tree, RECLAIM_PAGES)? == Reclaimed::All;
            if done {
                btree::apply_sorted(writer, &prepared, pairs(&rows))?;
            }
            Ok(done)
        })?;
        if done {
            self.forget_dropped(tree);
        }
        Ok(done)
    }
}

fn put(run: PageRun) -> (Vec<u8>, Option<Vec<u8>>) {
    (run.pending_free().key().to_vec(), Some(run.pending_free().value()))
}

fn remove(run: PageRun) -> (Vec<u8>, Option<Vec<u8>>) {
    (run.pending_free().key().to_vec(), None)
}

pub(super) fn pairs(rows: &[(Vec<u8>, Option<Vec<u8>>)]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
    rows.iter().map(|(key, value)| (&key[..], value.as_deref()))
}
