//! Statements that define, change, drop or maintain the objects of the catalog.
//!
//! The comment of each node shows its syntax. Fields that are named after a part of it have no comment of their own.
#![allow(missing_docs)]

/// Defines an enum whose variants correspond to fixed sequences of SQL keywords.
macro_rules! phrases {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $sql:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($variant,)*
        }

        impl $name {
            /// Returns the SQL keywords of this variant, in upper case.
            pub fn sql(self) -> &'static str {
                match self {
                    $(Self::$variant => $sql,)*
                }
            }
        }

        impl $crate::ast::Phrase for $name {
            const ALL: &'static [(Self, &'static str)] = &[$((Self::$variant, $sql),)*];
        }
    };
}

mod alter_table;
mod constraint;
mod data_type;
mod database;
mod event_trigger;
mod maintenance;
mod object;
mod replication;
mod role;
mod statistics;
mod table;
mod text_search;

pub use alter_table::*;
pub use constraint::*;
pub use data_type::*;
pub use database::*;
pub use event_trigger::*;
pub use maintenance::*;
pub use object::*;
pub use replication::*;
pub use role::*;
pub use statistics::*;
pub use table::*;
pub use text_search::*;

/// A syntax node whose variants correspond to fixed sequences of SQL keywords.
pub trait Phrase: Copy + 'static {
    /// All variants, each with its SQL keywords.
    const ALL: &'static [(Self, &'static str)];
}

/// A statement of the data definition language.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "a statement holds it in a box")]
pub enum Ddl {
    CreateTable(CreateTable),
    CreateTableAs(CreateTableAs),
    CreateView(CreateView),
    CreateIndex(CreateIndex),
    CreateSequence(CreateSequence),
    CreateSchema(CreateSchema),
    CreateDatabase(CreateDatabase),
    CreateRole(CreateRole),
    CreateType(CreateType),
    CreateDomain(CreateDomain),
    CreateRoutine(super::CreateRoutine),
    AlterRoutine(super::AlterRoutine),
    CreateAggregate(super::CreateAggregate),
    CreateOperator(super::CreateOperator),
    /// ALTER OPERATOR … SET.
    AlterOperator(super::AlterOperator),
    CreateCast(super::CreateCast),
    CreateExtension(CreateExtension),
    CreateCollation(CreateCollation),
    CreateStatistics(CreateStatistics),
    CreateTextSearch(CreateTextSearch),
    AlterTextSearch(AlterTextSearch),
    AlterTable(AlterTable),
    MoveAll(MoveAll),
    AlterType(AlterType),
    AlterDomain(AlterDomain),
    AlterDatabase(AlterDatabase),
    /// `ALTER SYSTEM { SET … | RESET … }`.
    AlterSystem(super::SettingClause),
    AlterRole(AlterRole),
    AlterExtension(AlterExtension),
    AlterObject(AlterObject),
    AlterDefaultPrivileges(AlterDefaultPrivileges),
    Drop(DropObjects),
    DropRole(DropRole),
    DropDatabase(DropDatabase),
    DropOwned(DropOwned),
    ReassignOwned(ReassignOwned),
    Grant(Grant),
    GrantRole(GrantRole),
    Comment(Comment),
    Truncate(Truncate),
    Refresh(Refresh),
    Vacuum(Vacuum),
    Reindex(Reindex),
    CreateTrigger(super::CreateTrigger),
    CreatePolicy(super::CreatePolicy),
    AlterPolicy(super::AlterPolicy),
    CreatePublication(CreatePublication),
    AlterPublication(AlterPublication),
    CreateSubscription(CreateSubscription),
    AlterSubscription(AlterSubscription),
    CreateEventTrigger(CreateEventTrigger),
    AlterEventTrigger(AlterEventTrigger),
    Cluster(Cluster),
}

impl Ddl {
    /// Adapts a CONCURRENTLY statement for a subscriber. The subscriber runs the statement in a transaction block, and
    /// does not have the indexes whose concurrent build has failed.
    pub fn remove_concurrently(&mut self) {
        match self {
            Self::CreateIndex(create) => create.concurrently = false,
            Self::Drop(drop) if drop.kind == ObjectKind::Index => (drop.concurrently, drop.if_exists) = (false, true),
            Self::AlterTable(alter) => {
                if let [TableAction::DetachPartition { mode, .. }] = &mut alter.actions[..] {
                    *mode = None;
                }
            }
            _ => {}
        }
    }

