//! Reaching the other tiers over the network.

use std::net::{ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::{ACCEPTED_RUN, Directory};
use alluvium_logstore::grpc::{Operator, RemoteConfig, RemoteLog};
use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_pageserver::cluster::routes::RoutedPages;
use alluvium_pageserver::compactors::JobSource;
use alluvium_pageserver::grpc::{GrpcJobs, GrpcPageClient};
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::BranchId;
use alluvium_transport::secret::Secret;
use async_trait::async_trait;

use crate::{CommandError, Context, shell};

/// The timeout for requests about compaction jobs, which a page server answers immediately.
const JOBS_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a batch of pages. It is longer than a page server waits for the log.
const PAGES_TIMEOUT: Duration = Duration::from_secs(35);
/// A log node that takes no connection within this time is down.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// Makes clients of a cluster's tiers, which connect when first used.
#[derive(Clone)]
pub struct Cluster {
    log: Vec<String>,
    /// The secret that callers must present.
    pub secret: Secret,
}

impl Cluster {
    /// Describes the cluster whose log nodes have these addresses. The list need not be complete.
    pub fn new(log: Vec<String>, secret: Secret) -> Cluster {
        Cluster { log, secret }
    }

    /// A client of the log service: it finds the leader by itself.
    pub fn log(&self) -> Result<Arc<RemoteLog>, CommandError> {
        self.open_log(String::new(), false)
    }

    /// A client of the log service that refuses a log which was rolled back or replaced.
    pub fn log_of_page_server(&self) -> Result<Arc<RemoteLog>, CommandError> {
        self.open_log(String::new(), true)
    }

    /// A client for the membership of the log cluster with this id. With an empty id it can only read.
    pub fn log_operator(&self, id: &str) -> Operator {
        Operator::new(id.to_owned(), self.secret.clone(), self.log.clone())
    }

    /// Fails unless the log is known to be down. With `is_known`, the caller holds a stopped node of this log, so no
    /// node has to respond.
    pub async fn confirm_no_leader(&self, is_known: bool) -> Result<(), CommandError> {
        alluvium_backup::refuse_running_log(&*self.log()?).await?;
        let observer = &self.log_operator("");
        let ask = |address: String| async move {
            tokio::time::timeout(CONNECT_WITHIN, tokio::net::TcpStream::connect(address.as_str())).await.ok()?.ok()?;
            Some(observer.knows_leader(&address).await)
        };
        alluvium_backup::confirm_no_leader(&self.log, is_known, ask).await.map_err(CommandError::from)
    }

    /// Returns a client of the log service for a writer. It prefers the log node `near` as the leader, or else the node
    /// on its own machine, if there is one.
    pub fn log_of_writer(&self, near: Option<&str>) -> Result<Arc<RemoteLog>, CommandError> {
        self.open_log(near.map(str::to_owned).or_else(|| on_this_machine(&self.log)).unwrap_or_default(), true)
    }

    fn open_log(&self, near: String, detects_rollback: bool) -> Result<Arc<RemoteLog>, CommandError> {
        let config = RemoteConfig {
            near,
            detects_rollback,
            witness_key: Some(ACCEPTED_RUN),
            secret: self.secret.clone(),
            ..RemoteConfig::new(self.log.clone())
        };
        RemoteLog::open(config).map(Arc::new).context("--log")
    }

    /// Waits until the log service answers, so that the processes of a cluster can be started in any order.
    pub async fn wait_for_log(&self, log: &RemoteLog) {
        while let Err(LogError::Unavailable { reason }) = log.get("pages/").await {
            tracing::warn!(reason, "waiting for the log service at {}", self.log.join(", "));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns a client for the compaction jobs of one page server.
    pub fn jobs(&self, address: &str) -> Result<Arc<dyn JobSource>, CommandError> {
        let channel = self.secret.channel(&shell::endpoint(address, "a page server")?);
        Ok(Arc::new(GrpcJobs::new(channel, &self.secret, JOBS_TIMEOUT)))
    }

    /// Returns a client for one page server.
    pub fn page_server(&self, address: &str) -> Result<GrpcPageClient, CommandError> {
        let channel = self.secret.channel(&shell::endpoint(address, "a page server")?);
        Ok(GrpcPageClient::new(channel, &self.secret, PAGES_TIMEOUT).with_direct_reads(address, &self.secret))
    }

    /// All page servers that the directory in the log's metadata map names.
    pub fn pages(&self, metadata: Arc<dyn MetadataClient>) -> RoutedPages {
        let cluster = self.clone();
        RoutedPages::new(Directory::new(metadata), move |address| match cluster.page_server(address) {
            Ok(client) => Arc::new(client),
            Err(reason) => Arc::new(Unreachable(reason)),
        })
    }
}

/// Returns the single address among `addresses` on which this machine can listen.
fn on_this_machine(addresses: &[String]) -> Option<String> {
    let is_local = |address: &&String| {
        // A socket that sends nothing: only the address counts, not the port.
        let mut found = address.to_socket_addrs().ok()?;
        found.any(|address| UdpSocket::bind((address.ip(), 0)).is_ok()).then_some(())
    };
    let mut local = addresses.iter().filter(|address| is_local(address).is_some());
    let first = local.next()?;
    // Several are a machine for trials, where no way is shorter than another.
    local.next().is_none().then(|| first.clone())
}

/// The client for a page server that has published an invalid address.
struct Unreachable(CommandError);

impl Unreachable {
    fn error(&self) -> PageError {
        PageError::Unavailable { reason: self.0.to_string() }
    }
}

#[async_trait]
impl PageClient for Unreachable {
    async fn get_pages(&self, _: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        vec![Err(self.error()); requests.len()]
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        Err(self.error())
    }
}
