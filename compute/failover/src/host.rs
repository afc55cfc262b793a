//! Interface to the process around a node: its port for clients, and the front end that serves them.

use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::Compute;
use async_trait::async_trait;

use crate::{Branch, HostError};

/// The process that a node runs in.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    /// The front end that [`Host::open`] starts.
    type FrontEnd: FrontEnd;

    /// Whether the branch's first primary has written what a front end needs, such as the catalog. May block.
    fn is_initialized(&self, replica: &Compute) -> Result<bool, HostError>;

    /// Starts to serve clients from `compute`, including those that wait at the port. On a primary it initializes the branch if
    /// necessary. May block.
    fn open(&self, compute: &Arc<Compute>, branch: &Branch) -> Result<Self::FrontEnd, HostError>;

    /// Opens the port without a front end. Connections wait in its queue.
    fn listen(&self) -> Result<(), HostError>;

    /// Resolves when a connection waits at the port that [`Host::listen`] has opened. The connection stays in the queue, and the
    /// port stays open when the future is dropped.
    async fn wait_for_client(&self) -> Result<(), HostError>;

    /// Closes a port that no front end serves. Waiting connections are reset, and new ones are refused.
    fn close_port(&self);

    /// Whether another node's port at `address` (host:port) is closed: its name does not exist, or it takes no connection within
    /// `patience`. The time to resolve the name does not count, and a failure of the resolver proves nothing.
    async fn is_closed(&self, address: &str, patience: Duration) -> bool;

    /// Ends the process as the failure of its machine would, for an injected fault.
    fn crash(&self) -> !;
}

/// A front end that serves clients from one compute.
#[async_trait]
pub trait FrontEnd: Send + Sync + 'static {
    /// The handle through which the rest of the process reaches the front end. It is published as
    /// [`crate::Served::server`].
    type Server: Clone + Send + Sync + 'static;

    /// A handle of this front end.
    fn server(&self) -> Self::Server;

    /// Returns the state of the front end's client sessions.
    fn sessions(&self) -> Sessions;

    /// Closes the port and ends all sessions. Those in a transaction may finish it within `drain_timeout`. No session uses the
    /// compute afterwards.
    async fn stop(self, drain_timeout: Duration) -> Result<(), HostError>;
}

/// Client sessions of a front end, for idle detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sessions {
    /// Whether at least one session is open.
    pub any_open: bool,
    /// A counter that changes with every new session. It reveals sessions that begin and end between two checks.
    pub opened: u32,
}
