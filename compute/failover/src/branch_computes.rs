//! Computes for branches without an instance. They run in the process of the primary of `main`, start at the first login
//! that asks for their branch, and stop when unused. So one address reaches every branch, and a branch needs no node.
//!
//! A read replica of `alluvium dev` reaches the other branches in the same way, through computes that are replicas themselves.
//!
//! One task starts and stops all of them, so a client that disconnects cannot abandon a compute half way through its start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::{Computes, InstanceStatus, InstanceType};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::Snapshot;
use alluvium_directory::terms::BranchKind;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::{BranchId, Epoch};
use futures::future::join_all;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::misdated_commits::Guard;
use crate::{Branch, Clients, HostError};

/// Interval at which running computes are compared with the directory.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time that page servers get to start serving a branch.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// The time that a stopping compute waits for its sessions, and then again for its last commits.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The time without a heartbeat after which a writer counts as gone. It equals the default of `--takeover-after`.
const WRITER_GONE_AFTER: Duration = Duration::from_millis(700);
/// Interval of the waits for sessions and for a writer.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The capacity of the queue of logins that wait for a compute to start. Further logins wait to enter the queue.
pub(crate) const MAX_QUEUED_LOGINS: usize = 64;

/// The process that branch computes run in. Errors are messages for the client. All methods may block.
pub trait BranchHost: Send + Sync + 'static {
    /// The front end of one compute. Each session holds a reference for as long as it lasts; the host holds none.
    type Server: Send + Sync + 'static;

    /// Whether the computes are read replicas of their branches. Otherwise they are the primaries.
    fn hosts_replicas(&self) -> bool {
        false
    }

    /// The settings of a compute that is about to start.
    fn configure(&self, branch: &Branch) -> Result<ComputeConfig, HostError>;

    /// Opens the front end of a compute that has started.
    fn open(&self, compute: &Arc<Compute>, branch: &Branch) -> Result<Self::Server, HostError>;

    /// Ends the sessions of a front end, and refuses new ones.
    fn end_sessions(&self, server: &Self::Server);

    /// Frees the resources of a compute that has stopped.
    fn release(&self, branch: BranchId, server: Arc<Self::Server>);
}

/// Limits of the branch computes of one process.
#[derive(Clone, Copy, Debug)]
pub struct BranchLimits {
    /// The maximum number of branch computes that run at once.
    pub max_computes: usize,
    /// A compute without sessions stops after this time, or when another branch needs its place.
    pub idle_timeout: Duration,
}

/// The reason why a login does not reach its branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// There is no branch of that name.
    NotFound,
    /// All computes that this process may run are in use.
    TooMany,
    /// The client may try again later.
    Unavailable(String),
}

fn unavailable(reason: impl ToString) -> OpenError {
    OpenError::Unavailable(reason.to_string())
}

type Opened<H> = Result<Arc<<H as BranchHost>::Server>, OpenError>;
type Login<H> = (String, oneshot::Sender<Opened<H>>);

/// A request to stop the compute of one branch.
struct Restart {
    name: String,
    done: oneshot::Sender<()>,
}

struct Running<S> {
    name: String,
    compute: Arc<Compute>,
    server: Arc<S>,
    /// The last time at which the compute was seen to have a session.
    used: Instant,
    /// The compute's background tasks, which end with it.
    _tasks: JoinSet<()>,
}

impl<S> Running<S> {
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.server) > 1
    }
}

struct Shared<H: BranchHost> {
    host: H,
    clients: Clients,
    computes: Computes,
    limits: BranchLimits,
    running: Mutex<BTreeMap<BranchId, Running<H::Server>>>,
    stop: Notify,
}

/// The branch computes of one front end. Dropping it stops them.
pub struct BranchComputes<H: BranchHost> {
    shared: Arc<Shared<H>>,
    logins: mpsc::Sender<Login<H>>,
    restarts: mpsc::Sender<Restart>,
}

impl<H: BranchHost> BranchComputes<H> {
    /// Creates an empty set of branch computes. The caller must run the returned task, which ends once the computes
    /// have been stopped.
    pub fn new(
        host: H,
        clients: Clients,
        clock: WallClock,
        limits: BranchLimits,
    ) -> (BranchComputes<H>, impl Future<Output = ()> + Send + 'static) {
        let computes = Computes::new(clients.log.clone(), clients.metadata.clone(), clock);
        let shared =
            Arc::new(Shared { host, clients, computes, limits, running: Mutex::default(), stop: Notify::new() });
        let (logins, queue) = mpsc::channel(MAX_QUEUED_LOGINS);
        let (restarts, restart_queue) = mpsc::channel(1);
        (BranchComputes { shared: shared.clone(), logins, restarts }, shared.run(queue, restart_queue))
    }

