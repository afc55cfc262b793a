//! Tables, their sizes and their use over HTTP.

use std::net::{Ipv4Addr, SocketAddr};

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::node::unavailable;
use super::parameters::Parameters;
use super::{Answer, Console, Question, Shared, SqlRequest, sql_client, time_text};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// The relations of one question about scans.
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
}

/// An index of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TableIndex {
    /// The OID.
    pub oid: u32,
    /// The index name.
    pub name: String,
    /// The estimated size; 0 for the primary key.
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
    /// The number of all tables.
    pub table_count: u64,
    /// The size of all tables with their indexes.
    pub total_bytes: u64,
    /// The number of computes whose scans are summed.
    pub counted_computes: u64,
    /// The time since which all of them have counted, in RFC 3339 format. The counts of a compute end with it.
    pub counted_since: String,
    /// Compute processes that did not answer. Scans may then be missing.
    pub unreachable: Vec<String>,
}

impl Tables {
    /// The OID and the counters of each table and index. An index has none for the rows.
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
        let (processes, mut since_us) = (self.processes().await?, None);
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

    /// The answer of the first compute that serves the branch.
    async fn tables(&self, question: &Question) -> Result<Option<Tables>, ErrorBody> {
        let mut failure = None;
        for process in self.processes().await? {
            match self.ask::<Option<Tables>>(&process, question).await {
                Ok(Some(tables)) => return Ok(Some(tables)),
                Ok(None) => {}
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Resumes the suspended instance that serves a branch, by a connection that ends when it is asked for a password.
    async fn wake(&self, branch: &str) -> Result<(), ErrorBody> {
        let target = self.sql_target(branch, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), false).await?;
        sql_client::run(&*self.backend, &target, &SqlRequest { user: "postgres".to_owned(), ..SqlRequest::default() })
            .await;
        Ok(())
    }
}

/// Lists the tables of a database with their sizes, indexes and scans. Starts the branch's compute if it is not running.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/tables",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("database" = Option<String>, Query, description = "The database; by default postgres")),
    responses((status = 200, body = Tables), Failures))]
pub(super) async fn list_tables(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let database =
        Parameters::parse(query.as_deref(), &["database"])?.text("database").unwrap_or("postgres").to_owned();
    let question = Question::Tables { branch: branch.clone(), database: database.clone() };
    let mut tables = console.tables(&question).await?;
    if tables.is_none() {
        console.wake(&branch).await?;
        tables = console.tables(&question).await?;
    }
    let tables = tables.ok_or_else(|| unavailable(format!("no compute serves branch {branch} now")))?;
    Ok(json(&console.with_scans(tables, &branch, &database).await?))
}
