//! Writes of posting lists: the build, the removal of entries, and the purge of tombstones.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{BulkLoader, BulkPush, Direction, KeyBatch, KeyRange, Statement};
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::read::{SkipScan, below};
use super::{LATER_SUMMARY, LIST_BYTES, LISTS, ListReader, ListWriter, SINGLES, SUMMARY, TOMBSTONES, key_in};
use crate::access_method::BACK_REFERENCES;
use crate::terms::row_key;

/// A bulk loader that packs GIN index entries into posting lists.
pub struct ListLoader {
    tree: Box<dyn BulkLoader>,
    list: ListWriter,
    greatest_row_key: Vec<u8>,
}

impl ListLoader {
    /// Wraps the loader of the index's tree.
    pub fn new(tree: Box<dyn BulkLoader>) -> Self {
        Self { tree, list: ListWriter::default(), greatest_row_key: Vec::new() }
    }

    fn close_list(&mut self) -> Result<()> {
        let pushed = self.tree.push(&key_in(LISTS, &self.list.last), &self.list.bytes)?;
        assert_eq!(pushed, BulkPush::Added, "lists ascend as their entries do");
        self.list.bytes.clear();
        Ok(())
    }

    /// Writes the last posting list and the summary. It does nothing if there were no entries, or if it has been called
    /// before.
    fn close_lists(&mut self) -> Result<()> {
        if !self.list.bytes.is_empty() {
            self.close_list()?;
            self.tree.push(&[SUMMARY], &self.greatest_row_key)?;
        }
        Ok(())
    }
}

impl BulkLoader for ListLoader {
    fn push(&mut self, entry: &[u8], value: &[u8]) -> Result<BulkPush> {
        // These follow all entries, and are stored as they are.
        if entry.starts_with(BACK_REFERENCES) {
            self.close_lists()?;
            return self.tree.push(entry, value);
        }
        assert!(entry[0] < LISTS && value.is_empty(), "{entry:?} = {value:?} is no entry of an inverted index");
        if entry <= self.list.last.as_slice() {
            return Ok(BulkPush::OutOfOrder);
        }
        if self.list.bytes.len() >= LIST_BYTES {
            self.close_list()?;
        }
        self.list.push(entry);
        let key = row_key(entry)?;
        if key > self.greatest_row_key.as_slice() {
            key.clone_into(&mut self.greatest_row_key);
        }
        Ok(BulkPush::Added)
    }

    fn finish(mut self: Box<Self>) -> Result<()> {
        self.close_lists()?;
        self.tree.finish()
    }
}

/// Removes index entries of one locked row. The newest state decides, because the index may be newer than the snapshot.
pub fn remove(statement: &Statement, tree: TreeId, entries: &[&[u8]]) -> Result<()> {
    let Some(first) = entries.first() else { return Ok(()) };
    let key = row_key(first)?;
    let covers = |summary: u8| -> Result<bool> {
        Ok(statement.get_latest(tree, &[summary])?.is_some_and(|greatest| *key <= greatest[..]))
    };
    let may_be_listed = covers(SUMMARY)? || covers(LATER_SUMMARY)?;
    for entry in entries {
        // A single entry needs no tombstone, but looking for it may take a round trip. A temporary tree is local, and never purged.
        if may_be_listed && (!tree.is_temporary() || statement.get_latest(tree, entry)?.is_none()) {
            statement.put(tree, &key_in(TOMBSTONES, entry), Bytes::new())?;
        }
        // Also if it is absent: a concurrent build may add it before this transaction commits.
        statement.delete(tree, entry)?;
    }
    Ok(())
}

/// Deletes up to `limit` tombstones with the posting list entries that they mark, and returns whether more may be left.
/// The caller keeps other purges out, and commits at once. The statement is at the newest snapshot.
pub fn purge(statement: &Statement, tree: TreeId, limit: usize) -> Result<bool> {
    let tombstones = KeyRange { lower: Bound::Included(Bytes::from_static(&[TOMBSTONES])), upper: below(SUMMARY) };
    let mut cursor = statement.scan(tree, tombstones, Direction::Forward)?;
    let mut dead = Vec::new();
    let mut places = KeyBatch::default();
    while dead.len() < limit && cursor.advance()? {
        dead.push(key_in(SINGLES, cursor.key()));
        places.push(tree, &key_in(LISTS, cursor.key()));
        statement.delete(tree, cursor.key())?;
    }
    statement.load(&places)?;
    let mut lists = SkipScan::new(tree, below(TOMBSTONES));
    let mut rest = dead.as_slice();
    while let Some(first) = rest.first() {
        statement.interrupt().check()?;
        let Some((key, value)) = lists.seek(&key_in(LISTS, first), statement)? else { break };
        let last = key_in(SINGLES, key);
        let mut old = ListReader::new(value);
        let mut new = ListWriter::default();
        let (own, later) = rest.split_at(rest.partition_point(|entry| *entry <= last));
        while old.advance()? {
            if own.binary_search(&old.entry).is_err() {
                new.push(&old.entry);
            }
        }
        if new.last != last {
            statement.delete(tree, key)?;
        }
        if !new.bytes.is_empty() && new.bytes != old.bytes {
            statement.put(tree, &key_in(LISTS, &new.last), new.bytes.into())?;
        }
        rest = later;
    }
    Ok(dead.len() == limit)
}
