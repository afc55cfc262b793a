//! [`Computes`]: queries and operations on instances. `alluvium ctl` and the admin API are its callers.

use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_directory::{Directory, Snapshot as BranchDirectory};
use alluvium_logstore_api::client::change_signal::ChangeSignal;
use alluvium_logstore_api::client::{LogClient, MetadataClient, SwapOutcome};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::BranchId;
use alluvium_storage::object::FindingSink;
use tokio::time::Instant;

use crate::health::actor::Actor;
use crate::instances::operation::{Operation, Progress, Refusal, RefusalKind, Request, Verb};
use crate::instances::plan::Snapshot;
use crate::instances::presence;
use crate::instances::record::{AutoScaling, Instance, InstanceType, MAX_NODES, NodeState, Order, invalid_id};
use crate::instances::scaling::Scaler;
use crate::instances::view::{InstanceStatus, NodeStatus, View};
use crate::memory::MemoryDirectory;
use crate::metadata::{ALL, INSTANCES, OPERATIONS, change, decode, encode, read_all};

/// The time after which an unfinished operation counts as failed, although it may still take effect.
const DEADLINE: Duration = Duration::from_secs(120);
/// The maximum number of operations that are kept.
const MAX_OPERATIONS: usize = 100;
/// Longest name that a caller gives a request.
const MAX_REQUEST_ID_BYTES: usize = 64;
/// Interval at which unfinished operations are completed and read pools scaled.
const SETTLE_EVERY: Duration = Duration::from_secs(1);

/// The cluster's computes.
pub struct Computes {
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
    directory: Directory,
    clock: WallClock,
    /// The maximum number of replicas, if the whole cluster runs in one process.
    replicas_within: Option<u32>,
}

fn refuse<T>(kind: RefusalKind, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(kind, message))
}

impl Computes {
    /// Creates a handle for the computes of the cluster that a log service belongs to.
    pub fn new(log: Arc<dyn LogClient>, metadata: Arc<dyn MetadataClient>, clock: WallClock) -> Computes {
        Computes { log, directory: Directory::new(metadata.clone()), metadata, clock, replicas_within: None }
    }

    /// Marks the cluster as running in one process, which is the primary. Some changes are then not possible.
    pub fn of_one_process(self, replicas: u32) -> Computes {
        Computes { replicas_within: Some(replicas), ..self }
    }

    /// Whether a switchover to another region has stopped writes.
    pub async fn are_writes_stopped(&self) -> Result<bool, Refusal> {
        Ok(crate::write_stop::WriteStop::read(&*self.metadata).await?.is_some())
    }

    /// The cluster's cache nodes, and the sizes of its processes.
    pub fn memory(&self) -> MemoryDirectory {
        MemoryDirectory::new(self.log.clone(), self.metadata.clone())
    }

    /// The receiver of the damage that a compute finds in the object store. To be called within a tokio runtime.
    pub fn finding_sink(&self) -> FindingSink {
        let metadata = self.metadata.clone();
        let runtime = tokio::runtime::Handle::current();
        FindingSink(Arc::new(move |finding| {
            let metadata = metadata.clone();
            runtime.spawn(async move { alluvium_logstore_api::findings::report(&*metadata, &finding).await });
        }))
    }

    async fn load(&self) -> Result<View, Refusal> {
        let (found, operations) = read_all(&self.metadata.list(ALL).await?)?;
        let present = presence::present(&*self.log).await?;
        let known = found.nodes.keys().chain(found.slots.values().flatten());
        let gone = known.filter(|name| !present.contains(*name)).chain(found.replaced_primaries()).cloned().collect();
        Ok(View { found, gone, operations })
    }

