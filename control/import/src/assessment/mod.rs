//! The parts of the check that look beyond definitions: the bodies of routines, and the rows.
//!
//! They work in the open transaction of the scratch database, which has all definitions. The constraints are tested again after the copy.

pub mod constraints;
mod orphans;
pub mod routines;
pub mod rows;

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_literal;

use crate::layout::with_relations;
use crate::reading::Queries;
use crate::server::Server;

/// The rows of each table that the check tries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sample {
    /// About this number of rows, from random pages.
    Rows(u64),
    /// All rows.
    All,
}

/// A text that names no [`Sample`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a number or `all`")]
pub struct InvalidSample;

impl std::str::FromStr for Sample {
    type Err = InvalidSample;

    fn from_str(text: &str) -> std::result::Result<Self, InvalidSample> {
        match text {
            "all" => Ok(Self::All),
            _ => text.parse().map(Self::Rows).map_err(|_| InvalidSample),
        }
    }
}

impl Sample {
    /// The clauses that follow the name of a table in a query.
    fn clauses(self, estimated_rows: u64) -> String {
        match self {
            Self::All => String::new(),
            Self::Rows(rows) if estimated_rows <= rows => format!("LIMIT {rows}"),
            Self::Rows(rows) => {
                format!("TABLESAMPLE SYSTEM ({}) LIMIT {rows}", 100.0 * rows as f64 / estimated_rows as f64)
            }
        }
    }
}

/// Extends `query` with the relation `untrusted`, which lists the source's roles whose code must not run as the
/// importing role.
pub(crate) fn with_untrusted(query: &str, trusted: &[String]) -> String {
    let trusted = Vec::from_iter(trusted.iter().map(|role| escape_literal(role))).join(", ");
    with_relations(&format!(
        ", untrusted AS (
             SELECT oid FROM pg_roles WHERE NOT rolsuper AND rolname <> current_user AND rolname <> ALL (ARRAY[{trusted}]::name[]))
         {query}"
    ))
}

/// The tables of the source that the check must not query, because the planner could run code of a role that is not `trusted`.
pub(crate) fn guarded_tables(source: &mut Server, trusted: &[String]) -> Result<BTreeSet<String>> {
    source.names(&with_untrusted(&include_str!("guarded_tables.sql").replace("{tables}", "relations"), trusted))
}

/// Returns whether a query on the table with this OID could make the planner run code of a role that is not `trusted`.
pub(crate) fn is_guarded(source: &mut Server, oid: u32, trusted: &[String]) -> Result<bool> {
    let table = format!("(SELECT '{oid}'::oid, '') chosen (oid, name)");
    source.exists(&with_untrusted(&include_str!("guarded_tables.sql").replace("{tables}", &table), trusted))
}

/// Whether [`reader`] can create its temporary functions. The check reports an error otherwise.
pub(crate) fn can_query(source: &mut Server) -> Result<bool> {
    source.exists("SELECT 1 WHERE NOT pg_is_in_recovery() AND has_database_privilege(current_database(), 'TEMPORARY')")
}

/// Opens a session for queries on the tables whose planning runs no untrusted code.
pub(crate) fn reader(source: &Server, trusted: &[String]) -> Result<(Server, Queries)> {
    let mut reader = source.sibling()?;
    let queries = Queries::prepare(&mut reader, trusted)?;
    Ok((reader, queries))
}
