//! The transport of Raft messages.

use raft::eraftpb::Message;
use tokio::runtime::Handle;

use crate::cluster::members::Members;

/// Sends messages between peers. Delivery is best effort, in any order: Raft repeats what was lost. Implementations must
/// not block: they queue within a bound and drop what exceeds it.
///
/// Raft's messages are decoded by a library with a known denial-of-service defect, so an implementation accepts them
/// only from authenticated peers and limits their size before it decodes.
pub trait Transport: Send {
    /// Sends to `message.to`.
    fn send(&mut self, message: Message);
    /// Called once, on the node's own thread, with its runtime. What was sent before waits, or is lost.
    fn start(&mut self, _runtime: &Handle) {}
    /// Updates the transport's list of cluster members.
    fn set_members(&mut self, _members: &Members) {}
}

/// The transport of a single-node cluster.
pub struct NoPeers;

impl Transport for NoPeers {
    fn send(&mut self, message: Message) {
        tracing::warn!(to = message.to, "no connection to a peer log node: Raft message dropped");
    }
}
