//! Finds the computes that may run fragments of a large query, and asks them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::Computes;
use alluvium_columnar::{Fragment, FragmentError, Peer};
use alluvium_process::shell;
use alluvium_proto::analytics::analytics_service_client::AnalyticsServiceClient;
use alluvium_proto::analytics::{RunFragmentRequest, RunFragmentResponse};
use alluvium_storage::BranchId;
use alluvium_transport::secret::{Secret, SecretSender};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// Least time between two reads of the cluster's list of nodes.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The maximum size of a batch of groups, in bytes.
const LARGEST_BATCH: usize = 256 << 20;

type Client = AnalyticsServiceClient<InterceptedService<Channel, SecretSender>>;

/// The read replicas of a branch, except for this compute.
pub struct Peers {
    pub computes: Computes,
    pub branch: BranchId,
    /// The address at which this compute runs fragments.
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

impl alluvium_columnar::Peers for Peers {
    fn list(&self) -> BoxFuture<'_, Vec<Arc<dyn Peer>>> {
        Box::pin(async {
            if self.known.lock().asked.is_none_or(|asked| asked.elapsed() > ASK_EVERY) {
                let mut nodes = self.computes.query_peers(self.branch).await.unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot list the compute nodes available for distributed queries");
                    Vec::new()
                });
                nodes.retain(|(_, address)| *address != self.own_address);
                let mut known = self.known.lock();
                known.clients.retain(|address, _| nodes.iter().any(|(_, known)| known == address));
                known.nodes = nodes;
                known.asked = Some(Instant::now());
            }
            let mut known = self.known.lock();
            let Known { nodes, clients, .. } = &mut *known;
            let peers = nodes.iter().filter_map(|(name, address)| {
                if !clients.contains_key(address) {
                    let channel = self.secret.channel(&shell::endpoint(address, "a compute").ok()?);
                    let client = AnalyticsServiceClient::new(self.secret.shown_by(channel));
                    clients.insert(address.clone(), client.max_decoding_message_size(LARGEST_BATCH));
                }
                let client = clients[address].clone();
                Some(Arc::new(Replica { name: name.clone(), branch: self.branch, client }) as Arc<dyn Peer>)
            });
            peers.collect()
        })
    }
}

struct Replica {
    name: String,
    branch: BranchId,
    client: Client,
}

impl Peer for Replica {
    fn name(&self) -> &str {
        &self.name
    }

    fn take(&self, request: Bytes) -> BoxFuture<'static, Result<Fragment, FragmentError>> {
        let mut client = self.client.clone();
        let branch = self.branch.0;
        Box::pin(async move {
            let reported = |status: tonic::Status| FragmentError::Reported(status.message().to_owned());
            let answer = client.run_fragment(RunFragmentRequest { branch, request }).await;
            let batches = answer.map_err(reported)?.into_inner();
            let fragment = futures::stream::unfold(Some(batches), move |batches| async move {
                let mut batches = batches?;
                match batches.message().await {
                    Ok(Some(RunFragmentResponse { is_end: true, .. })) => None,
                    Ok(Some(RunFragmentResponse { batch, .. })) => Some((Ok(batch), Some(batches))),
                    Ok(None) => Some((Err(FragmentError::Truncated), None)),
                    Err(status) => Some((Err(reported(status)), None)),
                }
            });
            Ok(fragment.boxed())
        })
    }
}
