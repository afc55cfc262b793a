//! The answers to the console's questions about the computes of this process.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::CatalogVersions;
use alluvium_base::usage::Counter;
use alluvium_cluster::health::damage::Affected;
use alluvium_compute::{Compute, Ownership};
use alluvium_control::admin::ErrorBody;
use alluvium_control::console::{
    Interval, Lock, Question, ScanCounts, SchemaChangeProgress, Session, Sessions, Signal, Table, TableColumn,
    TableFilter, TableIndex, Tables, statement_text, time_text,
};
use alluvium_monitoring::activity::{ActivityState, SessionActivity};
use alluvium_process::shell;
use alluvium_session::Server;
use alluvium_storage::{PageNo, TreeId};
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_transport::secret::Secret;
use alluvium_wire::{Hosted, OtherBranches};
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::Observatory;
use crate::inspection::IndexSize;

/// Limits of one answer.
const MAX_HISTORY_TIMES: usize = 30;
const MAX_LOCKS: usize = 1000;
/// The maximum number of parked sessions that one compute lists. The censuses of the gateways count all of them.
const MAX_PARKED: usize = 1000;
const MAX_TABLES: usize = 2000;
/// The search for the tables of damaged pages ends after this time. The next one finds more of its pages in the cache.
const SEARCH_FOR: Duration = Duration::from_secs(2);

/// A compute with its sessions.
pub struct Observed {
    /// The name of the compute's branch.
    pub branch: Arc<str>,
    /// The compute's name in the console.
    pub node: Arc<str>,
    pub compute: Arc<Compute>,
    pub server: Arc<Server>,
    /// The other branches that clients can reach through the compute's port.
    pub other_branches: Option<Arc<dyn OtherBranches>>,
}

/// Formats a statement for the admin API: on one line, and without its values. No token scope allows the values to be
/// seen.
pub fn listed_text(text: &StatementText) -> String {
    statement_text(&text.show(Disclosure::WithoutValues))
}

/// The name of a wait event in the console.
pub fn wait_name(wait: Option<Wait>) -> String {
    match wait {
        None => "CPU".to_owned(),
        // The console has one event for all waits for other sessions.
        Some(Wait::SafeSnapshot) => "Lock".to_owned(),
        Some(Wait::CurrentRead) => "Log".to_owned(),
        Some(wait) => format!("{wait:?}"),
    }
}

