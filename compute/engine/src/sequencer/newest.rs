//! Reads of the newest applied state, which snapshots may not show yet.
//!
//! Each read returns an [`Observed`] value with the last commit that may have written the keys. No other code outside the sequencer can
//! read pages above the sealed boundary.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::btree::{self, Depth, PageReader, TreeError};
use alluvium_storage::page::{EntryValue, Page};
use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;
use smallvec::SmallVec;

use super::writer::NewestReader;
use super::{Sequencer, SequencerError};
use crate::cache::tree_reads::{existing, get};
use crate::cache::{CacheError, GuardedReader, PageCache, SnapshotReader, reclamation};
use crate::dependency::Observed;

/// The number of leaves whose misses in the processor's cache overlap.
const PREFETCHED_LEAVES: usize = 8;

/// The change of a row since a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Since {
    /// The row is as the snapshot has it.
    Unchanged,
    /// The row has been deleted.
    Deleted,
    /// The row now has this value.
    Changed(Bytes),
}

impl Sequencer {
    /// The newest committed value of a key. It stays the newest only while the caller holds a lock that the key's writers need.
    pub(crate) fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Observed<Option<Bytes>>> {
        let value = self.newest_value(tree, key)?;
        Ok(Observed::read(value, self.recent_writes.last_write(tree, key)))
    }

    /// Returns whether the value of a key at the sealed LSN `at` is known to be the newest. If so, the result rests on the same commit
    /// as that of [`Sequencer::get_newest`].
    pub(crate) fn is_newest(&self, tree: TreeId, key: &[u8], at: Lsn) -> Observed<bool> {
        let is_newest = self.recent_writes.is_unchanged(tree, key, at);
        Observed::read(is_newest, if is_newest { self.recent_writes.last_write(tree, key) } else { Lsn::ZERO })
    }

    /// Whether none of the keys has a value as of the newest commit. The keys ascend, and the caller holds their row locks.
    pub(crate) fn none_stands(&self, tree: TreeId, keys: &[&[u8]]) -> Result<Observed<bool>> {
        let are_absent = self.are_absent(tree, keys)?;
        let last_write = keys.iter().map(|key| self.recent_writes.last_write(tree, key)).max();
        Ok(Observed::under_lock(are_absent, last_write.unwrap_or(Lsn::ZERO)))
    }

    /// Compares the newest committed entry of a key with the entry at the snapshot `at`. The caller holds the row's lock.
    ///
    /// A table's row includes its [version](alluvium_storage::row::RowVersion), so every write of it is a change, whatever its columns
    /// hold.
    pub(crate) fn changed_since(&self, tree: TreeId, key: &[u8], at: Lsn) -> Result<Observed<Since>> {
        // No commit has written the key since the snapshot. This is the usual case, and it needs no page.
        if self.recent_writes.is_unchanged(tree, key, at) {
            return Ok(Observed::under_lock(Since::Unchanged, Lsn::ZERO));
        }
        let then = if self.attached_after(tree, at) {
            Seen { value: None, is_newest: false }
        } else {
            see(&self.cache, tree, key, at)?
        };
        // No page on the way to the row has changed, so the answer rests on the snapshot alone.
        if then.is_newest {
            return Ok(Observed::under_lock(Since::Unchanged, Lsn::ZERO));
        }
        let since = match self.newest_value(tree, key)? {
            now if now == then.value => Since::Unchanged,
            None => Since::Deleted,
            Some(now) => Since::Changed(now),
        };
        Ok(Observed::under_lock(since, self.recent_writes.last_write(tree, key)))
    }

    /// The greatest key of a tree as of the newest commit, among those less than `end`, if that is given.
    pub(crate) fn last_key_below(&self, tree: TreeId, end: Option<&[u8]>) -> Result<Observed<Option<Bytes>>> {
        let key = self.read_newest(|reader| {
            let mut cursor = btree::Cursor::new(reader, tree);
            let found = match end {
                Some(end) => cursor.seek_below(end),
                None => cursor.seek_last(),
            };
            match found {
                Ok(true) => Ok(Some(Bytes::copy_from_slice(cursor.key()))),
                Ok(false) => Ok(None),
                Err(SequencerError::Broken(TreeError::Damaged { page, .. })) if page == tree.0 => Ok(None),
                Err(error) => Err(error),
            }
        })?;
        // Any commit may have deleted a greater key.
        Ok(Observed::read(key, self.positions.applied()))
    }

