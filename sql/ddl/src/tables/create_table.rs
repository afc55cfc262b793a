//! CREATE TABLE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Column, Identity, Oid, Privilege, Table};
use alluvium_executor::table::require_immutable;
use alluvium_planner::plan::Expr as BoundExpr;
use alluvium_syntax::ast::{self, ColumnDefinition, CreateTable, Persistence, TableElement, TableOrigin, TypeName};
use alluvium_types::{BaseType, DataType};

use super::alter_table::table_of;
use super::like::LikeClauses;
use super::options::table_options;
use crate::constraints::constraint::{NewConstraint, refuse_unsupported_attributes, without_repeated_keys};
use crate::constraints::not_null::NewNotNull;
use crate::databases::extension_members::Reuse;
use crate::sequence::{OwningColumn, SequenceSpec, define};
use crate::transaction::{DdlTransaction, duplicate_relation, qualified};

/// The maximum number of columns in a table, as in PostgreSQL.
pub(crate) const MAX_COLUMNS: usize = 1600;

/// A column as written, with its column constraints.
pub(crate) struct NewColumn {
    pub column: Column,
    pub constraints: Vec<NewConstraint>,
}

/// CREATE TABLE.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateTable) -> Result<()> {
    if statement.persistence == Persistence::Unlogged && statement.partition_by.is_some() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "partitioned tables cannot be unlogged"));
    }
    let is_not_null = |constraint: &ast::Constraint| matches!(constraint.kind, ast::ConstraintKind::NotNull(_));
    let of_table = statement.elements.iter().filter_map(|element| match element {
        TableElement::Constraint(constraint) if !is_not_null(constraint) => Some(NewConstraint::new(constraint, None)),
        _ => None,
    });
    let mut of_table = of_table.collect::<Result<Vec<_>>>()?.into_iter();
    let Some((schema, name)) =
        work.claim_table_name(&statement.name, statement.persistence, statement.if_not_exists)?
    else {
        return Ok(());
    };
    let oid = work.allocate_oid_in(schema)?;
    let mut table = work.new_table(oid, schema, name)?;
    table.owner = work.context.creator;
    table.marks.is_unlogged = statement.persistence == Persistence::Unlogged;
    table.options = table_options(&statement.storage)?;
    work.keep_on_commit(&table, statement.storage.on_commit)?;
    let mut of_options = work.inherit_columns(&mut table, statement)?;
    if let Some(TableOrigin::Type(name)) = &statement.origin {
        of_options = work.add_typed_columns(&mut table, name, &statement.elements)?;
    }
    // Constraints of one rank keep the written order, which decides their generated names and the order in which a row takes its keys.
    let mut constraints = Vec::new();
    let mut likenesses = LikeClauses::default();
    let mut not_nulls = Vec::new();
    for element in &statement.elements {
        not_nulls.extend(NewNotNull::of_element(element)?);
        match element {
            TableElement::Column(definition) => {
                let new = work.new_column(&table, definition)?;
                work.add_own_column(&mut table, new.column)?;
                constraints.extend(new.constraints);
            }
            TableElement::Like(like) => likenesses.add_columns(work, &mut table, like.clone(), &mut not_nulls)?,
            TableElement::Constraint(constraint) if is_not_null(constraint) => {}
            TableElement::Constraint(_) => constraints.extend(of_table.next()),
            TableElement::ColumnOptions(column, _) => {
                let own = of_options.extract_if(.., |(name, _)| *name == column.name);
                constraints.extend(own.map(|(_, constraint)| constraint));
            }
        }
    }
    // Also of the columns that it copies or inherits.
    table.live_columns().try_for_each(|(_, column)| work.require_type_usage(column.data_type))?;
    (0..table.columns.len()).try_for_each(|at| work.define_generated(&mut table, at).map(drop))?;
    table.inheritance.key = statement.partition_by.as_ref().map(|by| work.partition_key(&table, by)).transpose()?;
    assert!(of_options.is_empty(), "constraints without an element: {of_options:?}");
    constraints.sort_by_key(|constraint| constraint.kind.rank());
    // A partition gets the keys of its parent before its own.
    let (first, last): (Vec<_>, Vec<_>) = without_repeated_keys(constraints)
        .into_iter()
        .partition(|constraint| !table.is_partition() || constraint.kind.is_check());
    // A foreign key may refer to a key that LIKE copies.
    let (foreign_keys, others): (Vec<_>, Vec<_>) =
        first.into_iter().partition(|constraint| constraint.kind.is_foreign_key());
    others.into_iter().try_for_each(|constraint| work.attach_constraint(&mut table, constraint))?;
    likenesses.finish(work, &mut table)?;
    foreign_keys.into_iter().try_for_each(|constraint| work.attach_constraint(&mut table, constraint))?;
    work.define_not_nulls(&mut table, not_nulls)?;
    likenesses.copy_not_null_comments(work, &table)?;
    work.provide_order_index(&mut table)?;
    work.put_table(table)?;
    work.finish_inheritance(oid)?;
    if last.is_empty() {
        return Ok(());
    }
    let mut table = Table::clone(&*table_of(work, oid)?);
    last.into_iter().try_for_each(|constraint| work.attach_constraint(&mut table, constraint))?;
    work.provide_order_index(&mut table)?;
    work.put_table(table)
}

