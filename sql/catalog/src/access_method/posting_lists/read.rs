//! Reads of index entries in order, whether they are single or listed.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange, PeekVisitor, Statement};
use alluvium_storage::TreeId;
use alluvium_storage::page::compare_keys;
use bytes::Bytes;

use super::{LATER_SUMMARY, LISTS, ListReader, SINGLES, SUMMARY, TOMBSTONES, key_in};

/// The maximum number of cursor steps towards a later key before the tree is searched for it instead.
const MAX_STEPS: usize = 16;

/// A reader of an index's entries, up to an upper bound.
pub(crate) struct Entries {
    singles: SkipScan,
    listed: Option<Box<Listed>>,
}

impl Entries {
    pub(crate) fn new(tree: TreeId, end: Bound<Bytes>, has_lists: bool) -> Self {
        let listed = has_lists.then(|| Box::new(Listed::new(tree, end.clone())));
        let end = if has_lists && matches!(end, Bound::Unbounded) { below(LISTS) } else { end };
        Self { singles: SkipScan::new(tree, end), listed }
    }

    /// Advances to the first index entry that is not less than `target`, and returns it. Targets must ascend, and must
    /// not be empty.
    pub(crate) fn seek(&mut self, target: &[u8], statement: &Statement) -> Result<Option<&[u8]>> {
        let single = self.singles.seek(target, statement)?.map(|(key, _)| key);
        let Some(listed) = &mut self.listed else { return Ok(single) };
        Ok(listed.seek(target, statement)?.into_iter().chain(single).min())
    }
}

/// A forward scan of a range of an index's entries. `has_lists` is [`crate::Index::has_posting_lists`].
pub fn scan(statement: &Statement, tree: TreeId, range: KeyRange, has_lists: bool) -> Result<Box<dyn Cursor>> {
    if !has_lists {
        return statement.scan(tree, range, Direction::Forward);
    }
    let next = match range.lower {
        Bound::Included(key) => key.to_vec(),
        Bound::Excluded(key) => [&key[..], &[0]].concat(),
        Bound::Unbounded => vec![0],
    };
    Ok(Box::new(EntryCursor { entries: Entries::new(tree, range.upper, true), statement: statement.clone(), next }))
}

/// Adds to `keys` the keys at which a search for a prefix begins.
pub(crate) fn add_beginnings(tree: TreeId, prefix: &[u8], has_lists: bool, keys: &mut KeyBatch) {
    keys.push(tree, prefix);
    if has_lists {
        keys.push(tree, &key_in(LISTS, prefix));
        keys.push(tree, &key_in(TOMBSTONES, prefix));
    }
}

struct EntryCursor {
    entries: Entries,
    statement: Statement,
    /// The least possible next entry: the current one and a zero byte.
    next: Vec<u8>,
}

impl Cursor for EntryCursor {
    fn advance(&mut self) -> Result<bool> {
        let Some(entry) = self.entries.seek(&self.next, &self.statement)? else { return Ok(false) };
        entry.clone_into(&mut self.next);
        self.next.push(0);
        Ok(true)
    }

    fn key(&self) -> &[u8] {
        &self.next[..self.next.len() - 1]
    }

    fn value(&self) -> &[u8] {
        &[]
    }

    /// Visits no entry. Only ordered index scans read ahead through their cursor, and an index with posting lists has no order.
    fn peek(&self, _visit: &mut PeekVisitor<'_>) -> Result<()> {
        Ok(())
    }
}

/// Returns the upper bound that excludes a region of the index and all later keys.
pub(super) fn below(region: u8) -> Bound<Bytes> {
    Bound::Excluded(Bytes::from(vec![region]))
}

/// A cursor over the entries in posting lists, which skips entries that have a tombstone.
struct Listed {
    lists: SkipScan,
    tombstones: SkipScan,
    list: ListReader,
    /// The last entry of `list`.
    last: Vec<u8>,
    end: Bound<Bytes>,
    has_ended: bool,
}

