//! The catalog: databases, roles, schemas, tables, indexes, sequences and views.
//!
//! - [`Catalog`] is an immutable view of one database's objects; [`CatalogManager`] keeps the newest one and
//!   [`CatalogChanges`] what a transaction has changed on top.
//! - The crate `ddl` changes it. [`system`] shows it as `pg_catalog` and `information_schema`.
//! - Descriptors ([`Table`], [`Index`], …) are what planner and executor work with.
//!
//! # Invariants
//!
//! - After DDL, only the catalog rows that it wrote are read again, and catalogs share the rest
//!   (`sql/catalog/src/manager.rs`).
//! - Catalog rows are read only when durable, so no session plans with objects that a lost log tail could take back.
//! - No plan relies on an index, key or NOT NULL that is newer than its snapshot. REPEATABLE READ and STABLE routines plan such a
//!   statement again without them, or over the table's old trees. The store refuses a plan that has missed this step.
//!   `sql/catalog/src/snapshot/older_snapshot.rs` has the rule for each kind of DDL.
//! - Stored definitions (queries of views, defaults, checks, generated columns, index expressions) are bound when they
//!   are created, and kept as SQL text with identities and typed constants (`sql/catalog/src/stored/`). Loading one
//!   reads no search path or setting, and a rename changes one row. Built-in functions and operators are stored by
//!   name, and inside a definition they are resolved before any other, so that a later overload cannot take their
//!   place.
//! - DROP, ALTER and `pg_depend` read one dependency graph (`sql/catalog/src/dependents.rs`).
//! - The planner and the executor never ask for the kind of an index, only its [`access_method`].
//! - GIN and GiST are one inverted index in a B-tree. An operator class turns a value into terms, and an operator into
//!   a search that finds at least the matching rows, which are rechecked (`sql/catalog/src/terms/`,
//!   `sql/catalog/src/relations/operator_class.rs`).
//! - The objects of a built-in extension are compiled in. Its row in the catalog makes them exist, in its schema
//!   (`sql/catalog/src/extension/mod.rs`). The scripts of a stored extension create ordinary objects.
//! - Only a child stores the link to its parents. The catalog derives an index of children and the sorted bounds
//!   (`sql/catalog/src/relations/inheritance/`). Columns of parent and child correspond by name. The version of a parent covers
//!   its descendants, so cached plans notice ATTACH and DETACH.
//! - System catalogs are computed when they are scanned (`sql/catalog/src/system/`). They refer to each other by
//!   PostgreSQL's OIDs; that of a relation's row type is derived from the relation's own.
//!   A search by OID or name computes only the rows of the objects that it names (`sql/catalog/src/system/wanted.rs`).
//! - A temporary object is in the schema `pg_temp_N` of its session, which comes first in the search path. Only that session's
//!   catalog has it, and no committed row refers to it (`sql/catalog/src/temporary/`). Catalogs of equal version may therefore differ.
//! - A function gets only the part of its session that its tag names (`sql/catalog/src/reach/`).
//! - **Absent:** binding, planning and execution. A commit log.
//!   Which transactions are in progress, and how the last ones ended, is known only in the primary's memory
//!   (`sql/catalog/src/persistence/transaction_number.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod access_method;
pub mod changes;
pub mod collation;
pub mod functions;
pub mod persistence;
pub mod reach;
pub mod relations;
mod replication;
mod routines;
pub mod security;
pub mod types;

mod dependents;
mod descriptor;
pub mod extension;
mod handles;
mod lock_key;
mod manager;
pub mod own_options;
pub mod snapshot;
pub mod stored;
pub mod system;
pub mod temporary;
pub mod terms;
pub mod testing;
mod text_search;

pub use dependents::{Dependent, Edge};
pub use descriptor::derived::Derived;
pub use descriptor::{
    BuildStage, Check, Column, Database, Deferral, Extension, FIRST_USER_OID, ForeignKey, ForeignKeyAction, Grant,
    INFORMATION_SCHEMA_OID, Identity, Index, IndexColumn, IndexExpression, IndexMethod, Materialized, NotNull, Oid,
    PG_CATALOG_OID, PG_TOAST_OID, PUBLIC_SCHEMA_OID, PrimaryKey, Privilege, Schema, Sequence, Table, View,
};
pub use extension::ExtensionMember;
pub use functions::definition::Constraint;
pub use handles::HeldCatalog;
pub use manager::{CatalogChanges, CatalogManager, POSTGRES_DATABASE_OID, TEMPLATE_DATABASE_OID, is_initialized};
pub use persistence::catalog_oids::OidUse;
pub use relations::inheritance::{
    BoundValue, Inheritance, KeyInterval, KeyPart, KeySource, MAX_HIERARCHY_DEPTH, PartitionBound, PartitionKey,
    PartitionSet, PartitionStrategy, RangeValue,
};
pub use relations::operator_class::OperatorClass;
pub use relations::out_of_line::{LONG_BYTES, may_be_long};
pub use relations::relation::{Relation, TableIndex};
pub use relations::sequence::{SequenceSession, Sequences};
pub use relations::statistics::{ColumnStatistics, ElementStatistics, Fingerprint, TableStatistics};
pub use relations::temporary::{OnCommit, TEMPORARY_SCHEMA_PREFIX, TemporaryObjects};
pub use relations::trigger::{BuiltinTrigger, Firing, Trigger, TriggerConstraint, TriggerEvent, TriggerTiming};
pub use relations::tuning::{ColumnTuning, Locale, ReplicaIdentity, TableMarks};
pub use replication::publication::{Publication, PublicationMember, Published, PublishedActions};
pub use replication::subscription::{ConnectionString, Streaming, Subscription, SubscriptionHome};
pub use routines::event_trigger::{DdlEvent, EventTrigger};
pub use routines::function::{
    Aggregate, AggregateMode, Function, Language, Parameter, ParameterMode, RoutineKind, SqlBody,
};
pub use routines::operator::{Cast, CastMethod, Operator, OperatorHints};
pub use routines::routine::VisibleFunctions;
pub use security::built_in::BuiltInAcl;
pub use security::parameter::ParameterAcl;
pub use security::policy::{Policy, PolicyCommand, RowSecurity};
pub use security::predefined::{
    CHECKPOINT_OID, CREATE_SUBSCRIPTION_OID, DATABASE_OWNER_OID, MAINTAIN_OID, READ_ALL_SETTINGS_OID,
    READ_ALL_STATS_OID, READ_HISTORY_OID, READ_SERVER_FILES_OID, SIGNAL_BACKEND_OID, STAT_SCAN_TABLES_OID,
    WRITE_SERVER_FILES_OID, is_predefined,
};
pub use security::rights::{Access, denied, denied_action};
pub use security::role::{DefaultPrivileges, Membership, Role};
pub use security::store::StoreAcl;
pub use security::system_settings::SystemSettings;
pub use snapshot::Catalog;
pub use snapshot::footprint::{Charge, catalog_bytes};
pub use snapshot::past::PastCatalog;
pub use snapshot::version::RelationVersion;
pub use system::{CURSORS_VIEW, ListBudgets, PlanPeriod, SystemContext, SystemView};
pub use text_search::text_search_class;
pub use types::custom_type::{CustomType, CustomTypeKind, Domain, RangeType};
pub use types::row_type::{Attribute, Composite};