    /// Whether the root of a tree is known to have been freed.
    pub(crate) fn is_freed(&self, tree: TreeId) -> Result<Observed<bool>> {
        // A freed root cannot be loaded until that is durable, which is not waited for.
        let mut attempts = 0;
        let is_freed = self.read_newest(|reader| {
            attempts += 1;
            Ok(attempts <= 2 && reader.page(tree.0)?.tree() != tree)
        })?;
        // A tree is freed after the commit that drops it, and its rows are gone as of that commit.
        Ok(Observed::read(is_freed, self.recent_writes.last_write_of_tree(tree)))
    }

    /// Reads at the newest applied state, above the sealed boundary. `read` must not wait; it is run again
    /// after each page that it found missing.
    fn read_newest<T>(&self, mut read: impl FnMut(&NewestReader<'_>) -> Result<T, SequencerError>) -> Result<T> {
        let mut pins = Vec::new();
        loop {
            let outcome = {
                let _inner = self.enter()?;
                let guard = reclamation::pin();
                read(&NewestReader::new(&self.cache, &guard))
            };
            match outcome {
                Err(SequencerError::NotResident(page)) => pins.push(self.cache.load_current(page)?),
                Ok(value) => return Ok(value),
                Err(error) => return Err(error.into_sql()),
            }
        }
    }

    fn newest_value(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        // The sequencer is not needed if all pages are in memory and the key's last change is sealed. A page that is missing is better
        // fetched as it is now.
        let cache = &self.cache;
        let at = self.positions.sealed();
        match look(&GuardedReader::new(cache, at), cache, tree, key, at, Value::Always) {
            Ok(seen) if seen.is_newest || self.recent_writes.is_unchanged(tree, key, at) => return Ok(seen.value),
            Ok(_) | Err(CacheError::Missing { .. }) => {}
            Err(error) => drop(existing::<()>(cache, tree, at, Err(error))?),
        }
        self.read_newest(|reader| match get(reader, tree, key) {
            // The tree has been dropped, or does not exist yet.
            Err(SequencerError::Broken(TreeError::Damaged { page, .. })) if page == tree.0 => Ok(None),
            outcome => outcome,
        })
    }

    /// Returns whether none of the ascending keys has a value in the newest state. The keys of a batch share one descent.
    fn are_absent(&self, tree: TreeId, mut keys: &[&[u8]]) -> Result<bool> {
        while !keys.is_empty() {
            let (batch, later) = keys.split_at(keys.len().min(self.cache.batch_pages()));
            keys = later;
            let mut outcome = self.possibly_present(tree, batch);
            if batch.len() > 1 && matches!(outcome, Err(CacheError::Missing { .. })) {
                self.load_paths(&[(tree, batch.to_vec())], Depth::Leaves)?;
                outcome = self.possibly_present(tree, batch);
            }
            // After an error a page is missing, or the tree is new or damaged. The read of a single key handles each of these cases.
            for key in outcome.as_deref().unwrap_or(batch) {
                if self.newest_value(tree, key)?.is_some() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns those of the ascending keys that the sealed pages have, or that a later commit may have written.
    fn possibly_present<'k>(&self, tree: TreeId, keys: &[&'k [u8]]) -> Result<Vec<&'k [u8]>, CacheError> {
        let at = self.positions.sealed();
        let reader = GuardedReader::new(&self.cache, at);
        let mut present = Vec::new();
        for runs in btree::locate(&reader, tree, keys, Depth::InnerPages)?.runs.chunks(PREFETCHED_LEAVES) {
            // The guards of the leaves nest in this one, which saves a memory barrier for each.
            let _guard = reclamation::pin();
            runs.iter().for_each(|run| self.cache.prefetch_header(run.located.leaf));
            self.cache.glance(runs.iter().map(|run| (run.located.leaf, ())), at, |(), leaf| leaf.prefetch_slots());
            for run in runs {
                let leaf = run.located.read_leaf(&reader, tree)?;
                let mut path = run.located.inner_pages().chain([run.located.leaf]);
                let is_newest = path.all(|page| self.cache.unchanged_since(page, at));
                let is_known = |key: &[u8]| is_newest || self.recent_writes.is_unchanged(tree, key, at);
                present.extend(keys[run.keys.clone()].iter().filter(|key| !is_known(key) || leaf.search(key).is_ok()));
            }
        }
        Ok(present)
    }
}

/// Pages from the root to a leaf.
type Path = SmallVec<PageNo, 6>;

/// Returns the leaf of a key and the path to it, or `None` if the tree did not exist.
fn descend<'r, R: PageReader>(reader: &'r R, tree: TreeId, key: &[u8]) -> Result<Option<(Path, R::Ref<'r>)>, R::Error> {
    let mut path = Path::new();
    path.push(tree.0);
    let mut page = reader.page(tree.0)?;
    if !page.is_slotted() || page.tree() != tree {
        return Ok(None);
    }
    while !page.is_leaf() {
        let sound = |page: &Page| page.slot_count() > 0;
        let damaged = |reason| TreeError::Damaged { tree, page: tree.0, reason };
        if !sound(&page) {
            return Err(damaged("inner page without children").into());
        }
        let slot = page.child_slot(key);
        let child = page.child(slot);
        let level = page.level();
        path.push(child);
        page = reader.page(child)?;
        if !page.is_slotted() || page.level() + 1 != level {
            return Err(damaged("page does not match its parent's downlink").into());
        }
    }
    Ok(Some((path, page)))
}

