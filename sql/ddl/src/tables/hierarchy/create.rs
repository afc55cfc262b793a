//! CREATE TABLE with INHERITS or PARTITION OF: the columns that a new table has from its parents.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Column, ColumnTuning, Relation, Table};
use alluvium_syntax::ast::{self, CreateTable, Qualifiers, TableElement, TableOrigin};
use alluvium_types::Datum;

use super::link::NewLink;
use super::{by_names, error, wrong_kind};
use crate::constraints::constraint::{ColumnConstraints, NewConstraint};
use crate::tables::create_table::add_column;
use crate::tables::generated::require_overridable;
use crate::transaction::{DdlTransaction, qualified, undefined_relation};

/// A parent's column as a child gets it. An identity and options are not inherited. The child needs its own copy
/// of a NOT NULL constraint, which the caller adds.
pub(super) fn inherited_column(parent: &Table, column: &Column) -> Result<Column> {
    let generated = column.generated.as_ref().map(|generated| generated.expression(Some(parent))).transpose()?;
    Ok(Column {
        generated: generated.as_ref().map(Definition::pending).transpose()?,
        identity: None,
        not_null: None,
        missing: Datum::Null,
        tuning: ColumnTuning { options: Vec::new(), ..column.tuning.clone() },
        ..column.clone()
    })
}

