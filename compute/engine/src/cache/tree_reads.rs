//! Reads of a tree through the cache, which tell a tree that did not exist at an LSN from a damaged one.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::btree::{self, PageReader, TreeError};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::{CacheError, PageCache, SnapshotReader};

/// The value of a key in the pages of a reader.
pub(crate) fn get<R: PageReader>(reader: &R, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>, R::Error> {
    Ok(btree::get(reader, tree, key)?.map(|value| match value {
        btree::Value::Assembled(bytes) => Bytes::from(bytes),
        in_page => Bytes::copy_from_slice(&in_page),
    }))
}

/// Converts the outcome of a read. Fails with XX000 if the tree did not exist at `at`, which must not pass for an empty tree.
pub(crate) fn required<T>(cache: &Arc<PageCache>, tree: TreeId, at: Lsn, outcome: Result<T, CacheError>) -> Result<T> {
    existing(cache, tree, at, outcome)?
        .ok_or_else(|| SqlError::internal(format!("B-tree {tree} does not exist at {at}")))
}

/// Converts the outcome of a read to `None` if it failed because the tree did not exist at `at`.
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

/// Returns whether the tree's root page, intact or not, belonged to the tree at `at`. A root's page number is never
/// reused for another root (`Sequencer::create_tree`), so it identifies the tree.
fn is_root(cache: &Arc<PageCache>, tree: TreeId, at: Lsn) -> Result<bool> {
    let reader = SnapshotReader::new(cache.clone(), at);
    let page = reader.page(tree.0)?;
    Ok(page.is_slotted() && page.tree() == tree)
}
