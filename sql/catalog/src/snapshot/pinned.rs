//! The catalog of a REPEATABLE READ transaction on a read replica, and of a routine that reads at an older snapshot.
//!
//! No lock keeps the primary from changing tables that the transaction reads again, so definitions are those of its snapshot.
//! Roles, owners and privileges are the newest ones: a revoked right ends at once, as on the primary.
//! But a new right may have been given only because a policy was added, a view was narrowed or a column was dropped. New rights and
//! new owners are therefore withheld once a relation or a routine of the snapshot has been changed or dropped.

use std::sync::Arc;

use alluvium_base::error::Result;

use crate::persistence::object::{Object, ObjectKey, ObjectKind};
use crate::{Catalog, Database, Function, Grant, Oid, Privilege, Role, Schema, Sequence, Table, View};

/// A catalog that has the definitions of a snapshot, but the newest roles, owners and privileges.
pub(crate) struct PinnedCatalog {
    catalog: Arc<Catalog>,
    /// The version of the catalog from which the privileges were taken.
    rights_version: u64,
}

impl PinnedCatalog {
    pub(crate) fn new(catalog: Arc<Catalog>) -> Self {
        Self { rights_version: catalog.version(), catalog }
    }

    /// Returns the pinned catalog with the privileges of `newest`. The same `Arc` comes back as long as nothing has
    /// changed. Fails with 72000 if the OID counter has wrapped since.
    pub(crate) fn with_rights_of(&mut self, newest: &Catalog) -> Result<Arc<Catalog>> {
        self.catalog.require_cycle_of(newest)?;
        if self.rights_version < newest.version() {
            let mut catalog = Catalog::clone(&self.catalog);
            update_cluster(&mut catalog, &self.catalog, newest);
            update_privileges(&mut catalog, &self.catalog, newest);
            update_routine_privileges(&mut catalog, &self.catalog, newest);
            if !has_current_definitions(&catalog, newest) {
                withhold_new_rights(&mut catalog, &self.catalog, newest);
            }
            *self = Self { catalog: Arc::new(catalog), rights_version: newest.version() };
        }
        Ok(self.catalog.clone())
    }
}

pub(crate) fn update_cluster(catalog: &mut Catalog, old: &Catalog, newest: &Catalog) {
    for role in old.roles().filter(|role| newest.role(role.oid).is_none()) {
        // A dropped role may own objects of the snapshot: only its name stays.
        catalog.insert(Object::Role(Role { superuser: false, member_of: Vec::new(), ..Role::clone(role) }));
    }
    newest.roles().for_each(|role| catalog.insert(Object::Role(Role::clone(role))));
    newest.store_acls().for_each(|acl| catalog.insert(Object::StoreAcl(crate::StoreAcl::clone(acl))));
    catalog.parameter_acls = newest.parameter_acls.clone();
    catalog.insert(Object::SystemSettings(newest.system_settings().clone()));
    old.databases().for_each(|database| catalog.remove(ObjectKey::new(ObjectKind::Database, 0, database.oid)));
    for database in newest.databases() {
        // The snapshot's indexes and generated columns follow the text version of their time.
        let locale = old.database(database.oid).unwrap_or(database).locale.clone();
        catalog.insert(Object::Database(Database { locale, ..Database::clone(database) }));
    }
}

pub(crate) fn update_privileges(catalog: &mut Catalog, old: &Catalog, newest: &Catalog) {
    catalog.built_in_acls = newest.built_in_acls.clone();
    for (old, new) in old.schemas().filter_map(|old| Some((old, newest.schema(old.oid)?))) {
        catalog.insert(Object::Schema(Schema { name: old.name.clone(), ..Schema::clone(new) }));
    }
    for (old, new) in old.sequences().filter_map(|old| Some((old, newest.sequence(old.oid)?))) {
        let owner = new.owner;
        let privileges = new.privileges.clone();
        catalog.insert(Object::Sequence(Sequence { owner, privileges, ..Sequence::clone(old) }));
    }
    for (old, new) in old.tables().filter_map(|old| Some((old, newest.table(old.oid)?))) {
        let owner = new.owner;
        let privileges = on_first_columns(&new.privileges, old.columns.len());
        if (owner, &privileges) != (old.owner, &old.privileges) {
            catalog.insert(Object::Table(Table { owner, privileges, ..Table::clone(old) }));
        }
    }
    for (old, new) in old.views().filter_map(|old| Some((old, newest.view(old.oid)?))) {
        // The owner stays: the old query must not run with the rights of a role that has never owned it.
        let privileges = on_first_columns(&new.privileges, old.columns.len());
        if privileges != old.privileges {
            catalog.insert(Object::View(View { privileges, ..View::clone(old) }));
        }
    }
}

fn update_routine_privileges(catalog: &mut Catalog, old: &Catalog, newest: &Catalog) {
    for (old, new) in old.functions().filter_map(|old| Some((old, newest.function(old.oid)?))) {
        if new.privileges != old.privileges {
            catalog.insert(Object::Function(Function { privileges: new.privileges.clone(), ..Function::clone(old) }));
        }
    }
}

