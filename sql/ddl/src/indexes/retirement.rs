//! The end of DROP INDEX CONCURRENTLY and REINDEX CONCURRENTLY where the users of a table overlap, so that they cannot be locked out.
//!
//! ```text
//!   invalidate   new plans do not read the old index; wait for all users
//!   uncheck      a unique index: writers no longer look for duplicates in it; wait for those that do
//!   remove       the catalog no longer lists it, and its tree is provisional; wait for its last users
//! ```
//!
//! REINDEX first builds a twin of the index (`handover.rs`), and exchanges their trees in the first step. A failure leaves an invalid
//! index, as in PostgreSQL. After one in the last wait, the tree is freed when its last users have ended.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{BuildStage, Index, Table, class};

use crate::online::locking::PATIENCE_MS;
use crate::transaction::DdlTransaction;

/// The lock mode that also waits for readers. A reader whose plan uses an old tree must not take its snapshot after the
/// switch.
const NO_USERS: TableLockMode = TableLockMode::AccessExclusive;

impl DdlTransaction<'_> {
    /// Ends all use of an index of a table that is locked in SHARE UPDATE EXCLUSIVE mode. The caller then drops it.
    pub fn withdraw_index(&self, table: &Table, index: &Index) -> Result<()> {
        self.wait_for_users(table, NO_USERS)?;
        if self.context.transaction.lock_table_within(self.catalog.lock_key(table.oid), NO_USERS, PATIENCE_MS)? {
            return Ok(());
        }
        self.retire(table, index)
    }

    /// Returns whether an index's B+tree can be replaced while other transactions are open. This is restricted because
    /// the locks for foreign keys and delayed constraint checks are identified by the tree.
    pub fn can_exchange_tree(&self, table: &Arc<Table>, index: &Index) -> bool {
        let mut keys = self.catalog.references_into(table).into_iter();
        let is_referenced =
            index.unique && keys.any(|(_, key)| key.parent != table.oid || key.parent_index == index.oid);
        !is_referenced && !index.is_checked_later()
    }

    /// Rebuilds an index that [allows it](Self::can_exchange_tree), in a transaction that does nothing else. The session has locked
    /// its table in SHARE UPDATE EXCLUSIVE mode.
    pub fn rebuild_online(&mut self, index: &Index) -> Result<()> {
        let gone = || SqlError::internal("an index of a locked table no longer exists");
        let table = self.catalog.table(index.table).cloned().ok_or_else(gone)?;
        let name = self.free_name(table.schema, &index.name, "", "ccnew", &[]);
        let name = self.index_name(&table, Some(name), &[], "")?;
        let oid = self.allocate_oid()?;
        let twin = |of: &Index| Index {
            oid,
            name: name.clone(),
            constraint: false,
            constraint_oid: 0,
            primary: false,
            ..of.clone()
        };
        let (built, is_listed) = self.build_beside_writers(&table, &twin(index), NO_USERS)?;
        let mut table = Table::clone(&table);
        let place = table.indexes.iter_mut().find(|known| known.oid == index.oid).ok_or_else(gone)?;
        let old = std::mem::replace(place, Arc::new(Index { tree: built.tree, ..index.clone() }));
        if is_listed {
            self.retire(&table, &twin(&old))?;
        } else {
            self.put_table(table)?;
        }
        self.context.transaction.drop_tree(old.tree())
    }

    /// Retires an index in separately committed steps: it is invalidated, its uniqueness checks stop, and it is
    /// removed. The catalog then has `table` without `index`.
    fn retire(&self, table: &Table, index: &Index) -> Result<()> {
        let is_checked = index.unique && !index.is_unchecked();
        let stage = if is_checked { BuildStage::Checked } else { BuildStage::Unchecked };
        self.autonomous(|work| work.publish_unfinished(table, index, stage))?;
        self.wait_for_users(table, NO_USERS)?;
        if is_checked {
            self.autonomous(|work| work.publish_unfinished(table, index, BuildStage::Unchecked))?;
            self.wait_for_writers(table)?;
        }
        self.autonomous(|work| {
            let mut table = table.clone();
            table.indexes.retain(|known| known.oid != index.oid);
            work.context.transaction.retire_tree(index.tree());
            work.delete_comments(class::RELATION, index.oid)?;
            work.put_table(table)
        })?;
        let transaction = self.context.transaction;
        // `alluvium_check` reads invalid indexes too.
        self.wait_for_users(table, NO_USERS)
            .inspect_err(|_| transaction.abandon_tree(index.tree(), self.catalog.lock_key(table.oid)))?;
        // From here on, a rollback frees the tree too.
        transaction.adopt_tree(index.tree())
    }
}