impl Listed {
    fn new(tree: TreeId, end: Bound<Bytes>) -> Self {
        let tombstones_end = match end.as_ref() {
            Bound::Unbounded => below(SUMMARY),
            end => end.map(|key| Bytes::from(key_in(TOMBSTONES, key))),
        };
        let lists = SkipScan::new(tree, below(TOMBSTONES));
        let tombstones = SkipScan::new(tree, tombstones_end);
        Self { lists, tombstones, list: ListReader::default(), last: Vec::new(), end, has_ended: false }
    }

    fn seek(&mut self, target: &[u8], statement: &Statement) -> Result<Option<&[u8]>> {
        if !self.has_ended && compare_keys(&self.list.entry, target).is_lt() {
            self.has_ended = !self.advance_to(target, statement)?;
        }
        Ok((!self.has_ended).then_some(self.list.entry.as_slice()))
    }

    fn advance_to(&mut self, target: &[u8], statement: &Statement) -> Result<bool> {
        let mut has_list = compare_keys(&self.last, target).is_ge() || self.open_list(target, statement)?;
        while has_list {
            if !self.list.advance_to(target)? {
                let successor = [&self.last[..], &[0]].concat();
                has_list = self.open_list(&successor, statement)?;
            } else if self.is_past_end() {
                break;
            } else if !self.has_tombstone(statement)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Opens the first posting list that ends at or after an entry.
    fn open_list(&mut self, entry: &[u8], statement: &Statement) -> Result<bool> {
        statement.interrupt().check()?;
        let mut target = key_in(LISTS, entry);
        if target == [LATER_SUMMARY] {
            target.push(0);
        }
        let Some((key, value)) = self.lists.seek(&target, statement)? else { return Ok(false) };
        self.last = key_in(SINGLES, key);
        self.list.restart(value);
        Ok(true)
    }

    fn is_past_end(&self) -> bool {
        match &self.end {
            Bound::Included(end) => compare_keys(&self.list.entry, end).is_gt(),
            Bound::Excluded(end) => compare_keys(&self.list.entry, end).is_ge(),
            Bound::Unbounded => false,
        }
    }

    fn has_tombstone(&mut self, statement: &Statement) -> Result<bool> {
        if self.tombstones.has_ended {
            return Ok(false);
        }
        let tombstone = key_in(TOMBSTONES, &self.list.entry);
        Ok(self.tombstones.seek(&tombstone, statement)?.is_some_and(|(key, _)| key == tombstone))
    }
}

/// A forward scan that steps to near keys, and searches the tree for far ones.
pub(super) struct SkipScan {
    tree: TreeId,
    end: Bound<Bytes>,
    /// The open cursor, which is always positioned on a key.
    cursor: Option<Box<dyn Cursor>>,
    has_ended: bool,
}

impl SkipScan {
    pub(super) fn new(tree: TreeId, end: Bound<Bytes>) -> Self {
        Self { tree, end, cursor: None, has_ended: false }
    }

    /// The first key that is not less than `target`, and its value. Targets ascend.
    pub(super) fn seek(&mut self, target: &[u8], statement: &Statement) -> Result<Option<(&[u8], &[u8])>> {
        let mut steps = 0;
        while !self.has_ended && self.cursor.as_ref().is_none_or(|cursor| cursor.key() < target) {
            let mut cursor = match self.cursor.take() {
                Some(cursor) if steps < MAX_STEPS => cursor,
                _ => {
                    let lower = Bound::Included(Bytes::copy_from_slice(target));
                    statement.scan(self.tree, KeyRange { lower, upper: self.end.clone() }, Direction::Forward)?
                }
            };
            steps += 1;
            self.has_ended = !cursor.advance()?;
            self.cursor = (!self.has_ended).then_some(cursor);
        }
        Ok(self.cursor.as_ref().map(|cursor| (cursor.key(), cursor.value())))
    }
}
