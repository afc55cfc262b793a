//! DDL of large objects: their tree, owners and comments, and the statements about all objects of a role.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{RowLockMode, StatementMode};
use alluvium_catalog::persistence::large_object::{self, LargeObjects, Metadata, undefined};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::security::acl::{PUBLIC_ROLE, Securable, grants_of_new_owner};
use alluvium_catalog::{Oid, class};
use alluvium_storage::TreeId;
use alluvium_syntax::ast::{ObjectAddress, RoleSpec};
use alluvium_types::{DataType, Datum};

use crate::DdlContext;
use crate::tables::options::literal_text;
use crate::transaction::DdlTransaction;

/// The maximum number of large objects per database that the error of DROP ROLE lists.
const LISTED_OBJECTS: usize = 100;

/// Creates the database's tree of large objects unless it exists. That commits at once, so that the first writers do not wait for
/// each other's transactions.
pub fn provide_large_objects(context: &DdlContext<'_>) -> Result<()> {
    crate::in_statement(context, |work| {
        work.autonomous_unseen(|work| {
            work.lock_name(class::LARGE_OBJECT, "")?;
            if work.catalog.large_objects().is_some() {
                return Ok(());
            }
            let tree = work.context.transaction.create_tree()?;
            work.put(Object::LargeObjects(tree))
        })
    })
}

/// Returns the large object OID given in a statement.
pub(crate) fn oid_of(work: &DdlTransaction<'_>, address: &ObjectAddress) -> Result<Oid> {
    let ObjectAddress::Number(number) = address else { return Err(SqlError::internal("a number is expected")) };
    match alluvium_types::text::parse(&literal_text(number), DataType::OID, work.context.eval)? {
        Datum::Oid(oid) => Ok(oid),
        _ => Err(SqlError::internal("an OID is expected")),
    }
}

/// ALTER LARGE OBJECT … OWNER TO.
pub(crate) fn change_owner(work: &mut DdlTransaction<'_>, address: &ObjectAddress, to: &RoleSpec) -> Result<()> {
    let oid = oid_of(work, address)?;
    let to = work.role(to)?.oid;
    // A role without rights must not be left with the lock.
    if work.foreign_large_object(oid)?.is_some_and(|found| found.owner == to) {
        return Ok(());
    }
    work.keep_roles(&[to])?;
    let (tree, found) = work.lock_large_object(oid)?;
    if found.owner == to {
        return Ok(());
    }
    work.require_owner(found.owner, "large object", &oid.to_string())?;
    work.require_new_owner(to, 0)?;
    LargeObjects { statement: &work.statement(), tree }.put_metadata(oid, &given_to(&found, to))
}

fn given_to(found: &Metadata, owner: Oid) -> Metadata {
    Metadata { owner, privileges: grants_of_new_owner(Securable::LargeObject, &found.privileges, found.owner, owner) }
}

/// COMMENT ON LARGE OBJECT.
pub(crate) fn comment(work: &DdlTransaction<'_>, address: &ObjectAddress, text: Option<&str>) -> Result<()> {
    let oid = oid_of(work, address)?;
    let eval = work.context.eval;
    let (tree, found) = work.lock_large_object(oid)?;
    let setting = eval.caller()?.setting("lo_compat_privileges")?;
    if setting != "on" {
        work.require_owner(found.owner, "large object", &oid.to_string())?;
    }
    LargeObjects { statement: &work.statement(), tree }.put_comment(oid, text.filter(|text| !text.is_empty()))
}

