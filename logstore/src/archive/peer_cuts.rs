//! [`PeerCuts`]: which of the other log nodes end their pieces at the fixed cuts of the archive.
//!
//! Any member can become the leader and must then close the gaps that this node leaves. A node of version 0.4.0 would write across
//! the pieces beyond a gap. So a leader uploads one piece at a time until every member has introduced itself as newer.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::cluster::identity::node_id;
use crate::cluster::members::Members;

/// The knowledge that a node has from the handshakes of its peers.
#[derive(Debug)]
pub(crate) enum PeerCuts {
    /// The numbers of the nodes whose last handshake has promised fixed cuts.
    Introduced(Mutex<BTreeSet<u64>>),
    /// The peers run in this process, so they are of its version.
    InProcess,
}

impl Default for PeerCuts {
    fn default() -> PeerCuts {
        PeerCuts::Introduced(Mutex::default())
    }
}

impl PeerCuts {
    /// Records the handshake of an authenticated node.
    pub(crate) fn introduce(&self, node: u64, has_fixed_cuts: bool) {
        let PeerCuts::Introduced(nodes) = self else { return };
        match has_fixed_cuts {
            true => nodes.lock().insert(node),
            false => nodes.lock().remove(&node),
        };
    }

    /// Returns a member other than `own_raft_id` that is not known to use fixed cuts.
    pub(crate) fn doubtful_member(&self, members: &Members, own_raft_id: u64) -> Option<u64> {
        let PeerCuts::Introduced(nodes) = self else { return None };
        let nodes = nodes.lock();
        members.nodes().keys().copied().find(|node| *node != node_id(own_raft_id) && !nodes.contains(node))
    }
}