/// Returns whether the schemas, tables, views and routines of a catalog that has the newest rights are still as in `newest`.
fn has_current_definitions(catalog: &Catalog, newest: &Catalog) -> bool {
    let is_current = |kind, oid, object_in: &dyn Fn(&Catalog) -> Option<Object>| {
        let version = catalog.row_version(kind, oid);
        if version.is_some() && version == newest.row_version(kind, oid) {
            return true;
        }
        let stored = |catalog| object_in(catalog).and_then(|object| object.encode().ok());
        stored(catalog).zip(stored(newest)).is_some_and(|(own, new)| own == new)
    };
    let schema = |oid| move |catalog: &Catalog| Some(Object::Schema(Schema::clone(catalog.schema(oid)?)));
    let table = |oid| move |catalog: &Catalog| Some(Object::Table(Table::clone(catalog.table(oid)?)));
    let view = |oid| move |catalog: &Catalog| Some(Object::View(View::clone(catalog.view(oid)?)));
    let function = |oid| move |catalog: &Catalog| Some(Object::Function(Function::clone(catalog.function(oid)?)));
    catalog.schemas().all(|own| is_current(ObjectKind::Schema, own.oid, &schema(own.oid)))
        && catalog.tables().all(|own| is_current(ObjectKind::Table, own.oid, &table(own.oid)))
        && catalog.views().all(|own| is_current(ObjectKind::View, own.oid, &view(own.oid)))
        && catalog.functions().all(|own| is_current(ObjectKind::Function, own.oid, &function(own.oid)))
}

/// Takes back all privileges, ownerships and memberships that `catalog` has gained over `old`. Any of them, such as the use of a
/// schema, can be the last one that a role lacked to read through an old definition.
fn withhold_new_rights(catalog: &mut Catalog, old: &Catalog, newest: &Catalog) {
    let granted = catalog.clone();
    for (before, now) in old.schemas().filter_map(|before| Some((before, granted.schema(before.oid)?))) {
        if (now.owner, &now.privileges) != (before.owner, &before.privileges) {
            let privileges = held_earlier(&now.privileges, &before.privileges, before.owner);
            catalog.insert(Object::Schema(Schema { privileges, ..Schema::clone(before) }));
        }
    }
    for (before, now) in old.tables().filter_map(|before| Some((before, granted.table(before.oid)?))) {
        if (now.owner, &now.privileges) != (before.owner, &before.privileges) {
            let privileges = held_earlier(&now.privileges, &before.privileges, before.owner);
            catalog.insert(Object::Table(Table { privileges, ..Table::clone(before) }));
        }
    }
    for (before, now) in old.views().filter_map(|before| Some((before, granted.view(before.oid)?))) {
        if now.privileges != before.privileges {
            let privileges = held_earlier(&now.privileges, &before.privileges, before.owner);
            catalog.insert(Object::View(View { privileges, ..View::clone(before) }));
        }
    }
    for (before, now) in old.functions().filter_map(|before| Some((before, granted.function(before.oid)?))) {
        // Every role may call a function whose list is empty. No right on it can then be new, and the result must not be empty.
        if now.privileges != before.privileges && !before.privileges.is_empty() {
            let mut privileges = held_earlier(&now.privileges, &before.privileges, before.owner);
            if privileges.is_empty() {
                let execute = vec![(Privilege::Execute, false)];
                privileges.push(Grant {
                    grantee: before.owner,
                    grantor: before.owner,
                    privileges: execute,
                    column: None,
                });
            }
            catalog.insert(Object::Function(Function { privileges, ..Function::clone(before) }));
        }
    }
    // The owner of a database is a member of `pg_database_owner`.
    for (before, now) in old.databases().filter_map(|before| Some((before, granted.database(before.oid)?))) {
        catalog.insert(Object::Database(Database { owner: before.owner, ..Database::clone(now) }));
    }
    // A new membership can bring a right on any object.
    for new in newest.roles() {
        let before = old.role(new.oid).map_or(&[][..], |role| &role.member_of);
        let mut role = Role::clone(new);
        role.superuser &= old.role(new.oid).is_some_and(|role| role.superuser);
        role.bypass_rls &= old.role(new.oid).is_some_and(|role| role.bypass_rls);
        role.member_of.retain_mut(|membership| {
            let earlier = || before.iter().filter(|earlier| earlier.role == membership.role);
            let inherited = earlier().any(|earlier| earlier.inherit_option);
            let could_set = earlier().any(|earlier| earlier.set_option);
            let was_member = earlier().next().is_some();
            membership.inherit_option &= inherited;
            membership.set_option &= could_set;
            was_member
        });
        catalog.insert(Object::Role(role));
    }
}

/// Returns the grants without the privileges that their grantees did not have in `earlier`. The owner's entry stays as it is.
fn held_earlier(grants: &[Grant], earlier: &[Grant], owner: Oid) -> Vec<Grant> {
    let mut grants = grants.to_vec();
    for Grant { grantee, column, privileges, .. } in grants.iter_mut().filter(|grant| grant.grantee != owner) {
        let covers = |old: &&Grant| old.grantee == *grantee && (old.column.is_none() || old.column == *column);
        let held: Vec<_> = earlier.iter().filter(covers).flat_map(|old| &old.privileges).map(|old| old.0).collect();
        privileges.retain(|(privilege, _)| held.contains(privilege));
    }
    grants.retain(|grant| grant.grantee == owner || !grant.privileges.is_empty());
    grants
}

/// The grants without those on columns that were added later.
fn on_first_columns(grants: &[Grant], columns: usize) -> Vec<Grant> {
    grants.iter().filter(|grant| grant.column.is_none_or(|column| column < columns)).cloned().collect()
}
