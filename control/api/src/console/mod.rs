//! The console, and the part of the admin API that asks other processes: health, events, sessions, schemas, roles, query
//! insights, SQL, replication, log nodes and shards.
//!
//! Data about a branch is in the memory of its computes. This module asks them through a [`Backend`], and keeps a copy of their
//! [`History`], so that it outlives a failover.

pub mod advisor;
mod assets;
mod budgets;
mod charts;
mod damage;
mod drawing;
mod events;
mod health;
mod history;
mod insights;
mod keys;
mod log;
mod masking;
mod node;
mod parameters;
mod replication;
mod schema;
mod sessions;
mod shards;
mod sql;
mod sql_client;
mod usage;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::monitor::Monitor;
use alluvium_cluster::{Computes, Refusal, Storage, TierClient};
use async_trait::async_trait;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use utoipa::OpenApi;

use crate::admin::{Access, Admin, ErrorBody, Scope, as_caller, in_json};

pub(crate) use assets::router as assets;
pub use budgets::Budget;
pub use charts::Charts;
pub use damage::{Damage, Repair};
pub use drawing::{Chart, Series, Unit};
pub use events::{Event, Events};
pub use health::{Health, Problem, ProcessHealth};
pub use history::{Dimension, History, INTERVAL_SECONDS, Interval, Load, Share, StatementCost, statement_text};
pub use insights::plans::{MAX_PLANS, Plan, Plans};
pub use insights::{CacheTier, Insights, LoadShare, StatementInsight};
pub use log::{LogNode, LogService, NewLogNode};
pub use masking::MaskRequest;
pub use node::Question;
pub use replication::{Flow, FlowKind, Flows};
pub use schema::Login;
pub use schema::diff::{DiffRequest, Difference, SchemaDiff};
pub use schema::roles::{Database, Role, Roles};
pub use schema::tables::{ScanCounts, Table, TableColumn, TableFilter, TableIndex, Tables};
pub use sessions::{GatewaySessions, Lock, SchemaChangeProgress, Session, Sessions, Signal};
pub use shards::{
    Compaction, CompactionJob, Compactor, MoveRequest, Scrub, ScrubRequest, ServerCompaction, Shard, ShardScrub,
    Shards, Split,
};
pub use sql::Endpoints;
pub use sql_client::{Explain, SqlAnswer, SqlFailure, SqlRequest, SqlResult, SqlStream, SqlTarget};
pub use usage::{BranchStorage, ClusterStorage, ShardStorage};

/// Interval of the monitor's rounds.
const MONITOR_EVERY: Duration = Duration::from_secs(2);
/// The interval of the monitor's rounds while the cluster has long had no problem.
const CALM_MONITOR_EVERY: Duration = Duration::from_secs(5);
/// The time without a problem after which the monitor slows down.
const CALM_AFTER: Duration = Duration::from_secs(60);
/// How long the intervals of computes are kept. Beyond it, query insights and charts use summaries.
const HISTORY_SECONDS: u64 = 6 * 3600;
/// The memory limit for the history of the computes' intervals. Beyond it, the oldest part is dropped early.
const HISTORY_BYTES: usize = 64 << 20;
/// The maximum number of concurrent SQL requests.
const MAX_SQL_REQUESTS: usize = 8;

/// The interface through which the console's process reaches the tiers.
#[async_trait]
pub trait Backend: TierClient {
    /// The log nodes, and the problems of the storage tiers. Takes a few seconds at most.
    async fn inspect(&self) -> alluvium_cluster::health::Health;

    /// Connects to the address at which clients write, and waits for a compute's first answer. `Ok` if none is to be checked.
    async fn check_write_address(&self) -> Result<(), Refusal>;

    /// The answer of the compute process at an admin address, as [`Question`] describes it.
    async fn ask(&self, admin_address: &str, question: &Question) -> Result<Value, ErrorBody>;

    /// A connection to a compute on which the start-up packet comes next. It ends after `max_read_bytes` from the server.
    async fn connect(&self, target: &SqlTarget, max_read_bytes: u64) -> std::io::Result<Box<dyn SqlStream>>;
}

