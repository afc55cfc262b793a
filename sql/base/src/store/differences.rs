//! Comparison of a tree at two snapshots.

use std::borrow::Borrow;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_storage::Lsn;
use bytes::Bytes;

use super::{IsolationLevel, KeyRange, Leaf, OpenStatement, Store, TransactionOptions};
use crate::error::Result;

/// Opens a statement that reads the committed rows at an LSN, in its own transaction. Reads fail with 72000 if the
/// history at that LSN is no longer available.
pub fn snapshot_reader(store: &dyn Store, at: Lsn) -> Result<OpenStatement> {
    let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
    let reader = store.begin(options, Arc::default())?;
    reader.read_at(at)?;
    reader.begin_query()
}

/// Returns the key ranges whose rows may differ between two snapshots, by comparing their leaves. A leaf is unchanged
/// if it has the same keys in both snapshots and was not modified after `since`, the earlier snapshot.
pub fn changed_ranges<B: Borrow<Leaf>, N: Borrow<Leaf>>(
    mut before: impl Iterator<Item = Result<B>>,
    mut now: impl Iterator<Item = Result<N>>,
    since: Lsn,
) -> Result<Vec<KeyRange>> {
    fn lower_of(leaf: Option<&impl Borrow<Leaf>>) -> Option<&[u8]> {
        leaf.map(|leaf| &*leaf.borrow().lower)
    }
    let mut ranges: Vec<(Bytes, Option<Bytes>)> = Vec::new();
    let mut known = before.next().transpose()?;
    let mut after_known = before.next().transpose()?;
    let mut next = now.next().transpose()?;
    if next.is_none() {
        ranges.push((Bytes::new(), None));
    }
    while let Some(leaf) = next {
        next = now.next().transpose()?;
        let leaf: &Leaf = leaf.borrow();
        while lower_of(known.as_ref()).is_some_and(|lower| *lower < *leaf.lower) {
            known = std::mem::replace(&mut after_known, before.next().transpose()?);
        }
        let is_same = known
            .as_ref()
            .map(Borrow::borrow)
            .is_some_and(|known: &Leaf| known.lower == leaf.lower && known.page == leaf.page)
            && lower_of(after_known.as_ref()) == lower_of(next.as_ref())
            && leaf.last_change <= since;
        if is_same {
            continue;
        }
        let lower = Bytes::copy_from_slice(&leaf.lower);
        let upper = lower_of(next.as_ref()).map(Bytes::copy_from_slice);
        match ranges.last_mut() {
            Some((_, end)) if end.as_ref() == Some(&lower) => *end = upper,
            _ => ranges.push((lower, upper)),
        }
    }
    let range = |(lower, upper): (Bytes, Option<Bytes>)| KeyRange {
        lower: Bound::Included(lower),
        upper: upper.map_or(Bound::Unbounded, Bound::Excluded),
    };
    Ok(ranges.into_iter().map(range).collect())
}

#[cfg(test)]
mod tests {
    use alluvium_storage::PageNo;

    use super::*;

    fn leaf(page: u64, lower: &str, last_change: u64) -> Leaf {
        Leaf { page: PageNo(page), lower: lower.as_bytes().into(), last_change: Lsn(last_change) }
    }

    fn between(before: &[Leaf], now: &[Leaf]) -> Vec<(String, String)> {
        let text = |bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => String::from_utf8(key.to_vec()).expect("text"),
            Bound::Unbounded => "end".to_owned(),
        };
        let ranges = changed_ranges(before.iter().map(Ok), now.iter().map(Ok), Lsn(10)).expect("lists do not fail");
        ranges.iter().map(|range| (text(&range.lower), text(&range.upper))).collect()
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
