//! The primary and the read pool within one process, as `alluvium dev` has them. The pool's nodes claim slots like those of a cluster.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::instances::agent::Agent;
use alluvium_cluster::{Computes, Instance, InstanceType, Node, RefusalKind, Request, Verb};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_pageserver_api::clock::WallClock;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::{Branch, Clients, ComputeNode, Host, NodeError};

/// The instance name of the local pool of read replicas.
const READ_POOL: &str = "read-pool";
/// How long the start waits for the replicas.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which the pool's start checks whether the replicas are ready.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The nodes of the pool, most of which may be idle. The default has none.
#[derive(Default)]
pub struct LocalPool {
    stop: watch::Sender<bool>,
    nodes: JoinSet<()>,
}

impl LocalPool {
    /// The number of replicas that the directory asks for; none before the first start.
    pub async fn stored_size(computes: &Computes) -> Option<u32> {
        computes.instance(READ_POOL).await.ok().map(|status| status.instance.node_count)
    }

    /// Stores the pool's size, starts all `nodes`, and waits until `size` of them serve.
    pub async fn start<H: Host>(computes: &Computes, size: u32, nodes: Vec<ComputeNode<H>>) -> Result<Self, NodeError> {
        match Self::stored_size(computes).await {
            None => store_size(computes, Verb::Create, size).await?,
            Some(stored) if stored != size => store_size(computes, Verb::Update, size).await?,
            Some(_) => {}
        }
        let mut pool = LocalPool::default();
        for node in nodes {
            let mut stop = pool.stop.subscribe();
            pool.nodes.spawn(async move {
                if let Err(error) = node.run(async move { drop(stop.wait_for(|stop| *stop).await) }).await {
                    tracing::error!(%error, "a read replica has stopped");
                }
            });
        }
        let ready = async {
            while computes.instance(READ_POOL).await.is_ok_and(|status| status.ready() < size as usize) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(READY_TIMEOUT, ready).await.map_err(|_| NodeError::PoolNotReady)?;
        Ok(pool)
    }

    /// Ends all sessions and stops the nodes.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.nodes.join_next().await.is_some() {}
    }
}

async fn store_size(computes: &Computes, verb: Verb, size: u32) -> Result<(), NodeError> {
    let wanted = Some(Instance::new(InstanceType::ReadPool, MAIN_NAME, size));
    let request = Request { verb, instance: READ_POOL.to_owned(), wanted, etag: None, request_id: None, node: None };
    match computes.begin(&request, false).await {
        Err(error) if error.kind != RefusalKind::AlreadyExists => Err(error.into()),
        _ => Ok(()),
    }
}

/// Publishes the process's own primary, which has no state machine, in the cluster's directory until the task is aborted.
pub fn register_local_primary(
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
    clock: WallClock,
    record: watch::Sender<Node>,
) -> JoinHandle<()> {
    let name = "dev".to_owned();
    let takes = vec![InstanceType::Primary];
    let role = watch::Sender::new(None);
    let agent = Agent { log, metadata, name, takes, primary_nodes: 1, clock, role };
    tokio::spawn(async move { agent.run(record.subscribe()).await })
}

/// Starts the primary of the branch that is named `main` now, in a process that has no standby.
pub async fn start_local_primary(
    clients: &Clients,
    config: &ComputeConfig,
) -> Result<(Branch, Arc<Compute>), NodeError> {
    loop {
        let branch = Branch::find(MAIN_NAME, clients).await?;
        let config = ComputeConfig { branch: branch.id, ..config.clone() };
        let compute = Compute::start(config, branch.log.clone(), clients.pages.clone()).await;
        let compute = compute.map_err(NodeError::Start)?;
        if !branch.is_renamed().await? {
            return Ok((branch, compute));
        }
        // It has served no client, so no commit waits.
        let _ = compute.shutdown().await;
    }
}
