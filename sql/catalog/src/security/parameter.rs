//! Privileges on configuration parameters.

use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use serde::{Deserialize, Serialize};

use super::acl::Securable;
use crate::{Catalog, Grant, Oid, Privilege};

/// The access control list of a configuration parameter, for all databases. It exists only while it differs from the default.
/// The bootstrap role counts as the owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ParameterAcl {
    pub oid: Oid,
    /// The parameter's name in lower case. There is at most one list for each name.
    pub name: String,
    pub privileges: Vec<Grant>,
}

impl Catalog {
    /// Returns the access control list of a parameter, whose name may be in any case.
    pub fn parameter_acl_named(&self, name: &str) -> Option<&ParameterAcl> {
        self.parameter_acls().map(|acl| &**acl).find(|acl| acl.name.eq_ignore_ascii_case(name))
    }

    /// Returns the privileges that have been granted on a parameter.
    pub fn parameter_privileges(&self, name: &str) -> &[Grant] {
        self.parameter_acl_named(name).map_or(&[], |acl| &acl.privileges)
    }

    /// Returns whether a role has SET or ALTER SYSTEM on a parameter. Without a list, only superusers have them.
    pub fn has_parameter_privilege(&self, role: Oid, name: &str, privilege: Privilege) -> bool {
        match self.parameter_acl_named(name) {
            Some(acl) => self.allows(role, Securable::Parameter, BOOTSTRAP_ROLE_OID, &acl.privileges, privilege),
            None => self.is_superuser(role),
        }
    }
}
