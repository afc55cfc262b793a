//! The SQL front ends of [`alluvium_failover::BranchComputes`]. Connections to a branch with a primary instance are relayed to that.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_control::console::advisor::TRIAL_PREFIX;
use alluvium_failover::{Branch, BranchComputes, BranchHost, BranchLimits, Clients, OpenError};
use alluvium_pageserver::config::WallClock;
use alluvium_replication::Launcher;
use alluvium_storage::BranchId;
use alluvium_storage::object::ObjectStore;
use alluvium_transport::secret::Secret;
use alluvium_wire::{Destination, Hosted, OtherBranches};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::admin::observed::{self, Registration};
use crate::admin::sampler;
use crate::frontend::maintenance::MaintenanceTasks;
use crate::frontend::slots::SlotTask;
use crate::frontend::{Columns, Front, FrontArguments};
use crate::process::memory::Extra;

const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Less than this leaves no room for the pages that one transaction touches.
const MIN_MEMORY_BYTES: u64 = 64 << 20;

/// Settings of all branch computes of a process.
#[derive(Clone)]
pub struct BranchSettings {
    pub front: Arc<FrontArguments>,
    pub clients: Clients,
    /// The store for columnar copies of tables.
    pub objects: Option<ObjectStore>,
    pub secret: Secret,
    /// The settings of the process's own compute. Its limits of log silence, backpressure and spilling are used.
    pub compute: ComputeConfig,
    /// The value of `--memory`.
    pub process_memory_bytes: u64,
    /// The parent of each compute's temporary directory.
    pub temporary: PathBuf,
}

impl BranchSettings {
    fn memory_bytes(&self) -> u64 {
        self.front.branch_memory.unwrap_or(self.process_memory_bytes / 16).max(MIN_MEMORY_BYTES)
    }

    fn temporary(&self, branch: BranchId) -> PathBuf {
        self.temporary.join(branch.to_string())
    }
}

struct SqlHost {
    settings: BranchSettings,
    /// Shows the running computes in the console.
    observed: Mutex<HashMap<BranchId, Registration>>,
    maintenance: Mutex<HashMap<BranchId, MaintenanceTasks>>,
    subscriptions: Mutex<HashMap<BranchId, Option<Launcher>>>,
    slots: Mutex<HashMap<BranchId, SlotTask>>,
    /// The memory of the branch on which indexes are verified. With less than `main` has, it would measure other plans.
    trial: Mutex<Option<(BranchId, Extra)>>,
}

impl SqlHost {
    fn memory_bytes(&self, branch: BranchId) -> u64 {
        let trial = self.trial.lock().as_ref().filter(|(id, _)| *id == branch).map(|(_, extra)| extra.bytes());
        self.settings.memory_bytes().max(trial.unwrap_or(0))
    }
}

impl BranchHost for SqlHost {
    type Server = Hosted;

    fn configure(&self, Branch { id, name, .. }: &Branch) -> Result<ComputeConfig, String> {
        let branch = *id;
        if name.starts_with(TRIAL_PREFIX) {
            let mut trial = self.trial.lock();
            trial.take();
            *trial = Some((branch, Extra::take(self.settings.process_memory_bytes)));
        }
        let (own, temporary) = (&self.settings.compute, self.settings.temporary(branch));
        std::fs::create_dir_all(&temporary).map_err(|error| format!("{}: {error}", temporary.display()))?;
        Ok(ComputeConfig {
            spill_directory: Some(temporary),
            spill_bound: own.spill_bound,
            backpressure: own.backpressure,
            silence_limit: own.silence_limit,
            publishes_metrics: false,
            name: own.name.clone(),
            ..ComputeConfig::new(branch, usize::try_from(self.memory_bytes(branch) / 4 * 3).unwrap_or(usize::MAX))
        })
    }

