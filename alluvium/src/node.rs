//! A compute that does what it is for at the moment: nothing, read, or write. Its process stays the same.
//!
//! ```text
//!              role                      primary gone
//!   idle ──────────────► read replica ──────────────────► primary
//!     ▲                      │    ▲ drained, or replaced     │
//!     └──────────────────────┘    └───────────┬──────────────┘
//!            no role any more                 │ idle for `suspend_after`
//!                                         suspended ──► primary, at the next connection
//! ```

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::agent::{Agent, Role};
use cluster::{Computes, InstanceType, Node, NodeState, OrderKind};
use compute::{Compute, ComputeConfig, StartError};
use control::status::Assignment;
use logstore::client::{LogClient, MetadataClient};
use logstore::secret::Secret;
use pageserver::client::PageClient;
use parking_lot::Mutex;
use storage::BranchId;
use storage::object::ObjectStore;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use wire::{Authentication, WireConfig};

use crate::front::{Columns, Front, FrontArguments};
use crate::history_lease;
use crate::remote::find_branch;
use crate::shell;
use crate::standby::{wait_for_catalog, wait_for_first_primary, wait_for_vacancy};
use crate::status::Served;

/// A compute that has failed waits for so long, so that one that fails again and again costs little.
const BEGIN_ANEW_AFTER: Duration = Duration::from_secs(1);

/// How long a read replica that leaves its pool goes on before it ends sessions: some health checks of load balancers.
const NOTICE: Duration = Duration::from_millis(500);

/// How long a primary that was told to leave writing to others stands back. If nobody comes, it writes again.
const STANDS_BACK: Duration = Duration::from_secs(3);

/// Changes of instances reach their nodes by then.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// What a compute is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Writes, whoever wrote before.
    Primary,
    /// Reads, and writes once there is no primary.
    Standby,
    /// Reads.
    Replica,
}

/// A role, and the last thing that the node was told to do in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duty {
    pub kind: Kind,
    /// The branch to serve, by name or number.
    pub branch: String,
    pub order: Option<cluster::Order>,
    /// The instance that it belongs to; empty: none.
    instance: String,
    /// The instance is suspended: its compute is stopped.
    is_suspended: bool,
    /// Time without client sessions after which the instance is suspended; none: never.
    suspend_after: Option<Duration>,
}

impl Duty {
    /// One that never changes.
    pub fn new(kind: Kind, branch: String) -> Duty {
        Duty { kind, branch, order: None, instance: String::new(), is_suspended: false, suspend_after: None }
    }

    /// What a place of an instance means.
    fn of(role: Role) -> Duty {
        let kind = match role.instance_type {
            InstanceType::Primary => Kind::Standby,
            InstanceType::ReadPool => Kind::Replica,
        };
        let Role { instance, branch, is_suspended, suspend_after, order, .. } = role;
        Duty { kind, branch, order, instance, is_suspended, suspend_after }
    }

    /// The duties that come from the places that a node takes.
    pub fn of_places(mut roles: watch::Receiver<Option<Role>>) -> watch::Receiver<Option<Duty>> {
        let duties = watch::Sender::new(None);
        let receiver = duties.subscribe();
        tokio::spawn(async move {
            while roles.changed().await.is_ok() {
                duties.send_replace(roles.borrow_and_update().clone().map(Duty::of));
            }
        });
        receiver
    }

    /// Whether both are the same role in the same instance and branch.
    fn has_role_of(&self, other: &Duty) -> bool {
        (self.kind, &self.branch, &self.instance) == (other.kind, &other.branch, &other.instance)
    }

    /// Whether whoever does `known` need not do anything else for this.
    fn changes_nothing(&self, known: &Duty) -> bool {
        let operation = |duty: &Duty| duty.order.as_ref().map(|order| order.operation.clone());
        self.has_role_of(known)
            && (known.is_suspended || !self.is_suspended)
            && (self.order.is_none() || operation(self) == operation(known))
    }
}