    /// All instances, by id, and the nodes that are idle.
    pub async fn instances(&self) -> Result<(Vec<InstanceStatus>, Vec<NodeStatus>), Refusal> {
        let view = self.load().await?;
        let mut instances = Vec::with_capacity(view.found.instances.len());
        let directory = self.directory().await?;
        for (id, (instance, version)) in &view.found.instances {
            let (branch, branch_name) = match directory.branch(&instance.branch) {
                Some(record) => (record.branch, record.name.clone()),
                None => (MAIN_BRANCH, instance.branch.clone()),
            };
            let following = self.log.status(branch).await.map(|status| status.replicas).unwrap_or_default();
            let slots = view.found.slots.get(id).map_or(&[][..], Vec::as_slice);
            instances.push(InstanceStatus {
                id: id.clone(),
                instance: instance.clone(),
                branch,
                branch_name,
                etag: version.to_string(),
                nodes: slots.iter().filter_map(|name| view.node(name, &following)).collect(),
            });
        }
        Ok((instances, view.idle().filter_map(|name| view.node(name, &[])).collect()))
    }

    /// One instance.
    pub async fn instance(&self, id: &str) -> Result<InstanceStatus, Refusal> {
        let found = self.instances().await?.0.into_iter().find(|instance| instance.id == id);
        found.ok_or_else(|| Refusal::new(RefusalKind::NotFound, format!("there is no instance {id:?}")))
    }

    /// The directory of branches and page servers.
    pub async fn directory(&self) -> Result<BranchDirectory, Refusal> {
        Ok(self.directory.load().await?)
    }

    /// The number of a branch.
    async fn branch(&self, name: &str) -> Result<Option<BranchId>, Refusal> {
        let directory = self.directory().await?;
        match directory.branch(name) {
            Some(record) => Ok(Some(record.branch)),
            // A database without page servers, as yet.
            None if name == MAIN_NAME && directory.branches.is_empty() => Ok(Some(MAIN_BRANCH)),
            None => Ok(None),
        }
    }

    /// Begins an operation. `validate_only` checks the request and changes nothing.
    pub async fn begin(&self, request: &Request, validate_only: bool) -> Result<Operation, Refusal> {
        let view = self.load().await?;
        let now_us = self.clock.now().to_unix_us();
        let id = match &request.request_id {
            Some(given) => format!("request-{}", checked_request_id(given)?),
            None => format!("operation-{now_us:x}"),
        };
        if let Some(known) = view.operations.iter().find(|operation| operation.id == id) {
            // What is asked for, apart from what the operation has added.
            let asked = |wanted: &Option<Instance>| {
                let wanted = wanted.as_ref().filter(|_| request.verb.order().is_none());
                wanted.map(|wanted| {
                    let Instance { instance_type, node_count, auto_scaling, suspend_after_seconds, .. } = wanted;
                    (*instance_type, *node_count, *auto_scaling, *suspend_after_seconds)
                })
            };
            let same = (known.verb, &known.instance) == (request.verb, &request.instance);
            if !same || asked(&known.wanted) != asked(&request.wanted) {
                return refuse(RefusalKind::InvalidArgument, "this requestId belongs to another request");
            }
            return self.settle(known.clone(), &view).await;
        }
        let current = view.found.instances.get(&request.instance);
        let wanted = self.check(request, &view, &id, now_us).await?;
        let operation = Operation {
            id,
            verb: request.verb,
            instance: request.instance.clone(),
            wanted,
            base: current.map(|(_, version)| *version),
            created_us: now_us,
            ended_us: None,
            error: None,
            nodes: None,
            actor: Actor::current(),
        };
        if validate_only {
            return Ok(operation);
        }
        // Earlier operations that have reached their goal are marked done first.
        for earlier in view.operations.iter().filter(|earlier| earlier.instance == operation.instance) {
            self.settle(earlier.clone(), &view).await?;
        }
        self.forget_old(&view.operations).await?;
        let key = format!("{OPERATIONS}{}", operation.id);
        match self.metadata.compare_and_swap(&key, None, Some(encode(&operation))).await? {
            SwapOutcome::Swapped { .. } => {}
            SwapOutcome::Conflict { current: Some(same) } => return decode(&key, &same),
            SwapOutcome::Conflict { current: None } => {
                return refuse(RefusalKind::Aborted, "the operation no longer exists");
            }
        }
        self.settle(operation, &view).await
    }