    /// Whether a branch exists and has a primary instance.
    pub async fn has_instance(&self, name: &str) -> Result<bool, OpenError> {
        Ok(matches!(self.shared.find(name).await?, Some((_, Some(_)))))
    }

    /// The kind of a branch; none if the branch does not exist.
    pub async fn kind(&self, name: &str) -> Result<Option<BranchKind>, OpenError> {
        let directory = self.shared.computes.directory().await.map_err(unavailable)?;
        Ok(directory.branch(name).filter(|record| record.name == name).map(|record| record.kind))
    }

    /// The front end of a branch without an instance. Starts its compute if necessary.
    pub async fn connect(&self, name: &str) -> Opened<H> {
        let (branch, instance) = self.shared.find(name).await?.ok_or(OpenError::NotFound)?;
        if instance.is_some() {
            return Err(unavailable("an instance has just been created for it: connect again"));
        }
        if let Some(server) = self.shared.server(branch, name) {
            return Ok(server);
        }
        let (reply, opened) = oneshot::channel();
        let stopping = || unavailable("this compute node is stopping");
        self.logins.send((name.to_owned(), reply)).await.map_err(|_| stopping())?;
        opened.await.map_err(|_| stopping())?
    }

    /// The front ends that have sessions.
    pub fn in_use(&self) -> Vec<Arc<H::Server>> {
        let running = self.shared.running.lock();
        running.values().filter(|running| running.is_in_use()).map(|running| running.server.clone()).collect()
    }

    /// Returns a part of each front end that runs, with the name of its branch. This does not count as a use.
    pub fn each<T>(&self, part: impl Fn(&H::Server) -> T) -> Vec<(String, T)> {
        self.shared.running.lock().values().map(|running| (running.name.clone(), part(&running.server))).collect()
    }

    /// Ends the sessions of one branch, and stops its compute if it has one. The next login starts a new compute.
    pub async fn restart(&self, name: &str) {
        let (done, stopped) = oneshot::channel();
        // Both steps fail only if the task has ended, and then it has stopped every compute.
        let _ = self.restarts.send(Restart { name: name.to_owned(), done }).await;
        let _ = stopped.await;
    }

    /// Ends all sessions and stops all computes.
    pub async fn stop(&self) {
        self.shared.stop.notify_one();
        self.logins.closed().await;
    }
}

