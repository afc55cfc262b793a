//! Publication of a node's term, voters and epochs, by the rules of [`crate::liveness::standing`].

use alluvium_storage::BranchId;

use super::Node;
use crate::liveness::standing::Voter;

/// The state from which the published role follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct StandingBasis {
    term: u64,
    /// Whether the node leads, and has applied an entry of its term.
    can_confirm: bool,
    membership_index: u64,
}

impl Node {
    /// Publishes the term and the voters if they have changed. Must be called before the messages of a unit of work are sent.
    pub(super) fn publish_standing(&mut self) {
        let term = self.core.term();
        let has_applied_own = || self.core.index().terms().term(self.machine.applied_index()) == Some(term);
        let can_confirm = self.core.is_leader() && has_applied_own();
        let basis = Some(StandingBasis { term, can_confirm, membership_index: self.membership_index });
        if std::mem::replace(&mut self.published_standing, basis) == basis {
            return;
        }
        let voter = |&raft_id: &u64| {
            let member = self.machine.members().nodes().values().find(|member| member.raft_id == raft_id);
            Voter { raft_id, address: member.map(|member| member.address.clone()) }
        };
        let own = self.raft_id();
        let voters = self.core.index().conf_state().get_voters();
        let followers = voters.iter().filter(|raft_id| **raft_id != own).map(voter);
        self.committed_tail
            .standing
            .set_role(term, (can_confirm && voters.contains(&own)).then(|| followers.collect()));
    }

    /// Publishes the epoch of a branch as it is applied.
    pub(super) fn publish_epoch(&self, branch: BranchId) {
        self.committed_tail.standing.set_epoch(branch, self.machine.branch(branch).map(|state| state.epoch));
    }

    /// Publishes the epochs of all branches, after the state machine was replaced.
    pub(super) fn publish_epochs(&self) {
        let epochs = self.machine.branches().map(|(branch, state)| (branch, state.epoch));
        self.committed_tail.standing.set_epochs(epochs.collect());
    }
}
