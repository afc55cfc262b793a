//! The constraints that must be checked again after the values or types of columns have changed.
//!
//! Where one statement changes several types, the constraints are bound after the last change, because they may not bind in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Oid, Table};
use alluvium_types::cast::CastContext;

use super::alter_table::table_of;
use crate::expression::retype::Purpose;
use crate::transaction::DdlTransaction;

/// Constraints to be checked. Each pair is a table and one of its constraints.
#[derive(Default)]
pub(crate) struct Rechecks {
    /// The tables whose CHECK expressions must still bind after the column changes.
    tables: BTreeSet<Oid>,
    /// The descriptors of the tables before their first change of a type.
    originals: BTreeMap<Oid, Arc<Table>>,
    checks: BTreeSet<(Oid, Oid)>,
    keys: BTreeSet<(Oid, Oid)>,
    /// The foreign keys whose values stay, so that only their types must still be comparable.
    trusted_keys: BTreeSet<(Oid, Oid)>,
}

impl Rechecks {
    /// Spares the validation of the foreign keys, because the column keeps its values.
    pub fn trust_keys(&mut self) {
        self.trusted_keys.append(&mut self.keys);
    }

    /// Returns the rechecks for a change of a column's type that leaves the values unchanged.
    pub fn of_type(table: &Table) -> Self {
        Self { tables: [table.oid].into(), ..Self::default() }
    }
}

impl DdlTransaction<'_> {
    /// Returns the descriptor that a table had before the statement's first change of a type. The definitions are derived from
    /// that descriptor, so that they get no casts for a mixture of old and new types.
    pub(super) fn before_retyping(&mut self, table: &Arc<Table>) -> Arc<Table> {
        let Some(deferred) = &mut self.deferred_rechecks else { return Arc::clone(table) };
        Arc::clone(deferred.originals.entry(table.oid).or_insert_with(|| Arc::clone(table)))
    }

    /// Binds the CHECK constraints again that read a column whose type differs from that in `old`. It does nothing while
    /// revalidation is deferred.
    pub(super) fn retype_checks(&mut self, old: &Table, table: &mut Table) -> Result<()> {
        if self.deferred_rechecks.is_some() {
            return Ok(());
        }
        for position in 0..table.checks.len() {
            table.checks[position].expression =
                self.retyped_definition(&table.checks[position].expression, Purpose::Check, old, table)?;
        }
        Ok(())
    }

    /// Adds the user-defined cast that a column's default or generation expression needs after a type change.
    pub(super) fn apply_casts_to_column(&mut self, table: &mut Table, at: usize) -> Result<()> {
        if !self.catalog.has_casts() {
            return Ok(());
        }
        if let Some(default) = &table.columns[at].default {
            table.columns[at].default = Some(self.converted_for_column(default, table, at)?);
        }
        if let Some(generated) = &table.columns[at].generated {
            table.columns[at].generated = Some(self.converted_for_column(generated, table, at)?);
        }
        Ok(())
    }

    /// A default or a generation expression with the user-defined cast to its column's new type, if there is one. It gets no other new cast.
    fn converted_for_column(&mut self, old: &Definition, table: &Table, at: usize) -> Result<Definition> {
        let column = &table.columns[at];
        let from = self.bind(&old.expression(Some(table))?, Some(table), None)?.data_type();
        let to = column.data_type.beneath();
        let elements = from.element().zip(to.element());
        let cast = self.catalog.cast_between(from, to);
        let cast = cast.or_else(|| elements.and_then(|(from, to)| self.catalog.cast_between(from, to)));
        let Some(needed) = cast.filter(|cast| cast.context <= CastContext::Assignment).map(|cast| cast.oid) else {
            return Ok(old.clone());
        };
        self.redefine_over(&old.expression_with_casts(Some(table), [needed])?, table, Some(to))
    }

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

    /// Fails if a table's constraints are incompatible with its changed columns. It runs before the rows are rewritten,
    /// and does nothing while revalidation is deferred.
    pub(super) fn require_fitting(&self, changed: &Table, rechecks: &Rechecks) -> Result<()> {
        if self.deferred_rechecks.is_some() {
            return Ok(());
        }
        changed.checks.iter().try_for_each(|check| self.check_condition(&check.expression, changed))?;
        rechecks
            .keys
            .union(&rechecks.trusted_keys)
            .try_for_each(|(child, key)| self.require_comparable(changed, *child, *key))
    }

    /// Revalidates existing rows against the constraints in `rechecks`, or queues the constraints if revalidation is
    /// deferred.
    pub(super) fn recheck(&mut self, mut rechecks: Rechecks) -> Result<()> {
        if let Some(deferred) = &mut self.deferred_rechecks {
            deferred.tables.append(&mut rechecks.tables);
            deferred.checks.append(&mut rechecks.checks);
            deferred.keys.append(&mut rechecks.keys);
            deferred.trusted_keys.append(&mut rechecks.trusted_keys);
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
        for old in rechecks.originals.values() {
            let mut table = Table::clone(&*table_of(self, old.oid)?);
            self.retype_checks(old, &mut table)?;
            self.put_table(table)?;
        }
        rechecks.tables.iter().try_for_each(|oid| self.require_fitting(&*table_of(self, *oid)?, &rechecks))?;
        self.recheck(rechecks)
    }
}
