//! Suspension: an unused primary stops its compute, keeps its port open, and starts again at the next connection.

use std::time::Duration;

use alluvium_cluster::instances::agent::Agent;
use alluvium_cluster::{NodeState, Role};
use tokio::time::{Instant, sleep, timeout};

use super::{Next, RoleMachine};
use crate::{FrontEnd, Host, NodeError};

/// Interval at which idle detection checks for client sessions.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum time that a node waits for its own change to the instance record to be reflected in its role.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

impl<H: Host> RoleMachine<'_, H> {
    /// Keeps the port of a suspended instance open, and serves the role when a client connects.
    pub(super) async fn suspended(&mut self, role: Role) -> Result<Next, NodeError> {
        let node = self.node;
        self.resolve(&role).await?;
        node.host.listen().map_err(NodeError::Host)?;
        node.served.send_modify(|served| served.is_suspended = true);
        self.report(NodeState::Suspended, Some(&role));
        let has_changed =
            |next: &Option<Role>| !next.as_ref().is_some_and(|next| next.is_suspended && next.is_same_slot(&role));
        let without_client = tokio::select! {
            biased;
            () = self.stop.clone() => Some(Ok(Next::Stop)),
            _ = self.roles.wait_for(has_changed) => Some(Ok(Next::Role)),
            connected = node.host.wait_for_client() => connected.err().map(|error| Err(NodeError::Host(error))),
        };
        let outcome = match without_client {
            Some(outcome) => outcome,
            // The node passes health checks while its compute starts. Otherwise a balancer would end the waiting connection.
            None => self.serve(role).await,
        };
        node.served.send_modify(|served| served.is_suspended = false);
        outcome
    }

    /// Ends the suspension of the instance, which then gets all its nodes again. Returns when this node's role shows it.
    pub(super) async fn resume(&self, role: &Role) {
        self.set_suspended(role, false).await;
        let _ = timeout(RESUME_TIMEOUT, self.resumed()).await;
    }

    /// Resolves when the node's role is no longer a suspended one.
    pub(super) async fn resumed(&self) {
        let mut roles = self.roles.clone();
        let is_resumed = |next: &Option<Role>| next.as_ref().is_none_or(|next| !next.is_suspended);
        let _ = roles.wait_for(is_resumed).await;
    }

    /// Stores whether the instance is suspended. After a failure the event that led here occurs again.
    pub(super) async fn set_suspended(&self, role: &Role, is_suspended: bool) {
        if let Err(error) = Agent::set_suspended(&*self.node.clients.metadata, &role.instance, is_suspended).await {
            tracing::warn!(
                %error, is_suspended,
                "cannot record in the cluster metadata whether the instance is suspended"
            );
        }
    }
}

/// Resolves after a time without client sessions. `limit` is read at every check; `None` disables it.
pub(super) async fn wait_until_unused(front_end: &impl FrontEnd, limit: impl Fn() -> Option<Duration>) {
    let mut since = Instant::now();
    let mut opened = front_end.sessions().opened;
    loop {
        sleep(IDLE_CHECK_INTERVAL).await;
        let sessions = front_end.sessions();
        if sessions.any_open || sessions.opened != opened {
            since = Instant::now();
            opened = sessions.opened;
        } else if limit().is_some_and(|limit| since.elapsed() >= limit) {
            return;
        }
    }
}
