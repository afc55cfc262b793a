//! CREATE TABLE.

use sqlparser::ast::{
    ColumnDef, ColumnOption, CreateTable, DataType as TypeName, Expr, GeneratedAs, ObjectName, Value,
};

use super::CommandTag;
use super::constraint::{ConstraintKind, NewConstraint};
use super::expression::{default_text, mentions_column};
use super::foreign_key::NewForeignKey;
use super::like::Likenesses;
use super::options::table_options;
use super::sequence::{SequenceSpec, define};
use super::work::{Work, duplicate_relation, identifier, qualified};
use crate::catalog::{Column, Identity, Oid, Table, collation};
use crate::error::{Result, SqlError, SqlState};
use crate::plan::Expr as BoundExpr;
use crate::table::require_immutable;
use crate::types::{BaseType, DataType};

/// Most columns of a table, as in Postgres.
pub(super) const MAX_COLUMNS: usize = 1600;

/// A column as written, with the constraints that stood behind it.
pub(super) struct NewColumn {
    pub column: Column,
    pub constraints: Vec<NewConstraint>,
}

/// CREATE TABLE.
pub(super) fn create(work: &mut Work<'_>, statement: &CreateTable) -> Result<CommandTag> {
    refuse_unsupported(statement)?;
    let tag = CommandTag(if statement.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" }.into());
    let name = qualified(&statement.name, work)?;
    let temporary = statement.temporary || statement.global.is_some();
    let schema = work.relation_schema(&name, temporary)?;
    work.lock_name(schema, &name.name)?;
    if work.catalog.relation_in(schema, &name.name).is_some() {
        if statement.if_not_exists {
            let message = format!("relation \"{}\" already exists, skipping", name.name);
            work.notice(SqlState::DUPLICATE_TABLE, message);
            return Ok(tag);
        }
        return Err(duplicate_relation(&name.name));
    }
    work.require_free_type_name(schema, &name.name)?;
    if crate::parser::is_unlogged(statement) {
        let message = format!("table \"{}\" is logged like any other: the log is where its rows live", name.name);
        work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
    }
    if let Some(query) = &statement.query {
        return super::create_table_as::create(work, schema, name.name, statement, query);
    }
    let oid = work.allocate_oid()?;
    let mut table = Table::new(oid, schema, name.name, Vec::new(), work.context.transaction.create_tree()?);
    table.owner = work.context.role;
    table.options = table_options(&statement.table_options)?;
    work.keep_on_commit(&table, statement)?;
    let mut constraints = Vec::new();
    let mut likenesses = Likenesses::default();
    for definition in &statement.columns {
        if let Some(like) = crate::parser::table_like(&definition.name) {
            likenesses.add_columns(work, &mut table, like)?;
            continue;
        }
        let new = work.new_column(&table, definition)?;
        add_column(&mut table, new.column)?;
        constraints.extend(new.constraints);
    }
    (0..table.columns.len()).try_for_each(|at| work.check_generated(&table, at).map(drop))?;
    for constraint in &statement.constraints {
        constraints.push(NewConstraint::of_table(constraint)?);
    }
    // Keys first, so that a generated CHECK name never takes a key's.
    constraints.sort_by_key(|constraint| match constraint.kind {
        ConstraintKind::PrimaryKey(..) => 0,
        ConstraintKind::Unique(..) => 1,
        ConstraintKind::Check(..) => 2,
        ConstraintKind::ForeignKey(_) => 3,
    });
    for constraint in super::constraint::without_repeated_keys(constraints) {
        work.attach_constraint(&mut table, constraint)?;
    }
    likenesses.finish(work, &mut table)?;
    work.put_table(table)?;
    Ok(tag)
}

fn refuse_unsupported(statement: &CreateTable) -> Result<()> {
    let refused = [
        (statement.partition_by.is_some() || statement.partition_of.is_some(), "table partitioning"),
        (statement.inherits.is_some(), "table inheritance"),
    ];
    match refused.into_iter().find(|(given, _)| *given) {
        Some((_, feature)) => Err(SqlError::unsupported(feature)),
        None => Ok(()),
    }
}

/// 42701 for the name of a system column.
pub(super) fn refuse_system_column(name: &str) -> Result<()> {
    if !matches!(name, "tableoid" | "ctid" | "xmin" | "xmax" | "cmin" | "cmax") {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::DUPLICATE_COLUMN,
        format!("column name \"{name}\" conflicts with a system column name"),
    ))
}