/// A row as of an LSN, and whether all pages on the path to it are unchanged since then.
struct Seen {
    /// The row's value. `None` if there is no row, or if the value was not requested.
    value: Option<Bytes>,
    is_newest: bool,
}

/// Tells whether a row at `at` is the newest there is, and reads it if it may not be.
///
/// The *whole path* must be unchanged: a leaf that was split at its edge keeps its bytes, and only its parent tells.
/// The caller holds the row's lock, so the row does not change between the reading and the answer.
fn see(cache: &Arc<PageCache>, tree: TreeId, key: &[u8], at: Lsn) -> Result<Seen> {
    let outcome = match look(&GuardedReader::new(cache, at), cache, tree, key, at, Value::UnlessNewest) {
        Err(CacheError::Missing { .. }) => {
            look(&SnapshotReader::new(cache.clone(), at), cache, tree, key, at, Value::UnlessNewest)
        }
        outcome => outcome,
    };
    Ok(existing(cache, tree, at, outcome)?.unwrap_or(Seen { value: None, is_newest: false }))
}

/// The condition under which [`look`] reads a row's value, which may be large.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    Always,
    UnlessNewest,
}

fn look<R: PageReader<Error = CacheError>>(
    reader: &R,
    cache: &PageCache,
    tree: TreeId,
    key: &[u8],
    at: Lsn,
    wanted: Value,
) -> Result<Seen, CacheError> {
    let Some((path, leaf)) = descend(reader, tree, key)? else {
        return Ok(Seen { value: None, is_newest: cache.unchanged_since(tree.0, at) });
    };
    let is_newest = path.iter().all(|page| cache.unchanged_since(*page, at));
    if is_newest && wanted == Value::UnlessNewest {
        return Ok(Seen { value: None, is_newest });
    }
    let value = match leaf.search(key).map(|slot| leaf.value(slot)) {
        Err(_) => None,
        Ok(EntryValue::Inline(value)) => Some(Bytes::copy_from_slice(value)),
        Ok(EntryValue::Overflow(reference)) => {
            let mut value = Vec::new();
            btree::read_overflow(reader, tree, reference, &mut value)?;
            Some(Bytes::from(value))
        }
    };
    Ok(Seen { value, is_newest })
}
