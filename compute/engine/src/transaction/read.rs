//! Point reads of committed rows: at a snapshot, and the newest.

use std::hash::BuildHasher;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyRange, Leaf, LeafSample};
use alluvium_pageserver::client::PageError;
use alluvium_storage::btree::{self, Depth, PageReader, TreeError};
use alluvium_storage::page::{EntryValue, Page};
use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;
use foldhash::quality::FixedState;
use smallvec::SmallVec;

use crate::cache::{CacheError, GuardedReader, PageCache, SnapshotReader};
use crate::engine::Engine;
use crate::sequencer::{Sequencer, SequencerError};

/// The value of a key at an LSN. A tree that did not exist then is empty.
pub(crate) fn get_at(cache: &Arc<PageCache>, tree: TreeId, key: &[u8], at: Lsn) -> Result<Option<Bytes>> {
    let guarded = GuardedReader::new(cache, at);
    match get(&guarded, tree, key) {
        Err(CacheError::Missing { .. }) => {}
        outcome => return existing(cache, tree, at, outcome).map(Option::flatten),
    }
    let outcome = get(&SnapshotReader::new(cache.clone(), at), tree, key);
    existing(cache, tree, at, outcome).map(Option::flatten)
}

fn get<R: PageReader>(reader: &R, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>, R::Error> {
    Ok(btree::get(reader, tree, key)?.map(|value| match value {
        btree::Value::Assembled(bytes) => Bytes::from(bytes),
        in_page => Bytes::copy_from_slice(&in_page),
    }))
}

/// Roughly how many rows a tree has at an LSN. `None`: it did not exist then.
pub(super) fn estimate_rows(cache: &Arc<PageCache>, tree: TreeId, at: Lsn) -> Result<Option<f64>> {
    let _protected = cache.protect(at);
    existing(cache, tree, at, btree::estimate_rows(&SnapshotReader::new(cache.clone(), at), tree))
}

/// Roughly how many pages a tree has at an LSN. `None`: it did not exist then.
pub(super) fn estimate_pages(cache: &Arc<PageCache>, tree: TreeId, at: Lsn) -> Result<Option<f64>> {
    let _protected = cache.protect(at);
    existing(cache, tree, at, btree::estimate_pages(&SnapshotReader::new(cache.clone(), at), tree))
}

/// The leaves of a tree at an LSN, which the caller protects. None if it did not exist then.
pub(super) fn leaves(engine: &Engine, tree: TreeId, at: Lsn) -> Result<Vec<Leaf>> {
    let (cache, mut leaves) = (&engine.cache, Vec::new());
    let reader = SnapshotReader::new(cache.clone(), at);
    let outcome = btree::leaves(&reader, tree, &mut |page, lower| {
        let last_change = engine.earlier_changes.refine(page, cache.last_change(page));
        leaves.push(Leaf { page, lower: lower.into(), last_change });
    });
    Ok(existing(cache, tree, at, outcome)?.map_or_else(Vec::new, |()| leaves))
}

/// See [`alluvium_base::store::Statement::sample_leaves`].
pub(super) fn sample_leaves(cache: &Arc<PageCache>, tree: TreeId, at: Lsn, share: f64) -> Result<Option<LeafSample>> {
    let (mut sample, mut is_chosen) = (LeafSample::default(), false);
    let threshold = (share * u64::MAX as f64) as u64;
    let outcome = btree::leaves(&SnapshotReader::new(cache.clone(), at), tree, &mut |_, lower| {
        if let Some(before) = sample.ranges.last_mut().filter(|_| is_chosen) {
            before.upper = Bound::Excluded(Bytes::copy_from_slice(lower));
        }
        is_chosen = FixedState::with_seed(2).hash_one(sample.leaves) <= threshold;
        if is_chosen {
            sample
                .ranges
                .push(KeyRange { lower: Bound::Included(Bytes::copy_from_slice(lower)), upper: Bound::Unbounded });
        }
        sample.leaves += 1;
    });
    Ok(existing(cache, tree, at, outcome)?.map(|()| sample))
}

/// Tells a tree that did not exist at that LSN (`None`) from an error.
pub(crate) fn existing<T>(
    cache: &Arc<PageCache>,
    tree: TreeId,
    at: Lsn,
    outcome: Result<T, CacheError>,
) -> Result<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(CacheError::Page(PageError::NotFound { page, .. })) if page == tree.0 => Ok(None),
        Err(CacheError::Tree(TreeError::Damaged { page, .. })) if page == tree.0 && !is_root(cache, tree, at)? => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// True when the page was this tree's root at that LSN, sound or not. Numbers of roots are never used for
/// another root (`Sequencer::create_tree`), so a page of the same number tells the tree.
fn is_root(cache: &Arc<PageCache>, tree: TreeId, at: Lsn) -> Result<bool> {
    let reader = SnapshotReader::new(cache.clone(), at);
    let page = reader.page(tree.0)?;
    Ok(page.is_slotted() && page.tree() == tree)
}

/// Pages from the root to a leaf.
type Path = SmallVec<[PageNo; 6]>;

/// The leaf of a key and the way to it. `None`: the tree did not exist. `passing` is told of each inner page and the
/// slot that the way takes.
fn descend<'r, R: PageReader>(
    reader: &'r R,
    tree: TreeId,
    key: &[u8],
    mut passing: impl FnMut(&Page, usize),
) -> Result<Option<(Path, R::Ref<'r>)>, R::Error> {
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
        passing(&page, slot);
        let (child, level) = (page.child(slot), page.level());
        path.push(child);
        page = reader.page(child)?;
        if !page.is_slotted() || page.level() + 1 != level {
            return Err(damaged("page does not match its parent's downlink").into());
        }
    }
    Ok(Some((path, page)))
}

