//! The members of extensions: objects join and leave through scripts and ALTER EXTENSION, and only DROP EXTENSION removes them.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::extension::membership::ExtensionMembership;
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, Extension, Oid};
use alluvium_syntax::ast::{self, ObjectAddress};

use super::extension::find;
use crate::drop::Target;
use crate::transaction::DdlTransaction;
use crate::trigger::event::parts::of_target;
use crate::{DdlContext, in_statement};

/// The ways in which a CREATE statement accepts an object that exists.
#[derive(Clone, Copy)]
pub(crate) enum Reuse {
    OrReplace,
    IfNotExists,
}

fn wrong_state(message: String) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// Returns whether a catalog row defines an object that can be a member of an extension.
fn can_be_member(key: ObjectKey) -> bool {
    use ObjectKind::*;
    let kinds = [Schema, Table, View, Sequence, Type, Function, Operator, Cast, Collation, TextSearch, EventTrigger];
    kinds.contains(&key.kind) && !key.is_temporary()
}

/// Returns the object with an OID, if it is of a kind that can be a member of an extension.
fn member_target(catalog: &Catalog, oid: Oid) -> Option<Target> {
    (catalog.function(oid).map(|_| Target::Function(oid)))
        .or_else(|| catalog.custom_type(oid).map(|_| Target::Type(oid)))
        .or_else(|| catalog.schema(oid).map(|_| Target::Schema(oid)))
        .or_else(|| catalog.operator(oid).map(|_| Target::Operator(oid)))
        .or_else(|| catalog.cast(oid).map(|_| Target::Cast(oid)))
        .or_else(|| catalog.user_collation(oid).map(|_| Target::Collation(oid)))
        .or_else(|| catalog.text_search_object(oid).map(|_| Target::TextSearch(oid)))
        .or_else(|| catalog.event_trigger(oid).map(|_| Target::EventTrigger(oid)))
        .or_else(|| Target::of(&catalog.relation_by_oid(oid)?))
}

/// ALTER EXTENSION … ADD, or DROP if `remove` is true. The role must own both the extension and the object.
pub(super) fn alter(
    work: &mut DdlTransaction<'_>,
    name: &str,
    kind: ast::ObjectKind,
    address: &ObjectAddress,
    remove: bool,
) -> Result<()> {
    use ast::ObjectKind::*;
    if matches!(kind, Database | Extension | Index | Publication | Role | Statistics | Subscription | Tablespace) {
        let message = "cannot add an object of this type to an extension";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let extension = lock_for_members(work, name)?;
    let found = crate::comment::lock_own_object(work, "ALTER EXTENSION with", &kind, address)?;
    let unsupported = || SqlError::unsupported("a temporary or built-in object, or a part of one, in ALTER EXTENSION");
    let (class, object, 0) = found else { return Err(unsupported()) };
    let target = member_target(&work.catalog, object).filter(|_| !is_temporary_oid(object)).ok_or_else(unsupported)?;
    work.lock(object, TableLockMode::ShareUpdateExclusive)?;
    work.refresh()?;
    if member_target(&work.catalog, object).is_none() {
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, "the object was concurrently dropped"));
    }
    let shown = work.describe(target);
    match (work.catalog.extension_of(object), remove) {
        (Some(_), true) if extension.has_member(object) => {
            Err(SqlError::unsupported(format!("removing a member of the built-in extension \"{name}\"")))
        }
        (Some(of), true) if of.oid == extension.oid => work.delete(ObjectKind::ExtensionMembership, object),
        (_, true) => Err(wrong_state(format!("{shown} is not a member of extension \"{name}\""))),
        (Some(of), false) => Err(wrong_state(format!("{shown} is already a member of extension \"{}\"", of.name))),
        (None, false) => add(work, &extension, class, object),
    }
}

