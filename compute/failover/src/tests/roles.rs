//! Transitions of the role state machine.

use std::time::Duration;

use alluvium_cluster::instances::agent::{Agent, PRIMARY};
use alluvium_cluster::{Instance, InstanceType, NodeState, Request, RoleKind, Verb};
use alluvium_compute::Compute;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};

use super::fixture::{Call, Cluster, DRAIN_TIMEOUT, Running, commit, until};
use crate::{Cause, LocalPool, NodeError, RoleSource};

const PROMOTED: [Call; 3] = [Call::OpenReplica, Call::Stop(Duration::ZERO), Call::OpenPrimary];

/// Runs an operation to its end.
async fn operate(cluster: &Cluster, verb: Verb, instance: &str, wanted: Option<Instance>) {
    let request = Request { verb, instance: instance.to_owned(), wanted, etag: None, request_id: None, node: None };
    let id = cluster.computes.begin(&request, false).await.expect("it begins").id;
    let operation = async || cluster.computes.operation(&id).await.expect("it is known").0;
    until("the end of the operation", async || operation().await.ended_us.is_some()).await;
    assert_eq!(operation().await.error, None);
}

/// A primary and its standby, both of the pool.
async fn pair(cluster: &Cluster) -> (Running, Running) {
    let primary = cluster.start_in_pool("a");
    primary.reaches(NodeState::Primary).await;
    let standby = cluster.start_in_pool("b");
    let is_ready = async || cluster.computes.instance(PRIMARY).await.is_ok_and(|instance| instance.ready() == 2);
    until("two ready nodes", is_ready).await;
    (primary, standby)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_promoted_when_the_primary_dies_and_a_replica_is_not() {
    let cluster = Cluster::new().await;
    let primary = cluster.start_fixed("a", RoleKind::Primary);
    primary.reaches(NodeState::Primary).await;
    let standby = cluster.start_fixed("b", RoleKind::Standby);
    let replica = cluster.start_fixed("c", RoleKind::Replica);
    standby.reaches(NodeState::Standby).await;
    replica.reaches(NodeState::Replica).await;
    let acknowledged = commit(&primary.compute()).await;
    primary.kill().await;

    standby.reaches(NodeState::Primary).await;
    assert_eq!(standby.calls(), PROMOTED);
    assert!(standby.compute().positions().2 >= acknowledged);
    let next = commit(&standby.compute()).await;
    until("the replica to follow the new primary", async || replica.compute().positions().2 >= next).await;
    assert_eq!(replica.stop().await, [Call::OpenReplica, Call::Stop(Duration::ZERO)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fenced_primary_with_a_fixed_role_ends() {
    let cluster = Cluster::new().await;
    let first = cluster.start_fixed("a", RoleKind::Primary);
    first.reaches(NodeState::Primary).await;
    let second = cluster.start_fixed("b", RoleKind::Primary);
    assert!(matches!(first.failure().await, NodeError::PrimaryFailed(_)));
    second.reaches(NodeState::Primary).await;
    assert_eq!(second.stop().await, [Call::OpenPrimary, Call::Stop(DRAIN_TIMEOUT)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_drains_the_primary_and_makes_it_the_standby() {
    let cluster = Cluster::new().await;
    let (old, new) = pair(&cluster).await;
    operate(&cluster, Verb::Switchover, PRIMARY, None).await;
    assert_eq!(new.calls(), PROMOTED);
    assert_eq!(old.calls(), [Call::OpenPrimary, Call::Stop(DRAIN_TIMEOUT), Call::OpenReplica]);
    assert_eq!((old.state(), new.state()), (NodeState::Standby, NodeState::Primary));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_primary_hands_over_to_a_standby_before_its_readers_end() {
    let cluster = Cluster::new().await;
    let old = cluster.start_fixed("a", RoleKind::Primary);
    old.reaches(NodeState::Primary).await;
    let compute = old.compute();
    cluster.has_reader.send_replace(true);
    let stopping = tokio::spawn(old.stop());
    // Without a successor, it keeps writing beyond the grace period.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let acknowledged = commit(&compute).await;

    let new = cluster.start_fixed("b", RoleKind::Standby);
    new.reaches(NodeState::Primary).await;
    assert_eq!(new.served.borrow().takeover, Some(Cause::Shutdown));
    assert!(new.compute().positions().2 >= acknowledged && !stopping.is_finished());
    cluster.has_reader.send_replace(false);
    assert_eq!(stopping.await.unwrap(), [Call::OpenPrimary, Call::Stop(DRAIN_TIMEOUT)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_idle_without_a_slot() {
    let cluster = Cluster::new().await;
    let _pair = pair(&cluster).await;
    let spare = cluster.start_in_pool("c");
    spare.reaches(NodeState::Idle).await;
    operate(&cluster, Verb::Create, "reads", Some(Instance::new(InstanceType::ReadPool, MAIN_NAME, 1))).await;
    assert_eq!((spare.state(), spare.served.borrow().instance.as_str()), (NodeState::Replica, "reads"));
    operate(&cluster, Verb::Delete, "reads", None).await;
    spare.reaches(NodeState::Idle).await;
    assert!(spare.served.borrow().compute.is_none());
    assert_eq!(spare.stop().await, [Call::OpenReplica, Call::Stop(DRAIN_TIMEOUT)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_primary_is_suspended_until_a_client_connects() {
    let cluster = Cluster::new().await;
    let node = cluster.start_in_pool("a");
    node.reaches(NodeState::Primary).await;
    let wanted = Instance { suspend_after_seconds: Some(1), ..Instance::new(InstanceType::Primary, MAIN_NAME, 1) };
    operate(&cluster, Verb::Update, PRIMARY, Some(wanted)).await;
    cluster.has_client.send_replace(false);
    node.reaches(NodeState::Suspended).await;
    assert!(node.served.borrow().is_suspended && node.served.borrow().compute.is_none());

    cluster.has_client.send_replace(true);
    // Health checks pass throughout the start.
    let mut served = node.served.clone();
    assert!(served.wait_for(|served| !served.is_suspended).await.expect("the node runs").compute.is_some());
    let instance = async || cluster.computes.instance(PRIMARY).await.expect("it exists").instance;
    until("the end of the suspension", async || !instance().await.is_suspended).await;
    assert_eq!((node.state(), node.served.borrow().is_suspended), (NodeState::Primary, false));
    assert_eq!(node.calls(), [Call::OpenPrimary, Call::Stop(DRAIN_TIMEOUT), Call::OpenPrimary]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_pool_runs_as_many_replicas_as_its_size() {
    let cluster = Cluster::new().await;
    let primary = cluster.start_fixed("a", RoleKind::Primary);
    primary.reaches(NodeState::Primary).await;
    assert_eq!(LocalPool::stored_size(&cluster.computes).await, None);
    let roles = RoleSource::Pool { takes: vec![InstanceType::ReadPool], primary_nodes: 1 };
    let nodes = Vec::from(["b", "c", "d"].map(|name| cluster.node(name, roles.clone())));
    let served: Vec<_> = nodes.iter().map(|node| node.served.subscribe()).collect();
    let serving = || served.iter().filter(|served| served.borrow().compute.is_some()).count();
    let pool = LocalPool::start(&cluster.computes, 2, nodes).await.expect("it starts");
    assert_eq!(serving(), 2);
    pool.stop().await;
    assert_eq!((serving(), LocalPool::stored_size(&cluster.computes).await), (0, Some(2)));
}

/// Its election never comes, because the other node's primary is alive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_woken_node_becomes_a_standby_when_another_ends_the_suspension() {
    let cluster = Cluster::new().await;
    let primary = cluster.start_fixed("a", RoleKind::Primary);
    primary.reaches(NodeState::Primary).await;
    cluster.has_client.send_replace(false);
    let node = cluster.start_in_pool("b");
    node.reaches(NodeState::Standby).await;
    Agent::set_suspended(&*cluster.clients.metadata, PRIMARY, true).await.expect("it is stored");
    node.reaches(NodeState::Suspended).await;
    cluster.has_client.send_replace(true);
    node.reaches(NodeState::Starting).await;
    Agent::set_suspended(&*cluster.clients.metadata, PRIMARY, false).await.expect("it is stored");
    node.reaches(NodeState::Standby).await;
}

/// The branch has an epoch and an empty log, so there is nothing to follow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_replaces_a_first_primary_that_died_before_its_first_commit() {
    let cluster = Cluster::new().await;
    cluster.clients.log.acquire_epoch(MAIN_BRANCH).await.expect("it is granted");
    cluster.start_fixed("a", RoleKind::Standby).reaches(NodeState::Primary).await;
}

/// The branch has its first pages and no catalog, so a replica cannot open its front end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_replaces_a_first_primary_that_died_before_it_initialized_the_branch() {
    let cluster = Cluster::new().await;
    let log = cluster.clients.log.clone();
    let pages = cluster.clients.pages.clone();
    drop(Compute::start(Cluster::compute_config("first"), log, pages).await.expect("it starts"));
    let standby = cluster.start_fixed("a", RoleKind::Standby);
    standby.reaches(NodeState::Primary).await;
    assert_eq!(standby.calls(), [Call::OpenPrimary]);
}
