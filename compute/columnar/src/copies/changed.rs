//! Brings a table's copy from one snapshot to another, newer or older, by finding the rows that differ.
//!
//! A primary notes the keys that commits write, and these are looked up. Where they are not known (on a replica, after a large
//! transaction, for an old snapshot), the table's leaves at both snapshots are compared, and the rows of those that differ are read.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Leaf, Store, changed_ranges, snapshot_reader};
use alluvium_storage::Lsn;
use bytes::Bytes;

use crate::copies::copy::TableCopy;
use crate::copies::segment::{Range, VisibleTable};

/// The most leaves that are listed with a copy (2 GiB of rows). A list takes about 64 bytes for each. The limit is lower in tests,
/// which would otherwise need large tables to exceed it.
const MAX_LISTED_LEAVES: usize = if cfg!(test) { 32 } else { 1 << 18 };

/// A columnar copy of a table, and the snapshot that it reflects.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) copy: Arc<TableCopy>,
    pub(crate) at: Lsn,
    /// The table's leaf pages at the snapshot, if they are few and will be needed. Otherwise they are read from that snapshot.
    pub(crate) leaves: Option<Arc<Vec<Leaf>>>,
}

impl Version {
    /// Returns this columnar copy brought to the snapshot of a statement. Changed rows are read through that statement,
    /// so they include the transaction's earlier writes.
    pub(crate) fn moved(&self, source: VisibleTable<'_>, store: &dyn Store) -> Result<Version> {
        let VisibleTable { statement, table } = source;
        let at = statement.snapshot_lsn()?;
        if at == self.at {
            return Ok(self.clone());
        }
        let after = self.at.min(at);
        let until = self.at.max(at);
        let mut keys = Vec::new();
        let mut note = |key: &[u8]| keys.push(Bytes::copy_from_slice(key));
        if store.changed_keys().is_some_and(|changed| changed.between(table.tree, after, until, &mut note)) {
            return Ok(Version { copy: self.copy.patched(source, &ranges_of(keys))?, at, leaves: None });
        }
        // A table that was too large for a list stays without one, so that its leaves are not walked twice.
        let now = if self.leaves.is_some() { listed_leaves(source)? } else { None };
        let ranges = match (&self.leaves, &now) {
            (Some(before), Some(now)) => changed_ranges(before.iter().map(Ok), now.iter().map(Ok), after),
            (Some(before), None) => changed_ranges(before.iter().map(Ok), statement.leaves(table.tree), after),
            (None, _) => {
                changed_ranges(snapshot_reader(store, self.at)?.leaves(table.tree), statement.leaves(table.tree), after)
            }
        };
        let ranges: Vec<Range> = ranges?.into_iter().map(|range| (range.lower, range.upper)).collect();
        Ok(Version { copy: self.copy.patched(source, &ranges)?, at, leaves: now })
    }
}

/// Returns the leaves of a table, or `None` if they are too many to be kept.
pub(crate) fn listed_leaves(source: VisibleTable<'_>) -> Result<Option<Arc<Vec<Leaf>>>> {
    let leaves = source.statement.leaves(source.table.tree).take(MAX_LISTED_LEAVES + 1).collect::<Result<Vec<_>>>()?;
    Ok((leaves.len() <= MAX_LISTED_LEAVES).then(|| Arc::new(leaves)))
}

/// A range for each key, ascending.
pub(crate) fn ranges_of(mut keys: Vec<Bytes>) -> Vec<Range> {
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(|key| (Bound::Included(key.clone()), Bound::Included(key))).collect()
}
