//! The state that the workers of a subscription share with sessions, and the status that is computed from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use alluvium_base::error::Result;
use alluvium_base::store::StatementMode;
use alluvium_catalog::{Oid, POSTGRES_DATABASE_OID, Subscription};
use alluvium_executor::copy::CopyProgress;
use alluvium_session::Server;
use alluvium_types::functions::system::subscription_status::{
    SubscribedTable, SubscriptionError, SubscriptionState, SubscriptionStatus, TableState, WorkerStatistics,
};
use parking_lot::Mutex;

use super::hold::Hold;
use super::is_detached;
use super::progress::{Copied, progress_of};
use crate::service::ReplicationService;

/// The shared state of one subscription. It outlives its workers.
#[derive(Default)]
pub(crate) struct Monitor {
    pub statistics: WorkerStatistics,
    /// Whether a local transaction may hold changes that are not durable yet.
    pub is_applying: bool,
    /// The commit time of the oldest source transaction that is known not to be applied.
    pub pending_since_us: Option<i64>,
    /// The running copies by table, with their sessions.
    pub copies: BTreeMap<Oid, (u32, Weak<CopyProgress>)>,
    /// The partitioned tables that the next worker session must record as written through their root.
    pub tables_to_route: BTreeSet<Oid>,
    pub(super) hold: Option<Hold>,
}

/// The shared state of each subscription of a server, by OID.
#[derive(Default)]
pub(crate) struct Monitors(Mutex<BTreeMap<Oid, Arc<Mutex<Monitor>>>>);

impl Monitors {
    pub fn of(&self, subscription: Oid) -> Arc<Mutex<Monitor>> {
        self.0.lock().entry(subscription).or_default().clone()
    }

    /// Whether a session has paused any subscription with `alluvium_hold`.
    pub fn has_holds(&self, process: u32) -> bool {
        self.0.lock().values().any(|monitor| monitor.lock().is_held_by(process))
    }

    /// Releases all subscriptions that a session has paused with `alluvium_hold`.
    pub fn end_holds(&self, process: u32) {
        for monitor in self.0.lock().values() {
            monitor.lock().release(process);
        }
    }

    /// Removes the monitors of subscriptions that do not exist. A monitor with a hold is kept, because it may be newer
    /// than the caller's catalog.
    pub(super) fn retain(&self, exists: impl Fn(Oid) -> bool) {
        self.0.lock().retain(|oid, monitor| {
            exists(*oid) || Arc::strong_count(monitor) > 1 || monitor.lock().held_at().is_some()
        });
    }
}

impl Monitor {
    /// The stage of a table, and the rows and bytes that have been copied.
    fn table_progress(&self, table: Oid, copied: Option<Copied>) -> (TableState, u64, u64) {
        let running = self.copies.get(&table).and_then(|(process, progress)| Some((*process, progress.upgrade()?)));
        match (copied, running) {
            (Some(copied), _) => (TableState::Ready(copied.snapshot), copied.rows, copied.bytes),
            (None, Some((process, progress))) => {
                (TableState::Copying(process), progress.rows_processed.get(), progress.bytes_processed.get())
            }
            (None, None) => (TableState::Waiting, 0, 0),
        }
    }

    fn state(&self, tables: &[SubscribedTable]) -> SubscriptionState {
        if tables.iter().any(|table| matches!(table.state, TableState::Copying(_))) {
            SubscriptionState::Copying
        } else if self.statistics.last_error.is_some() {
            SubscriptionState::Failed
        } else if self.held_at().is_some() {
            SubscriptionState::Held
        } else if self.statistics.process.is_some() {
            SubscriptionState::Streaming
        } else {
            SubscriptionState::Connecting
        }
    }
}

/// The status of the subscriptions of all databases. It reads pages, so it may block.
pub fn subscription_statuses(server: &Server) -> Result<Vec<SubscriptionStatus>> {
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    catalog.subscriptions().map(|subscription| subscription_status(server, subscription)).collect()
}

/// Records the error that has ended an attempt to copy or to apply.
pub fn record_subscription_error(server: &Server, subscription: Oid, error: &SubscriptionError, is_of_copy: bool) {
    let monitor = ReplicationService::of(server).monitors.of(subscription);
    let statistics = &mut monitor.lock().statistics;
    let count = if is_of_copy { &mut statistics.copy_errors } else { &mut statistics.apply_errors };
    // A transient error has a position only if it has ended the same transaction before.
    *count += u64::from(!error.is_transient() || error.lsn.is_some());
    statistics.last_error = Some((error.abridged(), (server.clock)()));
}

fn subscription_status(server: &Server, subscription: &Subscription) -> Result<SubscriptionStatus> {
    let oid = subscription.oid;
    let database = subscription.database;
    let catalog = server.catalogs.committed(database)?;
    let progress = progress_of(server, oid, StatementMode::Query)?;
    let is_detached = is_detached(server, subscription)?;
    let monitor = ReplicationService::of(server).monitors.0.lock().get(&oid).cloned().unwrap_or_default();
    let monitor = monitor.lock();
    let describe = |(oid, copied): (Oid, Option<Copied>)| {
        let table = catalog.table(oid)?;
        let schema = catalog.schema_name(table.schema)?.to_owned();
        let name = table.name.clone();
        let (state, copied_rows, copied_bytes) = monitor.table_progress(oid, copied);
        Some(SubscribedTable { oid, schema, name, state, copied_rows, copied_bytes })
    };
    let tables: Vec<_> = progress.tables.into_iter().filter_map(describe).collect();
    let state = if is_detached {
        SubscriptionState::Detached
    } else if !subscription.enabled {
        SubscriptionState::Disabled
    } else if server.store.is_standby() {
        SubscriptionState::Standby
    } else {
        monitor.state(&tables)
    };
    let lag_us = monitor.pending_since_us.map(|since_us| (server.clock)().saturating_sub(since_us).max(0));
    Ok(SubscriptionStatus {
        oid,
        database,
        name: subscription.name.clone(),
        state,
        applied_lsn: progress.origin.map(|origin| origin.lsn),
        lag_us: lag_us.or(monitor.statistics.process.map(|_| 0)),
        worker: monitor.statistics.clone(),
        tables,
    })
}