    /// Validates the operation, and returns the resulting instance.
    async fn check(
        &self,
        request: &Request,
        view: &View,
        operation: &str,
        now_us: u64,
    ) -> Result<Option<Instance>, Refusal> {
        let id = &request.instance;
        let current = view.found.instances.get(id);
        if let Some(etag) = &request.etag
            && current.is_none_or(|(_, version)| version.to_string() != *etag)
        {
            return refuse(RefusalKind::Aborted, format!("instance {id} has changed: its etag is not {etag:?}"));
        }
        let is_primary = |instance: &Instance| instance.instance_type == InstanceType::Primary;
        if self.replicas_within.is_some()
            && (current.is_some_and(|(current, _)| is_primary(current))
                || request.wanted.as_ref().is_some_and(is_primary))
        {
            let message = "the primary of `alluvium dev` runs in this process and cannot be changed";
            return refuse(RefusalKind::FailedPrecondition, message);
        }
        let changed = |instance: Instance, order| {
            let created_us = current.map_or(now_us, |(current, _)| current.created_us);
            Some(Instance { order, changed_by: operation.to_owned(), created_us, updated_us: now_us, ..instance })
        };
        match (request.verb, current) {
            (Verb::Create, Some(_)) => refuse(RefusalKind::AlreadyExists, format!("instance {id:?} already exists")),
            (Verb::Create | Verb::Update, _) => {
                let Some(wanted) = request.wanted.clone() else {
                    return refuse(RefusalKind::InvalidArgument, "the request has no instance specification");
                };
                if let Some(reason) = invalid_id(id) {
                    return refuse(RefusalKind::InvalidArgument, reason);
                }
                if request.verb == Verb::Update && current.is_none() {
                    return refuse(RefusalKind::NotFound, format!("there is no instance {id:?}"));
                }
                let branch = self.check_wanted(id, &wanted, &view.found).await?;
                // The instance follows the name through a restore in place. The branch cannot be deleted under it.
                let branch = self
                    .directory()
                    .await?
                    .branches
                    .get(&branch)
                    .cloned()
                    .map_or(wanted.branch.clone(), |record| record.name);
                let is_suspended = wanted.is_suspended && wanted.suspend_after_seconds.is_some();
                Ok(changed(Instance { branch, is_suspended, ..wanted }, None))
            }
            (_, None) => refuse(RefusalKind::NotFound, format!("there is no instance {id:?}")),
            (Verb::Delete, Some(_)) => Ok(None),
            (verb, Some((instance, _))) => {
                let nodes = targets(request, instance, &view.found.members(id, &view.gone), &view.found)?;
                let order = verb.order().map(|kind| Order { operation: operation.to_owned(), kind, nodes });
                Ok(changed(instance.clone(), order))
            }
        }
    }

