//! The SQL front ends of [`alluvium_failover::BranchComputes`].

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::Registration;
use alluvium_base::error::{SqlError, SqlState};
use alluvium_cluster::branches::effects::{Fate, OuterEffect, Standing};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_control::console::advisor::TRIAL_PREFIX;
use alluvium_failover::{Branch, BranchComputes, BranchHost, BranchLimits, HostError, OpenError};
use alluvium_node::Services;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::Context;
use alluvium_process::memory::Extra;
use alluvium_storage::BranchId;
use alluvium_wire::{Hosted, Logins, OtherBranches};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::ColumnarLimits;
use crate::allowed_roles::allowed_roles;
use crate::limits::FollowedLimits;
use crate::process::{ComputeProcess, ServerSettings};

const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The minimum memory of a branch's compute. Less leaves no room for the pages that one transaction touches.
const MIN_MEMORY_BYTES: u64 = 64 << 20;

/// Settings of all branch computes of a process.
#[derive(Clone)]
pub struct BranchSettings {
    /// The settings of the process's own compute. Its limits of log silence, backpressure and spilling are used.
    pub compute: ComputeConfig,
    /// The value of `--memory`.
    pub process_memory_bytes: u64,
    /// The parent of each compute's temporary directory.
    pub temporary: PathBuf,
    /// Whether the computes are read replicas. A node runs them only while its own compute is of the same kind.
    pub are_replicas: bool,
}

impl BranchSettings {
    fn temporary(&self, branch: BranchId) -> PathBuf {
        self.temporary.join(branch.to_string())
    }
}

/// The parts of a branch's front end that end with its compute.
struct Running {
    services: Option<Services>,
    _limits: FollowedLimits,
    /// Shows the compute in the console.
    observed: Registration,
}

struct SqlHost {
    process: Arc<ComputeProcess>,
    settings: BranchSettings,
    running: Mutex<HashMap<BranchId, Running>>,
    /// The extra memory of the branch on which indexes are verified. With less memory than `main` has, the verification
    /// would measure different plans.
    trial: Mutex<Option<(BranchId, Extra)>>,
}

impl SqlHost {
    fn memory_bytes(&self, branch: BranchId) -> u64 {
        let trial = self.trial.lock().as_ref().filter(|(id, _)| *id == branch).map(|(_, extra)| extra.bytes());
        let usual = self.process.settings.branch_memory_bytes.unwrap_or(self.settings.process_memory_bytes / 16);
        usual.max(MIN_MEMORY_BYTES).max(trial.unwrap_or(0))
    }
}

impl BranchHost for SqlHost {
    type Server = Hosted;

    fn hosts_replicas(&self) -> bool {
        self.settings.are_replicas
    }

    fn configure(&self, Branch { id, name, .. }: &Branch) -> Result<ComputeConfig, HostError> {
        let branch = *id;
        if name.starts_with(TRIAL_PREFIX) {
            let mut trial = self.trial.lock();
            trial.take();
            *trial = Some((branch, Extra::take(self.settings.process_memory_bytes)));
        }
        let own = &self.settings.compute;
        let temporary = self.settings.temporary(branch);
        std::fs::create_dir_all(&temporary).context(temporary.display()).map_err(HostError::other)?;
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

    fn open(&self, compute: &Arc<Compute>, branch: &Branch) -> Result<Hosted, HostError> {
        // The configured limits are those of the process's own compute. Only a disabled engine is disabled for branches too.
        let memory_bytes = self.process.settings.columnar.memory_bytes.filter(|bytes| *bytes == 0);
        let settings = ServerSettings {
            branch,
            is_hosted: true,
            temporary: self.settings.temporary(branch.id),
            operator_memory_bytes: self.memory_bytes(branch.id) / 4,
            columnar: ColumnarLimits { memory_bytes, disk_bytes: None },
            peer_address: "",
        };
        let server = self.process.open_server(compute, &settings)?;
        let limits = FollowedLimits::start(&self.process.node.clients, branch, compute, &server);
        let connections = limits.connections.clone();
        let standing = self.process.node.standing(branch);
        // Automatic ANALYZE is background work too.
        let has_services = standing.fate(OuterEffect::JobsAndSubscriptions) != Fate::Refused;
        let services = has_services.then(|| Services::start(&self.process.node, &server)).transpose()?;
        let observed = self.process.observatory.register(&branch.name, compute, &server, None);
        self.running.lock().insert(branch.id, Running { services, _limits: limits, observed });
        Ok(Hosted::new(server, logins_of(standing), allowed_roles(&self.process.node, branch), connections))
    }

    fn end_sessions(&self, server: &Hosted) {
        server.close();
    }

    fn release(&self, branch: BranchId, server: Arc<Hosted>) {
        let running = self.running.lock().remove(&branch);
        if let Some(Running { services, observed, .. }) = running {
            drop(services);
            drop(observed);
        }
        drop(server);
        self.trial.lock().take_if(|(id, _)| *id == branch);
        let temporary = self.settings.temporary(branch);
        if let Err(error) = std::fs::remove_dir_all(&temporary) {
            tracing::warn!(%error, "cannot remove {}", temporary.display());
        }
    }
}

fn logins_of(standing: Standing) -> Logins {
    match standing.fate(OuterEffect::Logins) {
        Fate::OnRequest => Logins::OfPort,
        Fate::Refused => Logins::SuperusersOfPort,
        Fate::Kept | Fate::Separate => Logins::Own,
    }
}

/// The branches that one front end reaches besides its own.
pub struct Branches {
    computes: BranchComputes<SqlHost>,
    max_computes: usize,
}

impl Branches {
    /// Starts hosting other branches, initially without any compute.
    pub fn start(process: Arc<ComputeProcess>, settings: BranchSettings) -> Arc<Branches> {
        let clients = process.node.clients.clone();
        let max_computes = process.settings.branch_computes;
        let host = SqlHost { process, settings, running: Mutex::default(), trial: Mutex::default() };
        let limits = BranchLimits { max_computes, idle_timeout: IDLE_TIMEOUT };
        let (computes, task) = BranchComputes::new(host, clients, WallClock::default(), limits);
        // UNSUPERVISED: the task belongs to the host of the branches.
        tokio::spawn(task);
        Arc::new(Branches { computes, max_computes })
    }

    /// Ends all sessions and stops all computes.
    pub async fn stop(&self) {
        self.computes.stop().await;
    }

    /// Ends the sessions of one branch. Its next login gets a new compute.
    pub async fn restart(&self, name: &str) {
        self.computes.restart(name).await;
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
}

impl OtherBranches for Branches {
    fn has_instance<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<bool, SqlError>> {
        Box::pin(async move { self.computes.has_instance(name).await.map_err(|error| self.refusal(name, error)) })
    }

    fn logins<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Logins, SqlError>> {
        Box::pin(async move {
            let kind = self.computes.kind(name).await.map_err(|error| self.refusal(name, error))?;
            Ok(kind.map_or(Logins::OfPort, |kind| logins_of(Standing::beside_main(kind))))
        })
    }

    fn host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Hosted>, SqlError>> {
        Box::pin(async move { self.computes.connect(name).await.map_err(|error| self.refusal(name, error)) })
    }

    fn in_use(&self) -> Vec<Arc<Hosted>> {
        self.computes.in_use()
    }

    fn running(&self) -> Vec<(String, Arc<alluvium_session::Server>)> {
        self.computes.each(|hosted| hosted.server.clone())
    }
}
