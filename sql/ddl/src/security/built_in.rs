//! The access control lists of built-in objects. One lock covers all those of a database, because a statement may change thousands.

use alluvium_base::error::Result;
use alluvium_catalog::persistence::object::{Object, built_in_acl_key};
use alluvium_catalog::{BuiltInAcl, Grant, Oid, PG_CATALOG_OID};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Locks the access control lists of built-in objects, and rereads the catalog.
    pub(super) fn lock_built_in_acls(&mut self) -> Result<()> {
        self.lock_name(PG_CATALOG_OID, "privileges")
    }

    /// Revokes the roles' privileges on built-in objects, for DROP OWNED.
    pub(super) fn revoke_built_ins(&mut self, roles: &[Oid]) -> Result<()> {
        // The owner's entry stays, because an empty list would give PUBLIC the default privileges.
        let is_meant = |role: Oid| role != BOOTSTRAP_ROLE_OID && roles.contains(&role);
        let names_role = |grant: &Grant| is_meant(grant.grantee) || is_meant(grant.grantor);
        if !self.catalog.built_in_acls().any(|acl| acl.privileges.iter().any(names_role)) {
            return Ok(());
        }
        self.lock_built_in_acls()?;
        let granted = self.catalog.built_in_acls().filter(|acl| acl.privileges.iter().any(names_role));
        for mut acl in granted.map(|acl| BuiltInAcl::clone(acl)).collect::<Vec<_>>() {
            acl.privileges.retain(|grant| !names_role(grant));
            self.put(Object::BuiltInAcl(acl))?;
        }
        Ok(())
    }

    /// Deletes the access control lists of the functions and types of an extension that is being dropped.
    pub fn forget_extension_privileges(&mut self, extension: Oid) -> Result<()> {
        let Some(extension) = self.catalog.extension(extension).cloned() else { return Ok(()) };
        if self.catalog.built_in_acls_of(&extension.name).is_empty() {
            return Ok(());
        }
        self.lock_built_in_acls()?;
        for acl in self.catalog.built_in_acls_of(&extension.name) {
            self.delete_key(built_in_acl_key(self.context.database, &acl))?;
        }
        Ok(())
    }
}
