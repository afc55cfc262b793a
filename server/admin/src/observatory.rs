//! [`Observatory`]: the computes that serve clients in one process, and their recent activity.

use std::sync::{Arc, Once};

use alluvium_base::error::SqlError;
use alluvium_compute::Compute;
use alluvium_control::console::History;
use alluvium_session::Server;
use alluvium_storage::BranchId;
use alluvium_wire::OtherBranches;
use parking_lot::Mutex;

use crate::gateways::Censuses;
use crate::observed::{Observed, host_branch};
use crate::sampler;

/// The length of the history that a compute process keeps. A control process that restarts gets this much history back.
const HISTORY_SECONDS: u64 = 3600;
const HISTORY_BYTES: usize = 8 << 20;

/// The state that the console and the metrics need of a compute process. Computes come and go with roles, read pools and branches.
pub struct Observatory {
    computes: Mutex<Vec<Arc<Observed>>>,
    /// The recent activity of all computes, former ones included.
    pub(crate) history: Mutex<History>,
    /// Lets only one request at a time read the subscriptions, slots, jobs and imports, so that requests do not pile up
    /// while pages are unavailable.
    pub(crate) reading_flows: Mutex<()>,
    /// The key that encrypts workloads if the cluster has no token.
    pub(crate) workload_key: [u8; 32],
    /// The sessions of the gateways that watch this process.
    pub(crate) gateways: Censuses,
    /// The sampler starts with the first compute.
    sampler_started: Once,
}

impl Observatory {
    /// Creates an empty registry of this process's computes.
    #[expect(clippy::disallowed_methods, reason = "a key must not be guessed")]
    pub fn new() -> Arc<Observatory> {
        Arc::new(Observatory {
            computes: Mutex::default(),
            history: Mutex::new(History::new(HISTORY_SECONDS, HISTORY_BYTES)),
            reading_flows: Mutex::default(),
            workload_key: rand::random(),
            gateways: Censuses::default(),
            sampler_started: Once::new(),
        })
    }

    /// Shows a compute in the console and in the metrics of sessions, until the result is dropped.
    #[must_use]
    pub fn register(
        self: &Arc<Self>,
        branch: &str,
        compute: &Arc<Compute>,
        server: &Arc<Server>,
        other_branches: Option<Arc<dyn OtherBranches>>,
    ) -> Registration {
        self.sampler_started.call_once(|| sampler::start(Arc::downgrade(self)));
        let observed = Arc::new(Observed {
            branch: branch.into(),
            node: compute.name().into(),
            compute: compute.clone(),
            server: server.clone(),
            other_branches,
        });
        self.computes.lock().push(observed.clone());
        Registration { observatory: self.clone(), observed }
    }

    /// Passes a cancel request to all computes. Only the session that has both the process number and the secret reacts.
    pub fn cancel(&self, process: u32, secret: &[u8]) {
        self.computes().iter().for_each(|observed| observed.server.activity.cancel(process, secret));
    }

    /// Returns the server of a branch's newest primary, if one runs in this process. If this process hosts the branch on demand, the
    /// call starts its compute, as a login does.
    pub async fn primary_of(&self, branch: BranchId, name: &str) -> Result<Option<Arc<Server>>, SqlError> {
        let running = || {
            let mut primaries = self.computes().into_iter().filter(|observed| !observed.compute.is_replica());
            primaries.rfind(|observed| observed.compute.branch() == branch).map(|observed| observed.server.clone())
        };
        if let Some(server) = running() {
            return Ok(Some(server));
        }
        let _hosted = host_branch(self, name).await?;
        Ok(running())
    }

    /// Returns the computes that are registered now.
    pub(crate) fn computes(&self) -> Vec<Arc<Observed>> {
        self.computes.lock().clone()
    }
}

/// Keeps a compute in an [`Observatory`].
pub struct Registration {
    observatory: Arc<Observatory>,
    observed: Arc<Observed>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.observatory.computes.lock().retain(|other| !Arc::ptr_eq(other, &self.observed));
    }
}
