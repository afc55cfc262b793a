//! Role state machine: idle, replica or primary.
//!
//! ```text
//!              slot                      elected
//!   idle ──────────────► read replica ──────────────────► primary
//!     ▲                      │    ▲ drained, or fenced       │
//!     └──────────────────────┘    └───────────┬──────────────┘
//!            slot released                    │ no session for `suspend_after`
//!                                         suspended ──► primary, at the next connection
//! ```
//!
//! A front end is stopped before its compute is promoted or shut down. Every other change of role shuts the compute down and
//! starts a new one: only a promotion keeps the cache. So does a restore in place, which gives the role's name to another branch.

mod handover;
mod suspension;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_cluster::write_stop::WriteStop;
use alluvium_cluster::{NodeState, OrderKind, Role, RoleKind};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::Directory;
use alluvium_logstore_api::liveness::Primary;
use alluvium_storage::Epoch;
use futures::future::{BoxFuture, Shared};
use handover::hand_over_during;
use suspension::wait_until_unused;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::branch::Branch;
use crate::election::{Cause, Election, POLL_INTERVAL, outlast_predecessors, wait_for_first_primary};
use crate::misdated_commits::Guard;
use crate::{ComputeNode, FrontEnd, Host, NodeError, RoleSource, Served, history_lease, warm_up};

/// Pause before a failed role starts again, so that one that keeps failing costs little.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The time for which a read replica that leaves its pool keeps serving before it ends its sessions. It covers several
/// health checks of load balancers.
const DRAIN_NOTICE: Duration = Duration::from_millis(500);
/// How long a primary that was ordered to hand over stays out of the election. If no standby takes over, it writes again.
const ELECTION_HOLDOFF: Duration = Duration::from_secs(3);
/// How long a failed compute waits to learn whether a restore in place was the cause.
const RENAME_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Resolves once the node is to stop.
type Stop = Shared<BoxFuture<'static, ()>>;

/// The state machine of one node.
pub(crate) struct RoleMachine<'a, H: Host> {
    node: &'a ComputeNode<H>,
    /// The role to serve; none: idle.
    roles: watch::Receiver<Option<Role>>,
    stop: Stop,
    /// The node stands for no election before this time, unless the epoch that it has handed over has got a successor.
    holdoff: Option<(Instant, Epoch)>,
    /// The database's identity before the node's first compute opened. Read only where there may be cache nodes.
    database: OnceLock<String>,
}

/// The action that the node's state machine takes after leaving a state.
enum Next {
    /// The node stops.
    Stop,
    /// The node looks at its role again, which may be the same.
    Role,
}

/// The reason why a compute stops serving.
enum Reason {
    Stop,
    Role(Option<Role>),
    Failure(String),
    /// A restore in place has changed the name of its branch, or a switchover has stopped writes.
    Closed,
}

/// An event while a compute serves.
enum Event {
    Leave(Reason),
    Unused,
    Elected(Cause),
}

/// A compute with its front end.
struct Serving<F> {
    compute: Arc<Compute>,
    front_end: F,
    /// The tasks that hold history leases, keep the caches warm and attach a primary to the log; they end when dropped.
    _tasks: JoinSet<()>,
    /// The one of these tasks that attaches a primary to the log.
    attachment: Option<AbortHandle>,
}

impl<'a, H: Host> RoleMachine<'a, H> {
    pub(crate) fn new(node: &'a ComputeNode<H>, roles: watch::Receiver<Option<Role>>, stop: Stop) -> Self {
        RoleMachine { node, roles, stop, holdoff: None, database: OnceLock::new() }
    }

