//! The bounds of readiness and of the queue of logins.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::NodeState;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::Directory;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_storage::BranchId;
use alluvium_storage::layout::ShardLayout;
use tokio::task::JoinSet;

use super::fixture::Cluster;
use crate::branch_computes::MAX_QUEUED_LOGINS;
use crate::health::{MAX_READY_LAG_BYTES, check_ready};
use crate::{Branch, BranchComputes, BranchHost, BranchLimits, HostError};

struct Bare;

impl BranchHost for Bare {
    type Server = ();

    fn configure(&self, branch: &Branch) -> Result<ComputeConfig, HostError> {
        Ok(ComputeConfig::new(branch.id, 8 << 20))
    }

    fn open(&self, _: &Arc<Compute>, _: &Branch) -> Result<(), HostError> {
        Ok(())
    }

    fn end_sessions(&self, _: &()) {}

    fn release(&self, _: BranchId, _: Arc<()>) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_beyond_the_queue_wait_and_share_one_compute() {
    let cluster = Cluster::new().await;
    let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
    let directory = Directory::new(cluster.clients.metadata.clone());
    directory.change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await.unwrap();
    let limits = BranchLimits { max_computes: 1, idle_timeout: Duration::from_secs(60) };
    let (computes, task) = BranchComputes::new(Bare, cluster.clients.clone(), Default::default(), limits);
    let clients = std::iter::repeat_n(Arc::new(computes), 10 * MAX_QUEUED_LOGINS);
    let logins: JoinSet<_> =
        clients.map(|computes| async move { computes.connect(MAIN_NAME).await.unwrap() }).collect();
    // Time for the queue to fill.
    tokio::time::sleep(Duration::from_millis(500)).await;
    tokio::spawn(task);
    let servers = logins.join_all().await;
    assert!(servers.iter().all(|server| Arc::ptr_eq(server, &servers[0])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_that_is_far_behind_is_not_ready() {
    let cluster = Cluster::new().await;
    let is_ready = async |lag_bytes| check_ready(NodeState::Standby, lag_bytes, &cluster.computes).await.is_ok();
    assert!(is_ready(MAX_READY_LAG_BYTES).await && !is_ready(10 * MAX_READY_LAG_BYTES).await);
}
