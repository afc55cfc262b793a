//! `pg_catalog` and `information_schema`: relations computed from a [`Catalog`] when they are scanned.
//!
//! Nothing of them is stored, except for the two of large objects. Each relation is a [`SystemView`]: its columns, with Postgres 15's names and
//! types, and a function from a [`SystemContext`] to rows.

mod cluster;
mod depend;
mod empty;
mod extended_statistics;
mod extensions;
pub(crate) mod information_schema;
mod inheritance;
mod keys;
mod large_objects;
mod listings;
mod operator_classes;
mod relations;
mod replication;
mod routines;
mod rows;
mod security;
mod statistics;
pub(crate) mod text_search;
mod triggers;
mod types;
mod wanted;

use alluvium_base::error::Result;
use alluvium_base::store::{Statement, Store};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::SystemInformation;
use alluvium_types::{DataType, Row};
pub(super) use cluster::{DEFAULT_TABLESPACE, TABLESPACES};
pub use keys::{KeyKind, ViewSize};
pub use large_objects::RowStream;
pub use relations::{SEQUENCE_COLUMNS, derived_oid, describe_index};
pub use routines::{
    DirectCall, JOIN_ESTIMATORS, RESTRICTION_ESTIMATORS, function_by_name, function_by_signature, function_name,
    function_noun_and_name, function_signature,
};
pub(super) use routines::{
    builtin_operator, extension_function, function_arguments, function_result, functions_with_extensions, signatures_of,
};
pub(super) use rows::text_array_or_null;
pub use statistics::plans::PlanPeriod;
pub use types::LANGUAGES;
pub(super) use types::{PSEUDO_TYPES, cast_function};
pub use wanted::Wanted;

use super::{Catalog, INFORMATION_SCHEMA_OID, Oid, PG_CATALOG_OID};

/// A relation of `pg_catalog` or `information_schema`.
pub struct SystemView {
    /// `pg_class.oid`: Postgres' own for the tables that have a fixed one.
    pub oid: Oid,
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: &'static [(&'static str, DataType)],
    /// Computes the rows of the objects that are asked for, and maybe others.
    pub rows: fn(&SystemContext<'_>) -> Result<Vec<Row>>,
}

impl std::fmt::Debug for SystemView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

impl SystemView {
    /// Returns whether the relation is a table rather than a view in PostgreSQL.
    pub fn is_table(&self) -> bool {
        self.schema == "pg_catalog" && self.oid < 10_000
    }

    /// Returns whether every role may read the relation in a new database. Exceptions include `pg_authid` and
    /// `pg_shadow`, which hold passwords, and `pg_statistic`, which holds values from all tables.
    pub fn readable_by_all(&self) -> bool {
        !matches!(
            self.name,
            "pg_authid"
                | "pg_shadow"
                | "pg_subscription"
                | "pg_statistic"
                | "pg_statistic_ext_data"
                | "pg_file_settings"
                | "pg_hba_file_rules"
                | "pg_user_mapping"
                | "pg_largeobject"
                | "pg_replication_origin_status"
        )
    }

    /// Returns the relation's kind, as messages name it.
    pub fn noun(&self) -> &'static str {
        if self.is_table() { "table" } else { "view" }
    }

    /// Returns the OID of the relation's schema.
    pub fn schema_oid(&self) -> Oid {
        if self.schema == "pg_catalog" { PG_CATALOG_OID } else { INFORMATION_SCHEMA_OID }
    }
}

/// Inputs for computing the rows of a system view.
pub struct SystemContext<'a> {
    /// The catalog as the statement sees it.
    pub catalog: &'a Catalog,
    /// The storage and transaction engine.
    pub store: &'a dyn Store,
    /// The statement through which large objects are read. Without one they are left out.
    pub statement: Option<&'a Statement>,
    /// The statement's evaluation context; [`alluvium_types::functions::SessionFunctions::system_information`] of its
    /// session answers what is not in the catalog.
    pub eval: &'a EvalContext,
    /// The objects whose rows are requested, or `None` for all objects.
    pub wanted: Option<&'a Wanted>,
    /// Reads the server's history of plans.
    pub statement_plans: &'a dyn Fn() -> Vec<PlanPeriod>,
}

impl SystemContext<'_> {
    /// Calls `show` with a deparser that uses the session's search path and settings.
    fn deparse<T>(&self, show: impl FnOnce(super::stored::Deparser<'_>) -> Result<T>) -> Result<T> {
        show(super::stored::Deparser { catalog: self.catalog, search_path: &self.search_path(), eval: self.eval })
    }

    /// Returns the time at which the server began to collect statistics; null without a session.
    fn started(&self) -> alluvium_types::Datum {
        crate::functions::usage::counted_since(None, self.eval)
    }

    /// Settings and identity of the session.
    pub fn information(&self) -> &dyn SystemInformation {
        self.eval.session.system_information()
    }

    fn search_path(&self) -> Vec<String> {
        self.information().search_path()
    }

    /// Name of a role, or its OID where it has been dropped.
    fn role_name(&self, oid: Oid) -> String {
        self.catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone())
    }

    fn database_name(&self) -> &str {
        self.catalog.database(self.catalog.database_oid()).map_or("", |database| &database.name)
    }
}

/// The OID of the view `pg_cursors`.
pub const CURSORS_VIEW: Oid = 12077;

/// All system views.
static VIEWS: &[&[SystemView]] = &[
    relations::VIEWS,
    depend::VIEWS,
    inheritance::VIEWS,
    types::VIEWS,
    cluster::VIEWS,
    routines::VIEWS,
    operator_classes::VIEWS,
    text_search::VIEWS,
    listings::VIEWS,
    security::privileges::VIEWS,
    security::policies::VIEWS,
    large_objects::VIEWS,
    replication::definitions::VIEWS,
    replication::subscriptions::VIEWS,
    replication::slots::VIEWS,
    replication::stores::VIEWS,
    triggers::VIEWS,
    statistics::plans::VIEWS,
    statistics::VIEWS,
    extended_statistics::VIEWS,
    empty::VIEWS,
    extensions::VIEWS,
    information_schema::VIEWS,
    information_schema::standard_routines::VIEWS,
    information_schema::routine_usage::VIEWS,
    information_schema::standard_objects::VIEWS,
    information_schema::composites::VIEWS,
    information_schema::domains::VIEWS,
    information_schema::standard_empty::VIEWS,
];

/// All system views.
pub fn views() -> impl Iterator<Item = &'static SystemView> {
    VIEWS.iter().flat_map(|group| group.iter())
}

/// A system view by schema and name.
pub fn find(schema: Oid, name: &str) -> Option<&'static SystemView> {
    if schema != PG_CATALOG_OID && schema != INFORMATION_SCHEMA_OID {
        return None;
    }
    views().find(|view| view.name == name && view.schema_oid() == schema)
}

/// A system view by OID.
pub(super) fn find_by_oid(oid: Oid) -> Option<&'static SystemView> {
    views().find(|view| view.oid == oid)
}