/// The state of the console's routes.
pub struct Console {
    cluster: String,
    access: Access,
    computes: Arc<Computes>,
    storage: Arc<Storage>,
    backups: Arc<alluvium_backup::Service>,
    monitor: Monitor,
    backend: Box<dyn Backend>,
    read_address: Option<String>,
    /// The last inspection of [`Console::run`], and its time.
    health: Mutex<Option<(Instant, alluvium_cluster::health::Health)>>,
    damage: Mutex<damage::Lookups>,
    /// The subscriptions, slots, jobs and imports of all branches, once they have been read.
    flows: Mutex<Option<Vec<Flow>>>,
    /// The handles that keep the series of those flows.
    flow_gauges: Mutex<Vec<metrics::Gauge>>,
    /// The time since which the write address has accepted no connection.
    unreachable_since: Mutex<Option<Instant>>,
    history: Mutex<History>,
    stored: history::StoredHistory,
    /// For each admin address, the time of the last interval that was copied from there.
    copied_until: tokio::sync::Mutex<HashMap<String, u64>>,
    sql_requests: Semaphore,
    advisor: advisor::Permits,
}

type Shared = State<Arc<Console>>;
type Answer = Result<Response, ErrorBody>;

impl Console {
    /// The console of the cluster that `admin` works on. `read_address` is where clients reach the read replicas of `main`.
    pub fn new(
        admin: &Admin,
        monitor: Monitor,
        backend: Box<dyn Backend>,
        read_address: Option<String>,
    ) -> Arc<Console> {
        Arc::new(Console {
            cluster: admin.cluster.clone(),
            access: admin.access.clone(),
            computes: admin.computes.clone(),
            storage: admin.storage.clone(),
            backups: admin.backups.clone(),
            monitor,
            backend,
            read_address,
            health: Mutex::default(),
            damage: Mutex::default(),
            flows: Mutex::default(),
            flow_gauges: Mutex::default(),
            unreachable_since: Mutex::default(),
            history: Mutex::new(History::new(HISTORY_SECONDS, HISTORY_BYTES)),
            stored: history::StoredHistory::new(admin.backups.history_store()),
            copied_until: tokio::sync::Mutex::default(),
            sql_requests: Semaphore::new(MAX_SQL_REQUESTS),
            advisor: advisor::Permits::default(),
        })
    }

    /// The routes. They work without [`Console::run`], but record no events then, and know only the history that computes have.
    pub fn router(self: &Arc<Self>) -> Router {
        let branch = |path: &str| format!("/v1/clusters/{{cluster}}/branches/{{branch}}/{path}");
        Router::new()
            .route("/v1/clusters/{cluster}/health", get(health::get_health))
            .route("/v1/clusters/{cluster}/health/{tier}/{process}", delete(health::forget_process))
            .route("/v1/clusters/{cluster}/events", get(events::list_events))
            .route("/v1/clusters/{cluster}/keys", get(keys::list_keys))
            .route("/v1/clusters/{cluster}/storage", get(usage::get_storage))
            .route("/v1/clusters/{cluster}/endpoints", get(sql::get_endpoints))
            .route("/v1/clusters/{cluster}/log", get(log::get_log))
            .route("/v1/clusters/{cluster}/log/nodes/{node}", put(log::add_log_node).delete(log::remove_log_node))
            .route("/v1/clusters/{cluster}/shards", get(shards::list_shards))
            .route("/v1/clusters/{cluster}/compactors", get(shards::list_compactors))
            .route("/v1/clusters/{cluster}/branches:createMasked", post(masking::create_masked_branch))
            .route(&branch("shards:split"), post(shards::split_shards))
            .route(&branch("shards:move"), post(shards::move_shard))
            .route(&branch("shards:scrub"), post(shards::scrub_shards))
            .route(&branch("sessions"), get(sessions::list_sessions))
            .route(&branch("sessions:cancel"), post(sessions::cancel_statement))
            .route(&branch("sessions:terminate"), post(sessions::terminate_session))
            .route(&branch("budgets"), get(budgets::list_budgets))
            .route(&branch("replication"), get(replication::list_flows))
            .route(&branch("tables"), get(schema::tables::list_tables))
            .route(&branch("roles"), get(schema::roles::list_roles))
            .route(&branch("roles:create"), post(schema::roles::create_role))
            .route(&branch("roles:setPassword"), post(schema::roles::set_password))
            .route(&branch("roles:drop"), post(schema::roles::drop_role))
            .route(&branch("databases:create"), post(schema::roles::create_database))
            .route(&branch("databases:drop"), post(schema::roles::drop_database))
            .route(&branch("schema:diff"), post(schema::diff::diff_schemas))
            .route(&branch("plans"), get(insights::plans::list_plans))
            .route(&branch("indexAdvice"), get(advisor::get_index_advice))
            .route(&branch("indexAdvice:verify"), post(advisor::verify_indexes))
            .route(&branch("damage:repair"), post(damage::repair_damage))
            .route(&branch("insights"), get(insights::get_insights))
            .route(&branch("charts"), get(charts::list_charts))
            .route(&branch("sql"), post(sql::run_sql))
            .layer(axum::middleware::from_fn_with_state(self.access.clone(), as_caller))
            .layer(axum::middleware::map_response(in_json))
            .with_state(self.clone())
    }