/// Answers a question, on a thread that may wait for pages. `secret`: the cluster token, if other processes ask.
pub async fn answer(
    observatory: Arc<Observatory>,
    question: Question,
    secret: Option<&Secret>,
) -> Result<Value, ErrorBody> {
    if let Question::Advisor { branch, database, asked } = question {
        return super::advisor::answer(&observatory, secret, &branch, &database, asked).await;
    }
    let failed = |code, status: &str, message: &str| Err(ErrorBody::new(code, status, message));
    let answered = match host(&observatory, &question).await {
        Ok(_hosted) => tokio::task::spawn_blocking(move || answer_now(&observatory, &question)).await,
        Err(error) => Ok(Err(error)),
    };
    match answered {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) if error.state() == SqlState::INVALID_CATALOG_NAME => {
            failed(StatusCode::NOT_FOUND, "NOT_FOUND", error.message())
        }
        Ok(Err(error)) => failed(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", error.message()),
        Err(error) => failed(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", &error.to_string()),
    }
}

/// Starts the compute of a branch whose tables or roles are asked for, or whose session is to be signalled, if that is this process's
/// task. It runs while the result is held.
async fn host(observatory: &Observatory, question: &Question) -> Result<Option<Arc<Hosted>>, SqlError> {
    let (Question::Tables { branch, .. }
    | Question::Roles { branch }
    | Question::RoleOids { branch, .. }
    | Question::Signal { branch, .. }) = question
    else {
        return Ok(None);
    };
    host_branch(observatory, branch).await
}

/// Starts the compute of a branch, if this process is responsible for hosting it. The compute runs while the result is
/// held.
pub(super) async fn host_branch(observatory: &Observatory, branch: &str) -> Result<Option<Arc<Hosted>>, SqlError> {
    let others = observatory
        .computes()
        .iter()
        .filter(|found| *found.branch != *branch)
        .find_map(|found| found.other_branches.clone());
    match others {
        Some(others) if matches!(others.has_instance(branch).await, Ok(false)) => others.host(branch).await.map(Some),
        _ => Ok(None),
    }
}

fn answer_now(observatory: &Observatory, question: &Question) -> Result<Value, SqlError> {
    let of = |branch: &str| -> Vec<Arc<Observed>> {
        observatory.computes().into_iter().filter(|found| &*found.branch == branch).collect()
    };
    Ok(match question {
        Question::Sessions { branch } => {
            let mut sessions = Sessions { gateways: observatory.gateways.recent(), ..Sessions::default() };
            of(branch).iter().try_for_each(|observed| observed.add_sessions(&mut sessions))?;
            json!(sessions)
        }
        Question::Budgets { branch } => {
            json!(of(branch).iter().flat_map(|observed| super::budgets::of(observed)).collect::<Vec<_>>())
        }
        Question::Signal { branch, session, terminate } => {
            json!(of(branch).iter().any(|observed| observed.signal(session, *terminate)))
        }
        Question::Tables { branch, database, filter } => {
            let newest = of(branch).into_iter().min_by_key(|observed| observed.compute.is_replica());
            json!(newest.map(|observed| observed.tables(database, filter)).transpose()?)
        }
        Question::Roles { branch } => {
            let newest = of(branch).into_iter().min_by_key(|observed| observed.compute.is_replica());
            json!(newest.map(|observed| super::listings::roles(&observed)).transpose()?)
        }
        Question::RoleOids { branch, names } => {
            let newest = of(branch).into_iter().min_by_key(|observed| observed.compute.is_replica());
            json!(newest.map(|observed| super::listings::role_oids(&observed, names)).transpose()?)
        }
        Question::Plans { branch, statement } => json!(super::listings::plans(&of(branch), statement.as_ref())?),
        Question::Scans { branch, database, relations } => {
            json!(of(branch).iter().map(|observed| observed.scans(database, relations)).collect::<Result<Vec<_>, _>>()?)
        }
        Question::Affected { branch, pages } => {
            let newest = of(branch).into_iter().min_by_key(|observed| observed.compute.is_replica());
            json!(newest.map(|observed| observed.affected(pages)))
        }
        Question::Flows { branch } => json!(super::flows::of_branch(observatory, branch.as_deref())?),
        Question::Advisor { .. } => return Err(SqlError::internal("the advisor answers its own questions")),
        Question::History { after } => {
            let intervals: Vec<Interval> =
                observatory.history.lock().after(*after).take(MAX_HISTORY_TIMES).flatten().cloned().collect();
            json!(intervals)
        }
    })
}

impl Observed {
    fn session(&self, session: &SessionActivity) -> Session {
        let now = session.now.lock().clone();
        let now_us = shell::clock();
        let seconds_since = |then_us: i64| ((now_us - then_us).max(0) / 1000) as f64 / 1e3;
        Session {
            node: self.node.to_string(),
            pid: session.process,
            user: session.user.clone(),
            database: session.database.clone(),
            application: now.application_name.to_string(),
            client: session.client.clone(),
            state: now.state.as_str().to_owned(),
            wait: (now.state == ActivityState::Active).then(|| wait_name(session.interrupt.wait())),
            blocked_by: Vec::new(),
            statement: now.query.show(Disclosure::WithoutValues).into_owned(),
            start_time: time_text((session.started_us + shell::POSTGRES_EPOCH_US).unsigned_abs()),
            statement_seconds: seconds_since(now.query_started_us),
            transaction_seconds: now.transaction_started_us.map(seconds_since),
            schema_change: self
                .server
                .catalogs
                .schema_changes()
                .of(session.process)
                .filter(|change| change.changes_schema())
                .map(|change| SchemaChangeProgress {
                    method: change.method.to_owned(),
                    phase: change.phase.name().to_owned(),
                    rows_done: change.rows_done(),
                    rows_total: change.rows_total(),
                    phase_seconds_left: change.time_left_us(now_us).map(|left_us| left_us as f64 / 1e6),
                }),
        }
    }

    fn add_sessions(&self, all: &mut Sessions) -> Result<(), SqlError> {
        let mut locks = crate::inspection::named_locks(&self.server)?;
        locks.sort_by_key(|lock| (lock.granted, lock.process));
        let awaited = &locks[..locks.partition_point(|lock| !lock.granted)];
        let parked: Vec<_> = self.server.activity.roster().parked().take(MAX_PARKED).cloned().collect();
        for session in self.server.activity.sessions().into_iter().chain(parked) {
            let blocked_by =
                awaited.iter().find(|lock| lock.process == session.process).map(|lock| lock.blocked_by.clone());
            all.sessions.push(Session { blocked_by: blocked_by.unwrap_or_default(), ..self.session(&session) });
        }
        all.locks.extend(locks.into_iter().take(MAX_LOCKS).map(|lock| Lock {
            node: self.node.to_string(),
            pid: lock.process,
            kind: lock.kind,
            object: lock.object,
            mode: lock.mode,
            granted: lock.granted,
        }));
        Ok(())
    }

    fn signal(&self, signal: &Signal, terminate: bool) -> bool {
        if self.server.activity.find(signal.pid).is_none() && self.server.await_gateways(&Default::default()).is_err() {
            return false;
        }
        let found = self.server.activity.find(signal.pid).filter(|session| signal.means(&self.session(session)));
        let Some(session) = found else { return false };
        tracing::info!(
            pid = signal.pid,
            user = session.user,
            terminate,
            "interrupting a session on request of the admin API"
        );
        if terminate {
            return self.server.terminate(&[session], &Default::default()).unwrap_or(false);
        }
        self.server.activity.cancel(session.process, &session.secret);
        true
    }

    fn affected(&self, pages: &[(u64, u64)]) -> Affected {
        let pages: Vec<_> = pages.iter().map(|(first, last)| PageNo(*first)..=PageNo(*last)).collect();
        let until = tokio::time::Instant::now() + SEARCH_FOR;
        let is_late = || tokio::time::Instant::now() > until;
        let interrupted = || {
            if is_late() {
                Err(SqlError::internal("timed out searching for the tables that use the damaged pages"))
            } else {
                Ok(())
            }
        };
        let mut trees = vec![
            (self.compute.catalog_tree(), "the catalog".to_owned()),
            (TreeId(alluvium_storage::page::meta::META_PAGE), "the list of free pages".to_owned()),
        ];
        let is_complete =
            crate::inspection::relation_trees(&self.server).map(|relations| trees.extend(relations)).is_ok();
        let mut affected = Affected { is_complete, ..Affected::default() };
        for (tree, name) in trees {
            match self.compute.ownership(tree, &pages, &interrupted) {
                Ok(Ownership::None) => {}
                Ok(Ownership::Readable) => affected.readable.push(name),
                Ok(Ownership::Unreadable) => affected.unreadable.push(name),
                Err(_) => affected.is_complete = false,
            }
        }
        // A table has a second tree for its long values.
        affected.readable.dedup();
        affected.unreadable.dedup();
        affected
    }

    fn scans(&self, database: &str, relations: &[u32]) -> Result<ScanCounts, SqlError> {
        let (counters, since_us) = self.server.relation_usage(self.server.database_oid(database)?, relations);
        let scans = counters.iter().map(|counters| (counters[Counter::Scans], counters[Counter::Returned])).collect();
        Ok(ScanCounts { since_us: (since_us + shell::POSTGRES_EPOCH_US).unsigned_abs(), scans })
    }

    fn tables(&self, database: &str, filter: &TableFilter) -> Result<Tables, SqlError> {
        let mut sizes =
            crate::inspection::table_sizes(&self.server, database, |schema, name| filter.admits(schema, name))?;
        sizes.sort_by_cached_key(|size| (std::cmp::Reverse(size.table_bytes + size.index_bytes), size.name.clone()));
        let mut databases: Vec<String> =
            crate::inspection::database_names(&self.server)?.into_iter().map(|(_, name)| name).collect();
        databases.sort();
        let total_bytes = sizes.iter().map(|size| size.table_bytes + size.index_bytes).sum();
        let table_count = sizes.len() as u64;
        let index = |IndexSize { oid, name, bytes, is_constraint }| TableIndex {
            oid,
            name,
            bytes,
            is_constraint,
            ..TableIndex::default()
        };
        let tables = sizes.into_iter().take(MAX_TABLES).map(|size| Table {
            oid: size.oid,
            schema: size.schema,
            name: size.name,
            owner: size.owner,
            rows: size.rows,
            table_bytes: size.table_bytes,
            index_bytes: size.index_bytes,
            indexes: size.indexes.into_iter().map(index).collect(),
            ..Table::default()
        });
        let mut tables: Vec<Table> = tables.collect();
        if let (TableFilter::One { .. }, [table]) = (filter, tables.as_mut_slice())
            && let Some(structure) = crate::inspection::table_structure(&self.server, database, table.oid)?
        {
            let column = |(name, data_type, not_null)| TableColumn { name, data_type, not_null };
            table.columns = structure.columns.into_iter().map(column).collect();
            for (oid, keys) in structure.keys {
                if let Some(index) = table.indexes.iter_mut().find(|index| index.oid == oid) {
                    index.keys = keys;
                }
            }
        }
        Ok(Tables { databases, tables, table_count, total_bytes, ..Tables::default() })
    }
}
