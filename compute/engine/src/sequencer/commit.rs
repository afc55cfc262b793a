//! One commit through the sequencer.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::log_writes::LogWrites;
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::batch::{CatalogChange, CatalogKeys, Receipt};
use alluvium_storage::btree::{self, Depth, Location, Prepared};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;
use smallvec::SmallVec;

use super::recent_writes::KeySlots;
use super::staged::Staged;
use super::writer::{BatchWriter, ChangedPages};
use super::{Inner, Sequencer, SequencerError};
use crate::blocking::{INTERRUPT_POLL, blocking};
use crate::cache::{CacheError, CopiedPage, GuardedReader, PinnedPage, SnapshotReader, reclamation};
use crate::feed::Captured;
use crate::log::shipper::StopOnPanic;
use crate::serializable::MemberId;
use crate::threads;
use crate::writes::{TreeWrites, Writes};

/// The largest backward jump of the wall clock that commit timestamps ignore, in microseconds.
const SMOOTHED_STEP_US: u64 = 1_000_000;

/// The bounds of the limit on applied log that has not been shipped. Within them, the limit is an eighth of the page
/// cache. Beyond the limit, commits wait outside the sequencer.
pub(super) const UNSHIPPED_LIMITS_BYTES: (u64, u64) = (4 << 20, 32 << 20);
/// Longest batch that we make; consumers refuse more.
pub(super) const BATCH_LIMIT_BYTES: usize = (alluvium_storage::batch::MAX_BATCH_BYTES / 2) as usize;

/// The writes to one tree.
pub(crate) struct CommitTree {
    pub(crate) tree: TreeId,
    pub(crate) writes: Writes,
    /// Memory of the writes, less those on disk.
    pub(crate) bytes: usize,
    pub(super) key_slots: KeySlots,
}

/// Overhead of a write beyond its key and value.
const WRITE_BYTES: usize = 32;

impl CommitTree {
    pub(crate) fn new(writes: Writes) -> Self {
        let each = writes.in_memory().into_iter().flat_map(TreeWrites::iter);
        let bytes = each.map(|(key, write)| key.len() + write.bytes() + WRITE_BYTES).sum();
        Self { tree: writes.tree(), key_slots: KeySlots::of(&writes), writes, bytes }
    }

    /// Returns the writes, which must all be in memory. That holds for writes that are applied one by one.
    pub(super) fn in_memory(&self) -> &TreeWrites {
        self.writes.in_memory().expect("writes on disk go the way of large commits")
    }

    /// Returns the keys and values of the writes, which must all be in memory.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.in_memory().iter().map(|(key, write)| (key, write.value().map(|value| &**value)))
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.pairs().map(|(key, _)| key)
    }
}

/// The way in which a commit becomes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CommitMode {
    /// The commit becomes visible when its group is durable.
    #[default]
    Synchronous,
    /// The commit is synchronous, and its own thread may write the group to the log (see [`crate::log::lone_session`]).
    Lone,
    /// The commit may become visible before it is durable.
    Asynchronous,
}

/// All that one commit changes.
#[derive(Default)]
pub(crate) struct Commit {
    pub(crate) mode: CommitMode,
    /// The writes to each tree, in ascending order of tree. No entry is empty.
    pub(crate) trees: Vec<CommitTree>,
    /// Trees that this commit drops; their pages stay until they are given back in the background.
    pub(crate) dropped: Vec<TreeId>,
    /// Indexes that later statements no longer maintain. Their trees are dropped by a later commit.
    pub(crate) retired: Vec<TreeId>,
    /// Trees that this commit makes visible; older snapshots must not see them.
    pub(crate) attached: Vec<TreeId>,
    /// The serializable transaction that must still be allowed to commit.
    pub(crate) validation: Option<MemberId>,
    /// Gets the commit's LSN inside the sequencer, and so before its batch is sealed.
    pub(crate) lsn: Option<Arc<OnceLock<Lsn>>>,
    /// Whether the commit's catalog writes, if any, are known to change only statistics.
    pub(crate) keeps_schema: bool,
    /// The keys of the commit's catalog writes, if known.
    pub(crate) catalog_keys: Option<CatalogKeys>,
    /// The commit's entry in the change feed.
    pub(crate) changes: Option<Box<Captured>>,
    /// The receipt that the commit's batch carries. Such a batch is logged even if it changes no page.
    pub(crate) receipt: Option<Receipt>,
}

