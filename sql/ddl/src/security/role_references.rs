//! The lock that keeps DROP ROLE from removing a role while another transaction writes a catalog row that refers to that role.
//!
//! The writer shares the lock and then checks that the role exists. DROP ROLE takes the lock exclusively and then looks for
//! references. One of the two therefore sees the other's commit. This is not the role's own lock, so ALTER ROLE does not wait.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{RowLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::PUBLIC_ROLE;
use alluvium_catalog::{Grant, Oid, is_predefined};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use super::owned::is_nothing;
use crate::transaction::DdlTransaction;

/// The first byte of the lock's name. No kind of catalog row has this number.
const LOCK_PREFIX: u8 = 0xFD;

impl DdlTransaction<'_> {
    /// Protects the roles that a permanent object refers to from DROP ROLE. Fails with 42704 if one has already been dropped.
    pub(crate) fn keep_roles_of(&self, object: &Object) -> Result<()> {
        let manager = self.context.manager;
        let database = self.context.database;
        let can_be_dropped = |role: &Oid| ![PUBLIC_ROLE, BOOTSTRAP_ROLE_OID].contains(role) && !is_predefined(*role);
        for role in referenced_roles(object).into_iter().filter(can_be_dropped) {
            self.lock_references_to(role, RowLockMode::KeyShare)?;
            // The second lookup costs more, and finds a role that this transaction has created.
            if manager.committed(database)?.role(role).is_none()
                && manager.catalog(database, &mut self.context.changes.lock())?.role(role).is_none()
            {
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role {role} was concurrently dropped")));
            }
        }
        Ok(())
    }

    /// Describes the catalog objects that keep a role from being dropped. If there are none, none can be added until this
    /// transaction ends.
    pub(super) fn settled_dependents_of_role(&mut self, role: Oid) -> Result<Vec<String>> {
        let known = self.dependents_of_role(role)?;
        if !known.is_empty() {
            // DROP ROLE will fail, so it must not hold up changes of these objects.
            return Ok(known);
        }
        self.lock_references_to(role, RowLockMode::Exclusive)?;
        self.refresh()?;
        self.dependents_of_role(role)
    }

    /// Takes the lock for a role, or for a database that the settings of roles refer to.
    pub(super) fn lock_references_to(&self, object: Oid, mode: RowLockMode) -> Result<()> {
        let name = [&[LOCK_PREFIX][..], &object.to_be_bytes()].concat();
        let tree = self.context.manager.store().catalog_tree();
        self.statement().lock_name(tree, &name, mode, WaitPolicy::Block).map(drop)
    }
}

fn grantees(grants: &[Grant]) -> impl Iterator<Item = Oid> + '_ {
    grants.iter().filter(|grant| !is_nothing(grant)).map(|grant| grant.grantee)
}

/// Returns the roles that an object refers to. [`DdlTransaction::dependents_of_role`] must find each of these references, or the
/// object could not be changed after a DROP ROLE.
fn referenced_roles(object: &Object) -> BTreeSet<Oid> {
    let owned = |owner: Oid, grants: &[Grant]| grantees(grants).chain([owner]).collect::<BTreeSet<_>>();
    match object {
        Object::Table(table) => {
            let mut roles = owned(table.owner, &table.privileges);
            roles.extend(grantees(&table.type_privileges));
            roles.extend(table.row_security.policies.iter().flat_map(|policy| &policy.roles));
            roles.extend(table.statistics_objects.iter().map(|statistics| statistics.owner));
            roles
        }
        Object::View(it) => grantees(&it.type_privileges).chain(owned(it.owner, &it.privileges)).collect(),
        Object::Database(it) => owned(it.owner, &it.privileges),
        Object::Schema(it) => owned(it.owner, &it.privileges),
        Object::Sequence(it) => owned(it.owner, &it.privileges),
        Object::Type(it) => owned(it.owner, &it.privileges),
        Object::Function(it) => owned(it.owner, &it.privileges),
        Object::Extension(it) => owned(it.owner, &[]),
        Object::TextSearch(it) if it.extension.is_none() => owned(it.owner, &[]),
        Object::Collation(it) => owned(it.owner, &[]),
        Object::Operator(it) => owned(it.owner, &[]),
        Object::Publication(it) => owned(it.owner, &[]),
        Object::Subscription(it) => owned(it.owner, &[]),
        Object::EventTrigger(it) => owned(it.owner, &[]),
        Object::ParameterAcl(it) => grantees(&it.privileges).collect(),
        Object::BuiltInAcl(it) => grantees(&it.privileges).collect(),
        // Memberships have locks of their own.
        Object::Role(it) => it.default_privileges.iter().flat_map(|defaults| grantees(&defaults.privileges)).collect(),
        // The list of a store that has been removed may outlive its roles.
        Object::StoreAcl(_) => BTreeSet::new(),
        Object::TextSearch(_)
        | Object::Counters(_)
        | Object::Statistics(..)
        | Object::Comment { .. }
        | Object::ExtensionMembership(_)
        | Object::ExtensionFile(_)
        | Object::Cast(_)
        | Object::PublicationMember(_)
        | Object::SystemSettings(_)
        | Object::LargeObjects(_)
        | Object::OidCycle(_) => BTreeSet::new(),
    }
}
