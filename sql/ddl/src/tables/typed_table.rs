//! Typed tables: `CREATE TABLE … OF type`, `ALTER TABLE … [NOT] OF`, and the changes that they follow.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::identity;
use alluvium_catalog::{Attribute, CustomType, Oid, Relation, Table};
use alluvium_syntax::ast::{
    self, ColumnAction, ColumnDefinition, Ident, Qualifiers, TableAction, TableElement, TypeName,
};

use super::create_table::add_column;
use crate::constraints::constraint::ColumnConstraints;
use crate::transaction::{DdlTransaction, QualifiedName};

/// The definition of a column of a type.
pub(crate) fn column_definition(name: Ident, data_type: TypeName, qualifiers: Qualifiers) -> ColumnDefinition {
    ColumnDefinition { name, data_type, storage: None, compression: None, foreign_options: Vec::new(), qualifiers }
}

impl DdlTransaction<'_> {
    /// The composite type of a name, locked against changes, with its attributes.
    pub fn type_of_table(&mut self, name: &ast::QualifiedName) -> Result<(Oid, Vec<Attribute>)> {
        let data_type = self.data_type(&TypeName::new(name.clone()))?;
        let found = self.catalog.custom_type(data_type.custom).filter(|_| !data_type.array);
        let Some(composite) = found.and_then(|found| found.composite()) else {
            let message = format!("type {} is not a composite type", data_type.name(self.context.eval));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        Ok((data_type.custom, composite.live_attributes().map(|(_, attribute)| attribute.clone()).collect()))
    }

    /// Gives a new table the columns of a type, with their options among `elements`. Returns the columns' constraints.
    pub fn add_typed_columns(
        &mut self,
        table: &mut Table,
        name: &ast::QualifiedName,
        elements: &[TableElement],
    ) -> Result<ColumnConstraints> {
        let (oid, attributes) = self.type_of_table(name)?;
        let mut options: Vec<(&str, &Qualifiers)> = Vec::new();
        for element in elements {
            let TableElement::ColumnOptions(Ident { name, .. }, qualifiers) = element else { continue };
            if !attributes.iter().any(|attribute| attribute.name == *name) {
                return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
            }
            if options.iter().any(|(earlier, _)| earlier == name) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            let is_computed = |own: &ast::Constraint| {
                matches!(own.kind, ast::ConstraintKind::Identity { .. } | ast::ConstraintKind::Generated { .. })
            };
            if qualifiers.constraints.iter().any(is_computed) {
                return Err(SqlError::unsupported("a generated or identity column of a typed table"));
            }
            options.push((name, qualifiers));
        }
        table.of_type = Some(oid);
        let mut constraints = Vec::new();
        for Attribute { name, data_type, collation, .. } in attributes {
            let own =
                options.iter().find(|(column, _)| *column == name).map(|(_, qualifiers)| Qualifiers::clone(qualifiers));
            let definition =
                column_definition(Ident::new(&name), identity::type_name(data_type), own.unwrap_or_default());
            let mut new = self.new_column(table, &definition)?;
            (new.column.data_type, new.column.collation) = (data_type, new.column.collation.or(collation));
            add_column(table, new.column)?;
            constraints.extend(new.constraints.into_iter().map(|constraint| (name.clone(), constraint)));
        }
        Ok(constraints)
    }

    /// `ALTER TABLE … OF type`, or `NOT OF`.
    pub fn set_table_type(&mut self, table: &Table, name: Option<&ast::QualifiedName>) -> Result<()> {
        let Some(name) = name else {
            if table.of_type.is_none() {
                let message = format!("\"{}\" is not a typed table", table.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            return self.put_table(Table { of_type: None, ..table.clone() });
        };
        let (oid, attributes) = self.type_of_table(name)?;
        let mismatch = |message: String| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        let mut columns = table.live_columns().map(|(_, column)| column);
        for Attribute { name, data_type, collation, .. } in attributes {
            match columns.next() {
                None => return mismatch(format!("table is missing column \"{name}\"")),
                Some(column) if column.name != name => {
                    return mismatch(format!("table has column \"{}\" where type requires \"{name}\"", column.name));
                }
                Some(column) if (column.data_type, column.collation) != (data_type, collation) => {
                    return mismatch(format!("table \"{}\" has different type for column \"{name}\"", table.name));
                }
                Some(_) => {}
            }
        }
        match columns.next() {
            Some(column) => mismatch(format!("table has extra column \"{}\"", column.name)),
            None => self.put_table(Table { of_type: Some(oid), ..table.clone() }),
        }
    }

    /// 42809 for an action of ALTER TABLE that would make a typed table differ from its type.
    pub fn refuse_if_typed(&self, relation: &QualifiedName, action: &TableAction) -> Result<()> {
        let change = match action {
            TableAction::AddColumn { .. } => "add column to",
            TableAction::DropColumn { .. } => "drop column from",
            TableAction::RenameColumn { .. } => "rename column of",
            TableAction::AlterColumn { action: ColumnAction::SetType { .. }, .. } => "alter column type of",
            _ => return Ok(()),
        };
        match self.find(relation)? {
            Some(Relation::Table(table)) if table.of_type.is_some() => {
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot {change} typed table")))
            }
            _ => Ok(()),
        }
    }

    /// Applies a change of a composite type to its typed tables. 2BP01 if there are any and the statement has no CASCADE.
    pub fn change_typed_tables(&mut self, found: &CustomType, cascade: bool, action: &TableAction) -> Result<()> {
        let typed = self.catalog.tables_using_type(found.oid).filter(|table| table.of_type == Some(found.oid));
        for oid in typed.map(|table| table.oid).collect::<Vec<_>>() {
            if !cascade {
                let message = format!("cannot alter type \"{}\" because it is the type of a typed table", found.name);
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Use ALTER ... CASCADE to alter the typed tables too."));
            }
            self.lock(oid, TableLockMode::AccessExclusive)?;
            self.refresh()?;
            if let Some(table) = self.catalog.table(oid).filter(|table| table.of_type == Some(found.oid)).cloned() {
                self.require_owner(table.owner, "table", &table.name)?;
                self.require_unused(&table, "ALTER TABLE")?;
                // ALTER TABLE, which also reaches the table's children, refuses typed tables.
                self.put_table(Table { of_type: None, ..Table::clone(&table) })?;
                let schema = self.catalog.schema_name(table.schema).map(str::to_owned);
                let name = QualifiedName { schema, name: table.name.clone() };
                super::hierarchy::apply(self, &name, false, action, TableLockMode::AccessExclusive)?;
                let changed = super::alter_table::table_of(self, oid)?;
                self.put_table(Table { of_type: Some(found.oid), ..Table::clone(&changed) })?;
            }
        }
        Ok(())
    }
}
