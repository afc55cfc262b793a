//! The SQL server of a compute and its background services, without a port.
//!
//! ```text
//!   Node ──open──► Server ──Services::start──► slots, subscriptions, jobs, automatic ANALYZE, vector indexes
//!    │               ▲
//!    Environment     └── sessions of the wire protocol, or of a simulation
//! ```
//!
//! A [`Node`] connects each [`Server`] to the rest of the cluster: to the history of its branch, to the replication slots in the log
//! service, and to the named stores. The crate `frontend` puts a TCP port before it.
//!
//! # Invariants
//!
//! - The crate has no global state, so one process can run any number of nodes.
//! - The crate opens no socket and reads no wall clock. It takes both from its [`Environment`].
//! - The columnar engine comes from the caller, so the crate builds without DataFusion.

mod assembly;
mod confined;
mod environment;
mod history;
mod launcher;
mod main_catalog;
mod maintenance;
mod services;
mod slots;
mod stores;
mod subscriptions;
pub mod testing;
mod timeline;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::Storage;
use alluvium_cluster::branches::effects::{Fate, OuterEffect, Standing, separate_directory};
use alluvium_compute::Compute;
use alluvium_compute::blocking::blocking;
use alluvium_failover::{Branch, Clients, HostError};
use alluvium_maintenance::AutoAnalyzeSettings;
use alluvium_session::{History, Server};

pub use self::assembly::{ServiceOptions, with_services};
use self::confined::{Confined, ConfinedHistory};
pub use self::environment::Environment;
pub use self::main_catalog::MainCatalog;
pub use self::services::Services;
pub use self::slots::SlotLimits;
pub use self::timeline::JoinedTimeline;

/// 2000-01-01, from which SQL counts time, in microseconds since 1970-01-01.
const POSTGRES_EPOCH_US: i64 = 946_684_800_000_000;

/// The settings that all SQL servers of a node share.
#[derive(Clone)]
pub struct SqlSettings {
    /// The conditions under which tables are analyzed.
    pub auto_analyze: AutoAnalyzeSettings,
    /// The limits of the replication slots of each branch.
    pub slots: SlotLimits,
    /// The absolute path of the directory in which `COPY … TO` may write.
    pub export_directory: Option<PathBuf>,
    /// The default of `log_min_duration_statement`.
    pub log_slow_statements: Option<Duration>,
}

/// The parts of a compute node that outlive its computes and their SQL servers.
pub struct Node {
    /// The clock, the threads and the network of the node.
    pub environment: Arc<dyn Environment>,
    /// The clients of the log service and the page servers.
    pub clients: Clients,
    /// The timeline of the log when the node started.
    pub timeline: JoinedTimeline,
    /// The settings of the node's SQL servers.
    pub settings: SqlSettings,
}

impl Node {
    /// Opens the catalog of `branch` in `compute`. Sorts spill into the directory `temporary`. The call blocks, and must be made within
    /// a tokio runtime.
    ///
    /// The caller may add a columnar engine, an audit log and limits to the server. It then starts the server's [`Services`].
    pub fn open(&self, compute: Arc<Compute>, branch: &Branch, temporary: PathBuf) -> Result<Server, HostError> {
        compute
            .hide_history_before(branch.kind.history_start())
            .map_err(HostError::context("the replica has not caught up"))?;
        let slots = slots::open(self, &*compute, branch.id);
        let server = blocking(|| Server::open(compute, temporary, self.environment.clock()))
            .map_err(HostError::context("cannot open the catalog"))?;
        let history = history::BranchHistory::new(self, branch.id);
        let standing = self.standing(branch);
        let history: Arc<dyn History> = match standing.keeps(OuterEffect::RestorePoints) {
            true => Arc::new(history),
            false => Arc::new(ConfinedHistory(history)),
        };
        let shared = self.settings.export_directory.clone();
        let export_directory = match standing.fate(OuterEffect::ExportFiles) {
            Fate::Kept => shared,
            Fate::Separate => shared.map(|shared| shared.join(separate_directory(branch.id))),
            Fate::OnRequest | Fate::Refused => None,
        };
        let server = server
            .with_history(history)
            .with_stores(Arc::new(stores::ClusterStores::new(self, branch)))
            .with_export_directory(export_directory);
        let network =
            if standing.keeps(OuterEffect::Connections) { self.environment.network() } else { Arc::new(Confined) };
        let options = ServiceOptions {
            slots: Some(slots.map_err(HostError::context("cannot open the replication slots"))?),
            subscription_host: Some(Arc::new(subscriptions::BranchSubscriptions::new(self, branch.id, network))),
            auto_analyze: self.settings.auto_analyze,
        };
        let server = with_services(server, options);
        // A log in PostgreSQL's format has errors by default, as PostgreSQL's log does.
        let server = match alluvium_base::log_format::postgres_line_prefix() {
            Some(prefix) => server
                .with_default("log_line_prefix", prefix.to_owned())
                .with_default("log_min_error_statement", "error".to_owned())
                .with_default("log_error_verbosity", "default".to_owned()),
            None => server,
        };
        let slow_ms = self.settings.log_slow_statements.map(|least| least.as_millis().min(i32::MAX as u128));
        Ok(match slow_ms {
            Some(ms) => server.with_default("log_min_duration_statement", ms.to_string()),
            None => server,
        })
    }

    /// Returns the standing of a branch, which decides the effects that its server has beyond the database.
    pub fn standing(&self, branch: &Branch) -> Standing {
        Standing::of(branch.id, &branch.name, branch.kind, self.timeline.lineage())
    }

    /// Returns a client of the cluster's branches and named stores that uses the node's clock.
    pub fn storage(&self) -> Storage {
        let Clients { log, metadata, pages } = self.clients.clone();
        let clock = self.environment.clock();
        Storage::new(log, metadata, pages, move || since_1970(clock()))
    }
}

/// Converts a time of SQL to microseconds since 1970. An earlier time becomes 0.
fn since_1970(time_us: i64) -> u64 {
    u64::try_from(time_us.saturating_add(POSTGRES_EPOCH_US)).unwrap_or(0)
}
