//! A node of a log cluster: its store, the connections to its peers, and its way into the cluster.
//!
//! ```text
//!   empty directory ──► blank: a fresh incarnation, no log, no vote
//!        │ all nodes are blank                     │ a node has a log
//!        ▼                                         ▼
//!   the lowest node begins the cluster        asks the leader to be taken in: as a learner first, then as a
//!   with all incarnations as voters           voter. A member that lost its disk comes back the same way.
//! ```
//!
//! A cluster is begun only when *every* node has answered that it is blank: a node whose disk was wiped can so never
//! mistake a cluster that it cannot reach for one that does not exist.

pub mod identity;
pub mod join;
pub mod leader_placement;
pub mod members;
mod peer_terms;
pub mod transport;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use alluvium_logstore_api::client::LogError;
use alluvium_logstore_api::client::filter::Filtering;
use alluvium_objects::ObjectStore;
use alluvium_proto::logstore as wire;
use alluvium_proto::logstore::raft_service_client::RaftServiceClient;
use alluvium_transport::listener::Incoming;
use alluvium_transport::secret::{Secret, SecretSender};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use self::join::{JoinAction, PeerAnswer, PeerError};
use self::peer_terms::PeerTerms;
use crate::archive::starting_state;
use crate::grpc::{LogServer, RaftServer, from_failure};
use crate::node::ClusterView;
use crate::store::{LogStore, LogStoreConfig, OpenError};
use crate::stream::{Credentials, PeerTransport, incoming};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between attempts to join the cluster.
const JOIN_PAUSE: Duration = Duration::from_millis(200);
/// The interval between checks that this node is still a member.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// The interval at which a node logs why it has not joined yet, however long an attempt takes.
const REMIND_EVERY: Duration = Duration::from_secs(10);

/// Settings of a member.
#[derive(Clone)]
pub struct MemberConfig {
    /// The settings of the log store. Their `peers` list is empty.
    pub store: LogStoreConfig,
    /// Name of the cluster, its secret, and this node's number.
    pub credentials: Credentials,
    /// The listen addresses of nodes by number, including this node. These are either the nodes that bootstrap the
    /// cluster, or some of its current members.
    pub peers: BTreeMap<u64, String>,
    /// The interpreter of subscription filters. Without it, subscriptions are unfiltered.
    pub filtering: Option<Arc<dyn Filtering>>,
    /// The wall clock in microseconds since 1970 UTC, which the node only passes on to its clients.
    pub clock: Option<fn() -> u64>,
    /// The store that the log is archived to. If it already holds a database, a cluster can only be bootstrapped from a
    /// restored state.
    pub archive: Option<ObjectStore>,
}

/// A running node of a cluster.
pub struct LogMember {
    store: Arc<LogStore>,
    credentials: Credentials,
    filtering: Option<Arc<dyn Filtering>>,
    clock: Option<fn() -> u64>,
    refused: watch::Receiver<Option<String>>,
    joining: JoinHandle<()>,
}

impl LogMember {
    /// Opens the node's log and begins to look for its cluster. Serving [`LogMember::services`] on
    /// [`LogMember::incoming`] is the caller's part.
    /// To be called within a tokio runtime.
    pub fn start(config: MemberConfig) -> Result<LogMember, OpenError> {
        let invalid = |reason: String| Err(OpenError::Config { reason });
        let node = config.store.node_id;
        if config.credentials.node_id != node {
            return invalid("the node ID in the credentials must match node_id".to_owned());
        }
        if config.credentials.keys.is_some() != config.store.keys.is_some() {
            return invalid("the credentials must say whether the log has keys".to_owned());
        }
        let Some(address) = config.peers.get(&node).cloned() else {
            return invalid(format!("node {node} is not among the peers"));
        };
        let store_slot: Arc<OnceLock<Weak<LogStore>>> = Arc::default();
        let unreachable = {
            let store_slot = store_slot.clone();
            Arc::new(move |raft_id| {
                if let Some(store) = store_slot.get().and_then(Weak::upgrade) {
                    store.report_unreachable(raft_id);
                }
            })
        };
        let transport = PeerTransport::new(config.credentials.clone(), &config.peers, unreachable);
        let store = Arc::new(LogStore::open_with_transport(config.store, Box::new(transport))?);
        store_slot.set(Arc::downgrade(&store)).expect("set once, here");
        store.standing().ask_through(Box::new(PeerTerms::new(config.credentials.clone())));
        let (refuse, refused) = watch::channel(None);
        let joining = Joining {
            store: Arc::downgrade(&store),
            credentials: config.credentials.clone(),
            peers: config.peers,
            node,
            raft_id: store.raft_id(),
            address,
            archive: config.archive,
        };
        let joining = tokio::spawn(async move {
            let reason = joining.run().await;
            refuse.send_replace(Some(reason));
        });
        Ok(LogMember {
            store,
            credentials: config.credentials,
            filtering: config.filtering,
            clock: config.clock,
            refused,
            joining,
        })
    }

