//! Descriptors of roles, their memberships and their default privileges.

use serde::{Deserialize, Serialize};

use crate::{Grant, Oid};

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
    pub kind: super::acl::Securable,
    /// The initial privileges of a new object.
    pub privileges: Vec<Grant>,
}

/// A role membership, as `GRANT role TO role` creates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Membership {
    pub role: Oid,
    pub admin_option: bool,
    pub grantor: Oid,
    /// WITH INHERIT. `None`: the member's attribute decides, as in PostgreSQL 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit_option: Option<bool>,
    /// WITH SET FALSE.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forbids_set: bool,
}

impl Membership {
    /// A membership without options.
    pub fn new(role: Oid, grantor: Oid) -> Self {
        Self { role, admin_option: false, grantor, inherit_option: None, forbids_set: false }
    }

    /// Returns whether `member` has the role's privileges without SET ROLE.
    pub fn is_inherited_by(&self, member: &Role) -> bool {
        self.inherit_option.unwrap_or(member.inherit)
    }

    /// Returns whether this membership gives `member` less than a GRANT without the options INHERIT and SET would.
    /// `pg_auth_members` can describe only such a plain GRANT.
    pub fn is_restricted_for(&self, member: &Role) -> bool {
        self.forbids_set || member.inherit && !self.is_inherited_by(member)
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
