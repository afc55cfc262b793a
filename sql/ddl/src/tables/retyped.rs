//! The constraints that must be checked again after the values or types of columns have changed.
//!
//! Each change of a type rewrites its table by itself. Where one statement has several, the constraints are checked after the
//! last, because they may not hold, or not even bind, in between.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Oid, Table};

use super::alter_table::table_of;
use crate::transaction::DdlTransaction;

/// Constraints to be checked. Each pair is a table and one of its constraints.
#[derive(Default)]
pub(crate) struct Rechecks {
    /// The tables whose checks must bind.
    tables: BTreeSet<Oid>,
    checks: BTreeSet<(Oid, Oid)>,
    keys: BTreeSet<(Oid, Oid)>,
}

impl Rechecks {
    /// For a new type that keeps the values.
    pub fn of_type(table: &Table) -> Self {
        Self { tables: [table.oid].into(), ..Self::default() }
    }
}

impl DdlTransaction<'_> {
    /// The constraints on a column that gets new values, with the tables of its foreign keys locked.
    pub(super) fn rechecks_of(&self, table: &Table, column: usize) -> Result<Rechecks> {
        let checks = table.checks.iter().filter(|check| !check.not_valid && check.expression.reads(column));
        let own = table.foreign_keys.iter().filter(|key| key.columns.contains(&column)).map(|key| (table.oid, key.oid));
        let referenced = self.catalog.references_to(table.oid).into_iter();
        let referenced = referenced.filter(|(_, key)| key.parent_columns.contains(&column));
        let keys: BTreeSet<_> = own.chain(referenced.map(|(child, key)| (child.oid, key.oid))).collect();
        keys.iter().try_for_each(|(child, _)| self.lock(*child, TableLockMode::AccessExclusive))?;
        Ok(Rechecks { checks: checks.map(|check| (table.oid, check.oid)).collect(), keys, ..Rechecks::of_type(table) })
    }

    /// Refuses a changed table that its constraints do not fit, before its rows are written. Does nothing while checks are deferred.
    pub(super) fn require_fitting(&self, changed: &Table, rechecks: &Rechecks) -> Result<()> {
        if self.deferred_rechecks.is_some() {
            return Ok(());
        }
        changed.checks.iter().try_for_each(|check| self.check_condition(&check.expression, changed))?;
        rechecks.keys.iter().try_for_each(|(child, key)| self.require_comparable(changed, *child, *key))
    }

    /// Validates the rows, or defers that.
    pub(super) fn recheck(&mut self, mut rechecks: Rechecks) -> Result<()> {
        if let Some(deferred) = &mut self.deferred_rechecks {
            deferred.tables.append(&mut rechecks.tables);
            deferred.checks.append(&mut rechecks.checks);
            deferred.keys.append(&mut rechecks.keys);
            return Ok(());
        }
        for (table, oid) in rechecks.checks {
            let table = table_of(self, table)?;
            let check = table.checks.iter().find(|check| check.oid == oid);
            check.map_or(Ok(()), |check| self.validate_check(&table, &check.name, &check.expression))?;
        }
        for (child, oid) in rechecks.keys {
            let child = table_of(self, child)?;
            let key = child.foreign_keys.iter().find(|key| key.oid == oid && !key.not_valid);
            key.map_or(Ok(()), |key| self.validate_foreign_key(&child, key))?;
        }
        Ok(())
    }

    /// Runs several changes of types, and then checks their constraints.
    pub(super) fn with_deferred_rechecks(&mut self, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.deferred_rechecks = Some(Rechecks::default());
        let changed = change(self);
        let rechecks = self.deferred_rechecks.take().unwrap_or_default();
        changed?;
        self.next_step_at_newest()?;
        rechecks.tables.iter().try_for_each(|oid| self.require_fitting(&*table_of(self, *oid)?, &rechecks))?;
        self.recheck(rechecks)
    }
}