impl DdlTransaction<'_> {
    /// Locks the parents of a new table and gives the table their columns. Returns the column constraints written for a
    /// partition.
    pub fn inherit_columns(&mut self, table: &mut Table, statement: &CreateTable) -> Result<ColumnConstraints> {
        if let Some(TableOrigin::Partition { parent, bound }) = &statement.origin {
            let parent = self.lock_parent(table, parent, NewLink::CreatedPartition)?;
            self.require_unused(&parent, "CREATE TABLE .. PARTITION OF")?;
            table.inheritance.bound = Some(self.partition_bound(&parent, &table.name, bound)?);
            self.add_parent_columns(table, &parent)?;
            return self.apply_column_options(table, &statement.elements);
        }
        if statement.partition_by.is_some() && !statement.inherits.is_empty() {
            return error(SqlState::INVALID_OBJECT_DEFINITION, "cannot create partitioned table as inheritance child");
        }
        for name in &statement.inherits {
            let parent = self.lock_parent(table, name, NewLink::CreatedChild)?;
            self.add_parent_columns(table, &parent)?;
        }
        Ok(Vec::new())
    }

    fn lock_parent(&mut self, table: &Table, name: &ast::QualifiedName, link: NewLink) -> Result<Arc<Table>> {
        let name = qualified(name, self)?;
        let mode = if link == NewLink::CreatedPartition {
            TableLockMode::AccessExclusive
        } else {
            TableLockMode::ShareUpdateExclusive
        };
        let parent = match self.lock_own_relation(&name, mode)?.ok_or_else(|| undefined_relation(&name))? {
            Relation::Table(parent) if parent.materialized.is_none() => parent,
            other => {
                return wrong_kind(format!("inherited relation \"{}\" is not a table or foreign table", other.name()));
            }
        };
        self.require_linkable(table, &parent, link)?;
        Ok(parent)
    }

    fn add_parent_columns(&self, table: &mut Table, parent: &Table) -> Result<()> {
        table.inheritance.parents.push(parent.oid);
        for (_, column) in parent.live_columns() {
            let name = &column.name;
            let column = inherited_column(parent, column)?;
            let Some(at) = table.column(name) else {
                table.inheritance.inherited_columns.push(table.columns.len());
                add_column(table, column)?;
                continue;
            };
            self.notice(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("merging multiple inherited definitions of column \"{name}\""),
            );
            let known = &mut table.columns[at];
            self.require_same_type(known, &column, "inherited column")?;
            if known.generated.is_some() != column.generated.is_some() || known.is_virtual != column.is_virtual {
                return error(
                    SqlState::DATATYPE_MISMATCH,
                    format!("inherited column \"{name}\" has a generation conflict"),
                );
            }
            known.default = known.default.take().or(column.default);
        }
        Ok(())
    }

    fn require_same_type(&self, known: &Column, other: &Column, noun: &str) -> Result<()> {
        let name = &known.name;
        let eval = self.context.eval;
        if known.data_type != other.data_type {
            let detail = format!("{} versus {}", known.data_type.full_name(eval), other.data_type.full_name(eval));
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("{noun} \"{name}\" has a type conflict"))
                .with_detail(detail));
        }
        if known.collation != other.collation {
            let shown = |column: &Column| {
                self.catalog
                    .column_collation(column)
                    .and_then(|oid| self.catalog.collation(oid))
                    .map_or("", |found| &found.name)
            };
            return Err(SqlError::new(
                SqlState::COLLATION_MISMATCH,
                format!("{noun} \"{name}\" has a collation conflict"),
            )
            .with_detail(format!("\"{}\" versus \"{}\"", shown(known), shown(other))));
        }
        Ok(())
    }

    /// Adds a column that a new table defines itself, or merges it with the inherited one of its name.
    pub fn add_own_column(&self, table: &mut Table, column: Column) -> Result<()> {
        let inherited = table.column(&column.name).filter(|at| table.inheritance.inherited_columns.contains(at));
        let Some(at) = inherited else { return add_column(table, column) };
        let name = &column.name;
        let own_before = table.columns.len() - table.inheritance.inherited_columns.len();
        let verb = if own_before == at { "merging" } else { "moving and merging" };
        let mut notice = SqlError::new(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("{verb} column \"{name}\" with inherited definition"),
        );
        if own_before != at {
            notice = notice.with_detail("User-specified column moved to the position of the inherited column.");
        }
        self.context.notices.lock().push(crate::Notice { warning: false, error: notice });
        let known = &mut table.columns[at];
        self.require_same_type(known, &column, "column")?;
        if known.generated.is_some() && (column.default.is_some() || column.identity.is_some()) {
            let clause = if column.default.is_some() { "default" } else { "identity" };
            return error(
                SqlState::INVALID_COLUMN_DEFINITION,
                format!("column \"{name}\" inherits from generated column but specifies {clause}"),
            );
        }
        if column.generated.is_some() {
            require_overridable(known, column.is_virtual)?;
        }
        known.identity = column.identity;
        known.generated = column.generated.or(known.generated.take());
        known.default =
            column.default.or(known.default.take()).filter(|_| known.generated.is_none() && known.identity.is_none());
        table.inheritance.inherited_columns.retain(|other| *other != at);
        Ok(())
    }

    /// Applies what PARTITION OF says about single columns. As in PostgreSQL, a column keeps its parent's collation despite COLLATE.
    fn apply_column_options(&mut self, table: &mut Table, elements: &[TableElement]) -> Result<ColumnConstraints> {
        let mut constraints = Vec::new();
        let mut seen = Vec::new();
        for element in elements {
            let TableElement::ColumnOptions(ast::Ident { name, .. }, Qualifiers { constraints: written, .. }) = element
            else {
                continue;
            };
            let Some(at) = table.column(name) else {
                return error(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
            };
            if seen.contains(&at) {
                return error(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once"));
            }
            seen.push(at);
            for constraint in written {
                let column = &mut table.columns[at];
                match &constraint.kind {
                    ast::ConstraintKind::Null | ast::ConstraintKind::NotNull(_) => {}
                    ast::ConstraintKind::Default(_) if column.generated.is_some() => {
                        return error(
                            SqlState::INVALID_COLUMN_DEFINITION,
                            format!("column \"{name}\" inherits from generated column but specifies default"),
                        );
                    }
                    ast::ConstraintKind::Default(expr) => {
                        column.default = self.define_default(expr, name, column.data_type)?
                    }
                    ast::ConstraintKind::Identity { .. } => {
                        return error(
                            SqlState::FEATURE_NOT_SUPPORTED,
                            "identity columns are not supported on partitions",
                        );
                    }
                    ast::ConstraintKind::Generated { expr, stored } => {
                        require_overridable(column, !stored)?;
                        column.generated = Some(Definition::pending(expr)?);
                    }
                    _ => constraints.push((name.clone(), NewConstraint::new(constraint, Some(name))?)),
                }
            }
        }
        Ok(constraints)
    }

    /// Gives a table that has just been created the checks of its parents and, if it is a partition, their indexes, keys and triggers.
    pub fn finish_inheritance(&mut self, oid: alluvium_catalog::Oid) -> Result<()> {
        let table = self.table(oid)?;
        self.require_agreeing_defaults(&table)?;
        for parent in &table.inheritance.parents {
            let parent = self.table(*parent)?;
            for check in parent.checks.iter().filter(|check| !parent.inheritance.private_checks.contains(&check.oid)) {
                self.inherit_check(&parent, check, oid, false)?;
            }
        }
        table.partition_of().map_or(Ok(()), |parent| self.adopt_partition(parent, oid))
    }

    /// 42611 if a column has taken the default of one parent while another has a different one.
    fn require_agreeing_defaults(&self, table: &Table) -> Result<()> {
        for (_, column) in table.live_columns() {
            let mut inherited = Vec::new();
            for parent in self.catalog.parents(table) {
                let theirs = parent.column(&column.name).map(|at| &parent.columns[at]);
                let definition = theirs.and_then(|theirs| theirs.default.as_ref().or(theirs.generated.as_ref()));
                inherited.extend(definition.map(|definition| by_names(definition, parent)).transpose()?);
            }
            let own =
                column.default.as_ref().or(column.generated.as_ref()).map(|own| by_names(own, table)).transpose()?;
            let is_inherited =
                table.column(&column.name).is_some_and(|at| table.inheritance.inherited_columns.contains(&at));
            if is_inherited && inherited.iter().any(|other| Some(other) != own.as_ref()) && !table.is_partition() {
                let (several, one) = match column.generated {
                    Some(_) => ("generation expressions", "generation expression"),
                    None => ("default values", "default"),
                };
                let message = format!("column \"{}\" inherits conflicting {several}", column.name);
                return Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message)
                    .with_hint(format!("To resolve the conflict, specify a {one} explicitly.")));
            }
        }
        Ok(())
    }
}
