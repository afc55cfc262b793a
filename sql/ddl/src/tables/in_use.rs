//! The refusal of DDL on a table that the session's own transaction still needs as it is.
//!
//! A deferred event holds values of the table that was written. That table cannot be changed until the event has run. The other table
//! of a foreign key can be changed, and the event then runs under the new definition.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Oid, Table};
use alluvium_executor::events::{Event, Reference, TakenKey};

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Fails with 55006 if an open statement of the session reads a table, or the table has deferred checks or triggers.
    pub(crate) fn require_unused(&self, table: &Table, command: &str) -> Result<()> {
        self.require_unread(table, command)?;
        self.require_no_pending_events(table, command)
    }

    /// Like [`Self::require_unused`], but allows deferred checks. The command must keep the table's rows and constraints.
    pub(crate) fn require_unused_except_by_checks(&self, table: &Table, command: &str) -> Result<()> {
        self.require_unread(table, command)?;
        let is_own = |event: &Event| matches!(event, Event::Trigger(queued) if queued.table == table.oid);
        if self.has_pending_event(&is_own)? { Err(pending_events(table, command)) } else { Ok(()) }
    }

    /// Fails with 55006 if writes to a table have left deferred checks or triggers. As in PostgreSQL, a unique key or an exclusion
    /// constraint counts only if rows conflict on it.
    pub(crate) fn require_no_pending_events(&self, table: &Table, command: &str) -> Result<()> {
        let is_own = |event: &Event| match event {
            Event::Reference(reference) => reference.constraint.child().oid == table.oid,
            Event::RemovedKey(key) => key.constraint.written_parent().oid == table.oid,
            Event::Trigger(queued) => queued.table == table.oid,
            Event::Unique(_) => false,
        };
        if self.has_pending_event(&is_own)? {
            return Err(pending_events(table, command));
        }
        // The trees of an outstanding rewrite are still empty. The rewrite validates their constraints.
        let may_conflict =
            table.indexes.iter().any(|index| index.deferral.is_deferrable()) && !self.requests.rewrites(table.oid);
        match self.context.runner.filter(|_| may_conflict) {
            Some(runner) if Arc::clone(runner).has_pending_conflict(table)? => Err(pending_events(table, command)),
            _ => Ok(()),
        }
    }

    /// Returns whether a foreign key from or to a table has deferred checks. The rows may then violate it although it is valid.
    pub(crate) fn has_unchecked_references(&self, table: Oid) -> Result<bool> {
        self.has_pending_event(&|event| match event {
            Event::Reference(Reference { constraint, .. }) | Event::RemovedKey(TakenKey { constraint, .. }) => {
                constraint.child().oid == table || constraint.parent().oid == table
            }
            Event::Unique(_) | Event::Trigger(_) => false,
        })
    }

    /// Returns whether the search for the rows that refer to a removed key of this table is deferred.
    pub(crate) fn has_unchecked_removals(&self, table: Oid) -> Result<bool> {
        self.has_pending_event(&|event| matches!(event, Event::RemovedKey(key) if key.constraint.parent().oid == table))
    }

    fn has_pending_event(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Result<bool> {
        // Only a session can defer an event.
        self.context.runner.map_or(Ok(false), |runner| runner.has_pending_event(is_wanted))
    }

    fn require_unread(&self, table: &Table, command: &str) -> Result<()> {
        // A query lists only the partitioned table if its parameters choose the partitions.
        let above = if table.is_partition() { self.catalog.ancestors(table.oid) } else { Vec::new() };
        let mut oids = above.iter().map(|ancestor| ancestor.oid).chain([table.oid]);
        if !oids.any(|oid| self.context.tables_in_use.contains(&oid)) {
            return Ok(());
        }
        let name = &table.name;
        let message = format!("cannot {command} \"{name}\" because it is being used by active queries in this session");
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
    }
}

fn pending_events(table: &Table, command: &str) -> SqlError {
    let message = format!("cannot {command} \"{}\" because it has pending trigger events", table.name);
    SqlError::new(SqlState::OBJECT_IN_USE, message)
}