/// 42701 for the name of a system column.
pub(crate) fn refuse_system_column(name: &str) -> Result<()> {
    if !matches!(name, "tableoid" | "ctid" | "xmin" | "xmax" | "cmin" | "cmax") {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::DUPLICATE_COLUMN,
        format!("column name \"{name}\" conflicts with a system column name"),
    ))
}

/// Appends a column, checking its name, its type and the limit.
pub(crate) fn add_column(table: &mut Table, column: Column) -> Result<()> {
    refuse_system_column(&column.name)?;
    if column.data_type.base.is_signature_only()
        || column.data_type.base == BaseType::Void
        || column.data_type.is_pseudo_record()
    {
        let message = format!("column \"{}\" has pseudo-type {}", column.name, column.data_type.builtin_name());
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if table.column(&column.name).is_some() {
        let message = format!("column \"{}\" specified more than once", column.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    if table.columns.len() >= MAX_COLUMNS {
        let message = format!("tables can have at most {MAX_COLUMNS} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    table.columns.push(column);
    Ok(())
}

/// Returns the integer type of `serial` or one of its variants.
pub(crate) fn serial_type(name: &TypeName) -> Option<DataType> {
    if !name.name.qualifiers.is_empty() || !name.modifiers.is_empty() {
        return None;
    }
    match name.name.name.as_str() {
        "serial" | "serial4" => Some(DataType::INT4),
        "bigserial" | "serial8" => Some(DataType::INT8),
        "smallserial" | "serial2" => Some(DataType::INT2),
        _ => None,
    }
}

/// A type that a column may have.
pub(crate) fn column_type(work: &mut DdlTransaction<'_>, name: &TypeName, column: &str) -> Result<DataType> {
    let data_type = work.data_type(name)?;
    match data_type.base {
        BaseType::Record if data_type.custom != 0 => Ok(data_type),
        BaseType::Unknown | BaseType::Record | BaseType::Void | BaseType::AnyArray | BaseType::PgNodeTree => {
            let message = format!("column \"{column}\" has pseudo-type {}", data_type.builtin_name());
            Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
        }
        _ => Ok(data_type),
    }
}

impl DdlTransaction<'_> {
    /// Locks the name of a new table or materialized view, and returns it with its schema. `None`: it is taken, and the
    /// statement has IF NOT EXISTS.
    pub fn claim_table_name(
        &mut self,
        name: &ast::QualifiedName,
        persistence: Persistence,
        if_not_exists: bool,
    ) -> Result<Option<(Oid, String)>> {
        let name = qualified(name, self)?;
        let schema = self.relation_schema(&name, persistence == Persistence::Temporary)?;
        let name = name.name;
        self.lock_name(schema, &name)?;
        if let Some(existing) = self.catalog.relation_in(schema, &name) {
            if !if_not_exists {
                return Err(duplicate_relation(&name));
            }
            self.refuse_reuse_in_script(existing.oid(), Reuse::IfNotExists)?;
            self.notice(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
            return Ok(None);
        }
        self.require_free_type_name(schema, &name)?;
        Ok(Some((schema, name)))
    }

    /// A column of CREATE TABLE or ADD COLUMN. Sequences of serial and identity columns are created. The caller adds
    /// the NOT NULL constraint.
    pub fn new_column(&mut self, table: &Table, definition: &ColumnDefinition) -> Result<NewColumn> {
        let name = definition.name.name.clone();
        let serial = serial_type(&definition.data_type);
        let refused = [
            (!definition.foreign_options.is_empty(), "an option for a foreign-data wrapper"),
            (serial.is_some() && !definition.data_type.array_bounds.is_empty(), "an array of serial"),
        ];
        if let Some((_, feature)) = refused.into_iter().find(|(given, _)| *given) {
            return Err(SqlError::unsupported(feature));
        }
        let data_type = match serial {
            Some(data_type) => data_type,
            None => column_type(self, &definition.data_type, &name)?,
        };
        self.prepare_value(data_type)?;
        let mut column = Column::new(&name, data_type);
        if let Some(mode) = &definition.storage {
            super::tuning::set_storage(&mut column, &mode.name, self.context.eval)?;
        }
        if let Some(method) = &definition.compression {
            super::tuning::set_compression(&mut column, &method.name, self.context.eval)?;
        }
        column.collation = self.declared_collation(definition.qualifiers.collation.as_ref(), data_type)?;
        let mut constraints = Vec::new();
        let mut nullable = None;
        let mut identity = None;
        for constraint in &definition.qualifiers.constraints {
            if !matches!(
                constraint.kind,
                ast::ConstraintKind::Check(_) | ast::ConstraintKind::NotNull(_) | ast::ConstraintKind::ForeignKey(_)
            ) {
                refuse_unsupported_attributes(&constraint.attributes)?;
            }
            match &constraint.kind {
                ast::ConstraintKind::Null => set_nullable(&mut nullable, true, table, &name)?,
                ast::ConstraintKind::NotNull(_) => set_nullable(&mut nullable, false, table, &name)?,
                ast::ConstraintKind::Default(expr) => {
                    if column.default.is_some() {
                        return Err(multiple("default values", table, &name));
                    }
                    column.default = self.define_default(expr, &name, data_type)?;
                }
                ast::ConstraintKind::Identity { always, options } => {
                    if identity.is_some() {
                        return Err(multiple("identity specifications", table, &name));
                    }
                    identity = Some((*always, SequenceSpec::of_identity(self, options)?));
                }
                ast::ConstraintKind::Generated { expr, stored } => {
                    if column.generated.is_some() {
                        return Err(multiple("generation clauses", table, &name));
                    }
                    column.generated = Some(Definition::pending(expr)?);
                    column.is_virtual = !stored;
                }
                kind => {
                    if matches!(kind, ast::ConstraintKind::Key(key) if key.primary) {
                        set_nullable(&mut nullable, false, table, &name)?;
                    }
                    constraints.push(NewConstraint::new(constraint, Some(&name))?);
                }
            }
        }
        let position = table.column(&name).unwrap_or(table.columns.len());
        if serial.is_some() {
            if column.default.is_some() {
                return Err(multiple("default values", table, &name));
            }
            if nullable == Some(true) {
                return Err(conflicting_null(table, &name));
            }
            let spec = SequenceSpec { data_type: Some(data_type), ..SequenceSpec::default() };
            let sequence = self.column_sequence(table, OwningColumn { name: &name, position }, &spec, false)?;
            column.default = Some(Definition::next_value(sequence, &self.catalog)?);
        }
        if let Some((always, spec)) = identity {
            if column.default.is_some() {
                let message =
                    format!("both default and identity specified for column \"{name}\" of table \"{}\"", table.name);
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            if nullable == Some(true) {
                return Err(conflicting_null(table, &name));
            }
            column.identity =
                Some(self.new_identity(table, OwningColumn { name: &name, position }, data_type, always, &spec)?);
        }
        if column.generated.is_some() {
            let other = if column.identity.is_some() { "identity" } else { "default" };
            if column.identity.is_some() || column.default.is_some() {
                let message = format!(
                    "both {other} and generation expression specified for column \"{name}\" of table \"{}\"",
                    table.name
                );
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }

        Ok(NewColumn { column, constraints })
    }

    /// Binds the expression of a column if it is generated: it may read all columns but generated ones.
    pub fn define_generated(&mut self, table: &mut Table, at: usize) -> Result<Option<BoundExpr>> {
        let data_type = table.columns[at].data_type;
        let Some(written) = &table.columns[at].generated else { return Ok(None) };
        let definition = self.define_over(&written.expression(None)?, table, Some(data_type.beneath()))?;
        for other in definition.columns().map(|at| &table.columns[at]) {
            if other.generated.is_some() {
                let message = format!("cannot use generated column \"{}\" in column generation expression", other.name);
                return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                    .with_detail("A generated column cannot reference another generated column."));
            }
        }
        // The rules of a domain need not be immutable.
        let bound = self.bind_stored(&definition, table, Some(data_type.beneath()))?;
        super::generated::refuse_whole_row(&bound, at)?;
        require_immutable(&bound, "").map_err(|error| match error.state() {
            SqlState::INVALID_OBJECT_DEFINITION => {
                SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "generation expression is not immutable")
            }
            _ => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in column generation expression"),
        })?;
        if table.columns[at].is_virtual {
            super::generated::require_built_in(table, &table.columns[at], &definition)?;
        }
        let computed = self.bind_stored(&definition, table, Some(data_type))?;
        table.columns[at].generated = Some(definition);
        Ok(Some(computed))
    }

    /// Creates the sequence of an identity column.
    pub fn new_identity(
        &mut self,
        table: &Table,
        column: OwningColumn<'_>,
        data_type: DataType,
        always: bool,
        spec: &SequenceSpec,
    ) -> Result<Identity> {
        if crate::sequence::sequence_type(data_type).is_err() {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "identity column type must be smallint, integer, or bigint",
            ));
        }
        let is_elsewhere = |schema: &str| match schema {
            "pg_temp" => !self.is_temporary(table.schema),
            _ => self.catalog.schema_oid(schema) != Some(table.schema),
        };
        if spec.schema.as_deref().is_some_and(is_elsewhere) {
            return Err(SqlError::unsupported("an identity sequence in another schema than its table")
                .with_hint("Remove the schema from SEQUENCE NAME."));
        }
        let spec = SequenceSpec { data_type: Some(data_type), ..spec.clone() };
        Ok(Identity { always, sequence: self.column_sequence(table, column, &spec, true)? })
    }

    /// Fails with 42501 unless the role may create an index or a sequence in the schema of a table. Such a relation could hide one that
    /// comes later in the search path of other roles.
    pub(super) fn require_may_add_relation(&self, table: &Table) -> Result<()> {
        if self.is_temporary(table.schema) {
            return Ok(());
        }
        self.catalog.require_schema_privilege(self.context.role, table.schema, Privilege::Create)
    }

    fn column_sequence(
        &mut self,
        table: &Table,
        column: OwningColumn<'_>,
        spec: &SequenceSpec,
        identity: bool,
    ) -> Result<Oid> {
        self.require_may_add_relation(table)?;
        let mut sequence = define(None, spec)?;
        sequence.is_unlogged = spec.is_unlogged.unwrap_or(table.marks.is_unlogged);
        self.create_column_sequence(table.schema, &table.name, table.oid, column, sequence, identity)
    }
}

fn set_nullable(nullable: &mut Option<bool>, value: bool, table: &Table, column: &str) -> Result<()> {
    if nullable.is_some_and(|known| known != value) {
        return Err(conflicting_null(table, column));
    }
    *nullable = Some(value);
    Ok(())
}

fn conflicting_null(table: &Table, column: &str) -> SqlError {
    let message = format!("conflicting NULL/NOT NULL declarations for column \"{column}\" of table \"{}\"", table.name);
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn multiple(what: &str, table: &Table, column: &str) -> SqlError {
    let message = format!("multiple {what} specified for column \"{column}\" of table \"{}\"", table.name);
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}