/// Copies of leaves, sorted by page.
pub(super) type Copies = SmallVec<CopiedPage, 4>;

impl Sequencer {
    /// Applies and logs a commit, and returns the end LSN of its batch. Returns `None` and does nothing if the cache
    /// has no room for all pages that it would change. Blocks on missing pages and on a lagging log.
    pub(crate) fn commit(&self, commit: &Commit) -> Result<Option<Lsn>> {
        self.check_size(commit)?;
        self.wait_for_log()?;
        // The pages that were missing stay in memory until the commit is through. A commit never waits for a frame while it holds
        // pins, because commits whose pins fill the cache would wait for each other.
        let mut pins = Vec::new();
        let mut staged = Staged::new(commit);
        let were_in_memory = self.gather(commit, &mut staged)?;
        if !were_in_memory && !self.pin(staged.pages(), &mut pins)? {
            return Ok(None);
        }
        for attempt in 0.. {
            if attempt > 0 && attempt % 8 == 0 {
                // A later attempt usually lacks only one page, unless other commits have changed the trees so much that the pages
                // are worth locating again.
                pins.clear();
                staged = Staged::new(commit);
                self.gather(commit, &mut staged)?;
                if !self.pin(staged.pages(), &mut pins)? {
                    return Ok(None);
                }
            }
            let mut copies = if attempt == 0 { staged.stage(&self.cache) } else { Copies::new() };
            let mut inner = self.enter()?;
            let outcome = self.commit_inside(&mut inner, commit, &mut copies, &mut staged);
            self.leave_as(inner, commit.mode, drop);
            // Unused copies take room that another attempt may need.
            staged.unstage();
            drop(copies);
            match outcome {
                Ok(lsn) => {
                    self.commits.fetch_add(1, Ordering::Relaxed);
                    return Ok(Some(lsn));
                }
                Err(SequencerError::NotResident(page)) => {
                    // The page was evicted after it was located, or a concurrent split has moved a key to it.
                    if !self.pin([page], &mut pins)? {
                        return Ok(None);
                    }
                }
                // The cache has too few free frames, because eviction lags or other commits have taken them.
                Err(SequencerError::NoRoom(pages)) if attempt < 4 => {
                    pins.clear();
                    self.cache.make_room_for(pages)?;
                }
                // Eviction has not helped. The caller continues with a large commit, which needs few pages at a time.
                Err(SequencerError::NoRoom(_)) => return Ok(None),
                Err(error) => return Err(error.into_sql()),
            }
        }
        unreachable!("attempts end with an answer")
    }

