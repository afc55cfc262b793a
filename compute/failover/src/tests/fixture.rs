//! A cluster in one process, and a host whose front end only records what is done to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_cluster::{Computes, InstanceType, Node, NodeState, Role, RoleKind};
use alluvium_compute::testing::BareCommit;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver::{PageServer, PageServerConfig};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::Lsn;
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::{
    Branch, Clients, ComputeNode, FrontEnd, Host, HostError, NodeConfig, NodeError, RoleSource, Served, Sessions,
};

/// Limit of every wait.
const TIMEOUT: Duration = Duration::from_secs(30);
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(7);

/// Waits until `condition` holds.
pub async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let holds = async {
        while !condition().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, holds).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"));
}

/// Commits a row, and returns the end of the log once it is durable.
pub async fn commit(primary: &Compute) -> Lsn {
    let commit = BareCommit::new([(alluvium_storage::page::meta::CATALOG_TREE, b"key".to_vec(), "value".into())]);
    let lsn = tokio::task::block_in_place(|| commit.run(primary)).expect("it commits");
    until("a durable commit", async || primary.positions().2 >= lsn).await;
    lsn
}

/// A call of the state machine to its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    OpenPrimary,
    OpenReplica,
    Stop(Duration),
}

#[derive(Clone)]
pub struct TestHost {
    calls: Arc<Mutex<Vec<Call>>>,
    is_initialized: Arc<AtomicBool>,
    has_client: watch::Receiver<bool>,
    has_reader: watch::Receiver<bool>,
}

#[async_trait]
impl Host for TestHost {
    type FrontEnd = TestHost;

    fn is_initialized(&self, _: &Compute) -> Result<bool, HostError> {
        Ok(self.is_initialized.load(Ordering::Acquire))
    }

    fn open(&self, compute: &Arc<Compute>, _: &Branch) -> Result<TestHost, HostError> {
        self.calls.lock().push(if compute.is_replica() { Call::OpenReplica } else { Call::OpenPrimary });
        self.is_initialized.fetch_or(!compute.is_replica(), Ordering::AcqRel);
        Ok(self.clone())
    }

    fn listen(&self) -> Result<(), HostError> {
        Ok(())
    }

    async fn wait_for_client(&self) -> Result<(), HostError> {
        self.has_client.clone().wait_for(|has_client| *has_client).await.map(drop).map_err(HostError::other)
    }

    fn close_port(&self) {}

    async fn is_closed(&self, _: &str, _: Duration) -> bool {
        unreachable!("a log in the same process loses no connection")
    }

    fn crash(&self) -> ! {
        panic!("no test orders a crash")
    }
}

#[async_trait]
impl FrontEnd for TestHost {
    type Server = ();

    fn server(&self) {}

    fn sessions(&self) -> Sessions {
        Sessions { any_open: *self.has_client.borrow(), opened: 0 }
    }

    async fn stop(mut self, drain_timeout: Duration) -> Result<(), HostError> {
        self.calls.lock().push(Call::Stop(drain_timeout));
        if !drain_timeout.is_zero() {
            self.has_reader.wait_for(|has_reader| !has_reader).await.map_err(HostError::other)?;
        }
        Ok(())
    }
}

pub struct Cluster {
    pub clients: Clients,
    pub computes: Computes,
    /// A client is connected to every node.
    pub has_client: watch::Sender<bool>,
    /// A reading statement keeps every drain from ending.
    pub has_reader: watch::Sender<bool>,
    is_initialized: Arc<AtomicBool>,
    _tiers: (PageServer, LogStore, tempfile::TempDir),
}

impl Cluster {
    pub async fn new() -> Cluster {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = LogStore::open(LogStoreConfig::new(directory.path())).expect("the log opens");
        let config = PageServerConfig::new(MAIN_BRANCH, 64 << 20);
        let objects = ObjectStore::memory(RetryPolicy::none());
        let pages = PageServer::start(config, objects, log.client()).await.expect("the page server starts");
        Cluster {
            clients: Clients { log: log.client(), metadata: log.metadata(), pages: pages.client() },
            computes: Computes::new(log.client(), log.metadata(), WallClock::default()),
            has_client: watch::Sender::new(true),
            has_reader: watch::Sender::new(false),
            is_initialized: Arc::default(),
            _tiers: (pages, log, directory),
        }
    }

    pub fn compute_config(name: &str) -> ComputeConfig {
        let silence_limit = Some(Duration::from_millis(200));
        ComputeConfig { name: name.to_owned(), silence_limit, ..ComputeConfig::new(MAIN_BRANCH, 8 << 20) }
    }

    pub fn node(&self, name: &str, roles: RoleSource) -> ComputeNode<TestHost> {
        let is_initialized = self.is_initialized.clone();
        let has_client = self.has_client.subscribe();
        let config = NodeConfig {
            compute: Cluster::compute_config(name),
            roles,
            // Long enough for a busy machine not to cause a takeover.
            takeover_after: Duration::from_secs(2),
            drain_timeout: DRAIN_TIMEOUT,
            owns_process: true,
        };
        ComputeNode {
            host: TestHost {
                calls: Arc::default(),
                is_initialized,
                has_client,
                has_reader: self.has_reader.subscribe(),
            },
            clients: self.clients.clone(),
            config,
            record: watch::Sender::new(Node::new(format!("{name}:5432"), NodeState::Starting)),
            served: watch::Sender::new(Served::new(MAIN_BRANCH, self.clients.log.clone())),
        }
    }

    fn start(&self, name: &str, roles: RoleSource) -> Running {
        let node = self.node(name, roles);
        let (stop, stopped) = oneshot::channel();
        Running {
            calls: node.host.calls.clone(),
            record: node.record.subscribe(),
            served: node.served.subscribe(),
            stop,
            task: tokio::spawn(node.run(async move { drop(stopped.await) })),
        }
    }

    pub fn start_fixed(&self, name: &str, kind: RoleKind) -> Running {
        self.start(name, RoleSource::Fixed(Role::fixed(kind, MAIN_NAME.to_owned())))
    }

    pub fn start_in_pool(&self, name: &str) -> Running {
        let takes = vec![InstanceType::Primary, InstanceType::ReadPool];
        self.start(name, RoleSource::Pool { takes, primary_nodes: 2 })
    }
}

/// A node that runs until this is dropped.
pub struct Running {
    calls: Arc<Mutex<Vec<Call>>>,
    record: watch::Receiver<Node>,
    pub served: watch::Receiver<Served<()>>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), NodeError>>,
}

impl Running {
    pub fn calls(&self) -> Vec<Call> {
        self.calls.lock().clone()
    }

    pub fn state(&self) -> NodeState {
        self.record.borrow().state
    }

    pub async fn reaches(&self, state: NodeState) {
        until(&format!("the state {state:?}"), async || self.state() == state).await;
    }

    pub fn compute(&self) -> Arc<Compute> {
        self.served.borrow().compute.clone().expect("a compute serves")
    }

    /// Stops it in good order, and returns all its calls.
    pub async fn stop(self) -> Vec<Call> {
        self.stop.send(()).expect("the node runs");
        timeout(TIMEOUT, self.task).await.expect("it stops").expect("no panic").expect("no error");
        self.calls.lock().clone()
    }

    /// Waits until it ends by itself.
    pub async fn failure(self) -> NodeError {
        timeout(TIMEOUT, self.task).await.expect("it ends").expect("no panic").expect_err("it was not stopped")
    }

    /// Ends it without a message to the log.
    pub async fn kill(self) {
        self.task.abort();
        assert!(self.task.await.is_err_and(|error| error.is_cancelled()));
    }
}
