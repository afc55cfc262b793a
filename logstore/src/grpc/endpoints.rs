//! The nodes that a client knows, and which of them it believes to lead.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_logstore_api::client::LogError;
use alluvium_proto::logstore::log_service_client::LogServiceClient;
use alluvium_transport::secret::{Secret, SecretSender};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use super::MAX_MESSAGE_BYTES;
use super::seen::Seen;
use super::versions::{Versioned, telling};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval of keep-alive pings. A node that stops without closing its connections is detected after this interval
/// plus `KEEP_ALIVE_TIMEOUT`.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that has failed a subscription is tried last for so long. If its machine is lost, each attempt costs a timeout.
const AVOID_FOR: Duration = Duration::from_secs(10);

/// A client of one node.
pub(super) type NodeClient = LogServiceClient<InterceptedService<Versioned<Channel>, SecretSender>>;

/// The log nodes that a client knows, and the presumed leader among them.
pub(super) struct Endpoints {
    known: Mutex<Known>,
    /// Which node the next subscription begins with: readers spread over the nodes.
    next_reader: AtomicUsize,
    secret: Secret,
    /// The newest position that any node has answered with.
    pub(super) seen: Seen,
}

struct Known {
    addresses: Vec<String>,
    clients: BTreeMap<String, NodeClient>,
    /// The index of the presumed leader.
    current: usize,
    /// The node that has failed a subscription last, and when.
    failed: Option<(String, Instant)>,
}

fn connect(address: &str, secret: &Secret) -> Result<NodeClient, LogError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| LogError::Invalid {
        reason: format!("{address:?} is not an address of a log node: {error}"),
    })?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20);
    Ok(LogServiceClient::new(secret.shown_by(telling(secret.channel(&endpoint))))
        .max_decoding_message_size(MAX_MESSAGE_BYTES))
}

impl Endpoints {
    /// Creates the endpoints, which connect on first use. Must be called within a tokio runtime.
    pub(super) fn new(addresses: Vec<String>, secret: Secret, seen: Seen) -> Result<Endpoints, LogError> {
        if addresses.is_empty() {
            return Err(LogError::Invalid { reason: "no address of a log node was given".to_owned() });
        }
        let mut clients = BTreeMap::new();
        for address in &addresses {
            clients.insert(address.clone(), connect(address, &secret)?);
        }
        let known = Mutex::new(Known { addresses, clients, current: 0, failed: None });
        Ok(Endpoints { known, next_reader: AtomicUsize::new(0), secret, seen })
    }

    /// The node to ask, with its address.
    pub(super) fn current(&self) -> (String, NodeClient) {
        let known = self.known.lock();
        let address = known.addresses[known.current].clone();
        let client = known.clients[&address].clone();
        (address, client)
    }

    /// Returns the address of the presumed leader.
    pub(super) fn current_address(&self) -> String {
        let known = self.known.lock();
        known.addresses[known.current].clone()
    }

    /// Records that the node at `address` is not the leader. Later requests go to `leader`, or to the next node if none
    /// is given. Does nothing if another call has already switched nodes.
    pub(super) fn move_on(&self, address: &str, leader: Option<&str>) {
        let mut known = self.known.lock();
        if known.addresses[known.current] != address {
            return;
        }
        let Some(leader) = leader.filter(|leader| *leader != address) else {
            known.current = (known.current + 1) % known.addresses.len();
            return;
        };
        if let Some(position) = known.addresses.iter().position(|known| known == leader) {
            known.current = position;
        } else if let Ok(client) = connect(leader, &self.secret) {
            // A node that was added since this client was made.
            known.addresses.push(leader.to_owned());
            known.clients.insert(leader.to_owned(), client);
            known.current = known.addresses.len() - 1;
        }
    }

    /// All nodes, with their addresses.
    pub(super) fn all(&self) -> Vec<(String, NodeClient)> {
        self.known.lock().clients.iter().map(|(address, client)| (address.clone(), client.clone())).collect()
    }

    /// Notes that a node has failed a subscription.
    pub(super) fn avoid(&self, address: &str) {
        self.known.lock().failed = Some((address.to_owned(), Instant::now()));
    }

    /// Returns all nodes, starting with a different node each time, or with the leader, which learns first of a commit. A node that
    /// has recently failed a subscription comes last.
    pub(super) fn readers(&self, prefers_leader: bool) -> Vec<(String, NodeClient)> {
        let known = self.known.lock();
        let first = if prefers_leader { known.current } else { self.next_reader.fetch_add(1, Ordering::Relaxed) };
        let count = known.addresses.len();
        let rotated = (0..count).map(|offset| known.addresses[(first + offset) % count].clone());
        let mut nodes: Vec<_> = rotated.map(|address| (address.clone(), known.clients[&address].clone())).collect();
        if let Some((failed, _)) = known.failed.as_ref().filter(|(_, at)| at.elapsed() < AVOID_FOR) {
            nodes.sort_by_key(|(address, _)| address == failed);
        }
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_has_failed_is_tried_last_for_a_while() {
        let addresses = [1, 2, 3].map(|port| format!("127.0.0.1:{port}"));
        let endpoints = Endpoints::new(addresses.to_vec(), Secret::default(), Seen::default()).expect("addresses");
        let places =
            || [(); 3].map(|()| endpoints.readers(false).iter().position(|(address, _)| *address == addresses[1]));
        endpoints.avoid(&addresses[1]);
        assert_eq!(places(), [Some(2); 3]);
        tokio::time::advance(AVOID_FOR).await;
        assert_eq!(places(), [Some(1), Some(0), Some(2)]);
    }
}
