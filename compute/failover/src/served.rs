//! The state that a node publishes within its process, for health checks and the status.

use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::Compute;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore_api::client::LogClient;
use alluvium_storage::BranchId;
use tokio::sync::watch;

use crate::{Branch, Cause, Clients};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The branch that a node serves, and the compute that serves it. `S` is [`crate::FrontEnd::Server`].
#[derive(Clone)]
pub struct Served<S> {
    pub branch: BranchId,
    /// The branch's name. Empty before the node's first role.
    pub branch_name: String,
    /// The node's instance; empty for a fixed role.
    pub instance: String,
    /// A log client that uses the branch's LSNs.
    pub log: Arc<dyn LogClient>,
    /// The compute, while one serves.
    pub compute: Option<Arc<Compute>>,
    /// The front end of the serving compute.
    pub server: Option<S>,
    /// The node is leaving its role: load balancers must send no more clients.
    pub is_draining: bool,
    /// Whether the compute starts at the next connection, or is starting for one. Load balancers must still send
    /// connections to this node.
    pub is_suspended: bool,
    /// The reason for the compute's promotion, if it was a standby.
    pub takeover: Option<Cause>,
}

impl<S> Served<S> {
    /// Creates the state for a branch that no compute serves yet.
    pub fn new(branch: BranchId, log: Arc<dyn LogClient>) -> Served<S> {
        Served {
            branch,
            branch_name: String::new(),
            instance: String::new(),
            log,
            compute: None,
            server: None,
            is_draining: false,
            is_suspended: false,
            takeover: None,
        }
    }
}

/// Returns a watch on the branch that is named `main`, which follows every restore in place.
pub fn follow_main<S: Send + Sync + 'static>(clients: Clients) -> watch::Receiver<Served<S>> {
    let (served, receiver) = watch::channel(Served::new(MAIN_BRANCH, clients.log.clone()));
    tokio::spawn(async move {
        while !served.is_closed() {
            match Branch::find(MAIN_NAME, &clients).await {
                Ok(branch) => {
                    served.send_replace(Served::new(branch.id, branch.log.clone()));
                    branch.renamed().await;
                }
                // The status reports the outage of the log service.
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    });
    receiver
}
