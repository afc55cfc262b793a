//! [`Routes`]: the choice of a compute for a session, and the decision to give up the connections to one.
//!
//! A lost machine sends no reset, so the gateway must *cut* its connections. A primary is cut only when it has a successor: until then,
//! its sessions have no better place. A primary that still reports, and has contact with the log, closes its connections by itself.
//!
//! Silence is counted in the gateway's own ticks. A gateway that was paused therefore does not take all computes for lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use alluvium_protocol::acceptor::DEFAULT_BRANCH;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::report::{Duty, Report};

/// The missed heartbeats after which other computes are preferred. They take less time than a standby waits before it takes over.
pub(super) const SUSPECT_TICKS: u32 = 4;
/// The missed heartbeats after which a compute gets no new session.
pub(super) const LOST_TICKS: u32 = 30;
/// The read pool of a client that names none.
const DEFAULT_POOL: &str = "reads";

/// The computes that a session may use.
pub(super) struct Wanted {
    branch: String,
    is_reader: bool,
    instance: Option<String>,
    /// The computes that the present search has tried, the latest last. A replica that refuses sessions has the fewest connections,
    /// and would otherwise be chosen every time.
    pub tried: Mutex<Vec<SocketAddr>>,
}

impl Wanted {
    pub(super) fn new(branch: &str, is_reader: bool, instance: Option<String>) -> Wanted {
        Wanted { branch: branch.to_owned(), is_reader, instance, tried: Mutex::default() }
    }
}

/// The last reports of the computes, by their admin addresses.
#[derive(Default)]
pub struct Routes {
    table: Mutex<Table>,
    /// Wakes the sessions that wait for a route.
    changed: Notify,
}

#[derive(Default)]
struct Table {
    nodes: BTreeMap<SocketAddr, Node>,
    next_lease: u64,
}

struct Node {
    report: Arc<Report>,
    silent_ticks: u32,
    /// The connections to the compute. Dropping a sender cuts its connection.
    leases: BTreeMap<u64, oneshot::Sender<()>>,
}

/// The entry of one connection among those of its compute. Dropping it removes the entry.
pub(super) struct Lease {
    pub report: Arc<Report>,
    routes: Arc<Routes>,
    node: SocketAddr,
    id: u64,
    cut: oneshot::Receiver<()>,
}

impl Routes {
    /// Records a report from the admin port at `source`.
    pub fn hear(&self, source: SocketAddr, mut report: Report) {
        let host = report.address.ip();
        if host.is_unspecified() || (host.is_loopback() && !source.ip().is_loopback()) {
            report.address.set_ip(source.ip());
        }
        let report = Arc::new(report);
        let mut table = self.table.lock();
        let unheard = || Node { report: report.clone(), silent_ticks: LOST_TICKS, leases: BTreeMap::new() };
        let node = table.nodes.entry(source).or_insert_with(unheard);
        let is_news = node.report != report || node.is_lost();
        // A machine that has restarted is its own successor, and knows nothing of its earlier connections.
        if node.is_lost() && node.report.epoch.is_some() && node.report.epoch != report.epoch {
            node.leases.clear();
        }
        node.silent_ticks = 0;
        if is_news {
            let Report { address, branch, duty, epoch, .. } = &*report;
            tracing::info!(%address, branch, ?duty, epoch, "the route to a compute has changed");
            node.report = report;
            table.cut();
            self.changed.notify_waiters();
        }
    }

    /// Forgets the compute at `source` and cuts its connections, unless it still reports. Returns whether it is forgotten.
    pub fn forget_if_lost(&self, source: SocketAddr) -> bool {
        let mut table = self.table.lock();
        let is_lost = table.nodes.get(&source).is_none_or(Node::is_lost);
        if is_lost {
            table.nodes.remove(&source);
        }
        is_lost
    }

    /// Returns the reports of the computes that are not lost.
    pub fn reports(&self) -> Vec<Arc<Report>> {
        self.table.lock().present().map(|(_, node)| node.report.clone()).collect()
    }

    /// Counts one interval between heartbeats.
    pub(super) fn tick(&self) {
        let mut table = self.table.lock();
        for node in table.nodes.values_mut() {
            node.silent_ticks = node.silent_ticks.saturating_add(1);
            if node.silent_ticks == LOST_TICKS {
                self.changed.notify_waiters();
            }
        }
        table.cut();
    }

    /// Waits until there is a compute for a session, and counts a connection to it.
    pub(super) async fn lease(self: &Arc<Self>, wanted: &Wanted) -> Lease {
        loop {
            let changed = self.changed.notified();
            if let Some(lease) = self.try_lease(wanted) {
                return lease;
            }
            changed.await;
        }
    }