    /// The node's store.
    pub fn store(&self) -> &Arc<LogStore> {
        &self.store
    }

    /// The node's gRPC services, for connections of [`LogMember::incoming`].
    pub fn services(&self) -> tonic::service::Routes {
        let log = LogServer::service(&self.store, self.filtering.clone(), self.clock);
        let raft = RaftServer::service(self.store.clone(), self.credentials.clone());
        let token = &self.credentials.token;
        tonic::service::Routes::new(token.asked_by(log)).add_service(token.asked_by(raft))
    }

    /// Takes connections: serves those of writers and peers, and returns the others, for gRPC.
    pub fn incoming(&self, listener: TcpListener) -> Incoming {
        incoming(listener, &self.store, Some(self.credentials.clone()))
    }

    /// Resolves when the node should end: the cluster has refused it, or its store has stopped.
    pub async fn ended(&self) -> String {
        let mut refused = self.refused.clone();
        tokio::select! {
            reason = refused.wait_for(Option::is_some) => match reason {
                Ok(reason) => reason.clone().unwrap_or_default(),
                Err(_) => "the log node has stopped".to_owned(),
            },
            error = self.store.stopped() => error.to_string(),
        }
    }

    /// Shuts the node down gracefully. The call blocks.
    pub fn shutdown(&self) {
        self.joining.abort();
        self.store.shutdown();
    }
}

type PeerClient = RaftServiceClient<InterceptedService<Channel, SecretSender>>;

/// A client of a node's [`RaftServer`]; connects when first used.
pub(crate) fn peer_client(address: &str, secret: &Secret) -> Result<PeerClient, LogError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| LogError::Invalid {
        reason: format!("{address:?} is not an address of a log node: {error}"),
    })?;
    // A kept connection whose peer has vanished must break, so that it is opened anew.
    let endpoint = endpoint.http2_keep_alive_interval(CALL_TIMEOUT).keep_alive_timeout(CALL_TIMEOUT);
    let channel = secret.channel(&endpoint.connect_timeout(CALL_TIMEOUT).timeout(CALL_TIMEOUT));
    Ok(RaftServiceClient::new(secret.shown_by(channel)))
}

fn unavailable(status: &tonic::Status) -> LogError {
    LogError::Unavailable { reason: format!("{}: {}", status.code(), status.message()) }
}

/// Requests a node's view of its cluster.
pub(crate) async fn ask_view(address: &str, credentials: &Credentials) -> Result<wire::ViewResponse, LogError> {
    let request = wire::ViewRequest { introduction: Some(credentials.introduction()) };
    let view = peer_client(address, &credentials.token)?
        .view(request)
        .await
        .map_err(|status| unavailable(&status))?
        .into_inner();
    match view.failure {
        Some(failure) => Err(from_failure(failure)),
        None => Ok(view),
    }
}

/// The time of the last warning about failed attempts, or of the first failure.
#[derive(Default)]
struct Reminder(Option<Instant>);

