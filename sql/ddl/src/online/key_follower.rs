//! [`KeyFollower`]: keeps a new foreign key validated while both of its tables change.
//!
//! A changed referencing row needs its key, and a removed key must have no referencing row. Such rows are found by an index of the
//! referencing table. If no index serves, that table is scanned again, and gets a scratch index for the later rounds.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{ForeignKey, Index, IndexColumn, Oid, Table};
use alluvium_executor::entry_sorter::EntrySorter;
use alluvium_executor::table::{ForeignKeyAccess, TableAccess};
use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};

use super::follower::{Change, RowDecoder};
use super::plan::referenced_tables;
use crate::indexes::index::require_indexable;
use crate::transaction::DdlTransaction;

/// The memory for the keys that are removed in one round. More keys lead to a scan.
const MAX_REMOVED_BYTES: usize = 256 << 10;
/// The number of rows that an index may yield for the removed keys of one round. An index on only some of the columns can yield most
/// of the table, and then a scan is better.
const MAX_CANDIDATES: usize = 2000;

/// A foreign key that held at the last snapshot, unless `needs_scan` is set.
pub(super) struct KeyFollower {
    pub child: Arc<Table>,
    key: ForeignKey,
    /// The positions of the referenced columns in each table that stores them.
    referenced: BTreeMap<Oid, Vec<usize>>,
    /// The row keys of the referencing rows that this round has to check.
    suspects: EntrySorter,
    removed: Vec<Row>,
    removed_bytes: usize,
    /// Whether a key has been removed whose referencing rows could not be looked up.
    pub needs_scan: bool,
    has_scratch_index: bool,
}

impl KeyFollower {
    pub fn new(work: &DdlTransaction<'_>, child: &Arc<Table>, key: &ForeignKey) -> Result<Self> {
        let access = work.foreign_key_access(child, key)?;
        let tables = referenced_tables(&work.catalog, key);
        let referenced = tables.iter().map(|table| Ok((table.oid, access.columns_in(table)?)));
        Ok(Self {
            child: Arc::clone(child),
            key: key.clone(),
            referenced: referenced.collect::<Result<_>>()?,
            suspects: work.sorter(),
            removed: Vec::new(),
            removed_bytes: 0,
            needs_scan: false,
            has_scratch_index: false,
        })
    }

    /// Returns the columns of a table that [`Self::observe`] reads.
    pub fn columns_in(&self, table: Oid) -> impl Iterator<Item = usize> {
        let own = (table == self.child.oid).then_some(&self.key.columns);
        own.into_iter().chain(self.referenced.get(&table)).flatten().copied()
    }

    /// Notes a change of any table.
    pub fn observe(&mut self, table: Oid, change: &Change) -> Result<()> {
        let changes = |columns: &[usize]| match (&change.old, &change.new) {
            (Some(old), Some(new)) => columns.iter().any(|at| !old.row[*at].is_identical(&new.row[*at])),
            _ => true,
        };
        if let Some(new) = change.new.as_ref().filter(|_| table == self.child.oid && changes(&self.key.columns)) {
            self.suspects.push(&new.key, &[])?;
        }
        if let Some((old, columns)) = change.old.as_ref().zip(self.referenced.get(&table))
            && changes(columns)
        {
            let values: Row = columns.iter().map(|at| old.row[*at].clone()).collect();
            self.removed_bytes += row_bytes(&values);
            self.needs_scan |= self.removed_bytes > MAX_REMOVED_BYTES;
            // No row references a key that has a NULL. A scan, once it is needed, covers all removed keys.
            if !self.needs_scan && !values.iter().any(Datum::is_null) {
                self.removed.push(values);
            }
        }
        Ok(())
    }

    /// Builds a provisional index on the referencing columns, when a scan is first needed. The caller must keep the index up to date,
    /// and free it.
    pub fn build_scratch_index(&mut self, work: &DdlTransaction<'_>) -> Result<Option<Arc<Index>>> {
        let compared = &self.key.columns[..self.key.columns.len() - usize::from(self.key.has_period)];
        let is_indexable = |at: &usize| require_indexable(self.child.columns[*at].data_type, work.context.eval).is_ok();
        if !self.needs_scan || self.has_scratch_index || !compared.iter().all(is_indexable) {
            return Ok(None);
        }
        self.has_scratch_index = true;
        let tree = work.context.transaction.create_tree()?;
        work.context.transaction.make_provisional(tree);
        let ascending = |column: &usize| IndexColumn { column: *column, descending: false, nulls_first: false };
        let index = Arc::new(Index {
            name: self.key.name.clone(),
            table: self.child.oid,
            columns: compared.iter().map(ascending).collect(),
            tree: tree.0.0,
            valid: true,
            ..Index::default()
        });
        work.next_step_at_newest()?;
        work.build_index(&self.child, &index)?;
        Arc::make_mut(&mut self.child).indexes.push(Arc::clone(&index));
        Ok(Some(index))
    }

    /// Checks the changes of a round, after all passes have applied it. Fails with 23503 on a violation.
    pub fn check(&mut self, work: &DdlTransaction<'_>, may_scan: bool) -> Result<()> {
        work.next_step_at_newest()?;
        let access = work.foreign_key_access(&self.child, &self.key)?;
        self.suspect_referencing_rows(work, &access)?;
        let suspects = std::mem::replace(&mut self.suspects, work.sorter());
        // The scan covers the suspects too. If it must wait, `needs_scan` stays set, and keeps the statement from finishing.
        if self.needs_scan && may_scan {
            self.needs_scan = false;
            return work.scan_foreign_key(&self.child, &self.key);
        }
        let statement = work.statement();
        let decoder = RowDecoder::new(&self.child, self.key.columns.iter().copied());
        work.check_references(&access, |check| {
            suspects.finish(|key, _| {
                statement.interrupt().check()?;
                let stored = statement.get(self.child.tree, key)?;
                let stored = stored.ok_or_else(|| SqlError::internal("a referencing row no longer exists"))?;
                check(&decoder.decode(&stored, &statement)?)
            })
        })
    }

    fn suspect_referencing_rows(&mut self, work: &DdlTransaction<'_>, access: &ForeignKeyAccess) -> Result<()> {
        let statement = work.statement();
        let context = work.run_context(&statement, &self.child);
        let child = TableAccess::new(&self.child, context.eval);
        let mut room = MAX_CANDIDATES;
        self.removed_bytes = 0;
        for values in std::mem::take(&mut self.removed) {
            statement.interrupt().check()?;
            // Another row may have taken over the key.
            if let Some(key) = access.key_of_values(&values)? {
                let place = access.place(&key, || Some(values.clone()), |_| Ok(work.catalog.clone()), context.eval)?;
                if place.exists_at(&statement)? {
                    continue;
                }
            }
            let Some(rows) = access.candidate_rows(&child, &values, room, &context)? else {
                self.needs_scan = true;
                break;
            };
            assert!(rows.len() <= room, "an index has yielded {} rows, with room for {room}", rows.len());
            room -= rows.len();
            rows.iter().try_for_each(|key| self.suspects.push(key, &[]))?;
        }
        Ok(())
    }
}
