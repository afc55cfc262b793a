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

/// A columnar copy of a table, and the snapshot that it reflects.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) copy: Arc<TableCopy>,
    pub(crate) at: Lsn,
    /// The table's leaf pages at the snapshot, if they were needed to derive this version.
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
        let before = match &self.leaves {
            Some(leaves) => leaves.clone(),
            None => Arc::new(snapshot_reader(store, self.at)?.leaves(table.tree)?),
        };
        let now = Arc::new(statement.leaves(table.tree)?);
        let ranges: Vec<Range> =
            changed_ranges(&before, &now, after).into_iter().map(|range| (range.lower, range.upper)).collect();
        Ok(Version { copy: self.copy.patched(source, &ranges)?, at, leaves: Some(now) })
    }
}

/// A range for each key, ascending.
pub(crate) fn ranges_of(mut keys: Vec<Bytes>) -> Vec<Range> {
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(|key| (Bound::Included(key.clone()), Bound::Included(key))).collect()
}