/// Appends a column, checking its name, its type and the limit.
pub(super) fn add_column(table: &mut Table, column: Column) -> Result<()> {
    refuse_system_column(&column.name)?;
    if column.data_type.base.is_polymorphic() || matches!(column.data_type.base, BaseType::Record | BaseType::Void) {
        let message = format!("column \"{}\" has pseudo-type {}", column.name, column.data_type.name());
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

/// The integer type behind `serial` and its kin.
fn serial_type(name: &TypeName) -> Option<DataType> {
    let TypeName::Custom(name, modifiers) = name else { return None };
    let [part] = name.0.as_slice() else { return None };
    let word = part.as_ident().filter(|ident| ident.quote_style.is_none() && modifiers.is_empty())?;
    match word.value.to_lowercase().as_str() {
        "serial" | "serial4" => Some(DataType::INT4),
        "bigserial" | "serial8" => Some(DataType::INT8),
        "smallserial" | "serial2" => Some(DataType::INT2),
        _ => None,
    }
}

/// A type that a column may have.
pub(super) fn column_type(work: &mut Work<'_>, name: &TypeName, column: &str) -> Result<DataType> {
    let data_type = work.data_type(name)?;
    match data_type.base {
        BaseType::Unknown | BaseType::Record | BaseType::Void | BaseType::AnyArray | BaseType::PgNodeTree => {
            let message = format!("column \"{column}\" has pseudo-type {name}");
            Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
        }
        _ => Ok(data_type),
    }
}

impl Work<'_> {
    /// A column of CREATE TABLE or ADD COLUMN. Sequences of serial and identity columns are created.
    pub fn new_column(&mut self, table: &Table, definition: &ColumnDef) -> Result<NewColumn> {
        let name = identifier(&definition.name);
        let serial = serial_type(&definition.data_type);
        let data_type = match serial {
            Some(data_type) => data_type,
            None => column_type(self, &definition.data_type, &name)?,
        };
        let mut column = Column::new(&name, data_type);
        let mut constraints = Vec::new();
        if definition.options.iter().filter(|option| matches!(option.option, ColumnOption::Collation(_))).count() > 1 {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "multiple COLLATE clauses not allowed"));
        }
        let (mut nullable, mut identity) = (None, None);
        for option in &definition.options {
            let mut constraint = |kind| constraints.push(NewConstraint::of_column(option.name.as_ref(), kind));
            match &option.option {
                ColumnOption::Null => set_nullable(&mut nullable, true, table, &name)?,
                ColumnOption::NotNull => set_nullable(&mut nullable, false, table, &name)?,
                ColumnOption::Default(expr) => {
                    if column.default.is_some() {
                        return Err(multiple("default values", table, &name));
                    }
                    column.default = default_of(self, expr, data_type)?;
                }
                ColumnOption::PrimaryKey(key) => {
                    let deferral = super::constraint::deferral(&key.characteristics)?;
                    set_nullable(&mut nullable, false, table, &name)?;
                    constraint(ConstraintKind::PrimaryKey(vec![name.clone()], deferral));
                }
                ColumnOption::Unique(unique) => {
                    let deferral = super::constraint::deferral(&unique.characteristics)?;
                    constraint(ConstraintKind::Unique(vec![name.clone()], deferral, unique.nulls_distinct));
                }
                ColumnOption::Check(check) => {
                    constraint(ConstraintKind::Check(check.expr.clone()));
                }
                ColumnOption::ForeignKey(key) => {
                    constraint(ConstraintKind::ForeignKey(NewForeignKey::new(key, Some(&name))?));
                }
                ColumnOption::Generated { generated_as, sequence_options, generation_expr: None, .. }
                    if *generated_as != GeneratedAs::ExpStored =>
                {
                    if identity.is_some() {
                        return Err(multiple("identity specifications", table, &name));
                    }
                    let options = sequence_options.as_deref().unwrap_or_default();
                    identity = Some((*generated_as == GeneratedAs::Always, SequenceSpec::new(None, options)?));
                }
                ColumnOption::Generated { generation_expr: Some(expr), .. } => {
                    if column.generated.is_some() {
                        return Err(multiple("generation clauses", table, &name));
                    }
                    column.generated = Some(self.text_to_keep(expr)?);
                }
                ColumnOption::Generated { .. } => return Err(SqlError::unsupported("this kind of generated column")),
                ColumnOption::Collation(collation) => {
                    column.collation = self.declared_collation(collation, data_type)?
                }
                other => return Err(SqlError::unsupported(format!("column option \"{other}\""))),
            }
        }
        let position = table.columns.len();
        if serial.is_some() {
            if column.default.is_some() {
                return Err(multiple("default values", table, &name));
            }
            if nullable == Some(true) {
                return Err(conflicting_null(table, &name));
            }
            let spec = SequenceSpec { data_type: Some(data_type), ..SequenceSpec::default() };
            let sequence = self.column_sequence(table, (&name, position), &spec, false)?;
            column.default = Some(format!("nextval('{sequence}'::regclass)"));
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
            column.identity = Some(self.new_identity(table, (&name, position), data_type, always, &spec)?);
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
        if let Some(text) = column.default.as_ref().filter(|_| serial.is_none()) {
            self.check_default(text, &name, data_type)?;
        }
        column.not_null = nullable == Some(false) || serial.is_some() || column.identity.is_some();
        Ok(NewColumn { column, constraints })
    }

    /// COLLATE of a column or index, with a WARNING for a language's collation.
    pub fn declared_collation(&self, name: &ObjectName, data_type: DataType) -> Result<Option<Oid>> {
        self.require_named_schema(name)?;
        let found = column_collation(name, data_type)?;
        if let Some(name) = found.filter(|oid| !collation::is_by_bytes(*oid)).and_then(collation::name) {
            self.warning(format!("collation \"{name}\" is recorded, but ordering by it is not supported"));
        }
        Ok(found)
    }

    /// Binds the expression of a column if it is generated: it may read all columns but generated ones.
    pub fn check_generated(&self, table: &Table, at: usize) -> Result<Option<BoundExpr>> {
        let column = &table.columns[at];
        let Some(text) = &column.generated else { return Ok(None) };
        for (_, other) in table.live_columns().filter(|(_, other)| other.generated.is_some()) {
            if mentions_column(text, other)? {
                let message = format!("cannot use generated column \"{}\" in column generation expression", other.name);
                return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                    .with_detail("A generated column cannot reference another generated column."));
            }
        }
        // The rules of a domain need not be immutable.
        let bound = self.bind(text, Some(table), Some(column.data_type.beneath()))?;
        require_immutable(&bound, "").map_err(|error| match error.state() {
            SqlState::INVALID_OBJECT_DEFINITION => {
                SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "generation expression is not immutable")
            }
            _ => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in column generation expression"),
        })?;
        self.bind(text, Some(table), Some(column.data_type)).map(Some)
    }

    /// Creates the sequence of an identity column.
    pub fn new_identity(
        &mut self,
        table: &Table,
        column: (&str, usize),
        data_type: DataType,
        always: bool,
        spec: &SequenceSpec,
    ) -> Result<Identity> {
        if super::sequence::sequence_type(data_type).is_err() {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "identity column type must be smallint, integer, or bigint",
            ));
        }
        let spec = SequenceSpec { data_type: Some(data_type), ..spec.clone() };
        Ok(Identity { always, sequence: self.column_sequence(table, column, &spec, true)? })
    }

    fn column_sequence(
        &mut self,
        table: &Table,
        column: (&str, usize),
        spec: &SequenceSpec,
        identity: bool,
    ) -> Result<Oid> {
        let sequence = define(None, spec)?;
        self.create_column_sequence(table.schema, (&table.name, table.oid), column, sequence, identity)
    }
}

/// DEFAULT NULL is no default, but for a domain: there it stands before the domain's own.
pub(super) fn default_of(work: &Work<'_>, expr: &Expr, data_type: DataType) -> Result<Option<String>> {
    match expr {
        Expr::Value(value) if value.value == Value::Null && !data_type.is_domain() => Ok(None),
        _ => default_text(work, expr).map(Some),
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

/// What COLLATE says of a column of a type; `None`: the type's own collation.
pub(super) fn column_collation(name: &ObjectName, data_type: DataType) -> Result<Option<Oid>> {
    if !collation::is_collatable(data_type) {
        let message = format!("collations are not supported by type {}", data_type.name());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let name = super::work::name_parts(name)?.pop().unwrap_or_default();
    Ok(Some(collation::find(&name)?).filter(|oid| *oid != collation::DEFAULT))
}
