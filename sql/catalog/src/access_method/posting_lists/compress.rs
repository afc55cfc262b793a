//! [`Compression`]: the move of single entries into lists.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyBatch, KeyRange, Statement};
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::read::{SkipScan, below};
use super::{LATER_SUMMARY, LIST_BYTES, LISTS, ListReader, ListWriter, SINGLES, SUMMARY, TOMBSTONES, key_in};
use crate::terms::row_key;

/// The maximum number of uncompressed entries in one compression step. An index with fewer is left unchanged.
pub(super) const STEP_ENTRIES: usize = 4096;

/// One step of moving single index entries into posting lists. The caller must exclude purges and other steps from
/// preparation until commit, so that the lists do not change.
pub struct Compression {
    tree: TreeId,
    singles: Vec<Vec<u8>>,
    /// The new posting lists. Every replaced list has the same key as one of the new lists.
    lists: Vec<ListWriter>,
}

impl Compression {
    /// Merges the first single entries with up to `limit` posting lists, in memory and concurrently with writers.
    /// Returns `None` if there are too few single entries.
    pub fn prepare(statement: &Statement, tree: TreeId, limit: usize) -> Result<Option<Self>> {
        let range = KeyRange { lower: Bound::Unbounded, upper: below(LISTS) };
        let mut cursor = statement.scan(tree, range, Direction::Forward)?;
        let mut singles = Vec::new();
        while singles.len() < STEP_ENTRIES {
            if !cursor.advance()? {
                return Ok(None);
            }
            singles.push(cursor.key().to_vec());
        }
        let mut places = KeyBatch::default();
        for entry in singles.iter().take(limit) {
            places.push(tree, &key_in(LISTS, entry));
        }
        statement.load(&places)?;
        let mut stored = SkipScan::new(tree, below(TOMBSTONES));
        let mut lists = Vec::new();
        let mut merged = 0;
        for _ in 0..limit {
            statement.interrupt().check()?;
            let mut added = &singles[merged..];
            let mut entries = Vec::new();
            let Some(first) = added.first() else { break };
            if let Some((key, value)) = stored.seek(&key_in(LISTS, first), statement)? {
                let last = key_in(SINGLES, key);
                let mut old = ListReader::new(value);
                added = &added[..added.partition_point(|entry| *entry <= last)];
                while old.advance()? {
                    entries.push(old.entry.clone());
                }
            }
            merged += added.len();
            entries.extend_from_slice(added);
            entries.sort();
            entries.dedup();
            add_lists(&entries, &mut lists);
        }
        singles.truncate(merged);
        Ok(Some(Self { tree, singles, lists }))
    }

    /// Writes this batch of single index entries as posting lists. Returns false if one of its entries has been removed
    /// meanwhile. The table must have no open writer from the statement's snapshot, which is the newest, to the commit.
    pub fn write(self, statement: &Statement) -> Result<bool> {
        let Self { tree, singles, lists } = self;
        let mut present = SkipScan::new(tree, below(LISTS));
        for entry in &singles {
            if present.seek(entry, statement)?.is_none_or(|(key, _)| key != entry.as_slice()) {
                return Ok(false);
            }
        }
        let summary = statement.get(tree, &[LATER_SUMMARY])?.unwrap_or_default();
        let mut greatest = &summary[..];
        let mut tombstones = SkipScan::new(tree, below(SUMMARY));
        for entry in &singles {
            greatest = greatest.max(row_key(entry)?);
            statement.delete(tree, entry)?;
            let tombstone = key_in(TOMBSTONES, entry);
            if tombstones.seek(&tombstone, statement)?.is_some_and(|(key, _)| key == tombstone) {
                statement.delete(tree, &tombstone)?;
            }
        }
        for list in lists {
            statement.put(tree, &key_in(LISTS, &list.last), list.bytes.into())?;
        }
        statement.put(tree, &[LATER_SUMMARY], Bytes::copy_from_slice(greatest))?;
        Ok(true)
    }
}

/// Divides ascending entries into posting lists. A short remainder stays in the preceding list, because otherwise every
/// addition to a full list would split it.
fn add_lists(entries: &[Vec<u8>], lists: &mut Vec<ListWriter>) {
    let mut list = ListWriter::default();
    let mut start = 0;
    for (at, entry) in entries.iter().enumerate() {
        let is_rest_short = 2 * (entries.len() - at) < at - start;
        let limit_bytes = if is_rest_short { 2 * LIST_BYTES } else { LIST_BYTES };
        if list.bytes.len() >= limit_bytes {
            lists.push(std::mem::take(&mut list));
            start = at;
        }
        list.push(entry);
    }
    lists.push(list);
}