/// Where Postgres clients reach the node.
pub struct Place {
    pub address: SocketAddr,
    /// Others of this process listen at the address, too.
    pub is_shared: bool,
    /// Bound already, for the first time that it serves.
    pub listener: Mutex<Option<TcpListener>>,
}

impl Place {
    fn listen(&self) -> Result<TcpListener, String> {
        match self.listener.lock().take() {
            Some(listener) => Ok(listener),
            None => shell::listen_at(self.address, self.is_shared),
        }
    }
}

/// What a node needs whatever its role is.
pub struct Station {
    pub front: Arc<FrontArguments>,
    pub place: Place,
    pub authentication: Authentication,
    pub log: Arc<dyn LogClient>,
    pub metadata: Arc<dyn MetadataClient>,
    pub pages: Arc<dyn PageClient>,
    /// Where copies of tables by column are kept.
    pub objects: Option<ObjectStore>,
    /// What the cluster's processes show each other.
    pub secret: Secret,
    /// Everything but the branch.
    pub config: ComputeConfig,
    /// Where sorts spill to.
    pub temporary: PathBuf,
    /// Memory of the hash tables of all statements together.
    pub hash_memory_bytes: u64,
    /// For how long a standby lets the primary be silent.
    pub takeover_after: Duration,
    /// For how long transactions in progress may go on when a primary leaves.
    pub drain_timeout: Duration,
    /// Its role is given to it: it outlives every failure, and takes the next one.
    pub is_of_pool: bool,
    /// The process is nothing but this node.
    pub is_alone: bool,
    /// Until then, others are to become the primary.
    pub yields_until: Mutex<Instant>,
    /// What others are told about this node.
    pub node: watch::Sender<Node>,
    /// What the admin port tells.
    pub served: watch::Sender<Served>,
}

/// Why serving ended.
enum Ended {
    /// The process is to end.
    Stopped,
    /// There is another role, or the same begins anew.
    Again,
}

/// What a node that serves hears.
enum Event {
    Stop,
    Duty(Option<Duty>),
    Unused,
    Failure(String),
    Vacancy,
}