    /// Monitors the cluster, copies the computes' history and scrubs the objects that belong to no shard, until it is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let monitoring = async {
                let mut troubled_at = Instant::now();
                loop {
                    let health = self.inspect().await;
                    if !health.problems.is_empty() {
                        troubled_at = Instant::now();
                    }
                    *self.health.lock() = Some((Instant::now(), health.clone()));
                    health::publish_metrics(&health);
                    self.monitor.note(&health).await;
                    self.record_repairs().await;
                    let is_calm = troubled_at.elapsed() >= CALM_AFTER;
                    tokio::time::sleep(if is_calm { CALM_MONITOR_EVERY } else { MONITOR_EVERY }).await;
                }
            };
            let expiring = async {
                while !self.expire_trials().await {
                    tokio::time::sleep(MONITOR_EVERY).await;
                }
                std::future::pending().await
            };
            let copying = async {
                loop {
                    tokio::time::sleep(Duration::from_secs(INTERVAL_SECONDS)).await;
                    tokio::join!(self.copy_history(), self.watch_flows());
                }
            };
            tokio::select! {
                () = monitoring => {}
                () = copying => {}
                () = self.keep_history() => {}
                () = expiring => {}
                () = self.backups.scrub_periodically() => {}
            }
        })
    }

    fn check(&self, headers: &HeaderMap, needed: Scope, cluster: &str) -> Result<(), ErrorBody> {
        self.access.check(headers, needed)?;
        if cluster == self.cluster {
            return Ok(());
        }
        Err(not_found(format!("there is no cluster {cluster:?}; this is {:?}", self.cluster)))
    }

    /// Checks a request about a branch, which may be given by its number, and returns the branch's name.
    async fn branch(&self, headers: &HeaderMap, needed: Scope, path: &(String, String)) -> Result<String, ErrorBody> {
        let (cluster, branch) = path;
        self.check(headers, needed, cluster)?;
        // The history of `main` must be readable while the log service is away.
        if branch == "main" { Ok(branch.clone()) } else { Ok(self.storage.branch(branch).await?.name) }
    }
}

fn not_found(message: String) -> ErrorBody {
    ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message)
}

fn invalid(message: impl Into<String>) -> ErrorBody {
    ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", message)
}

/// A time as in RFC 3339, from microseconds since 1970 UTC.
pub fn time_text(time_us: u64) -> String {
    jiff::Timestamp::from_microsecond(time_us.cast_signed()).unwrap_or_default().to_string()
}

#[derive(OpenApi)]
#[openapi(paths(
    health::get_health,
    health::forget_process,
    events::list_events,
    keys::list_keys,
    usage::get_storage,
    log::get_log,
    log::add_log_node,
    log::remove_log_node,
    shards::list_shards,
    shards::split_shards,
    shards::move_shard,
    shards::scrub_shards,
    shards::list_compactors,
    masking::create_masked_branch,
    sql::get_endpoints,
    sessions::list_sessions,
    sessions::cancel_statement,
    sessions::terminate_session,
    budgets::list_budgets,
    replication::list_flows,
    schema::tables::list_tables,
    schema::roles::list_roles,
    schema::roles::create_role,
    schema::roles::set_password,
    schema::roles::drop_role,
    schema::roles::create_database,
    schema::roles::drop_database,
    schema::diff::diff_schemas,
    insights::plans::list_plans,
    advisor::get_index_advice,
    advisor::verify_indexes,
    damage::repair_damage,
    insights::get_insights,
    charts::list_charts,
    sql::run_sql
))]
pub(crate) struct Document;