/// OIDs of the system catalogs that comments and dependencies refer to.
pub mod class {
    use super::Oid;

    /// The OID of the system catalog `pg_type`.
    pub const TYPE: Oid = 1247;
    /// The OID of the system catalog `pg_proc`.
    pub const FUNCTION: Oid = 1255;
    /// The OID of the system catalog `pg_operator`.
    pub const OPERATOR: Oid = 2617;
    /// The OID of the system catalog `pg_cast`.
    pub const CAST: Oid = 2605;
    /// The OID of the system catalog `pg_collation`.
    pub const COLLATION: Oid = 3456;
    /// The OID of the system catalog `pg_class`.
    pub const RELATION: Oid = 1259;
    /// The OID of the system catalog `pg_rewrite`.
    pub const REWRITE: Oid = 2618;
    /// The OID of the system catalog `pg_attrdef`.
    pub const DEFAULT: Oid = 2604;
    /// The OID of the system catalog `pg_authid`.
    pub const ROLE: Oid = 1260;
    /// The OID of the system catalog `pg_auth_members`.
    pub const MEMBERSHIP: Oid = 1261;
    /// The OID of the system catalog `pg_parameter_acl`.
    pub const PARAMETER_ACL: Oid = 6243;
    /// The OID of the system catalog `pg_policy`.
    pub const POLICY: Oid = 3256;
    /// The OID of the system catalog `pg_statistic_ext`.
    pub const STATISTICS: Oid = 3381;
    /// The OID of the system catalog `pg_trigger`.
    pub const TRIGGER: Oid = 2620;
    /// The OID of the system catalog `pg_event_trigger`.
    pub const EVENT_TRIGGER: Oid = 3466;
    /// The OID of the system catalog `pg_publication`.
    pub const PUBLICATION: Oid = 6104;
    /// The OID of the system catalog `pg_publication_rel`.
    pub const PUBLICATION_TABLE: Oid = 6106;
    /// The OID of the system catalog `pg_publication_namespace`.
    pub const PUBLICATION_SCHEMA: Oid = 6237;
    /// The OID of the system catalog `pg_subscription`.
    pub const SUBSCRIPTION: Oid = 6100;
    /// The OID of the system catalog `pg_database`.
    pub const DATABASE: Oid = 1262;
    /// The OID of the system catalog `pg_am`.
    pub const ACCESS_METHOD: Oid = 2601;
    /// The OID of the system catalog `pg_opclass`.
    pub const OPERATOR_CLASS: Oid = 2616;
    /// The OID of the system catalog `pg_opfamily`.
    pub const OPERATOR_FAMILY: Oid = 2753;
    /// The OID of the system catalog `pg_ts_dict`.
    pub const TEXT_SEARCH_DICTIONARY: Oid = 3600;
    /// The OID of the system catalog `pg_ts_parser`.
    pub const TEXT_SEARCH_PARSER: Oid = 3601;
    /// The OID of the system catalog `pg_ts_config`.
    pub const TEXT_SEARCH_CONFIGURATION: Oid = 3602;
    /// The OID of the system catalog `pg_ts_template`.
    pub const TEXT_SEARCH_TEMPLATE: Oid = 3764;
    /// The OID of the system catalog `pg_extension`.
    pub const EXTENSION: Oid = 3079;
    /// The OID of the system catalog `pg_constraint`.
    pub const CONSTRAINT: Oid = 2606;
    /// The OID of the system catalog `pg_largeobject`.
    pub const LARGE_OBJECT: Oid = 2613;
    /// The OID of the system catalog `pg_tablespace`.
    pub const TABLESPACE: Oid = 1213;
    /// The OID of the system catalog `pg_default_acl`.
    pub const DEFAULT_ACL: Oid = 826;
    /// The OID of the system catalog `pg_language`.
    pub const LANGUAGE: Oid = 2612;
    /// The OID of the system catalog `pg_namespace`.
    pub const SCHEMA: Oid = 2615;
}
