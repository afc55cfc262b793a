//! The check of a commit against the size limit of its branch.
//!
//! A commit passes if its writes fit below the limit, or if it removes at least as many bytes as it adds. So a full branch can always
//! delete, truncate and drop, and the rule needs no knowledge of statements. The check runs outside the sequencer, because it may read
//! pages. A bulk load allocates its pages before its commit, and is checked as it goes.

use std::ops::Bound;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::Lsn;
use alluvium_storage::btree::PageReader;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::page::meta::{CATALOG_TREE, META_PAGE, PENDING_FREES_TREE};

use super::read;
use crate::cache::SnapshotReader;
use crate::engine::Engine;
use crate::engine::size_limit::Room;
use crate::sequencer::{Commit, CommitTree};

const PAGE_BYTES: u64 = PAGE_SIZE_BYTES as u64;
/// The growth of an existing catalog row that is not counted. TRUNCATE and DROP COLUMN make a table's row a little longer.
const CATALOG_SLACK_BYTES: u64 = 256;

/// Fails with 53100 if a commit would make the branch grow beyond its limit.
#[inline]
pub(super) fn admit<'a>(engine: &'a Engine, commit: &Commit) -> Result<Option<Room<'a>>> {
    engine.size_limit.get().map_or(Ok(None), |limit_bytes| admit_within(engine, commit, limit_bytes))
}

/// Fails with 53100 if the branch has no room for further pages of a bulk load.
pub(super) fn admit_load(engine: &Engine) -> Result<()> {
    let Some(limit_bytes) = engine.size_limit.get() else { return Ok(()) };
    let at = engine.positions.sealed();
    let _protected = engine.cache.protect(at);
    let used_bytes = used_bytes(engine, at)?;
    if used_bytes < limit_bytes { Ok(()) } else { Err(full(used_bytes, limit_bytes)) }
}

#[cold]
fn admit_within<'a>(engine: &'a Engine, commit: &Commit, limit_bytes: u64) -> Result<Option<Room<'a>>> {
    let bytes = added_bytes(commit)?;
    let (room, reserved_bytes) = engine.size_limit.reserve(bytes);
    let at = engine.positions.sealed();
    let _protected = engine.cache.protect(at);
    let used_bytes = used_bytes(engine, at)?;
    if used_bytes + reserved_bytes + bytes <= limit_bytes {
        return Ok(Some(room));
    }
    drop(room);
    if removes_at_least(engine, commit, bytes, at)? { Ok(None) } else { Err(full(used_bytes, limit_bytes)) }
}

fn used_bytes(engine: &Engine, at: Lsn) -> Result<u64> {
    let reader = SnapshotReader::new(engine.cache.clone(), at);
    let meta = reader.page(META_PAGE)?;
    Ok(meta.next_page().0.saturating_sub(meta.free_total()) * PAGE_BYTES)
}

/// Returns the writes of a commit, without the engine's notes of the pages to free.
fn counted(commit: &Commit) -> impl Iterator<Item = &CommitTree> {
    commit.trees.iter().filter(|writes| writes.tree != PENDING_FREES_TREE)
}

/// Returns the size of a commit's new trees and values. A new tree takes one page, which has room for its first values.
fn added_bytes(commit: &Commit) -> Result<u64> {
    let mut total = commit.attached.len() as u64 * PAGE_BYTES;
    for tree in counted(commit) {
        let mut cursor = tree.writes.cursor(Bound::Unbounded, Bound::Unbounded, true)?;
        let mut bytes = 0;
        while let Some((key, write)) = cursor.pop()? {
            check_interrupt()?;
            bytes += write.value().map_or(0, |value| (key.len() + value.len()) as u64);
        }
        total += if commit.attached.contains(&tree.tree) { bytes.saturating_sub(PAGE_BYTES) } else { bytes };
    }
    Ok(total)
}

/// Returns whether the trees and the values that a commit drops or replaces have at least this size. A tree counts as one page.
fn removes_at_least(engine: &Engine, commit: &Commit, wanted_bytes: u64, at: Lsn) -> Result<bool> {
    let mut removed_bytes = commit.dropped.len() as u64 * PAGE_BYTES;
    for tree in counted(commit).filter(|writes| !commit.attached.contains(&writes.tree)) {
        let slack_bytes = if tree.tree == CATALOG_TREE { CATALOG_SLACK_BYTES } else { 0 };
        let mut cursor = tree.writes.cursor(Bound::Unbounded, Bound::Unbounded, true)?;
        while removed_bytes < wanted_bytes
            && let Some((key, write)) = cursor.pop()?
        {
            check_interrupt()?;
            if let Some(old) = read::get_at(&engine.cache, tree.tree, &key, at)? {
                let growth_bytes = write.bytes().saturating_sub(old.len()) as u64;
                removed_bytes += (key.len() + old.len()) as u64 + growth_bytes.min(slack_bytes);
            }
        }
    }
    Ok(removed_bytes >= wanted_bytes)
}

fn full(used_bytes: u64, limit_bytes: u64) -> SqlError {
    metrics::counter!("alluvium_branch_limit_refusals_total", "limit" => "size").increment(1);
    SqlError::new(SqlState::DISK_FULL, "transaction would exceed the size limit of this branch")
        .with_detail(format!("The branch uses {} kB, and its limit is {} kB.", used_bytes / 1024, limit_bytes / 1024))
        .with_hint("Delete rows, truncate or drop tables, or raise the limit with `alluvium ctl branch limit`.")
}
