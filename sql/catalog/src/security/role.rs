//! Descriptors of roles, their memberships and their default privileges.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use serde::{Deserialize, Serialize};

use super::acl::{Acl, AclChange, Securable};
use crate::{Catalog, Grant, Oid};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Role {
    pub oid: Oid,
    pub name: String,
    pub superuser: bool,
    pub login: bool,
    pub create_db: bool,
    pub create_role: bool,
    pub inherit: bool,
    pub replication: bool,
    pub bypass_rls: bool,
    /// The maximum number of connections, or -1 for no limit.
    pub connection_limit: i32,
    /// `SCRAM-SHA-256$…` verifier as in `pg_authid.rolpassword`.
    pub password: Option<String>,
    /// VALID UNTIL, microseconds since 2000-01-01 UTC.
    pub valid_until_us: Option<i64>,
    /// The role's memberships in other roles.
    pub member_of: Vec<Membership>,
    /// ALTER ROLE … SET.
    pub settings: Vec<(String, String)>,
    /// ALTER ROLE … IN DATABASE … SET, by the OID of the database. No list is empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub database_settings: BTreeMap<Oid, Vec<(String, String)>>,
    /// The default privileges of the objects that the role creates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub default_privileges: Vec<DefaultPrivileges>,
}

/// ALTER DEFAULT PRIVILEGES of one role for one kind of object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultPrivileges {
    /// The database in which the default privileges apply.
    pub database: Oid,
    /// The schema in which the privileges apply, in addition to the database-wide defaults. With 0, they apply in all
    /// schemas and replace the built-in defaults.
    pub schema: Oid,
    /// Kind of object.
    pub kind: Securable,
    /// The initial privileges of a new object.
    pub privileges: Vec<Grant>,
}

/// A role membership, as `GRANT role TO member` creates it: a row of `pg_auth_members`. A member has one for each grantor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub oid: Oid,
    /// The role that has been granted.
    pub role: Oid,
    /// The bootstrap superuser, or a member of `role` with the ADMIN option.
    pub grantor: Oid,
    /// Whether the member may grant the role to others.
    pub admin_option: bool,
    /// Whether the member has the role's privileges without SET ROLE.
    pub inherit_option: bool,
    /// Whether the member may become the role, and give objects to it.
    pub set_option: bool,
}

impl Membership {
    /// Returns a membership with the options INHERIT and SET.
    pub fn new(oid: Oid, role: Oid, grantor: Oid) -> Self {
        Self { oid, role, grantor, admin_option: false, inherit_option: true, set_option: true }
    }
}

impl Role {
    /// A role that may do everything and log in.
    pub fn superuser(oid: Oid, name: impl Into<String>) -> Self {
        Self {
            oid,
            name: name.into(),
            superuser: true,
            login: true,
            create_db: true,
            create_role: true,
            inherit: true,
            replication: true,
            bypass_rls: true,
            connection_limit: -1,
            password: None,
            valid_until_us: None,
            member_of: Vec::new(),
            settings: Vec::new(),
            database_settings: BTreeMap::new(),
            default_privileges: Vec::new(),
        }
    }

    /// A role without attributes that cannot log in.
    pub fn plain(oid: Oid, name: impl Into<String>) -> Self {
        Self {
            superuser: false,
            login: false,
            create_db: false,
            create_role: false,
            replication: false,
            bypass_rls: false,
            ..Self::superuser(oid, name)
        }
    }
}

impl Catalog {
    /// The privileges that a new object of the current database begins with.
    pub fn privileges_of_new_object(&self, kind: Securable, owner: Oid, schema: Oid) -> Result<Vec<Grant>> {
        let Some(role) = self.role(owner) else { return Ok(Vec::new()) };
        let database = self.database_oid();
        let find = |schema: Oid| {
            let known =
                |known: &&DefaultPrivileges| known.database == database && known.schema == schema && known.kind == kind;
            role.default_privileges.iter().find(known)
        };
        let everywhere = find(0);
        let here = if schema == 0 { None } else { find(schema) };
        if everywhere.is_none() && here.is_none() {
            return Ok(Vec::new());
        }
        let mut acl = Acl::of(kind, owner, everywhere.map_or(&[], |found| &found.privileges), None);
        let added = Acl::of(Securable::Column, owner, here.map_or(&[], |found| &found.privileges), None);
        for entry in added.entries() {
            let change =
                AclChange { grantee: entry.grantee, grantor: entry.grantor, held: entry.held, options: entry.options };
            acl.grant(change, &|_, _| false)?;
        }
        Ok(if acl == Acl::of(kind, owner, &[], None) { Vec::new() } else { acl.grants(None) })
    }
}
