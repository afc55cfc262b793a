//! Computes for branches without an instance. They run in the process of the primary of `main`, start at the first login
//! that asks for their branch, and stop when unused. So one address reaches every branch, and a branch needs no node.
//!
//! A branch with a primary instance is served by that: its connections are relayed.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster::{Computes, InstanceStatus, InstanceType, NodeState};
use compute::{Compute, ComputeConfig};
use failover::{Branch, Clients};
use futures::future::{BoxFuture, join_all};
use logstore::secret::Secret;
use metrics::{counter, gauge};
use pageserver::cluster::directory::{Directory, Snapshot};
use pageserver::config::WallClock;
use parking_lot::Mutex;
use sql::error::{SqlError, SqlState};
use storage::object::ObjectStore;
use storage::{BranchId, Epoch};
use tokio::time::{Instant, sleep, timeout};
use wire::{Destination, Hosted, OtherBranches};

use crate::frontend::history::BranchHistory;
use crate::frontend::{Columns, Front, FrontArguments};

/// Interval at which running computes are compared with the directory.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A compute without connections stops after this time, or when another branch needs its place.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Limit for the page servers to serve a branch.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// Limit for the sessions of a compute that stops, and then for its last commits.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// A writer that has been silent for so long is gone. As the default of `--takeover-after`.
const WRITER_GONE_AFTER: Duration = Duration::from_millis(700);
/// Interval of the waits for sessions and for a writer.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Less than this leaves no room for the pages that one transaction touches.
const LEAST_MEMORY_BYTES: u64 = 64 << 20;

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

struct Running {
    name: String,
    compute: Arc<Compute>,
    hosted: Arc<Hosted>,
    /// The last time at which it was seen with a connection.
    used: Instant,
    /// Shows it in the console.
    _observed: crate::admin::observed::Registration,
}

impl Running {
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.hosted) > 1
    }
}

struct Shared {
    settings: BranchSettings,
    computes: Computes,
    running: Mutex<BTreeMap<BranchId, Running>>,
    /// The addresses that connections are relayed to.
    remotes: Mutex<HashMap<String, Weak<str>>>,
    /// Held while a compute starts or stops. True once the front end has stopped.
    is_stopped: tokio::sync::Mutex<bool>,
}

/// The branch computes of one front end.
pub struct BranchComputes(Arc<Shared>);

fn unavailable(name: &str, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("branch {name:?} cannot be opened: {reason}"))
}

impl BranchComputes {
    /// Begins without any compute.
    pub fn start(settings: BranchSettings) -> Arc<BranchComputes> {
        let Clients { log, metadata, .. } = settings.clients.clone();
        let shared = Arc::new(Shared {
            settings,
            computes: Computes::new(log, metadata, WallClock::default()),
            running: Mutex::default(),
            remotes: Mutex::default(),
            is_stopped: tokio::sync::Mutex::new(false),
        });
        shared.publish();
        let weak = Arc::downgrade(&shared);
        tokio::spawn(async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(shared) = weak.upgrade() else { return };
                shared.check().await;
            }
        });
        Arc::new(BranchComputes(shared))
    }

    /// Ends all sessions and stops all computes.
    pub async fn stop(&self) {
        let mut is_stopped = self.0.is_stopped.lock().await;
        *is_stopped = true;
        self.0.stop_where(|_, _| true).await;
    }
}

impl OtherBranches for BranchComputes {
    fn instance<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<str>>, SqlError>> {
        Box::pin(async move {
            let instance = self.0.find(name).await?.and_then(|(_, instance)| instance);
            instance.map(|instance| self.0.remote(name, &instance)).transpose()
        })
    }

    fn host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Hosted>, SqlError>> {
        Box::pin(async move {
            let Some((branch, instance)) = self.0.find(name).await? else {
                return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("branch {name:?} does not exist")));
            };
            if instance.is_some() {
                return Err(unavailable(name, "it has just been given an instance: connect again"));
            }
            if let Some(hosted) = self.0.hosted(branch, name) {
                return Ok(hosted);
            }
            // A task of its own: a client that leaves must not abandon a compute that has started half way.
            let (shared, owned) = (self.0.clone(), name.to_owned());
            tokio::spawn(async move { shared.open(&owned).await }).await.map_err(|error| unavailable(name, error))?
        })
    }

    fn in_use(&self) -> Vec<Destination> {
        let mut used: Vec<_> =
            self.0.remotes.lock().values().filter_map(Weak::upgrade).map(Destination::Remote).collect();
        let running = self.0.running.lock();
        let hosted = running.values().filter(|running| running.is_in_use());
        used.extend(hosted.map(|running| Destination::Hosted(running.hosted.clone())));
        used
    }
}