impl Reminder {
    /// Notes a failure at `now`, and returns whether to warn of it.
    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = now >= *self.0.get_or_insert(now) + REMIND_EVERY;
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

struct Joining {
    store: Weak<LogStore>,
    credentials: Credentials,
    peers: BTreeMap<u64, String>,
    node: u64,
    raft_id: u64,
    address: String,
    archive: Option<ObjectStore>,
}

impl Joining {
    /// Joins the cluster, and then keeps checking that this node is still a member. Returns the reason if the node is
    /// rejected.
    async fn run(self) -> String {
        let mut reminder = Reminder::default();
        loop {
            let Some(store) = self.store.upgrade() else { return "the log node has stopped".to_owned() };
            let Ok(view) = store.view().await else { return "the log node has stopped".to_owned() };
            let outcome = if view.is_blank { self.enter(&store, &view).await } else { self.present(&view).await };
            drop(store);
            let pause = match outcome {
                Ok(()) => {
                    reminder = Reminder::default();
                    CHECK_PAUSE
                }
                // A node that has a log and is refused can never join again.
                Err(LogError::Invalid { reason }) if !view.is_blank => return reason,
                Err(error) => {
                    if reminder.is_due(Instant::now()) {
                        tracing::warn!(reason = %error, "this log node is not part of its cluster yet");
                    }
                    JOIN_PAUSE
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Bootstraps or joins the cluster, for a node without a log.
    async fn enter(&self, store: &LogStore, view: &ClusterView) -> Result<(), LogError> {
        let others = self.peers.iter().filter(|(node, _)| **node != self.node);
        let asked = others.map(|(&node, address)| async move {
            let answer = ask_view(address, &self.credentials).await.map_err(PeerError::Request);
            // A peer with another key counts as silent, so this node neither joins it nor begins a cluster with it.
            let answer = answer.and_then(|peer| self.credentials.check_master_key(peer.master_key).map(|()| peer));
            (node, answer.map(|peer| PeerAnswer { raft_id: peer.raft_id, is_blank: peer.is_blank }))
        });
        let answers = futures::future::join_all(asked).await.into_iter().collect();
        match join::enter(&self.credentials.cluster, self.raft_id, &self.peers, &answers) {
            JoinAction::Present => self.present(view).await,
            JoinAction::Begin(members) => {
                let restored = match &self.archive {
                    Some(archive) => starting_state(archive, self.raft_id).await,
                    None => Ok(None),
                };
                let restored = restored.map_err(|error| LogError::Unavailable { reason: error.to_string() })?;
                let nodes = members.nodes().len();
                let is_restored = restored.is_some();
                tracing::info!(
                    nodes,
                    cluster = members.cluster(),
                    is_restored,
                    "initializing a new cluster of log nodes (WAL storage)"
                );
                store.bootstrap(members, restored).await.map(|_| ())
            }
            JoinAction::Wait(reason) => Err(LogError::Unavailable { reason }),
        }
    }

    /// Announces this node's identity and address to the leader.
    async fn present(&self, view: &ClusterView) -> Result<(), LogError> {
        let known = view.members.cluster();
        if !known.is_empty() && known != self.credentials.cluster {
            let reason = format!("this directory belongs to log cluster {known:?}, not {:?}", self.credentials.cluster);
            return Err(LogError::Invalid { reason });
        }
        let mut addresses: Vec<String> = self.peers.values().cloned().collect();
        addresses.extend(view.members.nodes().values().map(|member| member.address.clone()));
        let mut last = LogError::Unavailable { reason: "no log node answers".to_owned() };
        let mut position = 0;
        // Redirections may name a node twice; the bound keeps two that point at each other from going on.
        while position < addresses.len() && position < 4 * self.peers.len() + 16 {
            let request = wire::JoinRequest {
                introduction: Some(self.credentials.introduction()),
                raft_id: self.raft_id,
                address: self.address.clone(),
                is_blank: view.is_blank,
            };
            let answer = match peer_client(&addresses[position], &self.credentials.token)?.join(request).await {
                Ok(answer) => answer.into_inner().failure.map_or(Ok(()), |failure| Err(from_failure(failure))),
                Err(status) => Err(unavailable(&status)),
            };
            match answer {
                Ok(()) => return Ok(()),
                Err(LogError::NotLeader { leader }) => {
                    if let Some(leader) = leader
                        && !addresses[position + 1..].contains(&leader)
                    {
                        addresses.insert(position + 1, leader);
                    }
                    last = LogError::Unavailable { reason: "no leader was found among the log nodes".to_owned() };
                }
                Err(error @ LogError::Invalid { .. }) => return Err(error),
                Err(error) => last = error,
            }
            position += 1;
        }
        Err(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_attempts_do_not_delay_the_reason_for_a_wait() {
        for attempt_seconds in [1, 5, 10] {
            let mut reminder = Reminder::default();
            let begun = Instant::now();
            let failures = (0..=30).step_by(attempt_seconds);
            let warned: Vec<u64> = failures.filter(|at| reminder.is_due(begun + Duration::from_secs(*at))).collect();
            assert_eq!(warned, [10, 20, 30]);
        }
    }
}