    fn open(&self, compute: &Arc<Compute>, branch: &Branch) -> Result<Hosted, String> {
        let BranchSettings { front, clients, objects, secret, .. } = &self.settings;
        let columns = Columns {
            clients: clients.clone(),
            branch: branch.id,
            branch_name: branch.name.clone(),
            objects: objects.clone(),
            secret: secret.clone(),
            own_address: String::new(),
        };
        let (temporary, hash_bytes) = (self.settings.temporary(branch.id), self.memory_bytes(branch.id) / 4);
        let server = Front::open_server(front, compute.clone(), temporary, hash_bytes, columns, false)?;
        self.subscriptions.lock().insert(branch.id, super::subscriptions::launch(&server)?);
        sampler::start();
        self.observed.lock().insert(branch.id, observed::register(&branch.name, compute, &server, None));
        self.maintenance.lock().insert(branch.id, MaintenanceTasks::start(&server));
        self.slots.lock().insert(branch.id, SlotTask::start(&server));
        Ok(Hosted::new(server))
    }

    fn end_sessions(&self, server: &Hosted) {
        server.close();
    }

    fn release(&self, branch: BranchId, server: Arc<Hosted>) {
        self.subscriptions.lock().remove(&branch);
        self.maintenance.lock().remove(&branch);
        self.slots.lock().remove(&branch);
        drop((server, self.observed.lock().remove(&branch)));
        self.trial.lock().take_if(|(id, _)| *id == branch);
        let temporary = self.settings.temporary(branch);
        if let Err(error) = std::fs::remove_dir_all(&temporary) {
            tracing::warn!(%error, "cannot remove {}", temporary.display());
        }
    }
}

/// The branches that one front end reaches besides its own.
pub struct Branches {
    computes: BranchComputes<SqlHost>,
    max_computes: usize,
    /// The addresses that connections are relayed to.
    remotes: Mutex<HashMap<String, Weak<str>>>,
}

impl Branches {
    /// Begins without any compute.
    pub fn start(settings: BranchSettings) -> Arc<Branches> {
        let (clients, max_computes) = (settings.clients.clone(), settings.front.branch_computes);
        let (host, limits) = (
            SqlHost {
                settings,
                observed: Mutex::default(),
                maintenance: Mutex::default(),
                slots: Mutex::default(),
                trial: Mutex::default(),
                subscriptions: Mutex::default(),
            },
            BranchLimits { max_computes, idle_timeout: IDLE_TIMEOUT },
        );
        let (computes, task) = BranchComputes::new(host, clients, WallClock::default(), limits);
        // UNSUPERVISED: the task belongs to the host of the branches.
        tokio::spawn(task);
        Arc::new(Branches { computes, max_computes, remotes: Mutex::default() })
    }

    /// Ends all sessions and stops all computes.
    pub async fn stop(&self) {
        self.computes.stop().await;
    }

    fn refusal(&self, name: &str, error: OpenError) -> SqlError {
        match error {
            OpenError::NotFound => {
                SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("branch {name:?} does not exist"))
            }
            OpenError::TooMany => {
                let limit = self.max_computes;
                let message = format!("too many branches are in use: this compute node serves {limit} besides its own");
                SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message).with_hint(
                    "Close the connections to another branch, raise --branch-computes, or give the branch an instance.",
                )
            }
            OpenError::Unavailable(reason) => {
                SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("branch {name:?} cannot be opened: {reason}"))
            }
        }
    }

    fn remote(&self, address: String) -> Arc<str> {
        let mut remotes = self.remotes.lock();
        remotes.retain(|_, remote| remote.strong_count() > 0);
        let remote = remotes.get(&address).and_then(Weak::upgrade).unwrap_or_else(|| Arc::from(address.as_str()));
        remotes.insert(address, Arc::downgrade(&remote));
        remote
    }
}

impl OtherBranches for Branches {
    fn instance<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<str>>, SqlError>> {
        Box::pin(async move {
            let address = self.computes.instance_address(name).await.map_err(|error| self.refusal(name, error))?;
            Ok(address.map(|address| self.remote(address)))
        })
    }

    fn host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Hosted>, SqlError>> {
        Box::pin(async move { self.computes.connect(name).await.map_err(|error| self.refusal(name, error)) })
    }

    fn in_use(&self) -> Vec<Destination> {
        let remotes: Vec<_> = self.remotes.lock().values().filter_map(Weak::upgrade).map(Destination::Remote).collect();
        remotes.into_iter().chain(self.computes.in_use().into_iter().map(Destination::Hosted)).collect()
    }
}