impl Shared {
    /// The branches, and the primary instances.
    async fn look(&self) -> Result<(Snapshot, Vec<InstanceStatus>), String> {
        let directory = Directory::new(self.settings.clients.metadata.clone()).load().await;
        let directory = directory.map_err(|error| error.to_string())?;
        let (mut instances, _) = self.computes.instances().await.map_err(|error| error.to_string())?;
        instances.retain(|found| found.instance.instance_type == InstanceType::Primary);
        Ok((directory, instances))
    }

    /// The branch of a name, with its primary instance.
    async fn find(&self, name: &str) -> Result<Option<(BranchId, Option<InstanceStatus>)>, SqlError> {
        let (directory, primaries) = self.look().await.map_err(|error| unavailable(name, error))?;
        let branch = directory.branch(name).filter(|record| record.name == name).map(|record| record.branch);
        Ok(branch.map(|branch| (branch, primaries.into_iter().find(|instance| instance.branch == branch))))
    }

    fn remote(&self, name: &str, instance: &InstanceStatus) -> Result<Arc<str>, SqlError> {
        let takes_writes = |state| matches!(state, NodeState::Primary | NodeState::Suspended);
        let Some(primary) = instance.nodes.iter().find(|found| found.is_present && takes_writes(found.node.state))
        else {
            return Err(unavailable(name, format!("its instance {} has no primary now", instance.id)));
        };
        let (address, mut remotes) = (&primary.node.address, self.remotes.lock());
        remotes.retain(|_, remote| remote.strong_count() > 0);
        let remote = remotes.get(address).and_then(Weak::upgrade).unwrap_or_else(|| Arc::from(address.as_str()));
        remotes.insert(address.clone(), Arc::downgrade(&remote));
        Ok(remote)
    }

    fn hosted(&self, branch: BranchId, name: &str) -> Option<Arc<Hosted>> {
        let mut running = self.running.lock();
        let found = running.get_mut(&branch).filter(|found| found.name == name && found.compute.failure().is_none())?;
        found.used = Instant::now();
        Some(found.hosted.clone())
    }

    /// Starts the compute of a branch, unless another connection just has.
    async fn open(&self, name: &str) -> Result<Arc<Hosted>, SqlError> {
        let is_stopped = self.is_stopped.lock().await;
        if *is_stopped {
            return Err(unavailable(name, "this compute is stopping"));
        }
        let branch = Branch::find(name, &self.settings.clients).await.map_err(|error| unavailable(name, error))?;
        if let Some(hosted) = self.hosted(branch.id, name) {
            return Ok(hosted);
        }
        self.stop_where(|id, running| id == branch.id || running.name == name).await;
        self.make_room().await?;
        let running = self.start(&branch).await.map_err(|error| unavailable(name, error))?;
        tracing::info!(branch = name, "a compute for the branch has started");
        counter!("alluvium_branch_computes_started_total").increment(1);
        let hosted = running.hosted.clone();
        self.running.lock().insert(branch.id, running);
        self.publish();
        Ok(hosted)
    }

