//! DDL common to all user-defined types: lookup, ALTER … RENAME, SET SCHEMA, OWNER, and DROP.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Securable, grants_of_new_owner};
use alluvium_catalog::{CustomType, CustomTypeKind, Oid, Relation};
use alluvium_syntax::ast::{
    self, AlterType, CreateType, DropObjects, ObjectAction, ObjectKind, TypeAction, TypeDefinition,
};
use alluvium_types::DataType;

use super::{composite_type, enum_type};
use crate::drop::{Target, missing};
use crate::transaction::{DdlTransaction, QualifiedName, duplicate_type, qualified};

/// Returns the error for a type that does not exist (42704).
pub(crate) fn undefined_type(name: &QualifiedName) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
}

impl DdlTransaction<'_> {
    /// Fails with 42710 if a schema has a type with this name, including the row type of a relation.
    pub fn require_new_type_name(&self, schema: Oid, name: &str) -> Result<()> {
        let rows = matches!(self.catalog.relation_in(schema, name), Some(Relation::Table(_) | Relation::View(_)));
        let is_taken =
            self.catalog.custom_type_in(schema, name).is_some() || self.catalog.has_extension_type(schema, name);
        if rows || is_taken { Err(duplicate_type(name)) } else { Ok(()) }
    }

    /// Locks the name of a new type, and returns its schema.
    pub fn claim_type_name(&mut self, name: &QualifiedName) -> Result<Oid> {
        let schema = self.relation_schema(name, false)?;
        self.lock_name(schema, &name.name)?;
        self.require_new_type_name(schema, &name.name)?;
        Ok(schema)
    }

    /// Finds a user-defined type by name, or returns `None` if there is none.
    pub fn find_type(&self, name: &QualifiedName) -> Option<&Arc<CustomType>> {
        let found = self.catalog.type_named(name.schema.as_deref(), &name.name, self.context.search_path)?;
        self.catalog.custom_type(found.custom).filter(|custom| custom.data_type() == found)
    }

    /// Looks up and locks a type, which the current role must own.
    pub fn lock_own_type(&mut self, name: &QualifiedName, kind: &str, mode: TableLockMode) -> Result<Arc<CustomType>> {
        loop {
            self.require_usage(name)?;
            let Some(found) = self.find_type(name).cloned() else {
                return Err(self.no_custom_type(name, kind)?);
            };
            self.require_owner(found.owner, "type", &self.shown_type(found.oid))?;
            self.lock(found.oid, mode)?;
            self.refresh()?;
            match self.find_type(name) {
                Some(again) if again.oid == found.oid && again.owner == found.owner => return Ok(Arc::clone(again)),
                _ => {}
            }
        }
    }

    /// Looks up and locks a domain, which the current role must own.
    pub fn lock_own_domain(&mut self, name: &QualifiedName) -> Result<Arc<CustomType>> {
        let found = self.lock_own_type(name, "a domain", TableLockMode::AccessExclusive)?;
        if found.domain().is_none() {
            let message = format!("{} is not a domain", self.shown_type(found.oid));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(found)
    }

    /// The error for a name that is a built-in type's, a relation's, or unknown.
    fn no_custom_type(&self, name: &QualifiedName, kind: &str) -> Result<SqlError> {
        let shown = match DataType::from_name(&name.to_string()) {
            Ok(built_in) => built_in.builtin_name(),
            Err(_) => match self.find(name)? {
                Some(Relation::Table(_) | Relation::View(_)) => name.to_string(),
                _ => return Ok(undefined_type(name)),
            },
        };
        Ok(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{shown} is not {kind}")))
    }

    /// Name of a type, qualified where the search path would not find it.
    pub fn shown_type(&self, oid: Oid) -> String {
        self.catalog.custom_type_name(oid, self.context.search_path).unwrap_or_else(|| oid.to_string())
    }
}

/// CREATE TYPE.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateType) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    match &statement.definition {
        TypeDefinition::Enum(labels) => enum_type::create(work, name, labels),
        TypeDefinition::Composite(attributes) => composite_type::create(work, name, attributes),
        TypeDefinition::Range(attributes) => super::range_type::create(work, name, attributes),
        TypeDefinition::Shell => Err(SqlError::unsupported("a shell type")),
        TypeDefinition::Base(_) => Err(SqlError::unsupported("a base type")),
    }
}

/// ALTER TYPE of labels or attributes.
pub(crate) fn alter_definition(work: &mut DdlTransaction<'_>, statement: &AlterType) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    match &statement.action {
        TypeAction::RenameAttribute { from, to, cascade } => composite_type::rename(work, &name, from, to, *cascade),
        TypeAction::Attributes(actions) => composite_type::alter(work, &name, actions),
        _ => enum_type::alter(work, statement),
    }
}

