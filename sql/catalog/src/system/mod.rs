//! `pg_catalog` and `information_schema`: relations computed from a [`Catalog`] when they are scanned.
//!
//! Nothing of them is stored, except for the two of large objects. Each relation is a [`SystemView`]. The build script
//! generates these from the description in `sql/catalog/relations/`, which has their OIDs, columns and privileges. The
//! modules here have only the *producers*: the functions that compute a relation's rows from a [`SystemContext`].

mod cluster;
mod depend;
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
mod schema_changes;
mod security;
mod statistics;
pub(crate) mod text_search;
mod toast;
mod triggers;
mod types;
mod wanted;

use crate::reach::SystemInformation;
use alluvium_base::error::Result;
use alluvium_base::store::{Statement, Store};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Row};
pub(super) use cluster::{DEFAULT_TABLESPACE, TABLESPACES};
pub use keys::{KeyKind, ViewSize};
pub use large_objects::RowStream;
pub(super) use operator_classes::ListedClass;
pub(super) use relations::{PUBLIC_SCHEMA_COMMENT, is_shared};
pub use relations::{SEQUENCE_COLUMNS, derived_oid, describe_index};
pub use routines::{
    DirectCall, JOIN_ESTIMATORS, RESTRICTION_ESTIMATORS, function_by_name, function_by_signature, function_name,
    function_noun_and_name, function_signature, signatures_of_function,
};
pub(super) use routines::{
    builtin_operator, extension_function, function_argument_types, functions_with_extensions, signatures_of,
};
pub use rows::ColumnFilter;
pub(super) use rows::text_array_or_null;
pub use statistics::budgets::ListBudgets;
pub use statistics::plans::PlanPeriod;
pub use types::LANGUAGES;
pub(super) use types::{PSEUDO_TYPES, cast_types, function_called_by_cast};
pub use wanted::Wanted;

use self::rows::{Producers, Rows};
use super::{Catalog, INFORMATION_SCHEMA_OID, Oid, PG_CATALOG_OID};

/// A relation of `pg_catalog` or `information_schema`.
pub struct SystemView {
    /// `pg_class.oid`: Postgres' own for the tables that have a fixed one.
    pub oid: Oid,
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: &'static [(&'static str, DataType)],
    /// The positions of the columns of PostgreSQL's primary key, or none if the relation has no such key. Nothing enforces the
    /// key, so it only decides which columns a grouped query may read.
    pub primary_key: &'static [usize],
    /// For each column, whether it is NOT NULL.
    not_null: &'static [bool],
    /// For each column, whether it is zero, false or empty rather than NULL unless the producer sets it.
    defaults_to_zero: &'static [bool],
    is_table: bool,
    /// Whether all databases share the relation.
    is_shared: bool,
    pub(crate) readers: Readers,
    /// The producer, or `None` for a relation that is described as empty.
    producer: Option<fn(&SystemContext<'_>, &mut Rows<'_>) -> Result<()>>,
}

/// The roles that may read a system relation in a new database.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readers {
    /// Every role.
    Public,
    /// The owner and the members of `pg_read_all_stats`.
    Monitors,
    /// Only the owner.
    Private,
}

impl std::fmt::Debug for SystemView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

impl SystemView {
    /// Computes the rows of the objects that are asked for, and maybe others.
    pub fn rows(&self, context: &SystemContext<'_>) -> Result<Vec<Row>> {
        self.filtered_rows(context, &Vec::from_iter(0..self.columns.len()), None)
    }

    /// Computes the [rows](Self::rows) with the columns at some positions, but leaves out most of those that fail a filter.
    pub fn filtered_rows(
        &self,
        context: &SystemContext<'_>,
        columns: &[usize],
        filter: Option<ColumnFilter<'_>>,
    ) -> Result<Vec<Row>> {
        let Some(producer) = self.producer else { return Ok(Vec::new()) };
        let mut rows = Rows::new(self, columns, filter);
        producer(context, &mut rows)?;
        if rows.may_lack_rows() {
            rows = Rows::new(self, columns, None);
            producer(context, &mut rows)?;
        }
        rows.finish()
    }

    /// Reduces a row of all columns to those at some distinct positions.
    pub fn narrowed(mut row: Row, columns: &[usize]) -> Row {
        columns.iter().map(|at| std::mem::replace(&mut row[*at], alluvium_types::Datum::Null)).collect()
    }

    /// Returns whether the relation is a table rather than a view in PostgreSQL.
    pub fn is_table(&self) -> bool {
        self.is_table
    }

    /// Returns whether every role may read the relation in a new database. Exceptions include `pg_authid` and
    /// `pg_shadow`, which hold passwords, and `pg_statistic`, which holds values from all tables.
    pub fn readable_by_all(&self) -> bool {
        self.readers == Readers::Public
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
    /// The statement's evaluation context.
    pub eval: &'a EvalContext,
    /// The session that reads the view. It answers what is not in the catalog.
    pub session: &'a dyn SystemInformation,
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
        self.session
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
pub const CURSORS_VIEW: Oid = {
    let mut at = 0;
    while !matches!(VIEWS[at].name.as_bytes(), b"pg_cursors") {
        at += 1;
    }
    VIEWS[at].oid
};

/// All system views.
static VIEWS: &[SystemView] = include!(concat!(env!("OUT_DIR"), "/system_views.rs"));

/// All system views.
pub fn views() -> impl Iterator<Item = &'static SystemView> {
    VIEWS.iter()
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