    /// At the limit, stops the compute that has been unused for longest. 53300 if all are in use.
    async fn make_room(&self) -> Result<(), SqlError> {
        let limit = self.settings.front.branch_computes;
        if self.running.lock().len() < limit {
            return Ok(());
        }
        let oldest = {
            let running = self.running.lock();
            let unused = running.iter().filter(|(_, running)| !running.is_in_use());
            unused.min_by_key(|(_, running)| running.used).map(|(id, _)| *id)
        };
        self.stop_where(|id, running| Some(id) == oldest && !running.is_in_use()).await;
        if self.running.lock().len() < limit {
            return Ok(());
        }
        let message = format!("too many branches are in use: this compute serves {limit} besides its own");
        Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message).with_hint(
            "Close the connections to another branch, raise --branch-computes, or give the branch an instance.",
        ))
    }

    async fn start(&self, branch: &Branch) -> Result<Running, String> {
        let BranchSettings { front, clients, compute: own, .. } = &self.settings;
        let checked = timeout(START_TIMEOUT, compute::check_log(&*branch.log, &*clients.pages, branch.id)).await;
        checked.map_err(|_| "no page server serves it".to_owned())?.map_err(|error| error.to_string())?;
        // With the log in this process, there is no other writer.
        if own.silence_limit.is_some() {
            wait_for_other_writer(branch).await?;
        }
        let memory_bytes =
            front.branch_memory.unwrap_or(self.settings.process_memory_bytes / 16).max(LEAST_MEMORY_BYTES);
        let temporary = self.temporary(branch.id);
        std::fs::create_dir_all(&temporary).map_err(|error| format!("{}: {error}", temporary.display()))?;
        let config = ComputeConfig {
            spill_directory: Some(temporary.clone()),
            spill_bound: own.spill_bound,
            backpressure: own.backpressure,
            silence_limit: own.silence_limit,
            publishes_metrics: false,
            name: own.name.clone(),
            ..ComputeConfig::new(branch.id, usize::try_from(memory_bytes / 4 * 3).unwrap_or(usize::MAX))
        };
        let compute = Compute::start(config, branch.log.clone(), clients.pages.clone()).await;
        let compute = compute.map_err(|error| error.to_string())?;
        let columns = Columns {
            history: Arc::new(BranchHistory::new(clients, branch.id)),
            branch: branch.id,
            objects: self.settings.objects.clone(),
            computes: Computes::new(clients.log.clone(), clients.metadata.clone(), WallClock::default()),
            secret: self.settings.secret.clone(),
            own_address: String::new(),
        };
        let server = match branch.is_renamed().await {
            Ok(false) => Front::open_server(front, compute.clone(), temporary, memory_bytes / 4, columns, false),
            Ok(true) => Err("it has just been restored: connect again".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        match server {
            Ok(server) => {
                let _observed = crate::admin::observed::register(&branch.name, &compute, &server, None);
                let hosted = Arc::new(Hosted::new(server));
                Ok(Running { name: branch.name.clone(), compute, hosted, used: Instant::now(), _observed })
            }
            Err(error) => {
                let _ = timeout(STOP_TIMEOUT, compute.shutdown()).await;
                Err(error)
            }
        }
    }

    fn temporary(&self, branch: BranchId) -> PathBuf {
        self.settings.temporary.join(branch.to_string())
    }

    /// Stops the computes that are unused or have failed, and those whose branch is deleted, renamed or has an instance now.
    async fn check(&self) {
        if self.running.lock().is_empty() {
            return;
        }
        let _changing = self.is_stopped.lock().await;
        // Without the log service only failures and idle time are known.
        let found = timeout(CHECK_INTERVAL, self.look()).await.ok().and_then(Result::ok);
        let is_replaced = |id: BranchId, name: &str| {
            found.as_ref().is_some_and(|(directory, primaries)| {
                directory.branch(name).is_none_or(|record| record.branch != id)
                    || primaries.iter().any(|instance| instance.branch == id)
            })
        };
        self.stop_where(|id, running| {
            if running.is_in_use() {
                running.used = Instant::now();
            }
            running.used.elapsed() >= IDLE_TIMEOUT
                || running.compute.failure().is_some()
                || is_replaced(id, &running.name)
        })
        .await;
    }

    /// The caller holds `is_stopped`.
    async fn stop_where(&self, stops: impl Fn(BranchId, &mut Running) -> bool) {
        let stopped: Vec<_> = self.running.lock().extract_if(.., |id, running| stops(*id, running)).collect();
        self.publish();
        join_all(stopped.into_iter().map(|(id, running)| self.stop_one(id, running))).await;
    }

    async fn stop_one(&self, branch: BranchId, running: Running) {
        running.hosted.close();
        let deadline = Instant::now() + STOP_TIMEOUT;
        while running.is_in_use() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        // Commits that are not durable by then have not been acknowledged.
        let _ = timeout(STOP_TIMEOUT, running.compute.shutdown()).await;
        tracing::info!(branch = running.name, "the compute for the branch has stopped");
        let temporary = self.temporary(branch);
        // The server's end waits for its threads.
        tokio::task::block_in_place(|| {
            drop(running);
            if let Err(error) = std::fs::remove_dir_all(&temporary) {
                tracing::warn!(%error, "{} cannot be removed", temporary.display());
            }
        });
    }

    fn publish(&self) {
        gauge!("alluvium_branch_computes").set(self.running.lock().len() as f64);
    }
}

/// Waits until the branch's last primary has left or is silent. Taking the epoch of a live one, such as a compute that was started
/// with `--branch`, would end it.
async fn wait_for_other_writer(branch: &Branch) -> Result<(), String> {
    let deadline = Instant::now() + 3 * WRITER_GONE_AFTER;
    loop {
        let status = branch.log.status(branch.id).await.map_err(|error| error.to_string())?;
        if status.epoch == Epoch(0) || status.writer_silence.is_some_and(|silence| silence >= WRITER_GONE_AFTER) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err("another compute is its primary; connect to that one".to_owned());
        }
        sleep(POLL_INTERVAL).await;
    }
}
