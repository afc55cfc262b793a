//! Tables, their sizes and their use over HTTP.

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::{ErrorBody, Failures, Scope, json};
use crate::console::parameters::Parameters;
use crate::console::{Answer, Console, Question, Shared, invalid, time_text};

/// The maximum number of relations in one request for scan counts.
const MAX_ASKED_RELATIONS: usize = 4000;

/// A table. Its sizes are estimates from the upper levels of its trees. Its scans are summed over the computes of the branch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Table {
    /// The OID.
    pub oid: u32,
    /// The schema.
    pub schema: String,
    /// The table name.
    pub name: String,
    /// The role that owns it.
    pub owner: String,
    /// The estimated number of rows.
    pub rows: u64,
    /// Size of the rows, which are stored in the primary key.
    pub table_bytes: u64,
    /// Size of the other indexes.
    pub index_bytes: u64,
    /// The number of sequential scans.
    pub sequential_scans: u64,
    /// The rows that those have read.
    pub scanned_rows: u64,
    /// The indexes, the primary key first.
    pub indexes: Vec<TableIndex>,
    /// The columns, if this table alone was asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<TableColumn>,
}

/// A column of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TableColumn {
    /// The column name.
    pub name: String,
    /// The type, with its modifier.
    pub data_type: String,
    /// Whether it is NOT NULL.
    pub not_null: bool,
}

/// The tables that are asked for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum TableFilter {
    #[default]
    All,
    /// The tables whose `schema.name` contains this text, ignoring case.
    Search(String),
    /// One table, with its columns and keys.
    One { schema: String, name: String },
}

impl TableFilter {
    /// Returns whether a table matches the filter.
    pub fn admits(&self, schema: &str, name: &str) -> bool {
        match self {
            TableFilter::All => true,
            TableFilter::Search(text) => format!("{schema}.{name}").to_lowercase().contains(&text.to_lowercase()),
            TableFilter::One { schema: wanted_schema, name: wanted } => wanted_schema == schema && wanted == name,
        }
    }
}

/// An index of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TableIndex {
    /// The OID.
    pub oid: u32,
    /// The index name.
    pub name: String,
    /// Its method and keys without literals, if its table alone was asked for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub keys: String,
    /// The estimated size; 0 for a primary key without collated text.
    pub bytes: u64,
    /// Whether it is unique or enforces an exclusion constraint, and so is needed even without scans.
    pub is_constraint: bool,
    /// The number of scans, summed over the computes of the branch.
    pub scans: u64,
}

/// The counters of one compute.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScanCounts {
    /// The compute's start or the last reset of its counters, microseconds since 1970 UTC.
    pub since_us: u64,
    /// For each relation that was asked for, its scans and the rows or entries that they have read.
    pub scans: Vec<(u64, u64)>,
}

/// The tables of one database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tables {
    /// All databases of the branch.
    pub databases: Vec<String>,
    /// The 2,000 largest tables, the largest first.
    pub tables: Vec<Table>,
    /// The number of all tables that were asked for.
    pub table_count: u64,
    /// Their size with their indexes.
    pub total_bytes: u64,
    /// The number of computes whose scans are summed.
    pub counted_computes: u64,
    /// The time since which all of them have counted, in RFC 3339 format. The counts of a compute end with it.
    pub counted_since: String,
    /// Compute processes that did not answer. Scans may then be missing.
    pub unreachable: Vec<String>,
}

impl Tables {
    /// Returns the OID and the counters of each table and index. An index has no row counter.
    fn counters(&mut self) -> impl Iterator<Item = (u32, &mut u64, Option<&mut u64>)> {
        self.tables.iter_mut().flat_map(|table| {
            let own = (table.oid, &mut table.sequential_scans, Some(&mut table.scanned_rows));
            std::iter::once(own).chain(table.indexes.iter_mut().map(|index| (index.oid, &mut index.scans, None)))
        })
    }
}

impl Console {
    /// Adds the scans of all computes of a branch to its tables.
    async fn with_scans(&self, mut tables: Tables, branch: &str, database: &str) -> Result<Tables, ErrorBody> {
        let relations: Vec<u32> = tables.counters().map(|(oid, ..)| oid).collect();
        let processes = self.processes().await?;
        let mut since_us = None;
        for (number, part) in relations.chunks(MAX_ASKED_RELATIONS).enumerate() {
            let question =
                Question::Scans { branch: branch.to_owned(), database: database.to_owned(), relations: part.to_vec() };
            let asked: Vec<_> =
                processes.iter().map(|process| self.ask::<Vec<ScanCounts>>(process, &question)).collect();
            for (process, answer) in processes.iter().zip(join_all(asked).await) {
                if answer.is_err() && !tables.unreachable.contains(&process.name) {
                    tables.unreachable.push(process.name.clone());
                }
                for compute in answer.unwrap_or_default() {
                    tables.counted_computes += u64::from(number == 0);
                    since_us = since_us.max(Some(compute.since_us));
                    let counters = tables.counters().skip(number * MAX_ASKED_RELATIONS);
                    for ((_, scans, rows), (more_scans, more_rows)) in counters.zip(compute.scans) {
                        *scans += more_scans;
                        rows.into_iter().for_each(|rows| *rows += more_rows);
                    }
                }
            }
        }
        Ok(Tables { counted_since: since_us.map(time_text).unwrap_or_default(), ..tables })
    }
}

/// Lists the tables of a database with their sizes, indexes and scans. Starts the branch's compute if it is not running.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/tables",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("database" = Option<String>, Query, description = "The database; by default postgres"),
        ("search" = Option<String>, Query, description = "Only tables whose `schema.name` contains this text, in either case"),
        ("schema" = Option<String>, Query, description = "With `table`: only that table, with its columns and the keys of its indexes"),
        ("table" = Option<String>, Query, description = "The name of that table")),
    responses((status = 200, body = Tables), Failures))]
pub(in crate::console) async fn list_tables(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let parameters = Parameters::parse(query.as_deref(), &["database", "search", "schema", "table"])?;
    let text = |name: &str| parameters.text(name).map(str::to_owned);
    let database = text("database").unwrap_or_else(|| "postgres".to_owned());
    let filter = match (text("search"), text("schema"), text("table")) {
        (search, None, None) => search.map_or(TableFilter::All, TableFilter::Search),
        (None, Some(schema), Some(name)) => TableFilter::One { schema, name },
        _ => return Err(invalid("give either search, or schema and table")),
    };
    let question = Question::Tables { branch: branch.clone(), database: database.clone(), filter };
    let tables = console.ask_branch(&branch, &question).await?;
    Ok(json(&console.with_scans(tables, &branch, &database).await?))
}