/// A row as of an LSN, and whether everything on the way to it is still as it was then.
struct Seen {
    /// None, too, where it was not asked for.
    value: Option<Bytes>,
    is_newest: bool,
}

/// Tells whether a row at `at` is the newest there is, and reads it if it may not be.
///
/// The *whole path* must be unchanged: a leaf that was merged away keeps its bytes, and only its parent tells.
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

/// When [`look`] reads the value, which may be long.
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
    let Some((path, leaf)) = descend(reader, tree, key, |_, _| {})? else {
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

/// The newest committed value of a key whose row lock the caller holds (or that has no other writer).
pub(crate) fn get_newest(sequencer: &Sequencer, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
    // Without the sequencer if all is in memory and the key's last change is sealed; what is missing is better fetched as it is now.
    let (cache, at) = (&sequencer.cache, sequencer.positions.sealed());
    match look(&GuardedReader::new(cache, at), cache, tree, key, at, Value::Always) {
        Ok(seen) if seen.is_newest || sequencer.recent_writes.is_unchanged(tree, key, at) => return Ok(seen.value),
        Ok(_) | Err(CacheError::Missing { .. }) => {}
        Err(error) => drop(existing::<()>(cache, tree, at, Err(error))?),
    }
    sequencer.read_newest(|reader| match get(reader, tree, key) {
        // Dropped, or not there yet.
        Err(SequencerError::Broken(TreeError::Damaged { page, .. })) if page == tree.0 => Ok(None),
        outcome => outcome,
    })
}

/// Whether nothing stands at any of the keys, as of the newest commit. They ascend, and the caller holds their row
/// locks. One descent for all keys of a leaf.
pub(crate) fn none_stands(sequencer: &Sequencer, tree: TreeId, mut keys: &[&[u8]]) -> Result<bool> {
    // The number of keys after those whose pages have been loaded.
    let mut not_loaded = keys.len();
    while let Some(first) = keys.first() {
        let passed = match absent_in_leaf(sequencer, tree, keys) {
            Err(CacheError::Missing { .. }) if (2..=not_loaded).contains(&keys.len()) => {
                let batch = &keys[..keys.len().min(sequencer.cache.batch_pages())];
                sequencer.load_paths(&[(tree, batch.to_vec())], Depth::Leaves)?;
                not_loaded = keys.len() - batch.len();
                0
            }
            Ok(Absent::Keys(keys)) => keys,
            Ok(Absent::NotAll) => return Ok(false),
            // Not in memory, or not as it was when it was sealed.
            Ok(Absent::Unknown) | Err(CacheError::Missing { .. } | CacheError::Page(_) | CacheError::Tree(_)) => {
                if get_newest(sequencer, tree, first)?.is_some() {
                    return Ok(false);
                }
                1
            }
            Err(error) => return Err(error.into()),
        };
        keys = &keys[passed..];
    }
    Ok(true)
}

/// The result of checking keys against one leaf.
enum Absent {
    /// So many of the first ones belong to it, and are not there.
    Keys(usize),
    NotAll,
    /// The first one may have changed above the sealed boundary.
    Unknown,
}

fn absent_in_leaf(sequencer: &Sequencer, tree: TreeId, keys: &[&[u8]]) -> Result<Absent, CacheError> {
    let (cache, at) = (&sequencer.cache, sequencer.positions.sealed());
    let reader = GuardedReader::new(cache, at);
    let mut upper: Option<Vec<u8>> = None;
    let found = descend(&reader, tree, keys[0], |page, slot| {
        if slot + 1 < page.slot_count() {
            let upper = upper.get_or_insert_default();
            upper.clear();
            page.read_key(slot + 1, upper);
        }
    })?;
    let Some((path, leaf)) = found else { return Ok(Absent::Unknown) };
    let is_newest = path.iter().all(|page| cache.unchanged_since(*page, at));
    let is_known = |key: &[u8]| is_newest || sequencer.recent_writes.is_unchanged(tree, key, at);
    let belongs = |key: &[u8]| upper.as_ref().is_none_or(|upper| key < &upper[..]);
    let mut passed = 0;
    for key in keys.iter().take_while(|key| belongs(key) && is_known(key)) {
        if leaf.search(key).is_ok() {
            return Ok(Absent::NotAll);
        }
        passed += 1;
    }
    Ok(if passed == 0 { Absent::Unknown } else { Absent::Keys(passed) })
}

/// The change of a row since a snapshot. The caller holds the row's lock.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Since {
    /// It is as the snapshot has it.
    Unchanged,
    /// It is gone.
    Deleted,
    /// It is there, and is another.
    Changed(Bytes),
}

