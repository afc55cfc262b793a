//! Roles and privileges.

use crate::ast::{Ident, ObjectAddress, ObjectKind, Pos, SettingClause};

/// A reference to a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleSpec {
    Name(Ident),
    /// `CURRENT_USER` or `CURRENT_ROLE`.
    CurrentUser,
    SessionUser,
    Public,
}

/// `CREATE { ROLE | USER | GROUP } name [WITH] options`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateRole {
    /// Whether the statement is CREATE USER, for which LOGIN is the default.
    pub is_user: bool,
    pub name: Ident,
    pub options: Vec<RoleOption>,
}

/// An option of CREATE or ALTER ROLE, with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleOption {
    pub kind: RoleOptionKind,
    pub pos: Pos,
}

/// The options of roles. Only CREATE takes the last three.
#[derive(Clone, Debug, PartialEq)]
pub enum RoleOptionKind {
    /// `LOGIN`, `NOLOGIN` and the like.
    Attribute(RoleAttribute, bool),
    /// `[ENCRYPTED] PASSWORD { 'text' | NULL }`.
    Password(Option<String>),
    ConnectionLimit(i32),
    ValidUntil(String),
    /// `ROLE members` or `USER members`.
    Members(Vec<RoleSpec>),
    /// `ADMIN members`.
    Admins(Vec<RoleSpec>),
    /// `IN ROLE roles` or `IN GROUP roles`.
    InRoles(Vec<RoleSpec>),
    SysId(u32),
}

phrases! {
    /// An attribute that a role has or lacks.
    RoleAttribute {
        Superuser = "SUPERUSER",
        CreateDb = "CREATEDB",
        CreateRole = "CREATEROLE",
        Inherit = "INHERIT",
        Login = "LOGIN",
        Replication = "REPLICATION",
        BypassRls = "BYPASSRLS",
    }
}

/// `ALTER { ROLE | USER | GROUP } { role | ALL } action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterRole {
    /// The role to alter. `None` stands for `ALL`, which is allowed only when changing settings.
    pub role: Option<RoleSpec>,
    pub action: RoleAction,
}

/// A change of a role.
#[derive(Clone, Debug, PartialEq)]
pub enum RoleAction {
    Options(Vec<RoleOption>),
    /// `{ ADD | DROP } USER members`.
    Members {
        remove: bool,
        members: Vec<RoleSpec>,
    },
    /// `[IN DATABASE database] { SET | RESET } …`.
    Setting {
        database: Option<Ident>,
        clause: SettingClause,
    },
}

/// `DROP { ROLE | USER | GROUP } [IF EXISTS] roles`.
#[derive(Clone, Debug, PartialEq)]
pub struct DropRole {
    pub if_exists: bool,
    pub roles: Vec<RoleSpec>,
}

/// `DROP OWNED BY roles [CASCADE]`.
#[derive(Clone, Debug, PartialEq)]
pub struct DropOwned {
    pub roles: Vec<RoleSpec>,
    pub cascade: bool,
}

/// `REASSIGN OWNED BY roles TO to`.
#[derive(Clone, Debug, PartialEq)]
pub struct ReassignOwned {
    pub roles: Vec<RoleSpec>,
    pub to: RoleSpec,
}

/// `GRANT privileges ON target TO grantees [WITH GRANT OPTION] [GRANTED BY grantor]`, or the REVOKE of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Grant {
    pub revoke: bool,
    pub privileges: Vec<Privilege>,
    pub target: GrantTarget,
    pub grantees: Vec<RoleSpec>,
    /// `WITH GRANT OPTION`, or `GRANT OPTION FOR` in REVOKE.
    pub grant_option: bool,
    pub grantor: Option<RoleSpec>,
    pub cascade: bool,
}

/// `name [(columns)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Privilege {
    /// The name of the privilege, or `None` for `ALL`.
    pub name: Option<Ident>,
    pub columns: Vec<Ident>,
}

/// The objects of a GRANT or REVOKE.
#[derive(Clone, Debug, PartialEq)]
pub enum GrantTarget {
    Objects(ObjectKind, Vec<ObjectAddress>),
    /// `ALL class IN SCHEMA schemas`.
    AllInSchemas(ObjectClass, Vec<Ident>),
    /// The objects that will be created, in ALTER DEFAULT PRIVILEGES.
    Future(ObjectClass),
}

phrases! {
    /// A class of objects that GRANT or REVOKE addresses as a whole, such as TABLES.
    ObjectClass {
        Tables = "TABLES",
        Sequences = "SEQUENCES",
        Functions = "FUNCTIONS",
        Procedures = "PROCEDURES",
        Routines = "ROUTINES",
        Types = "TYPES",
        Schemas = "SCHEMAS",
        LargeObjects = "LARGE OBJECTS",
    }
}

/// `GRANT roles TO members [WITH options] [GRANTED BY grantor]`, or the REVOKE of it.
#[derive(Clone, Debug, PartialEq)]
pub struct GrantRole {
    pub revoke: bool,
    pub roles: Vec<Ident>,
    pub members: Vec<RoleSpec>,
    /// `WITH name { OPTION | TRUE | FALSE }`. In REVOKE, `name OPTION FOR` is one option that is false.
    pub options: Vec<(Ident, bool)>,
    pub grantor: Option<RoleSpec>,
    pub cascade: bool,
}

/// `ALTER DEFAULT PRIVILEGES [FOR ROLE roles] [IN SCHEMA schemas] grant`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterDefaultPrivileges {
    pub roles: Vec<RoleSpec>,
    pub schemas: Vec<Ident>,
    pub grant: Grant,
}
