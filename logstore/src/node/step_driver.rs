//! In-process clients and the archiver for a [`Node`] that a simulator drives step by step, instead of the thread of a
//! [`crate::LogStore`].

use std::sync::{Arc, Weak};

use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_storage::{BranchId, Lsn};
use metrics::Histogram;

use crate::archive::{ArchiveConfig, Archiver, PeerCuts};
use crate::client::local::LocalClient;
use crate::node::Node;
use crate::state_machine::command::Command;
use crate::store::{Inbox, Request};

/// A queue of in-process requests to a node. They wait until the driver passes them to the node.
pub struct StepDriver {
    inbox: Arc<Inbox>,
    client: Arc<LocalClient>,
}

impl StepDriver {
    /// Creates a driver for `node`. Clients wait while more than `queue_bytes` of requests are queued.
    pub fn new(node: &Node, queue_bytes: usize) -> StepDriver {
        let inbox = Arc::new(Inbox::new(queue_bytes));
        let committed_tail = node.committed_tail().clone();
        let client = Arc::new(LocalClient {
            inbox: inbox.clone(),
            node: Weak::new(),
            segments: node.segments().clone(),
            stopped: committed_tail.stopped(),
            committed_tail,
            append_seconds: Histogram::noop(),
            archive: Arc::default(),
            archive_within: Arc::default(),
            archived_end: Arc::default(),
            held_time_us: Arc::default(),
            peer_cuts: Arc::new(PeerCuts::InProcess),
            participants: Arc::default(),
            leases: Arc::default(),
        });
        StepDriver { inbox, client }
    }

    /// A client in the node's process. With an archiver it reads from the archive what is no longer in the log.
    pub fn client(&self) -> Arc<dyn LogClient> {
        self.client.clone()
    }

    /// The metadata map, in the node's process.
    pub fn metadata(&self) -> Arc<dyn MetadataClient> {
        self.client.clone()
    }

    /// Begins to archive the node's log, as [`Archiver::start`].
    pub fn start_archiver(&self, config: ArchiveConfig) -> Archiver {
        Archiver::start_with((*self.client).clone(), config)
    }

    /// The positions to archive up to: each branch's end at the start of the active segment.
    pub fn sealed(&self) -> Result<Vec<(BranchId, Lsn)>, LogError> {
        self.client.sealed()
    }

    /// Resolves when requests have come since the last time.
    pub async fn arrived(&self) {
        self.inbox.arrived().await;
    }

    /// Whether requests wait.
    pub fn waits(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Passes the queued requests to the node. Must be followed by [`Node::run`]. `admits` is called before each
    /// command. If it returns false, that command and all remaining ones are dropped, as if the process had exited, and
    /// the result is false.
    pub fn serve(&self, node: &mut Node, mut admits: impl FnMut(&Command) -> bool) -> bool {
        for request in self.inbox.take_all() {
            match request {
                Request::Propose { command, reply, _permit } => {
                    if !admits(&command) {
                        return false;
                    }
                    node.propose(&command, reply);
                }
                Request::Read(read) => node.read(read),
                Request::TakeOver => node.take_over(),
                _ => unreachable!("clients propose and read"),
            }
        }
        true
    }

    /// Marks the node as stopped, so that calls fail.
    pub fn close(&self) {
        self.inbox.close();
    }
}

impl Drop for StepDriver {
    fn drop(&mut self) {
        self.close();
    }
}
