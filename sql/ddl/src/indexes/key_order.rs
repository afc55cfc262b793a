//! The life of the order index of a primary key (`sql/catalog/src/descriptor/key_order.rs`).
//!
//! A table gets the index whenever all its trees are new: at its creation, in a rewrite and by TRUNCATE. It also gets it when a column
//! of the key changes its collation. Background maintenance [repairs](OrderRepair) the remaining cases, which are the tables of
//! version 0.4.0, a new version of the collators, and an interrupted build. REINDEX of the key also builds a missing index.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{BuildStage, Catalog, Index, IndexColumn, Oid, Table};

use crate::transaction::DdlTransaction;
use crate::{DdlContext, in_statement};

/// A step towards a usable order index. The more urgent step sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OrderRepair {
    /// The index has the keys of another version of the collators, so writes fail. It is marked as invalid for servers of every
    /// version, and then takes the keys of this one. This step waits for nothing.
    Invalidate,
    /// An invalid index is dropped, as by DROP INDEX CONCURRENTLY.
    Drop,
    /// The index is built, as by CREATE INDEX CONCURRENTLY.
    Build,
}

impl OrderRepair {
    /// Returns the next step that a table needs.
    pub fn of(table: &Table, catalog: &Catalog) -> Option<Self> {
        if table.order_indexes().any(|index| index.has_stale_keys()) {
            Some(Self::Invalidate)
        } else if table.order_indexes().any(|index| !index.valid) {
            Some(Self::Drop)
        } else {
            (table.order_indexes().next().is_none() && catalog.needs_order_index(table)).then_some(Self::Build)
        }
    }
}

/// Takes the next [step](OrderRepair) that a table needs, in a transaction that does nothing else. Returns false if DDL has locked
/// the table.
pub fn repair_order_index(context: &DdlContext<'_>, table: Oid) -> Result<bool> {
    in_statement(context, |work| {
        let lock = |key, mode| context.transaction.lock_table(key, mode, WaitPolicy::Skip);
        if !lock(u64::from(context.database), TableLockMode::AccessShare)?
            || !lock(work.catalog.lock_key(table), TableLockMode::ShareUpdateExclusive)?
        {
            return Ok(false);
        }
        work.refresh()?;
        let Some(old) = work.catalog.table(table).cloned() else { return Ok(true) };
        let mut new = Table::clone(&old);
        match OrderRepair::of(&old, &work.catalog) {
            None => return Ok(true),
            Some(OrderRepair::Invalidate) => {
                for index in new.indexes.iter_mut().filter(|index| index.orders_key && index.has_stale_keys()) {
                    let index = Arc::make_mut(index);
                    index.valid = false;
                    index.stage = BuildStage::Unchecked;
                    work.collate_index(&old, index)?;
                }
            }
            Some(OrderRepair::Drop) => {
                let index = old.order_indexes().find(|index| !index.valid).expect("the step is for an invalid index");
                work.withdraw_index(&old, index)?;
                work.remove_index(&mut new, index.oid)?;
            }
            Some(OrderRepair::Build) => {
                let index = work.described_order_index(&old)?;
                let _progress = work.report_build("CREATE INDEX CONCURRENTLY", &old, old.shown_oid(&index))?;
                new.indexes.push(work.create_online(&old, &index)?);
            }
        }
        work.put_table(new).map(|()| true)
    })
}

impl DdlTransaction<'_> {
    /// Gives a descriptor a usable order index if it needs one, and removes any other. A new index has an empty tree, which the
    /// caller must fill if the table has rows.
    pub(crate) fn provide_order_index(&self, table: &mut Table) -> Result<()> {
        let is_needed = self.catalog.needs_order_index(table);
        for index in table.indexes.extract_if(.., |index| index.orders_key && !(is_needed && index.is_usable())) {
            self.context.transaction.drop_tree(index.tree())?;
        }
        if is_needed && table.order_indexes().next().is_none() {
            let tree = self.create_tree_in(table.oid)?.0.0;
            table.indexes.push(Arc::new(Index { tree, ..self.described_order_index(table)? }));
        }
        Ok(())
    }

    /// Returns the descriptor of a new order index, without its tree.
    pub(crate) fn described_order_index(&self, table: &Table) -> Result<Index> {
        let key = table.primary_key.as_ref().expect("only a primary key has an order index");
        let ascending = |column: &usize| IndexColumn { column: *column, descending: false, nulls_first: false };
        let mut index = Index {
            oid: self.allocate_oid_in(table.oid)?,
            name: key.name.clone(),
            table: table.oid,
            columns: key.columns.iter().map(ascending).collect(),
            valid: true,
            orders_key: true,
            ..Index::default()
        };
        self.collate_index(table, &mut index).map(|()| index)
    }
}
