//! The access control lists of configuration parameters. All names here are in lower case.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind};
use alluvium_catalog::security::acl::{Acl, Securable};
use alluvium_catalog::{Grant, Oid, ParameterAcl};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use crate::transaction::DdlTransaction;

/// The maximum length of the name of a parameter that has privileges. The name becomes the key of a lock.
const MAX_NAME_BYTES: usize = 255;

fn acl_of(stored: &[Grant]) -> Acl {
    Acl::of(Securable::Parameter, BOOTSTRAP_ROLE_OID, stored, None)
}

impl DdlTransaction<'_> {
    /// Locks the access control list of a parameter, and returns its newest entries.
    pub(super) fn lock_parameter_acl(&mut self, name: &str) -> Result<Vec<Grant>> {
        if name.len() > MAX_NAME_BYTES {
            let message = format!("the name of a parameter exceeds the limit of {MAX_NAME_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.lock_name(0, &format!("parameter://{name}"))?;
        Ok(self.catalog.parameter_privileges(name).to_vec())
    }

    /// Writes the locked access control list of a parameter, or deletes it if it equals the default.
    pub(super) fn put_parameter_acl(&mut self, name: &str, privileges: Vec<Grant>) -> Result<()> {
        let known = self.catalog.parameter_acl_named(name).map(|acl| acl.oid);
        if acl_of(&privileges).entries().eq(acl_of(&[]).entries()) {
            return known.map_or(Ok(()), |oid| self.delete_key(ObjectKey::new(ObjectKind::ParameterAcl, 0, oid)));
        }
        let oid = known.map_or_else(|| self.allocate_oid(), Ok)?;
        self.put(Object::ParameterAcl(ParameterAcl { oid, name: name.to_owned(), privileges }))
    }

    /// Returns the parameters on which one of the roles has received or granted a privilege.
    pub(super) fn parameters_naming(&self, roles: &[Oid]) -> Vec<String> {
        let named = self.catalog.parameter_acls().filter(|acl| acl_of(&acl.privileges).entry_naming(roles).is_some());
        named.map(|acl| acl.name.clone()).collect()
    }

    /// Revokes the roles' privileges on parameters, for DROP OWNED.
    pub(super) fn revoke_parameters(&mut self, roles: &[Oid]) -> Result<()> {
        for name in self.parameters_naming(roles) {
            let mut acl = acl_of(&self.lock_parameter_acl(&name)?);
            acl.revoke_roles(roles, &|role, other| self.catalog.acts_as(role, other))?;
            self.put_parameter_acl(&name, acl.grants(None))?;
        }
        Ok(())
    }
}
