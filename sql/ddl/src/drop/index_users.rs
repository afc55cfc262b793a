//! The stored definitions that go with an index.
//!
//! A definition needs an index if ON CONFLICT names its constraint, if a grouped query relies on it as the primary key, or if a
//! `regclass` constant names it.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Oid, Table};

use super::Target;
use crate::tables::alter_table::reads_column;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Returns the objects whose stored query or expression depends on an index.
    pub(super) fn index_users(&self, index: Oid) -> Vec<Target> {
        self.targets_of(self.catalog.dependents_on_index(index)).into_iter().map(|(user, _)| user).collect()
    }

    /// Returns the objects that read a column, and those whose stored query or expression depends on an index of that
    /// column.
    pub(crate) fn column_users(&self, table: &Arc<Table>, at: usize) -> Vec<Target> {
        let primary = table.primary_key.iter().filter(|key| key.columns.contains(&at) || key.include.contains(&at));
        let others = table.indexes.iter().filter(|index| reads_column(index, at)).map(|index| index.oid);
        let mut users = self.column_readers(table, at);
        for user in primary.map(|key| key.oid).chain(others).flat_map(|index| self.index_users(index)) {
            if !users.contains(&user) {
                users.push(user);
            }
        }
        users
    }

    /// Handles the objects that depend on an index that is being dropped. CASCADE drops them. Without it, the call
    /// fails with 2BP01. `what` names the index or constraint in messages.
    pub(crate) fn release_index_users(&mut self, index: Oid, what: &str, cascade: bool) -> Result<()> {
        let users = self.index_users(index);
        if users.is_empty() {
            return Ok(());
        }
        let names = users.iter().map(|user| self.describe(*user));
        if !cascade {
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(names.map(|user| format!("{user} depends on {what}")).collect::<Vec<_>>().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        self.cascade_notice(&names.map(|user| format!("drop cascades to {user}")).collect::<Vec<_>>());
        let users = self.lock_targets(|work| work.index_users(index))?;
        self.drop_targets(users, true)
    }
}
