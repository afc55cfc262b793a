//! Databases, schemas and extensions: the objects that contain others.

use crate::ast::{Ddl, Ident, Literal, ObjectAddress, ObjectKind, RoleSpec, SettingClause};

/// `CREATE DATABASE name [WITH] options`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateDatabase {
    pub name: Ident,
    pub options: Vec<DatabaseOption>,
}

/// `name [=] value`. `CONNECTION LIMIT` has the name `connection_limit`.
#[derive(Clone, Debug, PartialEq)]
pub struct DatabaseOption {
    pub name: Ident,
    /// A number or a string; a word is read as a string. `None`: `DEFAULT`.
    pub value: Option<Literal>,
}

/// `ALTER DATABASE name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterDatabase {
    pub name: Ident,
    pub action: DatabaseAction,
}

/// A change of a database.
#[derive(Clone, Debug, PartialEq)]
pub enum DatabaseAction {
    Options(Vec<DatabaseOption>),
    SetTablespace(Ident),
    RefreshCollationVersion,
    Setting(SettingClause),
}

/// `DROP DATABASE [IF EXISTS] name [WITH (FORCE)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct DropDatabase {
    pub if_exists: bool,
    pub name: Ident,
    pub force: bool,
}

/// `CREATE SCHEMA [IF NOT EXISTS] [name] [AUTHORIZATION owner] elements`. The name or the owner is given.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateSchema {
    pub if_not_exists: bool,
    pub name: Option<Ident>,
    pub owner: Option<RoleSpec>,
    /// The statements inside CREATE SCHEMA: CREATE TABLE, INDEX, SEQUENCE and VIEW, and GRANT.
    pub elements: Vec<Ddl>,
}

/// `CREATE EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA schema] [VERSION version] [CASCADE]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateExtension {
    pub if_not_exists: bool,
    pub name: Ident,
    pub schema: Option<Ident>,
    pub version: Option<String>,
    pub cascade: bool,
}

/// `ALTER EXTENSION name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterExtension {
    pub name: Ident,
    pub action: ExtensionAction,
}

/// A change of an extension.
#[derive(Clone, Debug, PartialEq)]
pub enum ExtensionAction {
    /// `UPDATE [TO version]`.
    Update(Option<String>),
    /// `{ ADD | DROP } kind object`.
    Member { remove: bool, kind: ObjectKind, object: Box<ObjectAddress> },
}