    /// Serves one role after another until the node stops, or until a fixed role fails.
    pub(crate) async fn run(mut self) -> Result<(), NodeError> {
        let mut previous: Option<Role> = None;
        loop {
            let role = self.roles.borrow_and_update().clone();
            let outcome = match role {
                None => Ok(self.idle().await?),
                Some(role) => {
                    if previous.replace(role.clone()).is_some_and(|previous| !previous.is_same_slot(&role)) {
                        // Connections in the port's queue were meant for the previous instance.
                        self.node.host.close_port();
                    }
                    if role.is_suspended { self.suspended(role).await } else { self.serve(role).await }
                }
            };
            let next = match outcome {
                Err(error) if self.is_of_pool() => {
                    tracing::warn!(%error, "restarting this read replica after an error");
                    self.pause().await
                }
                outcome => outcome?,
            };
            if let Next::Stop = next {
                return Ok(());
            }
        }
    }

    fn is_of_pool(&self) -> bool {
        matches!(self.node.config.roles, RoleSource::Pool { .. })
    }

    async fn idle(&mut self) -> Result<Next, NodeError> {
        self.report(NodeState::Idle, None);
        self.node.host.close_port();
        tokio::select! {
            biased;
            () = self.stop.clone() => Ok(Next::Stop),
            changed = self.roles.changed() => changed.map(|()| Next::Role).map_err(|_| NodeError::AgentEnded),
        }
    }

    /// Waits after a failure.
    async fn pause(&self) -> Next {
        if timeout(RESTART_DELAY, self.stop.clone()).await.is_ok() { Next::Stop } else { Next::Role }
    }

    /// Publishes the node's state, and marks any order in `role` as obeyed. Such an order is either old, or is the
    /// reason why the role restarts.
    fn report(&self, state: NodeState, role: Option<&Role>) {
        let obeyed = role.and_then(|role| role.order.as_ref()).map(|order| order.operation.clone());
        self.node.record.send_if_modified(|record| {
            let obeyed = obeyed.or_else(|| record.obeyed.clone());
            let is_modified = (record.state, &record.obeyed) != (state, &obeyed);
            record.state = state;
            record.obeyed = obeyed;
            is_modified
        });
    }

    /// Looks up the branch of a role, and publishes it without a compute.
    async fn resolve(&self, role: &Role) -> Result<Branch, NodeError> {
        let branch = Branch::find(&role.branch, &self.node.clients).await?;
        let branch_name = branch.name.clone();
        let instance = role.instance.clone();
        let resolved = Served { branch_name, instance, ..Served::new(branch.id, branch.log.clone()) };
        self.node.served.send_modify(|served| *served = Served { is_suspended: served.is_suspended, ..resolved });
        Ok(branch)
    }

    /// Starts a compute and serves clients until there is a reason to stop.
    async fn serve(&mut self, mut role: Role) -> Result<Next, NodeError> {
        self.report(NodeState::Starting, Some(&role));
        let branch = self.resolve(&role).await?;
        let compute = tokio::select! {
            biased;
            started = self.start(&role, &branch) => started?,
            () = self.stop.clone() => return Ok(Next::Stop),
            _ = self.next_role(&role) => return Ok(Next::Role),
            () = branch.renamed() => return Ok(Next::Role),
        };
        let Some(compute) = self.admit(compute, &branch).await? else { return Ok(Next::Role) };
        let mut serving = self.open(compute, &role, &branch)?;
        if role.is_suspended {
            self.resume(&role).await;
            role.is_suspended = false;
        }
        loop {
            match self.next_event(&serving, &role, &branch).await {
                Event::Unused => self.set_suspended(&role, true).await,
                Event::Elected(cause) => match self.promote(serving, cause, &role, &branch).await? {
                    Some(primary) => serving = primary,
                    None => return Ok(Next::Role),
                },
                // A restore or a switchover fences the primary, which may notice that first.
                Event::Leave(Reason::Failure(message)) => {
                    let is_closed = timeout(RENAME_CHECK_TIMEOUT, branch.is_closed()).await;
                    let reason = if let Ok(Ok(true)) = is_closed { Reason::Closed } else { Reason::Failure(message) };
                    return self.leave(serving, reason, &branch).await;
                }
                // A client has connected since the instance was found unused.
                Event::Leave(Reason::Role(Some(next)))
                    if next.is_suspended && serving.front_end.sessions().any_open =>
                {
                    self.resume(&role).await;
                }
                Event::Leave(reason) => return self.leave(serving, reason, &branch).await,
            }
        }
    }

