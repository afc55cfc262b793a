//! [`SharedNode`]: a node that a client in the same process may run while the log's thread is idle.
//!
//! Waking that thread and being woken by it takes about as long as a quick sync.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Node;
use crate::cluster::transport::Transport;
use crate::segment::StoreError;
use crate::state_machine::Outcome;
use crate::state_machine::command::Command;

/// A node that a client in the same process may run while the log's thread is idle. The lock holder takes the node out
/// while running it, so that no node remains after a panic or a stop.
#[derive(Default)]
pub(crate) struct SharedNode(pub(crate) Mutex<Option<Box<Running>>>);

/// A log node together with the resources that it needs to run.
pub(crate) struct Running {
    pub(crate) node: Node,
    pub(crate) transport: Box<dyn Transport>,
    /// An error on a client's thread. The node does not run again, and the log's thread stops at its next tick.
    pub(crate) failure: Option<StoreError>,
}

impl SharedNode {
    /// Writes and syncs an append on the calling thread, for [`alluvium_logstore_api::client::LogClient::append_now`]. Returns the
    /// duration if the append is durable.
    pub(crate) fn append(&self, command: &Command) -> Option<Duration> {
        let mut slot = self.0.try_lock()?;
        let mut running = slot.take_if(|running| running.failure.is_none() && running.node.commits_at_once())?;
        let Running { node, transport, failure } = &mut *running;
        #[expect(clippy::disallowed_methods, reason = "how long a sync takes tells a slow disk")]
        let started = Instant::now();
        let (reply, mut outcome) = oneshot::channel();
        let syncs = node.syncs();
        node.propose(command, reply);
        *failure = node.run(&mut **transport).err();
        let took = started.elapsed();
        if failure.is_none() && node.syncs() > syncs {
            node.synced_in(took.as_micros() as u64);
        }
        *slot = Some(running);
        matches!(outcome.try_recv(), Ok(Ok(Outcome::Appended { .. }))).then_some(took)
    }
}

impl Node {
    /// Returns whether ticks have almost no work to do. This holds for the leader of a single-node cluster whose disk
    /// has space and holds all writes.
    pub(crate) fn is_at_rest(&self) -> bool {
        let members = self.core.index().conf_state();
        let is_alone = members.get_voters() == [self.raft_id()] && self.machine.members().nodes().len() <= 1;
        is_alone
            && self.core.is_leader()
            && self.proposals.is_empty()
            && !self.space.is_full()
            && !self.log.has_unsynced_mark()
    }

    /// Whether a proposal needs only one sync: no peer, no earlier proposal and no other thread.
    fn commits_at_once(&self) -> bool {
        self.has_no_peers() && self.proposals.is_empty() && self.syncs_in_place()
    }
}
