//! The subscriptions, slots, jobs and imports of this process's primaries, for the console.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_control::console::{Flow, FlowKind};
use alluvium_decoding::slots::{Loss, SlotStatus};
use alluvium_directory::record::MAIN_NAME;
use alluvium_jobs::JobStatus;
use alluvium_replication::ImportStatus;
use alluvium_session::Server;
use alluvium_types::functions::system::subscription_status::{SubscriptionState, SubscriptionStatus, TableState};

use crate::Observatory;

/// The longest wait for an earlier request.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns the subscriptions, slots, jobs and imports of one branch, or of all branches. It may wait for pages and for
/// the log service.
pub fn of_branch(observatory: &Observatory, branch: Option<&str>) -> Result<Vec<Flow>> {
    let busy =
        || SqlError::new(SqlState::OBJECT_IN_USE, "an earlier request for the state of replication is still waiting");
    let _reading = observatory.reading_flows.try_lock_for(PATIENCE).ok_or_else(busy)?;
    let mut flows = Vec::new();
    for found in observatory.computes() {
        if !found.compute.is_replica() && branch.is_none_or(|name| name == &*found.branch) {
            flows.extend(
                of_server(&found.server, &*found.branch == MAIN_NAME)?
                    .into_iter()
                    .map(|flow| Flow { branch: found.branch.to_string(), ..flow }),
            );
        }
    }
    Ok(flows)
}

/// Returns the subscriptions, slots, jobs and imports of one server. Detached ones are reported as stopped only if
/// `is_main`, because other branches are meant to have copies that do not run.
fn of_server(server: &Server, is_main: bool) -> Result<Vec<Flow>> {
    let names: HashMap<u32, String> = crate::inspection::database_names(server)?.into_iter().collect();
    let database = |oid: u32| names.get(&oid).cloned().unwrap_or_else(|| oid.to_string());
    let imports = alluvium_replication::import_statuses(server)?;
    // An import detaches the jobs of its database until the cutover.
    let imported: HashSet<String> = imports.iter().map(|status| status.database.clone()).collect();
    let as_stopped = |flow: Flow, should_run: bool| {
        let has_stopped = is_main && should_run && flow.state == "detached";
        Flow { stopped: has_stopped.then(|| "it is detached, as after a restore".to_owned()), ..flow }
    };
    let of_subscription =
        |status: SubscriptionStatus| as_stopped(subscription(database(status.database), status), true);
    let of_job = |status: &JobStatus| {
        let database = database(status.defined_in);
        let should_run = status.is_active && !imported.contains(&database);
        as_stopped(job(database, status), should_run)
    };
    let kinds = [
        Flow::shown(imports.into_iter().map(import)),
        Flow::shown(alluvium_replication::subscription_statuses(server)?.into_iter().map(of_subscription)),
        Flow::shown(
            alluvium_replication::slot_statuses(server)?
                .into_iter()
                .map(|status| slot(database(status.slot.database), status)),
        ),
        Flow::shown(alluvium_jobs::job_statuses(server).iter().map(of_job)),
    ];
    Ok(kinds.concat())
}

fn flow(kind: FlowKind, database: String, name: String, state: &str) -> Flow {
    Flow { kind, database, name, state: state.to_owned(), ..Flow::default() }
}

fn subscription(database: String, status: SubscriptionStatus) -> Flow {
    let SubscriptionStatus { name, state, lag_us, worker, tables, .. } = status;
    let ready = tables.iter().filter(|table| matches!(table.state, TableState::Ready(_))).count();
    let detail = if ready < tables.len() {
        let rows: u64 = tables.iter().map(|table| table.copied_rows).sum();
        format!("copied tables: {ready} of {}, rows: {rows}", tables.len())
    } else {
        format!("tables: {ready}, transactions: {}, missing rows: {}", worker.transactions, worker.missing_rows)
    };
    let is_disabled = state == SubscriptionState::Disabled;
    let error = worker.last_error.filter(|(last, _)| !(is_disabled && last.is_transient())).map(|(last, _)| {
        let table = last.table.as_ref().map(|table| format!(" in table {table}")).unwrap_or_default();
        let position = last.lsn.map(|lsn| format!(" at {lsn}")).unwrap_or_default();
        format!("SQLSTATE {}{table}{position}", last.error.code())
    });
    let lag_seconds = lag_us.filter(|_| !is_disabled).map(|lag_us| lag_us as f64 / 1e6);
    Flow { detail, error, lag_seconds, ..flow(FlowKind::Subscription, database, name, state.as_str()) }
}

fn slot(database: String, status: SlotStatus) -> Flow {
    let (state, error) = match (status.slot.lost, status.slot.holder) {
        (Some(Loss::Exceeded), _) => ("lost", Some("it has exceeded max_slot_wal_keep_size")),
        (Some(Loss::Restored), _) => ("lost", Some("the branch has been restored")),
        (None, Some(_)) => ("active", None),
        (None, None) => ("inactive", None),
    };
    Flow {
        detail: status.slot.plugin.name().to_owned(),
        retained_bytes: error.is_none().then_some(status.retained_bytes),
        safe_bytes: error.is_none().then_some(status.safe_bytes),
        error: error.map(str::to_owned),
        ..flow(FlowKind::Slot, database, status.name, state)
    }
}

fn job(database: String, status: &JobStatus) -> Flow {
    let state = match status {
        JobStatus { is_detached: true, .. } => "detached",
        JobStatus { current_run: Some(_), .. } => "running",
        JobStatus { is_active: true, .. } => "scheduled",
        _ => "inactive",
    };
    // The jobs of different roles may have the same name.
    let name = format!("#{} {:.63}", status.id, status.name.as_deref().unwrap_or_default()).trim_end().to_owned();
    let has_failed = status.last_error.is_some() && status.is_active && !status.is_detached;
    Flow {
        detail: format!(
            "schedule: {:.63}, succeeded: {}, failed: {}",
            status.schedule, status.succeeded, status.failed
        ),
        error: has_failed.then(|| "its last run ended with an error".to_owned()),
        ..flow(FlowKind::Job, database, name, state)
    }
}

fn import(status: ImportStatus) -> Flow {
    Flow {
        detail: if status.is_verified { "verified" } else { "not verified" }.to_owned(),
        error: status.has_failed.then(|| "its last command ended with an error".to_owned()),
        ..flow(FlowKind::Import, status.database, status.name, &status.step)
    }
}
