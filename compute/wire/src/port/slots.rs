//! The limits on the sessions of a port: those of one branch, those of all hosted branches, and all of them.
//!
//! Every session takes its [`Slots`] in `Front::open`, however its client has come. The limits of branches bind superusers too.

use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use tokio::time::Instant;

use super::Front;
use crate::branches::Hosted;
use crate::gateway::attachments::Handle;
use crate::session_counts::{Counter, Slot};

/// The longest time for which a login waits until sessions of gateways give up their slots.
const SLOT_PATIENCE: Duration = Duration::from_secs(5);

/// The slots of one session.
pub(crate) struct Slots {
    _of_port: Slot,
    _of_hosted: Option<Slot>,
    _of_branch: Slot,
}

fn too_many_clients() -> SqlError {
    SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already")
}

fn too_many_for_branch(branch: &str, detail: String) -> SqlError {
    metrics::counter!("alluvium_branch_limit_refusals_total", "limit" => "connections").increment(1);
    SqlError::new(SqlState::TOO_MANY_CONNECTIONS, format!("too many connections for branch {branch:?}"))
        .with_detail(detail)
}

impl Front {
    /// Takes the slots for a session of `branch`, of which the port may have `port_limit`. Fails with 53300.
    ///
    /// The narrowest limit comes first, so that a login which its branch refuses takes nothing from other branches.
    pub(crate) async fn take_slots(
        &self,
        branch: &str,
        hosted: Option<&Hosted>,
        port_limit: usize,
    ) -> Result<Slots, SqlError> {
        let deadline = Instant::now() + SLOT_PATIENCE;
        let own = hosted.map_or(&self.config.connection_limit, |hosted| &hosted.connection_limit);
        let limit = own.get();
        let of_branch = self.take_slot(&own.sessions, limit, deadline, |handle| handle.branch == branch).await;
        let of_branch = of_branch.ok_or_else(|| too_many_for_branch(branch, format!("Its limit is {limit}.")))?;
        let mut of_hosted = None;
        if hosted.is_some() {
            let limit = self.config.branch_connections.unwrap_or(self.config.max_connections / 4);
            let is_hosted = |handle: &Handle| handle.branch != self.config.branch;
            let taken = self.take_slot(&self.hosted_sessions, limit, deadline, is_hosted).await;
            let detail =
                || format!("The branches without an instance share {limit} connections (--branch-connections).");
            of_hosted = Some(taken.ok_or_else(|| too_many_for_branch(branch, detail()))?);
        }
        let of_port =
            self.take_slot(&self.sessions, port_limit, deadline, |_| true).await.ok_or_else(too_many_clients)?;
        Ok(Slots { _of_port: of_port, _of_hosted: of_hosted, _of_branch: of_branch })
    }

    /// Takes one slot. If none is free, sessions of gateways for which `holds_one` is true are parked to make room.
    async fn take_slot(
        &self,
        counter: &Counter,
        limit: usize,
        deadline: Instant,
        holds_one: impl Fn(&Handle) -> bool + Sync,
    ) -> Option<Slot> {
        loop {
            let taken = counter.take(limit);
            if taken.is_some() || Instant::now() >= deadline || !self.attachments.vacate(&holds_one).await {
                return taken;
            }
        }
    }
}