fn add(work: &mut DdlTransaction<'_>, extension: &Extension, class: Oid, object: Oid) -> Result<()> {
    let name = &extension.name;
    if object == extension.schema {
        let schema = work.catalog.schema_name(object).unwrap_or_default();
        return Err(wrong_state(format!(
            "cannot add schema \"{schema}\" to extension \"{name}\" because the schema contains the extension"
        )));
    }
    // The owner of a trusted extension could otherwise have a superuser's update script take a planted object for its own.
    if extension.stored.as_ref().is_some_and(|stored| stored.superuser) {
        work.require_superuser_or(|_| false, &format!("must be superuser to add objects to extension \"{name}\""))?;
    }
    work.put(Object::ExtensionMembership(ExtensionMembership {
        class,
        object,
        extension: extension.oid,
        initial_privileges: work.catalog.member_privileges(object),
        dump_condition: None,
    }))
}

/// Looks up an extension of the current role, and locks it against being updated, moved or dropped.
fn lock_for_members(work: &mut DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    let mut locked = None;
    loop {
        let found = find(work, name)?;
        work.require_owner(found.owner, "extension", name)?;
        if locked.replace(found.oid) == Some(found.oid) {
            return Ok(found);
        }
        work.lock(found.oid, TableLockMode::AccessShare)?;
        work.refresh()?;
    }
}

/// Implements `pg_extension_config_dump`: dumps will include the rows of a member that satisfy `condition`.
pub fn mark_extension_configuration(relation: Oid, condition: &str, context: &DdlContext<'_>) -> Result<()> {
    let Some(extension) = context.eval.scripted_extension() else {
        let message = "pg_extension_config_dump() can only be called from an SQL script executed by CREATE EXTENSION";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    in_statement(context, |work| {
        work.lock(relation, TableLockMode::AccessShare)?;
        work.refresh()?;
        let Some(found) = work.catalog.relation_by_oid(relation) else {
            return Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("OID {relation} does not refer to a table")));
        };
        let Some(mut membership) = work.membership_in(extension, relation) else {
            let name = found.name();
            return Err(wrong_state(format!("table \"{name}\" is not a member of the extension being created")));
        };
        membership.dump_condition = Some(condition.to_owned());
        work.put(Object::ExtensionMembership(membership))
    })
}