    fn compute_config(&self, role: &Role, branch: &Branch) -> ComputeConfig {
        let mut config = ComputeConfig { branch: branch.id, ..self.node.config.compute.clone() };
        config.tiers.is_standby = role.kind == RoleKind::Standby;
        config
    }

    /// Starts the compute of a role.
    async fn start(&self, role: &Role, branch: &Branch) -> Result<Arc<Compute>, NodeError> {
        let config = self.compute_config(role, branch);
        let log = branch.log.clone();
        let pages = self.node.clients.pages.clone();
        alluvium_compute::check_log(&*log, &*pages, branch.id).await?;
        if config.tiers.cache_nodes.is_some() && self.database.get().is_none() {
            let directory = Directory::new(self.node.clients.metadata.clone()).load().await;
            let directory =
                directory.map_err(|error| NodeError::Branch(format!("the database cannot be identified: {error}")))?;
            if let Some(database) = directory.store {
                self.database.get_or_init(|| database);
            }
        }
        let follows = match role.kind {
            RoleKind::Primary => {
                WriteStop::absent(&*self.node.clients.metadata).await;
                false
            }
            // A client waits to write. Another node may have had a client too, and have become the primary first.
            _ if role.is_suspended => tokio::select! {
                biased;
                _ = self.elected(branch) => false,
                () = self.resumed() => true,
            },
            RoleKind::Replica => true,
            // An empty log cannot be followed: one of the standbys becomes the first primary.
            RoleKind::Standby => tokio::select! {
                biased;
                () = wait_for_first_primary(&*log, branch.id) => true,
                _ = self.elected(branch) => false,
            },
        };
        if !follows {
            return Ok(Compute::start(config, log, pages).await?);
        }
        let replica = Compute::follow(config.clone(), log.clone(), pages.clone(), branch.closure_check()).await?;
        tokio::select! {
            biased;
            initialized = self.initialized(&replica) => initialized.map(|()| replica.clone()),
            // The first primary has failed before it initialized the branch.
            _ = self.elected(branch), if role.kind == RoleKind::Standby => {
                replica.promote(config, log, pages).await.map_err(NodeError::Promotion)
            }
        }
    }

