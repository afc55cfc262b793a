//! [`CachePool`]: the cache nodes that one process knows, and the node of each page.
//!
//! Stripes of pages are assigned by rendezvous hashing, weighted by the nodes' memory: a node that joins, shrinks or vanishes moves
//! only its own share. Processes need not agree on the members, because a request to the wrong node is a miss.

use std::sync::Arc;
use std::time::Duration;

use alluvium_pageserver_api::client::breaker::CircuitBreaker;
use alluvium_storage::PageNo;
use alluvium_storage::layout::STRIPE_PAGES;
use parking_lot::RwLock;

use crate::client::{CacheClient, CacheUnavailable};
use crate::entry::{Keyspace, hash_text, mix};

/// Makes a client of the cache node at an address, which connects when it is first used.
pub type Connect = dyn Fn(&str) -> Result<Arc<dyn CacheClient>, CacheUnavailable> + Send + Sync;

/// A cache node that a pool may use.
#[derive(Clone, Debug)]
pub struct PoolMember {
    /// The node's name, which decides which stripes it gets.
    pub name: String,
    /// The address at which the node serves computes.
    pub address: String,
    /// The node's zone. It is empty if the node has none.
    pub zone: String,
    /// The memory that the node offers, which is its weight.
    pub memory_bytes: u64,
}

/// The connection to a node, with its circuit breaker.
pub(crate) struct Link {
    pub client: Arc<dyn CacheClient>,
    address: String,
    pub breaker: CircuitBreaker,
}

impl Link {
    pub fn failed(&self, error: &CacheUnavailable) {
        if self.breaker.failed() {
            tracing::warn!(address = self.address, %error, "a cache node is unavailable; reading its pages from page \
                servers");
        }
    }
}

struct Member {
    link: Arc<Link>,
    seed: u64,
    weight: f64,
    /// Whether reads and offered pages go to this node. They do if it is in this process's zone, or if no node is.
    is_near: bool,
}

/// A snapshot of the cache nodes in the pool.
#[derive(Default)]
pub(crate) struct Members(Vec<Member>);

impl Members {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All nodes, those of other zones included.
    pub fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.0.iter().map(|member| &member.link)
    }

    pub fn link(&self, member: usize) -> &Arc<Link> {
        &self.0[member].link
    }

    /// The member that caches a page.
    pub fn holder(&self, space: Keyspace, page: PageNo) -> Option<usize> {
        let stripe = mix(space.0 ^ (page.0 / u64::from(STRIPE_PAGES)));
        let score = |member: &Member| {
            let uniform = ((mix(stripe ^ member.seed) >> 12) as f64 + 0.5) / (1u64 << 52) as f64;
            member.weight / -uniform.ln()
        };
        let near = self.0.iter().enumerate().filter(|(_, member)| member.is_near);
        near.map(|(number, member)| (number, score(member))).max_by(|a, b| a.1.total_cmp(&b.1)).map(|best| best.0)
    }
}

/// The cache nodes that one process knows, and the assignment of pages to them.
pub struct CachePool {
    connect: Box<Connect>,
    zone: String,
    latency_target: Duration,
    members: RwLock<Arc<Members>>,
}

impl std::fmt::Debug for CachePool {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("CachePool").field("zone", &self.zone).finish_non_exhaustive()
    }
}

impl CachePool {
    /// A pool without members, for a process in `zone` (empty: none). A read of one page that takes longer than `latency_target`
    /// also goes to the page servers.
    pub fn new(
        zone: &str,
        latency_target: Duration,
        connect: impl Fn(&str) -> Result<Arc<dyn CacheClient>, CacheUnavailable> + Send + Sync + 'static,
    ) -> CachePool {
        CachePool { connect: Box::new(connect), zone: zone.to_owned(), latency_target, members: RwLock::default() }
    }

    pub(crate) fn members(&self) -> Arc<Members> {
        self.members.read().clone()
    }

    pub(crate) fn latency_target(&self) -> Duration {
        self.latency_target
    }

    /// Whether there is no node to use.
    pub fn is_empty(&self) -> bool {
        self.members.read().is_empty()
    }

    /// Replaces the members. Nodes without memory are left out.
    pub fn set_members(&self, nodes: &[PoolMember]) {
        let before = self.members();
        let lending = || nodes.iter().filter(|node| node.memory_bytes > 0);
        let has_near = !self.zone.is_empty() && lending().any(|node| node.zone == self.zone);
        let member = |node: &PoolMember| {
            let link = match before.links().find(|link| link.address == node.address) {
                Some(link) => link.clone(),
                None => {
                    let client = (self.connect)(&node.address);
                    let client = client
                        .inspect_err(
                            |reason| tracing::warn!(name = node.name, %reason, "cannot use a node of the shared page cache"),
                        )
                        .ok()?;
                    Arc::new(Link { client, address: node.address.clone(), breaker: CircuitBreaker::default() })
                }
            };
            let is_near = !has_near || node.zone == self.zone;
            Some(Member { link, seed: hash_text(&node.name), weight: node.memory_bytes as f64, is_near })
        };
        let members = Members(lending().filter_map(member).collect());
        metrics::gauge!("alluvium_cache_nodes").set(members.0.len() as f64);
        *self.members.write() = Arc::new(members);
    }
}