impl DdlTransaction<'_> {
    /// Returns the newest metadata of a large object, unless the current role has its owner's privileges. Takes no
    /// lock. Fails with 42704 if the object does not exist.
    pub fn foreign_large_object(&self, oid: Oid) -> Result<Option<Metadata>> {
        let Some(tree) = self.catalog.large_objects() else { return Ok(None) };
        self.next_step(StatementMode::WriteAtNewest)?;
        let found = LargeObjects { statement: &self.statement(), tree }.metadata(oid)?;
        Ok(Some(found).filter(|found| !self.catalog.acts_as(self.context.role, found.owner)))
    }

    /// Locks a large object and advances to a snapshot that shows its newest state. Fails with 42704 if it does not
    /// exist.
    pub fn lock_large_object(&self, oid: Oid) -> Result<(TreeId, Metadata)> {
        let tree = self.catalog.large_objects().ok_or_else(|| undefined(oid))?;
        large_object::lock(&**self.context.transaction, tree, oid)?;
        self.next_step(StatementMode::WriteAtNewest)?;
        Ok((tree, LargeObjects { statement: &self.statement(), tree }.metadata(oid)?))
    }

    fn lock_roles(&mut self, roles: &[Oid], mode: RowLockMode) -> Result<()> {
        for role in roles {
            large_object::lock_role(&self.statement(), &**self.context.manager.store(), *role, mode)?;
        }
        self.refresh()
    }

    /// Protects roles from DROP ROLE before a large object refers to them. Fails with 42704 if one has already been
    /// dropped.
    pub fn keep_roles(&mut self, roles: &[Oid]) -> Result<()> {
        self.lock_roles(roles, RowLockMode::KeyShare)?;
        let dropped = roles.iter().find(|role| **role != PUBLIC_ROLE && self.catalog.role(**role).is_none());
        dropped.map_or(Ok(()), |role| {
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role {role} was concurrently dropped")))
        })
    }

    /// Locks the objects that name one of the roles, and replaces the metadata of each. `None` deletes the object.
    fn change_large_objects(&mut self, roles: &[Oid], change: impl Fn(Metadata) -> Option<Metadata>) -> Result<()> {
        // No other object comes to name them between the two scans.
        self.lock_roles(roles, RowLockMode::Exclusive)?;
        let Some(tree) = self.catalog.large_objects() else { return Ok(()) };
        for has_locks in [false, true] {
            self.next_step(StatementMode::WriteAtNewest)?;
            let objects = LargeObjects { statement: &self.statement(), tree };
            for object in objects.list(None)? {
                let (oid, found) = object?;
                if !roles.iter().any(|role| found.names(*role)) {
                    continue;
                }
                if !has_locks {
                    large_object::lock(&**self.context.transaction, tree, oid)?;
                    continue;
                }
                change(found).map_or_else(|| objects.unlink(oid), |changed| objects.put_metadata(oid, &changed))?;
            }
        }
        Ok(())
    }

    /// Gives the large objects of one role to another role, for REASSIGN OWNED.
    pub fn reassign_large_objects(&mut self, from: Oid, to: Oid) -> Result<()> {
        self.keep_roles(&[to])?;
        self.change_large_objects(&[from], |found| Some(if found.owner == from { given_to(&found, to) } else { found }))
    }

    /// Applies DROP OWNED to large objects.
    pub fn drop_large_objects(&mut self, roles: &[Oid]) -> Result<()> {
        self.change_large_objects(roles, |mut found| {
            found.privileges.retain(|grant| !roles.contains(&grant.grantee) && !roles.contains(&grant.grantor));
            (!roles.contains(&found.owner)).then_some(found)
        })
    }

    /// The first large objects of each database that a role owns or has privileges on, for the error of DROP ROLE.
    pub fn large_objects_of_role(&mut self, role: Oid) -> Result<Vec<String>> {
        self.lock_roles(&[role], RowLockMode::Exclusive)?;
        let mut lines = Vec::new();
        for database in self.catalog.databases() {
            let tree = || self.context.manager.committed(database.oid).map(|inside| inside.large_objects());
            if tree()?.is_none() {
                continue;
            }
            // The snapshot comes first: the tree of a database that was dropped before it cannot be read.
            self.next_step(StatementMode::WriteAtNewest)?;
            let Some(tree) = tree()? else { continue };
            let all = LargeObjects { statement: &self.statement(), tree }.list(None)?;
            let own = all.filter(|object| object.as_ref().map_or(true, |(_, found)| found.names(role)));
            for (number, object) in own.take(LISTED_OBJECTS + 1).enumerate() {
                let (oid, found) = object?;
                lines.push(match found.owner == role {
                    _ if number == LISTED_OBJECTS => format!("more large objects in database {}", database.name),
                    true => format!("owner of large object {oid}"),
                    false => format!("privileges for large object {oid}"),
                });
            }
        }
        Ok(lines)
    }
}