impl<H: BranchHost> Shared<H> {
    async fn run(self: Arc<Self>, mut logins: mpsc::Receiver<Login<H>>, mut restarts: mpsc::Receiver<Restart>) {
        self.publish();
        let mut next_check = Instant::now() + CHECK_INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = self.stop.notified() => break,
                () = sleep_until(next_check) => {
                    self.check().await;
                    next_check = Instant::now() + CHECK_INTERVAL;
                }
                Some(Restart { name, done }) = restarts.recv() => {
                    self.stop_where(|_, running| running.name == name).await;
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                login = logins.recv() => match login {
                    Some((name, reply)) if !reply.is_closed() => drop(reply.send(self.open(&name).await)),
                    Some(_) => {}
                    None => break,
                },
            }
        }
        self.stop_where(|_, _| true).await;
    }

    /// The branches, and the primary instances.
    async fn load(&self) -> Result<(Snapshot, Vec<InstanceStatus>), OpenError> {
        let directory = self.computes.directory().await.map_err(unavailable)?;
        let (mut instances, _) = self.computes.instances().await.map_err(unavailable)?;
        instances.retain(|found| found.instance.instance_type == InstanceType::Primary);
        Ok((directory, instances))
    }

    /// The branch of a name, with its primary instance.
    async fn find(&self, name: &str) -> Result<Option<(BranchId, Option<InstanceStatus>)>, OpenError> {
        let (directory, primaries) = self.load().await?;
        let branch = directory.branch(name).filter(|record| record.name == name).map(|record| record.branch);
        Ok(branch.map(|branch| (branch, primaries.into_iter().find(|instance| instance.branch == branch))))
    }

    fn server(&self, branch: BranchId, name: &str) -> Option<Arc<H::Server>> {
        let mut running = self.running.lock();
        let found = running.get_mut(&branch).filter(|found| found.name == name && found.compute.failure().is_none())?;
        found.used = Instant::now();
        Some(found.server.clone())
    }

    /// Starts the compute of a branch, unless an earlier login has.
    async fn open(&self, name: &str) -> Opened<H> {
        let branch = Branch::find(name, &self.clients).await.map_err(unavailable)?;
        if let Some(server) = self.server(branch.id, name) {
            return Ok(server);
        }
        self.stop_where(|id, running| id == branch.id || running.name == name).await;
        self.make_room().await?;
        let running = self.start(&branch).await?;
        tracing::info!(branch = name, "started serving a database branch");
        counter!("alluvium_branch_computes_started_total").increment(1);
        let server = running.server.clone();
        self.running.lock().insert(branch.id, running);
        self.publish();
        Ok(server)
    }

    /// At the limit, stops the compute that has been unused for longest.
    async fn make_room(&self) -> Result<(), OpenError> {
        let has_room = || self.running.lock().len() < self.limits.max_computes;
        if has_room() {
            return Ok(());
        }
        let oldest = {
            let running = self.running.lock();
            let unused = running.iter().filter(|(_, running)| !running.is_in_use());
            unused.min_by_key(|(_, running)| running.used).map(|(id, _)| *id)
        };
        self.stop_where(|id, running| Some(id) == oldest && !running.is_in_use()).await;
        if has_room() { Ok(()) } else { Err(OpenError::TooMany) }
    }

    async fn start(&self, branch: &Branch) -> Result<Running<H::Server>, OpenError> {
        let pages = &self.clients.pages;
        let checked = timeout(START_TIMEOUT, alluvium_compute::check_log(&*branch.log, &**pages, branch.id)).await;
        checked.map_err(|_| unavailable("no page server serves it"))?.map_err(unavailable)?;
        let config = self.host.configure(branch).map_err(unavailable)?;
        let clock = config.clock.clone();
        let compute = if self.host.hosts_replicas() {
            let follow = Compute::follow(config, branch.log.clone(), pages.clone(), branch.closure_check());
            let following = timeout(START_TIMEOUT, follow).await;
            following.map_err(|_| unavailable("its replica has not caught up"))?.map_err(unavailable)?
        } else {
            // Without a silence limit the log is in this process, and there is no other writer.
            if config.silence_limit.is_some() {
                wait_for_other_writer(branch).await?;
            }
            Compute::start(config, branch.log.clone(), pages.clone()).await.map_err(unavailable)?
        };
        let server = match branch.is_closed().await {
            Ok(false) => self.host.open(&compute, branch).map_err(unavailable),
            Ok(true) => {
                Err(unavailable("it has just been restored, or a switchover has stopped writes: connect again"))
            }
            Err(error) => Err(unavailable(error)),
        };
        match server {
            Ok(server) => {
                let mut tasks = JoinSet::new();
                // A replica dates no commits.
                if !compute.is_replica() {
                    let guard = Guard::new(self.clients.clone(), clock, branch.id, compute.positions().2);
                    tasks.spawn(guard.run(Arc::downgrade(&compute)));
                }
                let name = branch.name.clone();
                Ok(Running { name, compute, server: Arc::new(server), used: Instant::now(), _tasks: tasks })
            }
            Err(error) => {
                let _ = timeout(STOP_TIMEOUT, compute.shutdown()).await;
                Err(error)
            }
        }
    }

    /// Stops the computes that are unused or have failed, and those whose branch is deleted, renamed or has an instance now.
    async fn check(&self) {
        if self.running.lock().is_empty() {
            return;
        }
        // Without the log service only failures and idle time are known.
        let found = timeout(CHECK_INTERVAL, self.load()).await.ok().and_then(Result::ok);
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
            running.used.elapsed() >= self.limits.idle_timeout
                || running.compute.failure().is_some()
                || is_replaced(id, &running.name)
        })
        .await;
    }

    async fn stop_where(&self, stops: impl Fn(BranchId, &mut Running<H::Server>) -> bool) {
        let stopped: Vec<_> = self.running.lock().extract_if(.., |id, running| stops(*id, running)).collect();
        self.publish();
        join_all(stopped.into_iter().map(|(id, running)| self.stop_one(id, running))).await;
    }

    async fn stop_one(&self, branch: BranchId, running: Running<H::Server>) {
        self.host.end_sessions(&running.server);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while running.is_in_use() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        let Running { name, compute, server, .. } = running;
        // Commits that are not durable by then have not been acknowledged.
        let _ = timeout(STOP_TIMEOUT, compute.shutdown()).await;
        tracing::info!(branch = name, "stopped serving a database branch");
        // Dropping either may join threads.
        alluvium_compute::blocking::blocking(|| {
            drop(compute);
            self.host.release(branch, server);
        });
    }

    fn publish(&self) {
        // The gauge belongs to the primary, which runs in the same process as the replicas.
        if !self.host.hosts_replicas() {
            gauge!("alluvium_branch_computes").set(self.running.lock().len() as f64);
        }
    }
}

/// Waits until the branch's last primary has left or is silent. Taking the epoch of a live one, such as a compute that was started
/// with `--branch`, would end it.
async fn wait_for_other_writer(branch: &Branch) -> Result<(), OpenError> {
    let deadline = Instant::now() + 3 * WRITER_GONE_AFTER;
    loop {
        let status = branch.log.status(branch.id).await.map_err(unavailable)?;
        if status.epoch == Epoch(0) || status.writer_silence.is_some_and(|silence| silence >= WRITER_GONE_AFTER) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(unavailable("another compute is its primary; connect to that one"));
        }
        sleep(POLL_INTERVAL).await;
    }
}
