//! CREATE TYPE … AS (…), and ALTER TYPE of its attributes.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, comment_key};
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::{Attribute, Composite, CustomType, CustomTypeKind, Oid, class};
use alluvium_syntax::ast::{
    AttributeAction, CollationName, ColumnAction, Ident, Qualifiers, TableAction, TypeName, TypedColumn,
};

use crate::drop::Target;
use crate::tables::create_table::column_type;
use crate::tables::typed_table::column_definition;
use crate::transaction::{DdlTransaction, QualifiedName, duplicate_relation, undefined_relation};

/// The maximum number of attributes of a composite type, which equals the column limit of a table.
const MAX_ATTRIBUTES: usize = 1600;

/// `CREATE TYPE name AS (attribute type, …)`
pub(crate) fn create(work: &mut DdlTransaction<'_>, name: QualifiedName, written: &[TypedColumn]) -> Result<()> {
    let schema = work.claim_type_name(&name)?;
    if work.catalog.relation_in(schema, &name.name).is_some() {
        return Err(duplicate_relation(&name.name));
    }
    let mut composite = Composite { relation: 0, attributes: Vec::new() };
    for column in written {
        if composite.attribute(&column.name.name).is_some() {
            let message = format!("column \"{}\" specified more than once", column.name.name);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        append(&mut composite, attribute(work, &column.name, &column.type_name, column.collation.as_ref())?)?;
    }
    let oid = work.allocate_oid_in(schema)?;
    let owner = work.context.creator;
    composite.relation = work.allocate_oid_in(schema)?;
    let kind = CustomTypeKind::Composite(composite);
    work.put(Object::Type(CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() }))
}

fn attribute(
    work: &mut DdlTransaction<'_>,
    name: &Ident,
    type_name: &TypeName,
    collation: Option<&CollationName>,
) -> Result<Attribute> {
    let data_type = column_type(work, type_name, &name.name)?;
    let collation = work.declared_collation(collation, data_type)?;
    Ok(Attribute { name: name.name.clone(), data_type, collation, dropped: false })
}

fn append(composite: &mut Composite, attribute: Attribute) -> Result<()> {
    if composite.attributes.len() >= MAX_ATTRIBUTES {
        let message = format!("tables can have at most {MAX_ATTRIBUTES} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    composite.attributes.push(attribute);
    Ok(())
}

fn column_message(found: &CustomType, name: &Ident, what: &str) -> String {
    format!("column \"{}\" of relation \"{}\" {what}", name.name, found.name)
}

fn position(found: &CustomType, name: &Ident) -> Result<usize> {
    let at = found.composite().and_then(|composite| composite.attribute(&name.name));
    at.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, column_message(found, name, "does not exist")))
}

fn require_free(found: &CustomType, name: &Ident) -> Result<()> {
    match position(found, name) {
        Ok(_) => Err(SqlError::new(SqlState::DUPLICATE_COLUMN, column_message(found, name, "already exists"))),
        Err(_) => Ok(()),
    }
}

/// `ALTER TYPE name RENAME ATTRIBUTE from TO to`
pub(crate) fn rename(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    from: &Ident,
    to: &Ident,
    cascade: bool,
) -> Result<()> {
    let found = work.lock_own_composite(name)?;
    let missing = |_| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", from.name));
    let at = position(&found, from).map_err(missing)?;
    require_free(&found, to)?;
    work.change_typed_tables(&found, cascade, &TableAction::RenameColumn { from: from.clone(), to: to.clone() })?;
    work.change_composite(found.oid, |composite| {
        composite.attributes[at].name.clone_from(&to.name);
        Ok(())
    })
}

/// `ALTER TYPE name { ADD | DROP | ALTER } ATTRIBUTE …`. As in ALTER TABLE, attributes are dropped first and added last.
pub(crate) fn alter(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    actions: &[(AttributeAction, bool)],
) -> Result<()> {
    let mut actions: Vec<_> = actions.iter().collect();
    actions.sort_by_key(|(action, _)| match action {
        AttributeAction::Drop { .. } => 0,
        AttributeAction::SetType { .. } => 1,
        AttributeAction::Add(_) => 2,
    });
    for (action, cascade) in actions {
        let found = work.lock_own_composite(name)?;
        if !matches!(action, AttributeAction::Drop { name, .. } if position(&found, name).is_err()) {
            work.change_typed_tables(&found, *cascade, &table_action(action))?;
        }
        match action {
            AttributeAction::Add(column) => {
                require_free(&found, &column.name)?;
                let added = attribute(work, &column.name, &column.type_name, column.collation.as_ref())?;
                work.change_composite(found.oid, |composite| append(composite, added))?;
            }
            AttributeAction::Drop { if_exists, name } => match position(&found, name) {
                Err(_) if *if_exists => {
                    work.notice(
                        SqlState::SUCCESSFUL_COMPLETION,
                        column_message(&found, name, "does not exist, skipping"),
                    );
                }
                at => work.drop_targets(vec![Target::Attribute(found.oid, at?)], *cascade)?,
            },
            AttributeAction::SetType { name, data_type, collation } => {
                let at = position(&found, name)?;
                let changed = attribute(work, name, data_type, collation.as_ref())?;
                work.change_composite(found.oid, |composite| {
                    composite.attributes[at] = changed;
                    Ok(())
                })?;
                if !work.catalog.dependents_on(&Dependency::Column(found.oid, at)).is_empty() {
                    return Err(SqlError::unsupported(
                        "changing the type of an attribute that a stored definition reads",
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Returns the ALTER TABLE action that applies an attribute change to a typed table.
fn table_action(action: &AttributeAction) -> TableAction {
    match action.clone() {
        AttributeAction::Add(TypedColumn { name, type_name, collation }) => {
            let column = column_definition(name, type_name, Qualifiers { collation, constraints: Vec::new() });
            TableAction::AddColumn { if_not_exists: false, column }
        }
        AttributeAction::Drop { name, .. } => TableAction::DropColumn { if_exists: false, name, cascade: true },
        AttributeAction::SetType { name, data_type, collation } => {
            TableAction::AlterColumn { name, action: ColumnAction::SetType { data_type, collation, using: None } }
        }
    }
}

impl DdlTransaction<'_> {
    /// Looks up and locks a composite type, which the current role must own.
    pub fn lock_own_composite(&mut self, name: &QualifiedName) -> Result<Arc<CustomType>> {
        if self.find_type(name).is_some_and(|found| found.composite().is_some()) {
            return self.lock_own_type(name, "a composite type", TableLockMode::AccessExclusive);
        }
        Err(match self.find(name)? {
            Some(found) => {
                SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a composite type", found.name()))
            }
            None => undefined_relation(name),
        })
    }

    fn change_composite(&mut self, oid: Oid, change: impl FnOnce(&mut Composite) -> Result<()>) -> Result<()> {
        let Some(mut custom) = self.catalog.custom_type(oid).map(|found| CustomType::clone(found)) else {
            return Ok(());
        };
        if let CustomTypeKind::Composite(composite) = &mut custom.kind {
            change(composite)?;
        }
        self.put(Object::Type(custom))
    }

    /// Drops an attribute whose dependents are gone.
    pub fn drop_attribute(&mut self, oid: Oid, position: usize) -> Result<()> {
        if let Some(relation) = self.catalog.custom_type(oid).and_then(|found| Some(found.composite()?.relation)) {
            self.delete_key(comment_key(self.context.database, class::RELATION, relation, position as i32 + 1))?;
        }
        self.change_composite(oid, |composite| {
            composite.attributes[position].dropped = true;
            Ok(())
        })
    }
}
