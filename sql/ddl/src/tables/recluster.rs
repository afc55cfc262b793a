//! Rewrites a table in the order of a new primary key.
//!
//! The rows are often in that order already, because a dump loads a table before it adds the key. Then they are copied
//! as bytes, without a sort.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange};
use alluvium_catalog::Table;
use alluvium_executor::table::TableAccess;
use alluvium_planner::stored::index_reads;
use alluvium_types::{Datum, Row};

use crate::indexes::build::RowOrder;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Copies the rows of `old` into `new`, which differs only in its primary key. The B+trees of `new` must be empty
    /// and created by this transaction. The caller has locked out writers, advanced to the newest snapshot, and checked
    /// the new key columns for NULLs.
    pub fn recluster_rows(&self, old: &Table, new: &Arc<Table>) -> Result<()> {
        let transaction = self.context.transaction;
        let manager = self.context.manager;
        let access = TableAccess::new(new, self.context.eval);
        let rows = self.copy_rows(old, &access, self.order_of_rows(old, &access)?)?;
        // The transaction's own writes are counted only as rows of the new tree.
        if !transaction.is_own_tree(old.tree) && !transaction.has_written_to(old.tree) {
            manager.analyses().record_copy(&self.catalog, old, new.tree, rows, &**manager.store());
        }
        Ok(())
    }

    /// Copies the rows, builds their indexes, and returns their number. Only the columns of keys and indexes are decoded.
    fn copy_rows(&self, old: &Table, access: &TableAccess, order: RowOrder) -> Result<u64> {
        let new = access.table();
        let mut rows = 0;
        let is_read = |at: &usize| {
            access.key_columns().iter().any(|key| key.column == *at)
                || new.indexes.iter().any(|index| index_reads(index, new, *at, self.context.eval))
        };
        let decoders = access.codec().decoders(&(0..new.columns.len()).filter(is_read).collect::<Vec<_>>(), &[]);
        self.rewrite(old, new, order, |visit| {
            self.for_each_decoded(old, &decoders, &mut |key, row, stored| {
                rows += 1;
                visit(key, row, stored)
            })
        })?;
        Ok(rows)
    }

    /// Determines whether the rows come in the order of the new key, which is then also unique. The scan ends at the
    /// first row that does not.
    fn order_of_rows(&self, old: &Table, access: &TableAccess) -> Result<RowOrder> {
        if access.table().primary_key.is_none() {
            return Ok(RowOrder::Unknown);
        }
        let statement = self.statement();
        let columns: Vec<usize> = access.key_columns().iter().map(|column| column.column).collect();
        let decoders = access.codec().decoders(&columns, &[]);
        let mut row: Row = vec![Datum::Null; old.columns.len()];
        let mut key = Vec::new();
        let mut previous_key = Vec::new();
        let mut cursor = statement.scan(old.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            let reader = access.codec().reader(cursor.value())?;
            for (column, decoder) in columns.iter().zip(&decoders) {
                row[*column] = decoder.read(&reader, &statement)?;
            }
            key.clear();
            access.primary_key(&row, &mut key)?;
            if key <= previous_key {
                return Ok(RowOrder::Unknown);
            }
            std::mem::swap(&mut key, &mut previous_key);
        }
        Ok(RowOrder::Ascending)
    }
}
