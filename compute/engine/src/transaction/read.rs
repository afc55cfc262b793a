//! Point reads and estimates of committed rows at a snapshot.

use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyRange, Leaf, LeafChoice, LeafSample};
use alluvium_storage::btree;
use alluvium_storage::page::EntryValue;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use crate::cache::tree_reads::{existing, get, required};
use crate::cache::{CacheError, GuardedReader, PageCache, SnapshotReader, reclamation};
use crate::engine::Engine;

/// The value of a key at an LSN. The tree must exist then.
pub(crate) fn get_at(cache: &Arc<PageCache>, tree: TreeId, key: &[u8], at: Lsn) -> Result<Option<Bytes>> {
    let guarded = GuardedReader::new(cache, at);
    match get(&guarded, tree, key) {
        Err(CacheError::Missing { .. }) => {}
        outcome => return required(cache, tree, at, outcome),
    }
    let outcome = get(&SnapshotReader::new(cache.clone(), at), tree, key);
    required(cache, tree, at, outcome)
}

/// Calls `found` with the position and the value of each key, until it returns false or a page is not in memory. Keys whose values
/// are out of line are left out. `found` must not block.
pub(super) fn seek_in_memory(
    cache: &PageCache,
    tree: TreeId,
    at: Lsn,
    keys: &[&[u8]],
    mut found: impl FnMut(usize, Option<&[u8]>) -> bool,
) {
    // The guards of the pages nest in this one, which saves a memory barrier for each.
    let _guard = reclamation::pin();
    // No frame can be reused while the guard lasts, so a poll in `found` must not sleep.
    let _urgent = alluvium_base::supervision::urgent();
    // After an error the remaining keys are read one by one. That read fetches a missing page, and reports a damaged one.
    _ = btree::seek_many(&GuardedReader::new(cache, at), tree, keys, &mut |position, value| {
        let goes_on = match value {
            None => found(position, None),
            Some(EntryValue::Inline(value)) => found(position, Some(value)),
            Some(EntryValue::Overflow(_)) => true,
        };
        if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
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

/// Returns at most `most` leaves of a tree, from the leaf of the key `from` on. The caller protects the LSN.
pub(super) fn leaves(engine: &Engine, tree: TreeId, at: Lsn, from: &[u8], most: usize) -> Result<Vec<Leaf>> {
    let cache = &engine.cache;
    let mut leaves = Vec::new();
    let reader = SnapshotReader::new(cache.clone(), at);
    let outcome = btree::leaves(&reader, tree, from, &mut |page, lower| {
        let last_change = engine.earlier_changes.refine(page, cache.last_change(page));
        leaves.push(Leaf { page, lower: lower.into(), last_change });
        if leaves.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    required(cache, tree, at, outcome).map(|()| leaves)
}

/// Selects some of a tree's leaves, reading only inner pages. Implements
/// [`alluvium_base::store::Statement::sample_leaves`].
pub(super) fn sample_leaves(
    cache: &Arc<PageCache>,
    tree: TreeId,
    at: Lsn,
    choice: LeafChoice<'_>,
) -> Result<Option<LeafSample>> {
    let mut ranges = Vec::new();
    let mut candidates = 0;
    let mut share = 1.0;
    let reader = SnapshotReader::new(cache.clone(), at);
    let outcome = btree::spread_leaves(&reader, tree, choice.most_parents, &mut |spread, lower, upper| {
        share = spread.read_parents as f64 / spread.parents as f64;
        if (choice.chooses)(candidates, share) {
            let upper = upper.map_or(Bound::Unbounded, |upper| Bound::Excluded(Bytes::copy_from_slice(upper)));
            ranges.push(KeyRange { lower: Bound::Included(Bytes::copy_from_slice(lower)), upper });
        }
        candidates += 1;
    });
    let leaves = (candidates as f64 / share).round() as u64;
    Ok(existing(cache, tree, at, outcome)?.map(|()| LeafSample { ranges, leaves }))
}