    async fn check_wanted(&self, id: &str, wanted: &Instance, found: &Snapshot) -> Result<BranchId, Refusal> {
        if let Some(most) = self.replicas_within
            && wanted.node_count > most
        {
            let message = format!("at most {most} read replicas can run in one process");
            return refuse(RefusalKind::FailedPrecondition, message);
        }
        let is_pool = |(instance, _): &(Instance, u64)| instance.instance_type == InstanceType::ReadPool;
        if self.replicas_within.is_some() && !found.instances.contains_key(id) && found.instances.values().any(is_pool)
        {
            let message = "`alluvium dev` has one read address, and therefore one read pool";
            return refuse(RefusalKind::FailedPrecondition, message);
        }
        let least = u32::from(wanted.instance_type == InstanceType::Primary);
        if !(least..=MAX_NODES).contains(&wanted.node_count) {
            let range =
                format!("an instance of this type must have {least} to {MAX_NODES} nodes, not {}", wanted.node_count);
            return refuse(RefusalKind::InvalidArgument, range);
        }
        if let Some(AutoScaling { min_nodes, max_nodes }) = wanted.auto_scaling
            && (wanted.instance_type != InstanceType::ReadPool || min_nodes > max_nodes || max_nodes > MAX_NODES)
        {
            let message = format!(
                "autoscaling limits must be between 0 and {MAX_NODES} nodes, and the minimum must not exceed the \
                 maximum"
            );
            return refuse(RefusalKind::InvalidArgument, message);
        }
        if wanted.suspend_after_seconds.is_some() && wanted.instance_type != InstanceType::Primary {
            let message = "only a primary can be suspended; use autoscaling for a read pool";
            return refuse(RefusalKind::InvalidArgument, message);
        }
        let Some(branch) = self.branch(&wanted.branch).await? else {
            return refuse(RefusalKind::NotFound, format!("there is no branch {:?}", wanted.branch));
        };
        if self.replicas_within.is_some() && branch != self.directory().await?.main_branch() {
            return refuse(
                RefusalKind::FailedPrecondition,
                "the read address of `alluvium dev` serves the branch main",
            );
        }
        if wanted.instance_type != InstanceType::Primary {
            return Ok(branch);
        }
        for (other, (instance, _)) in &found.instances {
            if other != id
                && instance.instance_type == InstanceType::Primary
                && self.branch(&instance.branch).await? == Some(branch)
            {
                let message = format!("branch {:?} already has a primary: instance {other}", wanted.branch);
                return refuse(RefusalKind::FailedPrecondition, message);
            }
        }
        Ok(branch)
    }

    /// Completes unfinished operations and scales read pools, until `stopped` resolves.
    pub async fn keep_settling(&self, stopped: impl Future<Output = ()>) {
        let mut stopped = std::pin::pin!(stopped);
        let mut scaler = Scaler::default();
        let mut changes = ChangeSignal::new(ALL);
        let mut is_idle = false;
        loop {
            let next_round = async {
                if is_idle {
                    changes.changed(&*self.metadata).await;
                }
                tokio::time::sleep(SETTLE_EVERY).await;
            };
            tokio::select! {
                biased;
                () = &mut stopped => return,
                () = next_round => {}
            }
            let operations = self.operations().await;
            if let Err(error) = &operations {
                tracing::warn!(%error, "cannot check the admin API's pending operations");
            }
            let has_pools = self.scale_pools(&mut scaler).await;
            if let Err(error) = &has_pools {
                tracing::warn!(%error, "cannot autoscale the pools of read replicas");
            }
            let have_ended = operations.is_ok_and(|all| all.iter().all(|(operation, _)| operation.ended_us.is_some()));
            is_idle = have_ended && matches!(has_pools, Ok(false));
        }
    }

    /// The names and peer addresses of the replicas that run forwarded queries for a branch: the serving nodes of its
    /// read pools, and its replicas with a fixed role.
    pub async fn query_peers(&self, branch: BranchId) -> Result<Vec<(String, String)>, Refusal> {
        let (mut pools, mut fixed) = self.instances().await?;
        pools.retain(|found| found.instance.instance_type == InstanceType::ReadPool && found.branch == branch);
        // A replica with a fixed role has no slot, and its record names no branch. The log knows which branch it follows.
        fixed.retain(|node| node.node.state == NodeState::Replica);
        if !fixed.is_empty() {
            let following = self.log.status(branch).await?.replicas;
            fixed.retain(|node| following.iter().any(|replica| replica.report.name == node.name));
        }
        let nodes = pools.into_iter().flat_map(|pool| pool.nodes).chain(fixed);
        let nodes = nodes.filter(|node| !node.node.peer_address.is_empty());
        let serving = nodes.filter(|node| node.is_present && node.node.state == NodeState::Replica);
        Ok(serving.map(|node| (node.name, node.node.peer_address)).collect())
    }