    fn try_lease(self: &Arc<Self>, wanted: &Wanted) -> Option<Lease> {
        let mut table = self.table.lock();
        let source = match wanted.is_reader {
            true => table.reader(wanted)?,
            // The primary of `main` hosts the branches without an instance, and refuses the others.
            false => table.writer(&wanted.branch).or_else(|| table.writer(DEFAULT_BRANCH))?,
        };
        let mut tried = wanted.tried.lock();
        tried.retain(|earlier| *earlier != source);
        tried.push(source);
        self.lease_node(&mut table, source)
    }

    /// Counts a connection to each compute that needs a link and is not among `linked`. A suspended compute must not be woken.
    pub(super) fn lease_links(self: &Arc<Self>, linked: &BTreeSet<SocketAddr>) -> Vec<(SocketAddr, Lease)> {
        let mut table = self.table.lock();
        let needs_link = |node: &Node| {
            let serves = !matches!(node.report.duty, Duty::Suspended | Duty::Draining | Duty::Idle);
            serves && node.report.takes_links && node.is_sound()
        };
        let due = table.nodes.iter().filter(|(source, node)| !linked.contains(*source) && needs_link(node));
        let due: Vec<SocketAddr> = due.map(|(source, _)| *source).collect();
        due.into_iter().filter_map(|source| Some((source, self.lease_node(&mut table, source)?))).collect()
    }

    /// Resolves when a route has changed.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn lease_node(self: &Arc<Self>, table: &mut Table, source: SocketAddr) -> Option<Lease> {
        table.next_lease += 1;
        let id = table.next_lease;
        let node = table.nodes.get_mut(&source)?;
        let (sender, cut) = oneshot::channel();
        node.leases.insert(id, sender);
        Some(Lease { report: node.report.clone(), routes: self.clone(), node: source, id, cut })
    }
}

impl Table {
    fn present(&self) -> impl Iterator<Item = (&SocketAddr, &Node)> {
        self.nodes.iter().filter(|(_, node)| !node.is_lost())
    }

    fn writer(&self, branch: &str) -> Option<SocketAddr> {
        let claims =
            self.present().filter(|(_, node)| node.report.branch == branch && node.report.duty.takes_writers());
        let current = claims.filter(|(_, node)| !self.has_successor(node));
        let best =
            current.max_by_key(|(_, node)| (node.is_sound(), node.report.epoch.is_some(), node.report.branch_id));
        best.map(|(source, _)| *source)
    }

    fn reader(&self, wanted: &Wanted) -> Option<SocketAddr> {
        let fits = |report: &Report| match (report.duty, &wanted.instance) {
            (Duty::Replica | Duty::Standby, Some(instance)) => report.instance == *instance,
            (Duty::Replica, None) => report.instance.is_empty() || report.instance == DEFAULT_POOL,
            (duty, _) => duty == Duty::Standby,
        };
        let nodes = self.present().filter(|(_, node)| node.report.branch == wanted.branch && fits(&node.report));
        let tried = wanted.tried.lock();
        let best = nodes.min_by_key(|(source, node)| {
            let turn = tried.iter().position(|earlier| earlier == *source);
            (!node.is_sound(), turn, node.report.duty == Duty::Standby, node.leases.len())
        });
        best.map(|(source, _)| *source)
    }

    /// Whether another compute has taken over the writes that `node` claims.
    fn has_successor(&self, node: &Node) -> bool {
        let own = &node.report;
        self.present().any(|(_, other)| match (own.epoch, other.report.epoch) {
            _ if other.report.branch != own.branch => false,
            (Some(epoch), Some(later)) if other.report.branch_id == own.branch_id => later > epoch,
            // After a restore in place or a suspension there are no epochs to compare.
            _ => other.report.duty.takes_writers() && other.is_sound() && !node.is_sound(),
        })
    }

    fn cut(&mut self) {
        let is_given_up = |node: &Node| match node.report.duty.takes_writers() {
            true => !node.is_sound() && self.has_successor(node),
            false => node.is_lost(),
        };
        let given_up = self.nodes.iter().filter(|(_, node)| !node.leases.is_empty() && is_given_up(node));
        let given_up: Vec<SocketAddr> = given_up.map(|(source, _)| *source).collect();
        for (_, node) in self.nodes.iter_mut().filter(|(source, _)| given_up.contains(source)) {
            let address = node.report.address;
            tracing::warn!(%address, connections = node.leases.len(), "giving up the connections to a compute");
            node.leases.clear();
        }
    }
}

impl Node {
    fn is_sound(&self) -> bool {
        self.silent_ticks < SUSPECT_TICKS && self.report.duty != Duty::InDoubt
    }

    fn is_lost(&self) -> bool {
        self.silent_ticks >= LOST_TICKS
    }
}

impl Lease {
    /// Resolves when the connection must be given up. Polling it takes no lock. It must not be called again after it has resolved.
    pub(super) async fn cut(&mut self) {
        // The sender is only ever dropped.
        let _ = (&mut self.cut).await;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(node) = self.routes.table.lock().nodes.get_mut(&self.node) {
            node.leases.remove(&self.id);
        }
    }
}