    /// Rejects a commit that is too large to be replayed.
    fn check_size(&self, commit: &Commit) -> Result<()> {
        let bytes: usize = commit.trees.iter().map(|tree| tree.bytes).sum();
        if bytes > BATCH_LIMIT_BYTES {
            let text = format!("transaction of {bytes} bytes exceeds the limit of {BATCH_LIMIT_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        Ok(())
    }

    /// Waits while too much applied log is unshipped. Applied changes stay in memory until the log has them.
    pub(crate) fn wait_for_log(&self) -> Result<()> {
        let limit_bytes = u64::from(self.cache.capacity_pages()) * PAGE_SIZE_BYTES as u64 / 8;
        let limit_bytes = limit_bytes.clamp(UNSHIPPED_LIMITS_BYTES.0, UNSHIPPED_LIMITS_BYTES.1);
        if self.unshipped_bytes.load(Ordering::Relaxed) < limit_bytes {
            return self.shipper.check();
        }
        // The log takes bytes more slowly than commits produce them, as in a bulk load or an election of its leader.
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Log);
        blocking(|| {
            let mut waiting = self.waiting.lock();
            while self.unshipped_bytes.load(Ordering::Relaxed) >= limit_bytes {
                self.shipper.check()?;
                check_interrupt()?;
                threads::wait_for(&self.shipped, &mut waiting, INTERRUPT_POLL);
            }
            Ok(())
        })
    }

    /// Pins the current versions of pages, and fetches those that are missing. It does not wait for frames, and returns `false`
    /// if the cache has none.
    fn pin(&self, pages: impl IntoIterator<Item = PageNo>, pins: &mut Vec<PinnedPage>) -> Result<bool> {
        for page in pages {
            match self.cache.load_current(page) {
                Ok(pin) => pins.push(pin),
                Err(CacheError::NoRoom) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// Finds the leaves of a commit outside the sequencer, and loads the missing pages. Returns whether all pages were in memory.
    /// A load may wait for frames, so the caller must hold no pins.
    pub(super) fn gather(&self, commit: &Commit, staged: &mut Staged<'_>) -> Result<bool> {
        let mut is_loaded = false;
        for tree in &commit.trees {
            let count = tree.in_memory().len();
            let keys = staged.next_keys(count);
            let (location, at) = match self.locate_in_memory(tree.tree, keys) {
                Ok(found) => found,
                Err(CacheError::Missing { .. }) => {
                    if !std::mem::replace(&mut is_loaded, true) {
                        // The earlier trees are part of the load, because it would otherwise evict their pages, and each would
                        // take a round trip of its own.
                        self.load_written(&commit.trees, Depth::Leaves)?;
                    }
                    self.locate_with_fetches(tree.tree, keys)?
                }
                Err(error) => {
                    // The tree was created after the sealed LSN, or it is damaged. The sequencer reads the newest
                    // pages, so it finds a new tree and reports a damaged one.
                    tracing::trace!(%error, tree = %tree.tree, "cannot locate leaf pages before the commit");
                    (Location::default(), Lsn::ZERO)
                }
            };
            staged.add_tree(tree.tree, count, location, at);
        }
        Ok(!is_loaded)
    }

    /// Loads the newest pages on the paths to the ascending keys of some trees, level by level.
    pub(crate) fn load_paths(&self, trees: &[(TreeId, Vec<&[u8]>)], depth: Depth) -> Result<()> {
        let at = self.positions.sealed();
        let _protected = self.cache.protect(at);
        Ok(self.cache.load_paths(trees, at, depth)?)
    }

    /// Loads the newest pages on the paths to the written keys. All writes must be in memory.
    pub(crate) fn load_written(&self, trees: &[CommitTree], depth: Depth) -> Result<()> {
        self.load_paths(&trees.iter().map(|tree| (tree.tree, tree.keys().collect())).collect::<Vec<_>>(), depth)
    }

    /// Returns the pages that a tree's writes will touch, if they are in memory. No snapshot protects the sealed LSN at
    /// which they are read. If its versions are dropped during a pause, a newer LSN is available, so fetching them
    /// would be wasted.
    fn locate_in_memory(&self, tree: TreeId, keys: &[&[u8]]) -> Result<(Location, Lsn), CacheError> {
        let mut at = self.positions.sealed();
        loop {
            let located = btree::locate(&GuardedReader::new(&self.cache, at), tree, keys, Depth::Leaves);
            let now = self.positions.sealed();
            if now == at || !matches!(located, Err(CacheError::Missing { .. })) {
                return located.map(|location| (location, at));
            }
            at = now;
        }
    }

    /// Returns the pages that a tree's writes will touch, and fetches those that are not in memory.
    fn locate_with_fetches(&self, tree: TreeId, keys: &[&[u8]]) -> Result<(Location, Lsn)> {
        let at = self.positions.sealed();
        let _protected = self.cache.protect(at);
        let reader = SnapshotReader::new(self.cache.clone(), at);
        let location = match btree::locate(&reader, tree, keys, Depth::Leaves) {
            Ok(location) => location,
            Err(CacheError::Tree(_) | CacheError::Page(_)) => Location::default(),
            Err(error) => return Err(error.into()),
        };
        Ok((location, at))
    }

    pub(super) fn commit_inside(
        &self,
        inner: &mut Inner,
        commit: &Commit,
        copies: &mut [CopiedPage],
        staged: &mut Staged<'_>,
    ) -> Result<Lsn, SequencerError> {
        self.validate(inner, commit)?;
        self.batch(inner, Some(commit), copies, |writer| staged.apply(self, writer))
    }

    /// A commit's change to the catalog, if any.
    pub(super) fn catalog_change(&self, commit: &Commit) -> Option<CatalogChange> {
        let change = if commit.keeps_schema { CatalogChange::Statistics } else { CatalogChange::Schema };
        commit.trees.iter().any(|tree| tree.tree == self.catalog_tree).then_some(change)
    }

    /// Refuses a commit that would revive a dropped tree, or that is serializable and could close a cycle.
    pub(super) fn validate(&self, inner: &Inner, commit: &Commit) -> Result<(), SequencerError> {
        if !inner.dropped.is_empty() && commit.trees.iter().any(|tree| inner.dropped.contains(&tree.tree)) {
            // Another transaction has dropped a tree since this one wrote to it. The pages of that tree may be reused.
            let text = "could not serialize access due to concurrent drop";
            return Err(SequencerError::Refused(SqlError::new(SqlState::SERIALIZATION_FAILURE, text)));
        }
        commit.validation.map_or(Ok(()), |id| self.serializable.prepare(id).map_err(SequencerError::Refused))
    }

    /// Applies the effects of a commit other than its page changes. Must run before the commit's batch is sealed,
    /// because snapshots may see the commit from then on.
    fn committed(&self, inner: &mut Inner, commit: &Commit, lsn: Lsn) {
        assert_eq!(lsn, self.positions.applied(), "a commit is published before the next batch is applied");
        if let Some(cell) = &commit.lsn {
            cell.get_or_init(|| lsn);
        }
        inner.dropped.extend(&commit.dropped);
        self.attach(&commit.attached, lsn);
        self.recent_writes.note(commit, lsn);
        self.changed_keys.note(commit, lsn);
        self.serializable.committed(commit.validation, commit.dropped.iter().chain(&commit.retired), lsn);
        if let Some(catalog) = commit.trees.iter().find(|tree| tree.tree == self.catalog_tree) {
            let keys = |writes: &TreeWrites| writes.keys().map(Bytes::copy_from_slice).collect();
            let listed = || commit.catalog_keys.as_ref().map(CatalogKeys::to_vec);
            inner.catalog_history.record(lsn, catalog.writes.in_memory().map(keys).or_else(listed));
            if !commit.keeps_schema {
                self.schema_version.store(lsn.0, Ordering::Release);
            }
            self.catalog_version.store(lsn.0, Ordering::Release);
        }
    }

    /// Loads and pins the pages that the writes will touch. Called outside the sequencer.
    pub(crate) fn pin_for(&self, trees: &[CommitTree]) -> Result<Vec<PinnedPage>> {
        self.load_written(trees, Depth::Leaves)?;
        // Locating may wait for frames, so it ends before the first page is pinned.
        let mut pages = Vec::new();
        for tree in trees {
            let (location, _) = self.locate_with_fetches(tree.tree, &tree.keys().collect::<Vec<_>>())?;
            pages.extend(location.pages());
        }
        pages.into_iter().map(|page| Ok(self.cache.load_current(page)?)).collect()
    }

    /// Memory for every page that may be copied or made must be there before the first record.
    ///
    /// Inner pages change only where pages are made or merged: a merge takes a leaf, its sibling and their
    /// parent, and merges of inner pages are fewer than those of leaves.
    pub(super) fn check_room(&self, prepared: &[Prepared], deletes: bool) -> Result<(), SequencerError> {
        self.check_room_with(prepared, deletes, 0)
    }

    /// Checks that the cache has room for the prepared changes, plus `others` more pages.
    pub(super) fn check_room_with(
        &self,
        prepared: &[Prepared],
        deletes: bool,
        others: usize,
    ) -> Result<(), SequencerError> {
        let changed = |prepared: &Prepared| {
            let leaves = prepared.leaf_pages().count();
            let bound = if deletes { 4 * leaves } else { leaves } + prepared.new_pages_bound() + 16;
            bound.min(prepared.changed_pages_bound())
        };
        let most: usize = prepared.iter().map(|prepared| prepared.new_pages_bound() + changed(prepared)).sum();
        let most = most + others;
        if most <= self.cache.reserved_pages() { Ok(()) } else { Err(SequencerError::NoRoom(most)) }
    }

    /// Runs `change` as one batch. `change` must prepare before it applies, because only errors before its first record
    /// leave no trace. [`Sequencer::leave`] ships the batch.
    pub(super) fn batch(
        &self,
        inner: &mut Inner,
        commit: Option<&Commit>,
        copies: &mut [CopiedPage],
        change: impl FnOnce(&mut BatchWriter<'_>) -> Result<(), SequencerError>,
    ) -> Result<Lsn, SequencerError> {
        // A log in the same process caches the buffer, which must not count for the session's budget of memory.
        alluvium_base::supervision::unsupervised(|| self.run_batch(inner, commit, copies, change))
    }

    fn run_batch(
        &self,
        inner: &mut Inner,
        commit: Option<&Commit>,
        copies: &mut [CopiedPage],
        change: impl FnOnce(&mut BatchWriter<'_>) -> Result<(), SequencerError>,
    ) -> Result<Lsn, SequencerError> {
        let _stop_on_panic = StopOnPanic::new(&self.shipper);
        assert!(!inner.applying, "a batch begins although the previous one is half applied");
        assert!(inner.changes.is_empty(), "{} pages of the previous batch have no LSN", inner.changes.len());
        assert_eq!(inner.encoder.end_lsn(), self.positions.applied(), "a batch begins where the applied log ends");
        if let Some(error) = &inner.refusal {
            return Err(SequencerError::Refused(error.clone()));
        }
        let captured = commit.and_then(|commit| commit.changes.as_deref());
        if captured.is_some() {
            self.open_segment(inner)?;
        }
        // A small step back of the clock is smoothed over. A larger one must show in the log: dating commits by the clock as it was
        // before would give a restore to a time another state than that of the time.
        let now_us = self.clock.now().to_unix_us();
        let last_us = inner.last_commit_time_us;
        let commit_time_us =
            if last_us.saturating_sub(now_us) <= SMOOTHED_STEP_US { now_us.max(last_us) } else { now_us };
        let guard = reclamation::pin();
        let _residency = self.cache.hold_residency();
        inner.encoder.begin();
        if let Some(extent) = commit.and_then(|commit| self.catalog_change(commit)) {
            inner.encoder.mark_catalog(extent);
            if let Some(keys) = commit.and_then(|commit| commit.catalog_keys.as_ref()) {
                inner.encoder.list_catalog_keys(keys);
            }
        }
        if let Some(receipt) = commit.and_then(|commit| commit.receipt.as_ref()) {
            inner.encoder.add_receipt(receipt);
        }
        let (outcome, records) = {
            let Inner { encoder, changes, freed, unapplied, applying, .. } = inner;
            let mut writer = BatchWriter::new(
                &self.cache,
                encoder,
                ChangedPages { changes, freed, unapplied },
                applying,
                copies,
                &guard,
            );
            let outcome = match captured {
                None => change(&mut writer),
                Some(captured) => self.with_changes(&mut writer, captured, commit_time_us, change),
            };
            writer.sparse_leaves.into_iter().for_each(|(tree, key)| self.sparse_leaves.note(tree, key));
            (outcome, writer.records)
        };
        if let Err(error) = outcome {
            if !inner.applying {
                // The preparation has failed, for example on a missing page. The caller may try again.
                assert!(inner.changes.is_empty(), "a refused batch has changed {} pages", inner.changes.len());
                inner.encoder.abandon();
                return Err(error);
            }
            // Pages have changed, and that cannot be undone. Only a damaged tree or a defect leads here.
            // `applying` stays set, so that no other commit enters and this batch is never shipped.
            return Err(SequencerError::Refused(self.stop(&error.into_sql())));
        }
        if inner.encoder.is_empty_batch() {
            // The batch has changed nothing, for example because it only deleted keys that do not exist.
            assert!(inner.changes.is_empty(), "{} pages have changed without a redo record", inner.changes.len());
            inner.encoder.abandon();
            inner.applying = false;
            let lsn = self.positions.applied();
            commit.inspect(|commit| self.committed(inner, commit, lsn));
            return Ok(lsn);
        }
        inner.last_commit_time_us = commit_time_us;
        let lsn = inner.encoder.finish(commit_time_us).end_lsn;
        let sealed = self.positions.sealed();
        assert!(sealed < lsn, "the batch that ends at {lsn} would change the snapshot at {sealed}");
        // SAFETY: the caller holds the sequencer; the writer and its references are gone.
        unsafe { self.cache.stamp(&inner.changes, lsn, &mut inner.replaced) };
        let bytes = lsn.since(self.positions.applied());
        LogWrites { bytes, records, pages: (inner.changes.len() + inner.unapplied.len()) as u64 }.add_to_thread();
        inner.changes.clear();
        for page in std::mem::take(&mut inner.freed) {
            // A page that the same batch has allocated again has a new version, which must stay readable.
            if !self.cache.changes_in_place(page, &guard) {
                inner.replaced.extend(self.cache.outdate(page, lsn));
            }
        }
        for leaf in std::mem::take(&mut inner.unapplied) {
            inner.replaced.extend(self.cache.note_unapplied(leaf, lsn));
        }
        inner.applying = false;
        crate::backpressure::charge(bytes);
        self.positions.set_applied(lsn);
        self.unshipped_bytes.store(inner.encoder.buffered_bytes() as u64, Ordering::Relaxed);
        inner.gathered += 1;
        if let Some(commit) = commit {
            self.committed(inner, commit, lsn);
            self.show_if_asynchronous(inner, commit, lsn);
        }
        Ok(lsn)
    }
}

/// Marks an error from preparation, when nothing has been applied yet.
pub(super) fn refused(error: SequencerError) -> SequencerError {
    match error {
        SequencerError::Broken(error) => SequencerError::Refused(crate::cache::tree_error(error)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use alluvium_storage::BranchId;

    use super::*;
    use crate::testing::{MemoryLog, ReplayPages};
    use crate::{Compute, ComputeConfig};

    #[test]
    fn a_panic_in_a_batch_stops_all_writing() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let log = Arc::new(MemoryLog::default());
        let pages = Arc::new(ReplayPages::new(log.clone()));
        let compute = runtime.block_on(Compute::start(ComputeConfig::new(BranchId(1), 16 << 20), log, pages)).unwrap();
        let sequencer = &*compute.engine().sequencer;
        sequencer.create_tree().unwrap();

        let broken = || sequencer.batch(&mut sequencer.enter().unwrap(), None, &mut [], |_| panic!("an invariant"));
        assert!(catch_unwind(AssertUnwindSafe(broken)).is_err());
        assert_eq!(sequencer.create_tree().unwrap_err().state(), SqlState::ADMIN_SHUTDOWN);
    }
}