impl Station {
    /// Does one duty after another until `stop` says why not to go on, or the node cannot.
    pub async fn run(
        &self,
        mut duties: watch::Receiver<Option<Duty>>,
        mut stop: watch::Receiver<Option<&'static str>>,
    ) -> Result<(), String> {
        let mut previous: Option<Duty> = None;
        loop {
            let duty = duties.borrow_and_update().clone();
            let Some(duty) = duty else {
                self.tell(NodeState::Idle, None);
                // Clients are refused instead of kept waiting.
                drop(self.place.listener.lock().take());
                tokio::select! {
                    biased;
                    _ = stop.wait_for(Option::is_some) => return Ok(()),
                    changed = duties.changed() => changed.map_err(|_| "nobody gives this node a role any more")?,
                }
                continue;
            };
            if previous.replace(duty.clone()).is_some_and(|previous| !previous.has_role_of(&duty)) {
                // Connections in the listener's queue were meant for the previous instance.
                drop(self.place.listener.lock().take());
            }
            if duty.is_suspended {
                match self.wait_for_client(&duty, &mut duties, &mut stop).await? {
                    Waited::Client => {}
                    Waited::Duty => continue,
                    Waited::Stop => return Ok(()),
                }
            }
            match self.serve(&duty, &mut duties, &mut stop).await {
                Ok(Ended::Stopped) => return Ok(()),
                Ok(Ended::Again) => {}
                Err(error) if self.is_of_pool => {
                    tracing::warn!(error, "this node begins anew");
                    tokio::select! {
                        biased;
                        _ = stop.wait_for(Option::is_some) => return Ok(()),
                        () = tokio::time::sleep(BEGIN_ANEW_AFTER) => {}
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn tell(&self, state: NodeState, duty: Option<&Duty>) {
        self.node.send_if_modified(|node| {
            // An order that comes with a role is an old one, or the reason why the role begins anew.
            let obeyed = duty.and_then(|duty| duty.order.as_ref()).map(|order| order.operation.clone());
            let before = (node.state, node.obeyed.clone());
            (node.state, node.obeyed) = (state, obeyed.or(before.1.clone()));
            (node.state, &node.obeyed) != (before.0, &before.1)
        });
    }

    fn tell_role(&self, compute: &Compute, duty: &Duty) {
        let state = match duty.kind {
            _ if !compute.is_replica() => NodeState::Primary,
            Kind::Replica => NodeState::Replica,
            _ => NodeState::Standby,
        };
        self.tell(state, Some(duty));
    }

    async fn start(
        &self,
        duty: &Duty,
        (branch, log): (BranchId, &Arc<dyn LogClient>),
        config: ComputeConfig,
    ) -> Result<Arc<Compute>, StartError> {
        compute::check_log(&**log, &*self.pages, branch).await?;
        // Without a first primary there is nothing to follow: one of the standbys becomes it.
        let follows = match duty.kind {
            Kind::Primary => false,
            // A client waits to write.
            _ if duty.is_suspended => {
                self.vacancy(branch, log).await;
                false
            }
            Kind::Replica => true,
            Kind::Standby => tokio::select! {
                biased;
                () = wait_for_first_primary(&**log, branch) => true,
                () = self.vacancy(branch, log) => false,
            },
        };
        if !follows {
            return Compute::start(config, log.clone(), self.pages.clone()).await;
        }
        let replica = Compute::follow(config, log.clone(), self.pages.clone()).await?;
        wait_for_catalog(&replica).await.map(|()| replica)
    }

    async fn vacancy(&self, branch: BranchId, log: &Arc<dyn LogClient>) {
        let until = *self.yields_until.lock();
        sleep_until(until).await;
        wait_for_vacancy(&**log, &*self.metadata, branch, self.takeover_after, &self.config.name).await;
    }

    fn open(&self, listener: TcpListener, compute: &Arc<Compute>, branch: BranchId) -> Result<Front, String> {
        let (store, temporary) = (compute.clone(), self.temporary.clone());
        let name = self.served.borrow().assignment.branch.clone();
        let wire = WireConfig { authentication: self.authentication, branch: name, ..WireConfig::default() };
        let columns = Columns {
            branch,
            objects: self.objects.clone(),
            computes: Computes::new(self.log.clone(), self.metadata.clone(), shell::clock_since_1970),
            secret: self.secret.clone(),
            own_address: self.node.borrow().peer_address.clone(),
        };
        Front::start(&self.front, listener, store, temporary, self.hash_memory_bytes, wire, columns)
    }

    fn hold_history(&self, compute: &Arc<Compute>, branch: BranchId, log: &Arc<dyn LogClient>) -> JoinSet<()> {
        let (directory, name) = ((log.clone(), self.metadata.clone()), self.config.name.clone());
        let mut leases = JoinSet::new();
        leases.spawn(history_lease::hold(compute.clone(), branch, directory, self.pages.clone(), name));
        leases
    }

    /// Looks up the branch of a duty.
    async fn resolve(&self, duty: &Duty) -> Result<Served, String> {
        let (branch, name, log) = find_branch(&duty.branch, self.log.clone(), self.metadata.clone()).await?;
        let assignment = Assignment { branch: name, instance: duty.instance.clone() };
        Ok(Served { assignment, ..Served::new(branch, log) })
    }

    async fn serve(
        &self,
        duty: &Duty,
        duties: &mut watch::Receiver<Option<Duty>>,
        stop: &mut watch::Receiver<Option<&'static str>>,
    ) -> Result<Ended, String> {
        self.tell(NodeState::Starting, Some(duty));
        let served = self.resolve(duty).await?;
        let (branch, log) = (served.branch, served.log.clone());
        let config = ComputeConfig { branch, ..self.config.clone() };
        self.served.send_replace(served);
        let started = tokio::select! {
            started = self.start(duty, (branch, &log), config.clone()) => started,
            _ = stop.wait_for(Option::is_some) => return Ok(Ended::Stopped),
            _ = next_duty(duty, duties) => return Ok(Ended::Again),
        };
        let mut compute = started.map_err(|error| format!("cannot start the compute: {error}"))?;
        let mut front = self.open(self.place.listen()?, &compute, branch)?;
        let mut duty = duty.clone();
        let now = duties.clone();
        loop {
            let _leases = self.is_alone.then(|| self.hold_history(&compute, branch, &log));
            self.served.send_modify(|served| {
                (served.compute, served.server) = (Some(compute.clone()), Some(front.server().clone()));
            });
            self.tell_role(&compute, &duty);
            if duty.is_suspended {
                self.end_suspension(&duty, duties).await;
                duty.is_suspended = false;
            }
            let event = tokio::select! {
                biased;
                _ = stop.wait_for(Option::is_some) => Event::Stop,
                next = next_duty(&duty, duties) => Event::Duty(next),
                failure = compute.failed() => Event::Failure(failure.message().to_owned()),
                () = self.vacancy(branch, &log), if duty.kind == Kind::Standby && compute.is_replica() => Event::Vacancy,
                () = front.unused(|| now.borrow().as_ref()?.suspend_after), if !compute.is_replica() => Event::Unused,
            };
            if let Event::Unused = event {
                if let Err(error) = Agent::set_suspended(&*self.metadata, &duty.instance, true).await {
                    tracing::warn!(%error, "an unused instance cannot be suspended");
                }
                continue;
            }
            if let Event::Duty(Some(next)) = &event
                && next.is_suspended
                && front.has_clients()
            {
                // Somebody has connected meanwhile.
                self.end_suspension(&duty, duties).await;
                continue;
            }
            if let Event::Vacancy = event {
                tracing::warn!("the primary is silent or has left: taking over");
                front.stop(Duration::ZERO).await?;
                let promoted = compute.promote(config.clone(), log.clone(), self.pages.clone()).await;
                compute = promoted.map_err(|error| format!("this compute cannot take over: {error}"))?;
                front = self.open(self.place.listen()?, &compute, branch)?;
                tracing::info!("this compute is the primary now");
                continue;
            }
            let is_primary = !compute.is_replica();
            let patience = match &event {
                // Without others of its pool, waiting would help nobody.
                Event::Stop if is_primary || self.is_of_pool => self.drain_timeout,
                Event::Duty(next) => match next.as_ref().and_then(|next| next.order.as_ref()).map(|order| order.kind) {
                    Some(OrderKind::Crash) if self.is_alone => crash(),
                    Some(OrderKind::Restart | OrderKind::Yield | OrderKind::Crash) => Duration::ZERO,
                    Some(OrderKind::Drain) | None => self.drain_timeout,
                },
                _ => Duration::ZERO,
            };
            if let Event::Duty(Some(Duty { order: Some(order), .. })) = &event
                && matches!(order.kind, OrderKind::Drain | OrderKind::Yield)
            {
                *self.yields_until.lock() = Instant::now() + STANDS_BACK;
            }
            self.tell(NodeState::Draining, None);
            self.served.send_modify(|served| served.is_draining = true);
            if !is_primary && !patience.is_zero() {
                // Others answer the same questions: once load balancers know, most sessions end by themselves.
                tokio::time::sleep(NOTICE).await;
            }
            front.stop(patience).await?;
            self.served.send_modify(|served| {
                (served.compute, served.server, served.is_draining) = (None, None, false);
            });
            let flushed = compute.shutdown().await;
            return match event {
                // Sessions would read what another compute has long changed. A replica has nothing to lose but its cache.
                Event::Failure(reason) if is_primary => Err(reason),
                Event::Failure(reason) => {
                    tracing::warn!(reason, "this replica begins anew");
                    tokio::time::sleep(BEGIN_ANEW_AFTER).await;
                    Ok(Ended::Again)
                }
                Event::Stop if is_primary => match flushed {
                    Ok(()) => Ok(Ended::Stopped),
                    Err(error) => Err(format!("the last commits may not be durable: {error}")),
                },
                Event::Stop => Ok(Ended::Stopped),
                _ => Ok(Ended::Again),
            };
        }
    }
}

/// What ends a suspension.
enum Waited {
    Client,
    Duty,
    Stop,
}

impl Station {
    /// Keeps the port of a suspended instance open until somebody connects. The connection stays in the listener's queue, for the
    /// front end that serves next.
    async fn wait_for_client(
        &self,
        duty: &Duty,
        duties: &mut watch::Receiver<Option<Duty>>,
        stop: &mut watch::Receiver<Option<&'static str>>,
    ) -> Result<Waited, String> {
        let served = match self.resolve(duty).await {
            Ok(served) => served,
            Err(error) => {
                tracing::warn!(error, "the branch of a suspended instance cannot be looked up");
                let stopped = timeout(BEGIN_ANEW_AFTER, stop.wait_for(Option::is_some)).await.is_ok();
                return Ok(if stopped { Waited::Stop } else { Waited::Duty });
            }
        };
        let cannot = |error: std::io::Error| format!("cannot wait for a client: {error}");
        let listener = self.place.listen()?.into_std().map_err(cannot)?;
        // SAFETY: a listener's descriptor stays the same, and is open, for as long as the listener lives, which is owned here.
        let listener = unsafe { AsyncFd::register_with_interest(listener, Interest::READABLE) };
        let listener = listener.map_err(|error| cannot(error.into()))?;
        self.served.send_replace(Served { is_suspended: true, ..served });
        self.tell(NodeState::Suspended, Some(duty));
        let goes_on = |next: &Duty| next.is_suspended && next.has_role_of(duty);
        let waited = tokio::select! {
            biased;
            _ = stop.wait_for(Option::is_some) => Waited::Stop,
            _ = duties.wait_for(|next| !next.as_ref().is_some_and(goes_on)) => Waited::Duty,
            ready = listener.readable() => {
                ready.map_err(cannot)?.retain_ready();
                Waited::Client
            }
        };
        let listener = TcpListener::from_std(listener.into_inner()).map_err(cannot)?;
        *self.place.listener.lock() = Some(listener);
        self.served.send_modify(|served| served.is_suspended = false);
        Ok(waited)
    }

    /// Lets the instance have all its nodes again. Returns when this node has heard of it, too.
    async fn end_suspension(&self, duty: &Duty, duties: &mut watch::Receiver<Option<Duty>>) {
        if let Err(error) = Agent::set_suspended(&*self.metadata, &duty.instance, false).await {
            tracing::warn!(%error, "an instance that runs again counts as suspended");
        }
        let is_awake = |next: &Option<Duty>| next.as_ref().is_none_or(|next| !next.is_suspended);
        let _ = timeout(HEARD_WITHIN, duties.wait_for(is_awake)).await;
    }
}

/// Waits for a duty that is another than this one.
async fn next_duty(known: &Duty, duties: &mut watch::Receiver<Option<Duty>>) -> Option<Duty> {
    let differs = |next: &Option<Duty>| next.as_ref().is_none_or(|next| !next.changes_nothing(known));
    let next = duties.wait_for(differs).await.map(|next| next.clone());
    match next {
        Ok(next) => next,
        // It stays what it is.
        Err(_) => std::future::pending().await,
    }
}

/// Ends the process as the death of its machine does: only the server log is flushed, and no other process is told.
fn crash() -> ! {
    tracing::warn!("this process was told to end without any care");
    crate::server_log::flush();
    // SAFETY: sends this process a signal that it cannot handle.
    unsafe { libc::kill(libc::getpid(), libc::SIGKILL) };
    std::process::abort()
}