    /// The command tag, such as `CREATE TABLE`.
    pub fn tag(&self) -> String {
        let of_kind = |verb: &str, kind: ObjectKind| format!("{verb} {}", kind.sql());
        let fixed = match self {
            Self::AlterTable(AlterTable { kind, .. })
            | Self::MoveAll(MoveAll { kind, .. })
            | Self::AlterObject(AlterObject { kind, .. }) => return of_kind("ALTER", *kind),
            Self::CreateTextSearch(create) => return of_kind("CREATE", create.kind),
            Self::AlterTextSearch(alter) => return of_kind("ALTER", alter.kind),
            Self::Drop(drop) => return of_kind("DROP", drop.kind),
            Self::CreateRoutine(create) => return of_kind("CREATE", create.kind),
            Self::AlterRoutine(alter) => return of_kind("ALTER", alter.kind),
            Self::CreateTable(_) => "CREATE TABLE",
            Self::CreateTableAs(create) if create.materialized => "CREATE MATERIALIZED VIEW",
            Self::CreateTableAs(_) => "CREATE TABLE AS",
            Self::CreateView(_) => "CREATE VIEW",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::CreateSequence(_) => "CREATE SEQUENCE",
            Self::CreateSchema(_) => "CREATE SCHEMA",
            Self::CreateDatabase(_) => "CREATE DATABASE",
            Self::CreateRole(_) => "CREATE ROLE",
            Self::CreateType(_) => "CREATE TYPE",
            Self::CreateAggregate(_) => "CREATE AGGREGATE",
            Self::CreateOperator(_) => "CREATE OPERATOR",
            Self::AlterOperator(_) => "ALTER OPERATOR",
            Self::CreateCast(_) => "CREATE CAST",
            Self::CreateDomain(_) => "CREATE DOMAIN",
            Self::CreateExtension(_) => "CREATE EXTENSION",
            Self::CreateCollation(_) => "CREATE COLLATION",
            Self::CreateStatistics(_) => "CREATE STATISTICS",
            Self::AlterType(_) => "ALTER TYPE",
            Self::AlterDomain(_) => "ALTER DOMAIN",
            Self::AlterDatabase(_) => "ALTER DATABASE",
            Self::AlterSystem(_) => "ALTER SYSTEM",
            Self::AlterRole(_) => "ALTER ROLE",
            Self::AlterExtension(_) => "ALTER EXTENSION",
            Self::AlterDefaultPrivileges(_) => "ALTER DEFAULT PRIVILEGES",
            Self::DropRole(_) => "DROP ROLE",
            Self::DropDatabase(_) => "DROP DATABASE",
            Self::DropOwned(_) => "DROP OWNED",
            Self::ReassignOwned(_) => "REASSIGN OWNED",
            Self::Grant(grant) if grant.revoke => "REVOKE",
            Self::Grant(_) => "GRANT",
            Self::GrantRole(grant) if grant.revoke => "REVOKE ROLE",
            Self::GrantRole(_) => "GRANT ROLE",
            Self::Comment(_) => "COMMENT",
            Self::Truncate(_) => "TRUNCATE TABLE",
            Self::Refresh(_) => "REFRESH MATERIALIZED VIEW",
            Self::Vacuum(vacuum) if vacuum.analyze_only => "ANALYZE",
            Self::Vacuum(_) => "VACUUM",
            Self::Reindex(_) => "REINDEX",
            Self::CreateTrigger(_) => "CREATE TRIGGER",
            Self::CreatePolicy(_) => "CREATE POLICY",
            Self::AlterPolicy(_) => "ALTER POLICY",
            Self::CreatePublication(_) => "CREATE PUBLICATION",
            Self::AlterPublication(_) => "ALTER PUBLICATION",
            Self::CreateSubscription(_) => "CREATE SUBSCRIPTION",
            Self::AlterSubscription(_) => "ALTER SUBSCRIPTION",
            Self::CreateEventTrigger(_) => "CREATE EVENT TRIGGER",
            Self::AlterEventTrigger(_) => "ALTER EVENT TRIGGER",
            Self::Cluster(_) => "CLUSTER",
        };
        fixed.to_owned()
    }
}
