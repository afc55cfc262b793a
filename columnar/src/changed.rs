//! Brings a table's copy from one snapshot to another, newer or older, by finding the rows that differ.
//!
//! A primary notes the keys that commits write, and these are looked up. Where they are not known (on a replica, after a large
//! transaction, for an old snapshot), the table's leaves at both snapshots are compared, and the rows of those that differ are read.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use sql::catalog::Table;
use sql::error::Result;
use sql::store::{IsolationLevel, Leaf, Statement, Store, TransactionOptions};
use storage::{Lsn, TreeId};

use crate::copy::TableCopy;
use crate::segment::Range;

/// A copy, and the snapshot that it shows.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) copy: Arc<TableCopy>,
    pub(crate) at: Lsn,
    /// The table's leaves at the snapshot, where they were needed to get there.
    pub(crate) leaves: Option<Arc<Vec<Leaf>>>,
}

impl Version {
    /// The version at the snapshot of a statement. Changed rows are read as it sees them, with the transaction's earlier writes.
    pub(crate) fn moved(&self, (statement, table): (&Statement, &Table), store: &dyn Store) -> Result<Version> {
        let at = statement.snapshot_lsn()?;
        if at == self.at {
            return Ok(self.clone());
        }
        let (after, until, mut keys) = (self.at.min(at), self.at.max(at), Vec::new());
        let mut note = |key: &[u8]| keys.push(Bytes::copy_from_slice(key));
        if store.changed_keys().is_some_and(|changed| changed.between(table.tree, after, until, &mut note)) {
            return Ok(Version { copy: self.copy.patched((statement, table), &ranges_of(keys))?, at, leaves: None });
        }
        let before = match &self.leaves {
            Some(leaves) => leaves.clone(),
            None => Arc::new(leaves_at(store, table.tree, self.at)?),
        };
        let now = Arc::new(statement.leaves(table.tree)?);
        let ranges: Vec<Range> = changed_ranges(&before, &now, after)
            .into_iter()
            .map(|(lower, upper)| (Bound::Included(lower), upper.map_or(Bound::Unbounded, Bound::Excluded)))
            .collect();
        Ok(Version { copy: self.copy.patched((statement, table), &ranges)?, at, leaves: Some(now) })
    }
}

/// A range for each key, ascending.
pub(crate) fn ranges_of(mut keys: Vec<Bytes>) -> Vec<Range> {
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(|key| (Bound::Included(key.clone()), Bound::Included(key))).collect()
}

/// The leaves that a tree had at an LSN. 72000 when history does not reach so far.
fn leaves_at(store: &dyn Store, tree: TreeId, lsn: Lsn) -> Result<Vec<Leaf>> {
    let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
    let transaction = store.begin(options, Arc::default())?;
    let leaves = transaction.read_at(lsn).and_then(|()| transaction.begin_query()?.leaves(tree));
    transaction.rollback();
    leaves
}

/// The ranges of keys whose rows may differ between two snapshots, by their leaves: a leaf that both have with the same keys and that has
/// not changed since the earlier one, `since`, is the same.
fn changed_ranges(before: &[Leaf], now: &[Leaf], since: Lsn) -> Vec<(Bytes, Option<Bytes>)> {
    fn upper(leaves: &[Leaf], at: usize) -> Option<&[u8]> {
        leaves.get(at + 1).map(|next| &*next.lower)
    }
    let mut ranges: Vec<(Bytes, Option<Bytes>)> = Vec::new();
    let mut known = 0;
    for (at, leaf) in now.iter().enumerate() {
        while before.get(known).is_some_and(|known| known.lower < leaf.lower) {
            known += 1;
        }
        let is_same = before.get(known).is_some_and(|known| known.lower == leaf.lower && known.page == leaf.page)
            && upper(before, known) == upper(now, at)
            && leaf.last_change <= since;
        if is_same {
            continue;
        }
        let (lower, upper) = (Bytes::copy_from_slice(&leaf.lower), upper(now, at).map(Bytes::copy_from_slice));
        match ranges.last_mut() {
            Some((_, end)) if end.as_ref() == Some(&lower) => *end = upper,
            _ => ranges.push((lower, upper)),
        }
    }
    if now.is_empty() {
        ranges.push((Bytes::new(), None));
    }
    ranges
}

#[cfg(test)]
mod tests {
    use storage::PageNo;

    use super::*;

    fn leaf(page: u64, lower: &str, last_change: u64) -> Leaf {
        Leaf { page: PageNo(page), lower: lower.as_bytes().into(), last_change: Lsn(last_change) }
    }

    fn between(before: &[Leaf], now: &[Leaf]) -> Vec<(String, String)> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
        let ranges = changed_ranges(before, now, Lsn(10)).into_iter();
        ranges.map(|(lower, upper)| (text(&lower), upper.map_or("end".to_owned(), |upper| text(&upper)))).collect()
    }

    #[test]
    fn rows_are_read_again_where_leaves_changed_split_merged_or_moved() {
        let range = |lower: &str, upper: &str| (lower.to_owned(), upper.to_owned());
        let before = [leaf(1, "", 5), leaf(2, "d", 5), leaf(3, "g", 5), leaf(4, "m", 5)];
        assert_eq!(between(&before, &before), []);
        let changed = [leaf(1, "", 5), leaf(2, "d", 11), leaf(3, "g", 12), leaf(4, "m", 10)];
        assert_eq!(between(&before, &changed), [range("d", "m")]);
        let split = [leaf(1, "", 5), leaf(2, "d", 11), leaf(9, "e", 11), leaf(3, "g", 5), leaf(4, "m", 5)];
        assert_eq!(between(&before, &split), [range("d", "g")]);
        let emptied = [leaf(1, "", 5), leaf(2, "d", 5), leaf(4, "m", 5)];
        assert_eq!(between(&before, &emptied), [range("d", "m")], "the leaf before has its keys");
        let moved = [leaf(1, "", 5), leaf(2, "d", 5), leaf(3, "g", 5), leaf(8, "m", 5)];
        assert_eq!(between(&before, &moved), [range("m", "end")]);
        assert_eq!(between(&before, &[]), [range("", "end")], "the table did not exist");
        assert_eq!(between(&[], &before), [range("", "end")]);
    }
}