    /// The peer addresses of the nodes that run a primary. Such a node may also host the primaries of other branches than its own.
    pub async fn primary_peers(&self) -> Result<Vec<String>, Refusal> {
        let (instances, fixed) = self.instances().await?;
        let nodes = instances.into_iter().flat_map(|instance| instance.nodes).chain(fixed);
        let primaries = nodes.filter(|node| node.is_present && node.node.state == NodeState::Primary);
        Ok(primaries.map(|node| node.node.peer_address).filter(|address| !address.is_empty()).collect())
    }

    /// Resizes the autoscaled read pools as `scaler` decides, and returns whether there is such a pool. One process in
    /// a cluster is enough for this. If several do it, the first makes the change.
    async fn scale_pools(&self, scaler: &mut Scaler) -> Result<bool, Refusal> {
        let mut has_pools = false;
        let now = Instant::now();
        for InstanceStatus { id, instance, nodes, etag, .. } in self.instances().await?.0 {
            let Some(limits) = instance.auto_scaling else { continue };
            has_pools = true;
            let serving = nodes.iter().filter(|node| node.is_present && node.node.state.serves());
            let loads: Vec<f64> = serving.map(|node| node.node.load).collect();
            let Some(node_count) = scaler.decide(&id, limits, instance.node_count, &loads, now) else { continue };
            tracing::info!(
                id,
                from = instance.node_count,
                to = node_count,
                ?loads,
                "autoscaling the number of read replicas"
            );
            let request = Request {
                verb: Verb::Update,
                instance: id,
                wanted: Some(Instance { node_count, ..instance }),
                etag: Some(etag),
                request_id: None,
                node: None,
            };
            match Actor::policy("autoscaling").scope(self.begin(&request, false)).await {
                Err(error) if error.kind != RefusalKind::Aborted => return Err(error),
                _ => {}
            }
        }
        Ok(has_pools)
    }

    /// Returns one operation, after advancing it as far as is possible now.
    pub async fn operation(&self, id: &str) -> Result<(Operation, Progress), Refusal> {
        let view = self.load().await?;
        let Some(operation) = view.operations.iter().find(|operation| operation.id == id) else {
            return refuse(RefusalKind::NotFound, format!("there is no operation {id:?}"));
        };
        let operation = self.settle(operation.clone(), &view).await?;
        let progress = view.progress(&operation);
        Ok((operation, progress))
    }

    /// Returns all stored operations, newest first.
    pub async fn operations(&self) -> Result<Vec<(Operation, Progress)>, Refusal> {
        let view = self.load().await?;
        let mut settled = Vec::with_capacity(view.operations.len());
        for operation in &view.operations {
            let operation = self.settle(operation.clone(), &view).await?;
            let progress = view.progress(&operation);
            settled.push((operation, progress));
        }
        settled.sort_by_key(|(operation, _)| std::cmp::Reverse(operation.created_us));
        Ok(settled)
    }

