//! Discovery of page servers from the directory in the log's metadata map.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::{Directory, DirectoryError};
use alluvium_pageserver_api::compaction::{CompactorInfo, LeaseId, QueuedJobStatus};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Assignment, JobOutcome, JobSource, JobSources, SourceError};

/// The interval at which the directory is polled.
const LOOK: Duration = Duration::from_secs(2);
/// The time for which a server that did not respond gets no requests.
const LEFT_ALONE: Duration = Duration::from_secs(5);

/// A function that creates a client of the page server at an address, or explains why the address is invalid.
type Connect = dyn Fn(&str) -> Result<Arc<dyn JobSource>, SourceError> + Send + Sync;

/// The page servers that the directory names.
pub struct Discovery {
    directory: Directory,
    connect: Box<Connect>,
    /// The known page servers, by address.
    servers: Mutex<BTreeMap<String, Arc<Server>>>,
}

/// A page server, and the time until which it gets no requests.
struct Server {
    client: Arc<dyn JobSource>,
    not_before: Mutex<Option<Instant>>,
}

impl Discovery {
    /// Creates a discovery service with an empty list of servers.
    pub fn new(
        directory: Directory,
        connect: impl Fn(&str) -> Result<Arc<dyn JobSource>, SourceError> + Send + Sync + 'static,
    ) -> Arc<Discovery> {
        Arc::new(Discovery { directory, connect: Box::new(connect), servers: Mutex::default() })
    }

    /// Updates the list of servers from the directory once.
    pub async fn look(&self) -> Result<(), DirectoryError> {
        let found = self.directory.load().await?;
        let mut servers = self.servers.lock();
        servers.retain(|address, _| found.servers.values().any(|server| server.address == *address));
        for server in found.servers.values() {
            if servers.contains_key(&server.address) {
                continue;
            }
            match (self.connect)(&server.address) {
                Ok(client) => {
                    let known = Server { client, not_before: Mutex::new(None) };
                    servers.insert(server.address.clone(), Arc::new(known));
                }
                Err(reason) => tracing::warn!(%reason, "cannot poll a page server for compaction jobs"),
            }
        }
        Ok(())
    }

    /// Polls the directory forever. While it cannot be read, the known servers remain in use.
    pub async fn keep_looking(self: Arc<Self>) {
        loop {
            if let Err(error) = self.look().await {
                tracing::warn!(%error, "this compaction worker cannot list the page servers; retrying");
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

impl JobSources for Discovery {
    fn sources(&self) -> Vec<Arc<dyn JobSource>> {
        let now = Instant::now();
        let ready = |server: &&Arc<Server>| server.not_before.lock().is_none_or(|at| at <= now);
        let servers = self.servers.lock();
        servers.values().filter(ready).map(|server| server.clone() as Arc<dyn JobSource>).collect()
    }
}

#[async_trait]
impl JobSource for Server {
    async fn take(&self, worker: &str) -> Result<Option<Assignment>, SourceError> {
        let taken = self.client.take(worker).await;
        let pause = taken.is_err().then(|| Instant::now() + LEFT_ALONE);
        *self.not_before.lock() = pause;
        // Told apart from a job that failed: there are others to ask.
        match taken {
            Ok(assignment) => Ok(assignment),
            Err(error) => {
                tracing::debug!(%error, "a page server does not answer");
                Ok(None)
            }
        }
    }

    async fn renew(&self, lease: LeaseId) -> Result<bool, SourceError> {
        self.client.renew(lease).await
    }

    async fn finish(&self, lease: LeaseId, outcome: JobOutcome) -> Result<bool, SourceError> {
        self.client.finish(lease, outcome).await
    }

    async fn list(&self) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), SourceError> {
        self.client.list().await
    }
}