/// Compares the newest committed entry with a snapshot's. A table's row includes its [version](alluvium_storage::row::RowVersion), so
/// every write of it is a change, whatever its columns hold.
pub(crate) fn changed_since(sequencer: &Sequencer, tree: TreeId, key: &[u8], at: Lsn) -> Result<Since> {
    let then = if sequencer.attached_after(tree, at) {
        Seen { value: None, is_newest: false }
    } else {
        see(&sequencer.cache, tree, key, at)?
    };
    if then.is_newest {
        return Ok(Since::Unchanged);
    }
    let now = get_newest(sequencer, tree, key)?;
    Ok(match now {
        now if now == then.value => Since::Unchanged,
        None => Since::Deleted,
        Some(now) => Since::Changed(now),
    })
}

/// The greatest key of a tree, as of the newest commit.
pub(crate) fn last_key(sequencer: &Sequencer, tree: TreeId) -> Result<Option<Bytes>> {
    sequencer.read_newest(|reader| {
        let mut cursor = btree::Cursor::new(reader, tree);
        match cursor.seek_last() {
            Ok(true) => Ok(Some(Bytes::copy_from_slice(cursor.key()))),
            Ok(false) => Ok(None),
            Err(SequencerError::Broken(TreeError::Damaged { page, .. })) if page == tree.0 => Ok(None),
            Err(error) => Err(error),
        }
    })
}