    /// Applies an operation if it has not taken effect yet, and records its end if it has finished.
    async fn settle(&self, operation: Operation, view: &View) -> Result<Operation, Refusal> {
        if operation.ended_us.is_some() {
            return Ok(operation);
        }
        let current = view.found.instances.get(&operation.instance);
        let has_effect = match &operation.wanted {
            Some(_) => current.is_some_and(|(instance, _)| instance.changed_by == operation.id),
            None => current.is_none(),
        };
        let now_us = self.clock.now().to_unix_us();
        if !has_effect {
            if current.map(|(_, version)| *version) != operation.base {
                let message = format!("instance {} was changed by another operation", operation.instance);
                let aborted = Some(Refusal::new(RefusalKind::Aborted, message));
                let progress = view.progress(&operation);
                return self.end(operation, aborted, progress, now_us).await;
            }
            let key = format!("{INSTANCES}{}", operation.instance);
            self.metadata.compare_and_swap(&key, operation.base, operation.wanted.as_ref().map(encode)).await?;
            // Whether that has worked shows when it is looked at next.
            return Ok(operation);
        }
        let progress = view.progress(&operation);
        if progress.waits_for.is_empty() {
            return self.end(operation, None, progress, now_us).await;
        }
        // A wrong clock can only report the timeout early or late. The change itself stays in effect.
        if now_us.saturating_sub(operation.created_us) > DEADLINE.as_micros() as u64 {
            let message = format!("timed out after {} s, still waiting for {}", DEADLINE.as_secs(), progress.waits_for);
            let late = Refusal::new(RefusalKind::DeadlineExceeded, message);
            return self.end(operation, Some(late), progress, now_us).await;
        }
        Ok(operation)
    }

    async fn end(
        &self,
        operation: Operation,
        error: Option<Refusal>,
        progress: Progress,
        now_us: u64,
    ) -> Result<Operation, Refusal> {
        let nodes = Some((progress.ready, progress.wanted));
        let ended = Operation { ended_us: Some(now_us), error, nodes, ..operation };
        let key = format!("{OPERATIONS}{}", ended.id);
        // An outcome that is already recorded is kept.
        let note =
            |known: Option<Operation>| known.map(|known| if known.ended_us.is_some() { known } else { ended.clone() });
        change(&*self.metadata, &key, note).await?;
        Ok(ended)
    }

    /// Removes old operations to make room for one more.
    async fn forget_old(&self, operations: &[Operation]) -> Result<(), Refusal> {
        let surplus = (operations.len() + 1).saturating_sub(MAX_OPERATIONS);
        let mut ended: Vec<&Operation> = operations.iter().filter(|operation| operation.ended_us.is_some()).collect();
        // A wrong clock changes only which of the finished operations is forgotten first.
        ended.sort_by_key(|operation| operation.created_us);
        for operation in ended.into_iter().take(surplus) {
            change::<Operation>(&*self.metadata, &format!("{OPERATIONS}{}", operation.id), |_| None).await?;
        }
        Ok(())
    }
}

fn checked_request_id(id: &str) -> Result<&str, Refusal> {
    let fits = (1..=MAX_REQUEST_ID_BYTES).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    match fits {
        true => Ok(id),
        false => refuse(RefusalKind::InvalidArgument, "requestId: up to 64 letters, digits, hyphens and underscores"),
    }
}

/// Returns the nodes that must carry out a request.
fn targets(request: &Request, instance: &Instance, members: &[&str], found: &Snapshot) -> Result<Vec<String>, Refusal> {
    let id = &request.instance;
    let state = |name: &str| found.nodes.get(name).map(|node| node.state);
    match request.verb {
        Verb::Restart => return Ok(members.iter().map(|name| (*name).to_owned()).collect()),
        Verb::InjectFault => {
            let target = request.node.as_deref().or_else(|| members.first().copied());
            return match target.filter(|target| members.contains(target)) {
                Some(target) => Ok(vec![target.to_owned()]),
                None => refuse(RefusalKind::FailedPrecondition, format!("instance {id} has no such node")),
            };
        }
        _ => {}
    }
    if instance.instance_type != InstanceType::Primary {
        return refuse(
            RefusalKind::FailedPrecondition,
            format!("instance {id} is a read pool and has no standby to promote"),
        );
    }
    let Some(writer) = members.iter().find(|name| state(name) == Some(NodeState::Primary)) else {
        return refuse(RefusalKind::FailedPrecondition, format!("instance {id} has no primary now"));
    };
    if !members.iter().any(|name| state(name) == Some(NodeState::Standby)) {
        return refuse(RefusalKind::FailedPrecondition, format!("instance {id} has no standby that is ready"));
    }
    Ok(vec![(*writer).to_owned()])
}