/// RENAME TO, SET SCHEMA and OWNER TO.
pub(crate) fn alter(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    name: &ast::QualifiedName,
    action: &ObjectAction,
) -> Result<()> {
    let name = qualified(name, work)?;
    let old = match kind {
        ObjectKind::Domain => work.lock_own_domain(&name)?,
        _ => work.lock_own_type(&name, "an enum", TableLockMode::Exclusive)?,
    };
    let mut new = CustomType::clone(&old);
    match action {
        ObjectAction::Rename(to) => {
            work.lock_name(old.schema, &to.name)?;
            if old.composite().is_some() && work.catalog.relation_in(old.schema, &to.name).is_some() {
                return Err(crate::transaction::duplicate_relation(&to.name));
            }
            work.require_new_type_name(old.schema, &to.name)?;
            new.name.clone_from(&to.name);
        }
        ObjectAction::SetSchema(schema) if work.catalog.schema_oid(&schema.name) == Some(old.schema) => return Ok(()),
        ObjectAction::SetSchema(_) if work.is_temporary(old.schema) => {
            return Err(crate::tables::temporary::cannot_move());
        }
        ObjectAction::SetSchema(schema) => {
            new.schema =
                work.creation_schema(&QualifiedName { schema: Some(schema.name.clone()), name: old.name.clone() })?;
            work.lock_name(new.schema, &old.name)?;
            if work.require_new_type_name(new.schema, &old.name).is_err() {
                let message = format!("type \"{}\" already exists in schema \"{}\"", old.name, schema.name);
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
        }
        ObjectAction::Owner(_) if let Some(range) = old.range_of_multirange() => {
            let message = format!("cannot alter multirange type {}", work.shown_type(old.oid));
            let range = work.shown_type(range);
            let hint = format!("You can alter type {range}, which will alter the multirange type as well.");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint));
        }
        ObjectAction::Owner(role) => {
            new.owner = work.role(role)?.oid;
            if old.owner != new.owner {
                work.require_new_owner(new.owner, old.schema)?;
                new.privileges = grants_of_new_owner(Securable::Type, &old.privileges, old.owner, new.owner);
                if let CustomTypeKind::Range(range) = &old.kind {
                    work.lock(range.multirange, TableLockMode::Exclusive)?;
                    work.refresh()?;
                    let multirange = work
                        .catalog
                        .custom_type(range.multirange)
                        .ok_or_else(|| SqlError::internal("a range type has no multirange type"))?;
                    work.put(Object::Type(CustomType { owner: new.owner, ..CustomType::clone(multirange) }))?;
                }
            }
        }
        other => return Err(SqlError::internal(format!("unexpected action for a type: {other:?}"))),
    }
    work.put(Object::Type(new))
}

/// The type that DROP TYPE or DROP DOMAIN names, locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    statement: &DropObjects,
) -> Result<Option<Target>> {
    let domains = statement.kind == ObjectKind::Domain;
    let if_exists = statement.if_exists;
    if let Some(schema) =
        name.schema.as_ref().filter(|schema| *schema != "pg_temp" && work.catalog.schema_oid(schema).is_none())
    {
        return missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema).map(|()| None);
    }
    let not_domain = || SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a domain"));
    work.require_usage(name)?;
    if let Some(found) = work.find_type(name) {
        if domains && found.domain().is_none() {
            return Err(not_domain());
        }
        if let CustomTypeKind::Multirange(range) = found.kind {
            return Err(work.part_of_type(&format!("type {}", work.shown_type(found.oid)), range));
        }
        // The owner of the schema may drop what others have put there.
        let schema_owner = work.catalog.schema(found.schema).map(|schema| schema.owner);
        if schema_owner.is_none_or(|owner| !work.catalog.acts_as(work.context.role, owner)) {
            work.require_owner(found.owner, "type", &work.shown_type(found.oid))?;
        }
        let oid = found.oid;
        work.lock(oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        return Ok(Some(Target::Type(oid)));
    }
    let required = |message: String| SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
    if let Ok(built_in) = DataType::from_name(&name.to_string()) {
        if domains {
            return Err(not_domain());
        }
        let reason = "because it is required by the database system";
        return Err(required(format!("cannot drop type {} {reason}", built_in.builtin_name())));
    }
    let named = work.catalog.type_named(name.schema.as_deref(), &name.name, work.context.search_path);
    if let Some(array) = named.filter(|found| found.array) {
        if domains {
            return Err(not_domain());
        }
        let is_element = |object: &ast::ObjectAddress| {
            let other = crate::name_of(object).and_then(|other| qualified(other, work));
            other.is_ok_and(|other| work.find_type(&other).is_some_and(|found| found.oid == array.custom))
        };
        // An array type is dropped with its element type, if the statement also names that.
        if statement.objects.iter().any(is_element) {
            return Ok(None);
        }
        return Err(work.part_of_type(&format!("type {}[]", work.shown_type(array.custom)), array.custom));
    }
    match work.find(name)? {
        Some(Relation::Table(_) | Relation::View(_)) if domains => Err(not_domain()),
        Some(found @ (Relation::Table(_) | Relation::View(_))) => {
            let kind = found.kind_name();
            let name = work.shown_name(found.oid());
            Err(required(format!("cannot drop type {name} because {kind} {name} requires it"))
                .with_hint(format!("You can drop {kind} {name} instead.")))
        }
        _ => missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "type", &name.to_string()).map(|()| None),
    }
}