impl DdlTransaction<'_> {
    /// Returns the extension whose script runs this statement, directly or through routines.
    pub fn scripted_extension(&self) -> Option<Oid> {
        self.context.eval.scripted_extension()
    }

    fn membership_in(&self, extension: Oid, object: Oid) -> Option<ExtensionMembership> {
        let found = self.catalog.extension_membership(object).filter(|found| found.extension == extension);
        found.map(|found| ExtensionMembership::clone(found))
    }

    /// Writes an object of the session's database. In an extension's script, a new object becomes a member, and the
    /// changed privileges of a member become its initial ones.
    pub fn put_with_membership(&mut self, written: Object) -> Result<()> {
        let database = self.context.database;
        let key = written.key(database);
        let Some(extension) = self.scripted_extension().filter(|_| can_be_member(key)) else {
            return self.put_in(database, written);
        };
        let object = key.oid;
        let is_new = member_target(&self.catalog, object).is_none();
        let old_grants = self.catalog.member_privileges(object).map(|old| old.grants);
        self.put_in(database, written)?;
        let membership = if is_new {
            let address = member_target(&self.catalog, object).and_then(|target| of_target(&self.catalog, target));
            let (class, ..) = address.expect("the object has just been written");
            ExtensionMembership { class, object, extension, initial_privileges: None, dump_condition: None }
        } else if let Some(known) = self.membership_in(extension, object)
            && let Some(now) = self.catalog.member_privileges(object)
            && old_grants.as_ref() != Some(&now.grants)
        {
            ExtensionMembership { initial_privileges: Some(now), ..known }
        } else {
            return Ok(());
        };
        self.put_in(database, Object::ExtensionMembership(membership))
    }

    /// Deletes the membership of the object that a deleted catalog row has defined.
    pub fn forget_membership(&mut self, key: ObjectKey) -> Result<()> {
        let has_row = can_be_member(key)
            && key.database == self.context.database
            && self.catalog.extension_of(key.oid).is_some_and(|extension| !extension.has_member(key.oid));
        if has_row { self.delete(ObjectKind::ExtensionMembership, key.oid) } else { Ok(()) }
    }

    /// Deletes the remaining memberships in an extension that is being dropped.
    pub fn forget_memberships_in(&mut self, extension: Oid) -> Result<()> {
        if self.scripted_extension() == Some(extension) {
            let name = self.catalog.extension(extension).map_or("", |found| &found.name);
            return Err(wrong_state(format!("cannot drop extension \"{name}\" because it is being modified")));
        }
        self.lock(extension, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        let catalog = self.catalog.clone();
        let mut rows = catalog.memberships_in(extension).filter(|found| !catalog.is_extension_member(found.object));
        rows.try_for_each(|found| self.delete(ObjectKind::ExtensionMembership, found.object))
    }

    /// Fails with 55000 if an extension's script is about to accept an existing object that is not its member. Another
    /// role may have created that object, and would keep control of it.
    pub fn refuse_reuse_in_script(&self, object: Oid, reuse: Reuse) -> Result<()> {
        let Some(extension) = self.scripted_extension() else { return Ok(()) };
        // Temporary objects are never members, so a script's own ones are recognized by their owner.
        let is_own_temporary = is_temporary_oid(object)
            && self.catalog.member_privileges(object).is_some_and(|found| found.owner == self.context.role);
        if is_own_temporary || self.membership_in(extension, object).is_some() {
            return Ok(());
        }
        let target = member_target(&self.catalog, object)
            .or_else(|| self.catalog.schema_name(object).map(|_| Target::Schema(object)))
            .unwrap_or(Target::Table(object));
        let name = self.catalog.extension(extension).map_or("", |found| &found.name);
        let error = wrong_state(format!("{} is not a member of extension \"{name}\"", self.describe(target)));
        Err(error.with_detail(match reuse {
            Reuse::OrReplace => "An extension is not allowed to replace an object that it does not own.",
            Reuse::IfNotExists => {
                "An extension may only use CREATE ... IF NOT EXISTS to skip object creation if the conflicting object \
                 is one that it already owns."
            }
        }))
    }

    /// Returns the members of an extension, ordered by OID.
    pub fn extension_members(&self, extension: &Extension) -> Vec<Target> {
        let memberships = self.catalog.memberships_in(extension.oid);
        memberships.filter_map(|membership| member_target(&self.catalog, membership.object)).collect()
    }

    /// Returns the extension without which a target cannot be dropped. A script may drop its own extension's members.
    fn requiring_extension(&self, target: Target) -> Option<&Arc<Extension>> {
        let found = self.catalog.extension_of(target.oid()).filter(|_| target.table().is_none());
        found.filter(|extension| self.scripted_extension() != Some(extension.oid))
    }

    /// Replaces each member among the dependents of `on` by its extension, which takes all its members with it. Each
    /// flag says whether the dependent is a part of `on`.
    pub fn with_whole_extensions(&self, on: Target, dependents: Vec<(Target, bool)>) -> Vec<(Target, bool)> {
        let whole = |dependent: (Target, bool)| match self.requiring_extension(dependent.0) {
            Some(extension) if on != Target::Extension(extension.oid) => (Target::Extension(extension.oid), false),
            _ => dependent,
        };
        dependents.into_iter().map(whole).collect()
    }

    /// Drops the extensions that have a member among the objects which a CASCADE has reached.
    pub fn drop_extensions_of(&mut self, dependents: &[Target]) -> Result<()> {
        for dependent in dependents {
            let Some(oid) = self.requiring_extension(*dependent).map(|extension| extension.oid) else { continue };
            self.lock(oid, TableLockMode::AccessExclusive)?;
            self.refresh()?;
            // The object may have left the extension during the wait.
            if self.requiring_extension(*dependent).is_some_and(|extension| extension.oid == oid) {
                self.cascade_notice(&[format!("drop cascades to {}", self.describe(Target::Extension(oid)))]);
                self.drop_targets(vec![Target::Extension(oid)], true)?;
            }
        }
        Ok(())
    }

    /// Fails with 2BP01 if the objects that a DROP names include a member of an extension, but not that extension.
    pub fn protect_extension_members(&self, roots: &[Target]) -> Result<()> {
        for member in roots {
            if let Some(extension) = self.requiring_extension(*member)
                && !roots.contains(&Target::Extension(extension.oid))
            {
                let message =
                    format!("cannot drop {} because extension {} requires it", self.describe(*member), extension.name);
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop extension {} instead.", extension.name)));
            }
        }
        Ok(())
    }
}
