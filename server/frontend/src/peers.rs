//! Finds the computes that may run a forwarded query, and keeps the connections to them.

use std::collections::HashMap;
use std::time::Duration;

use alluvium_cluster::Computes;
use alluvium_process::shell;
use alluvium_proto::analytics::analytics_service_client::AnalyticsServiceClient;
use alluvium_storage::BranchId;
use alluvium_transport::secret::{Secret, SecretSender};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// Least time between two reads of the cluster's list of nodes.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The maximum size of a batch of rows, in bytes.
const LARGEST_BATCH: usize = 256 << 20;

/// A connection to the port that another compute has for its peers.
pub(crate) type Client = AnalyticsServiceClient<InterceptedService<Channel, SecretSender>>;

/// The read replicas of a branch, except for this compute.
pub struct Peers {
    pub computes: Computes,
    pub branch: BranchId,
    /// The address at which this compute listens for other computes.
    pub own_address: String,
    pub secret: Secret,
    pub known: Mutex<Known>,
}

/// The read replicas as of the last read of the cluster's node list, and the connections to them.
#[derive(Default)]
pub struct Known {
    asked: Option<Instant>,
    /// The name and the address of each replica.
    nodes: Vec<(String, String)>,
    /// The clients of the replicas, by address.
    clients: HashMap<String, Client>,
}

/// A read replica, and the connection to it.
pub struct Replica {
    pub name: String,
    pub client: Client,
}

impl Peers {
    /// Returns the replicas that were serving at most a second ago.
    pub async fn replicas(&self) -> Vec<Replica> {
        if self.known.lock().asked.is_none_or(|asked| asked.elapsed() > ASK_EVERY) {
            let listed = match timeout(ASK_EVERY, self.computes.query_peers(self.branch)).await {
                Ok(listed) => listed.map_err(|refusal| refusal.message),
                Err(elapsed) => Err(elapsed.to_string()),
            };
            let mut known = self.known.lock();
            known.asked = Some(Instant::now());
            match listed {
                Ok(mut nodes) => {
                    nodes.retain(|(_, address)| *address != self.own_address);
                    known.clients.retain(|address, _| nodes.iter().any(|(_, known)| known == address));
                    known.nodes = nodes;
                }
                Err(error) => tracing::warn!(%error, "cannot list the nodes of the read pool; using the last list"),
            }
        }
        let mut known = self.known.lock();
        let Known { nodes, clients, .. } = &mut *known;
        let replicas = nodes.iter().filter_map(|(name, address)| {
            if !clients.contains_key(address) {
                let channel = self.secret.channel(&shell::endpoint(address, "a compute").ok()?);
                let client = AnalyticsServiceClient::new(self.secret.shown_by(channel));
                clients.insert(address.clone(), client.max_decoding_message_size(LARGEST_BATCH));
            }
            Some(Replica { name: name.clone(), client: clients[address].clone() })
        });
        replicas.collect()
    }
}