    /// Waits until the first primary has initialized the branch: a replica cannot answer before.
    async fn initialized(&self, replica: &Compute) -> Result<(), NodeError> {
        while !self.node.host.is_initialized(replica).map_err(NodeError::Host)? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Resolves when the branch has no primary and this node is to become it.
    async fn elected(&self, branch: &Branch) -> Cause {
        if let Some((until, own)) = self.holdoff.filter(|(until, _)| *until > Instant::now()) {
            // The successor may hand over or fail at once, and then this node is needed.
            let has_successor = async {
                while !branch.log.status(branch.id).await.is_ok_and(|status| status.epoch > own) {
                    sleep(POLL_INTERVAL).await;
                }
            };
            let _ = timeout_at(until, has_successor).await;
        }
        let metadata = &*self.node.clients.metadata;
        let config = &self.node.config;
        loop {
            WriteStop::absent(metadata).await;
            let election = Election::new(metadata, branch.id, &config.compute.name);
            tokio::select! {
                biased;
                () = WriteStop::begun(metadata) => {}
                cause = election.win(&*branch.log, &self.node.host, config.takeover_after) => return cause,
            }
        }
    }

    /// Waits until a new primary may serve. Shuts it down if its branch is closed.
    async fn admit(&self, compute: Arc<Compute>, branch: &Branch) -> Result<Option<Arc<Compute>>, NodeError> {
        if let Some((epoch, lease)) = compute.epoch().zip(self.node.config.compute.read_lease) {
            outlast_predecessors(&*branch.log, branch.id, epoch, lease).await;
        }
        unless_closed(compute, branch).await
    }

    /// Opens the front end of a compute and publishes both.
    fn open(&self, compute: Arc<Compute>, role: &Role, branch: &Branch) -> Result<Serving<H::FrontEnd>, NodeError> {
        let ComputeNode { host, clients, config, served, .. } = self.node;
        let front_end = host.open(&compute, branch).map_err(NodeError::Host)?;
        let mut tasks = JoinSet::new();
        if config.owns_process {
            let clients = crate::Clients { log: branch.log.clone(), ..clients.clone() };
            let database = self.database.get().cloned();
            tasks.spawn(warm_up::run(compute.clone(), clients.clone(), self.compute_config(role, branch), database));
            tasks.spawn(history_lease::hold(compute.clone(), clients, self.compute_config(role, branch)));
        }
        let guard = Guard::new(clients.clone(), config.compute.clock.clone(), branch.id, compute.positions().2);
        tasks.spawn(guard.run(Arc::downgrade(&compute)));
        let attachment = compute.epoch().zip(config.compute.read_lease).map(|(epoch, lease)| {
            let primary = Primary { epoch, lease, address: self.node.record.borrow().peer_address.clone() };
            let log = branch.log.clone();
            let id = branch.id;
            tasks.spawn(async move { log.attach(id, primary).await })
        });
        served.send_modify(|served| {
            served.compute = Some(compute.clone());
            served.server = Some(front_end.server());
            served.is_suspended = false;
        });
        let state = match role.kind {
            _ if !compute.is_replica() => NodeState::Primary,
            RoleKind::Replica => NodeState::Replica,
            RoleKind::Standby | RoleKind::Primary => NodeState::Standby,
        };
        self.report(state, Some(role));
        Ok(Serving { compute, front_end, _tasks: tasks, attachment })
    }

    async fn next_event(&self, serving: &Serving<H::FrontEnd>, role: &Role, branch: &Branch) -> Event {
        let is_primary = !serving.compute.is_replica();
        let suspend_after = || self.roles.borrow().as_ref()?.suspend_after;
        tokio::select! {
            biased;
            () = self.stop.clone() => Event::Leave(Reason::Stop),
            next = self.next_role(role) => Event::Leave(Reason::Role(next)),
            () = branch.renamed() => Event::Leave(Reason::Closed),
            () = WriteStop::begun(&*self.node.clients.metadata), if is_primary => Event::Leave(Reason::Closed),
            failure = serving.compute.failed() => Event::Leave(Reason::Failure(failure.message().to_owned())),
            cause = self.elected(branch), if role.kind == RoleKind::Standby && !is_primary => Event::Elected(cause),
            () = wait_until_unused(&serving.front_end, suspend_after), if is_primary => Event::Unused,
        }
    }

    /// Waits for a role that supersedes `current`; none: the node has lost its slot.
    async fn next_role(&self, current: &Role) -> Option<Role> {
        let mut roles = self.roles.clone();
        let supersedes = |next: &Option<Role>| next.as_ref().is_none_or(|next| next.supersedes(current));
        let next = roles.wait_for(supersedes).await.map(|next| next.clone());
        match next {
            Ok(next) => next,
            // A fixed role has no sender.
            Err(_) => std::future::pending().await,
        }
    }

    /// Makes an elected standby the primary; none if the branch has been closed meanwhile.
    async fn promote(
        &self,
        standby: Serving<H::FrontEnd>,
        cause: Cause,
        role: &Role,
        branch: &Branch,
    ) -> Result<Option<Serving<H::FrontEnd>>, NodeError> {
        tracing::warn!("the primary {}: taking over", cause.describe());
        standby.front_end.stop(Duration::ZERO).await.map_err(NodeError::Host)?;
        let pages = self.node.clients.pages.clone();
        let promoted = standby.compute.promote(self.compute_config(role, branch), branch.log.clone(), pages).await;
        let promoted = match promoted {
            Ok(primary) => self.admit(primary, branch).await,
            Err(error) => Err(NodeError::Promotion(error)),
        };
        if !matches!(promoted, Ok(Some(_))) {
            // Without a front end it must not pass the health checks of a replica.
            self.node.served.send_modify(|served| (served.compute, served.server) = (None, None));
            self.report(NodeState::Starting, None);
        }
        let Some(primary) = promoted? else { return Ok(None) };
        self.node.served.send_modify(|served| served.takeover = Some(cause));
        metrics::counter!("alluvium_compute_takeovers_total", "cause" => cause.name()).increment(1);
        let primary = self.open(primary, role, branch)?;
        tracing::info!("this compute node is the primary now");
        Ok(Some(primary))
    }

    /// Drains the front end and shuts the compute down.
    async fn leave(
        &mut self,
        serving: Serving<H::FrontEnd>,
        reason: Reason,
        branch: &Branch,
    ) -> Result<Next, NodeError> {
        let ComputeNode { host, config, served, .. } = self.node;
        let is_primary = !serving.compute.is_replica();
        let order = match &reason {
            Reason::Role(Some(next)) => next.order.as_ref().map(|order| order.kind),
            _ => None,
        };
        let drain_timeout = match (&reason, order) {
            (_, Some(OrderKind::Crash)) if config.owns_process => host.crash(),
            (_, Some(OrderKind::Restart | OrderKind::Yield | OrderKind::Crash)) => Duration::ZERO,
            (Reason::Role(_), _) => config.drain_timeout,
            // The clients of a replica outside a pool have no other node to move to meanwhile.
            (Reason::Stop, _) if is_primary || self.is_of_pool() => config.drain_timeout,
            (Reason::Stop | Reason::Failure(_) | Reason::Closed, _) => Duration::ZERO,
        };
        if let Some(OrderKind::Drain | OrderKind::Yield) = order {
            self.holdoff = serving.compute.epoch().map(|epoch| (Instant::now() + ELECTION_HOLDOFF, epoch));
        }
        self.report(NodeState::Draining, None);
        served.send_modify(|served| served.is_draining = true);
        if !is_primary && !drain_timeout.is_zero() {
            // Once load balancers know, most sessions end by themselves.
            sleep(DRAIN_NOTICE).await;
        }
        let drain = serving.front_end.stop(drain_timeout);
        let drained = if is_primary && !drain_timeout.is_zero() {
            hand_over_during(drain, &serving.compute, branch, serving.attachment).await
        } else {
            drain.await
        };
        drained.map_err(NodeError::Host)?;
        served.send_modify(|served| (served.compute, served.server, served.is_draining) = (None, None, false));
        let flushed = serving.compute.shutdown().await;
        match reason {
            Reason::Failure(message) if is_primary => Err(NodeError::PrimaryFailed(message)),
            // A replica loses nothing but its cache.
            Reason::Failure(message) => {
                tracing::warn!(reason = message, "restarting this replica");
                Ok(self.pause().await)
            }
            Reason::Stop if is_primary => {
                flushed.map(|()| Next::Stop).map_err(|error| NodeError::NotDurable(error.to_string()))
            }
            Reason::Stop => Ok(Next::Stop),
            Reason::Role(_) | Reason::Closed => Ok(Next::Role),
        }
    }
}

/// Shuts down a new primary whose branch has lost its name to a restore in place, or whose writes a switchover has stopped.
async fn unless_closed(compute: Arc<Compute>, branch: &Branch) -> Result<Option<Arc<Compute>>, NodeError> {
    if compute.is_replica() {
        return Ok(Some(compute));
    }
    let is_closed = branch.is_closed().await;
    if let Ok(false) = is_closed {
        return Ok(Some(compute));
    }
    // It has served no client, so no commit waits.
    let _ = compute.shutdown().await;
    is_closed.map(|_| None)
}
