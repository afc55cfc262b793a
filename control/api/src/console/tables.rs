//! Tables and their sizes over HTTP.

use std::net::{Ipv4Addr, SocketAddr};

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::node::unavailable;
use super::parameters::Parameters;
use super::{Answer, Console, Question, Shared, SqlRequest, sql_client};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// A table. The numbers are estimates from the upper levels of its trees.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Table {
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
}

impl Console {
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

/// Lists the tables of a database with their sizes. Starts the branch's compute if it is not running.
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
    let question = Question::Tables { branch: branch.clone(), database };
    if let Some(tables) = console.tables(&question).await? {
        return Ok(json(&tables));
    }
    console.wake(&branch).await?;
    let tables = console.tables(&question).await?;
    Ok(json(&tables.ok_or_else(|| unavailable(format!("no compute serves branch {branch} now")))?))
}
