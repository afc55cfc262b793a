//! Cluster bootstrap, and the stepwise reconciliation of Raft's configuration with [`Members`].

use std::collections::BTreeSet;

use alluvium_logstore_api::client::LogError;
use bytes::Bytes;
use raft::eraftpb::{ConfState, HardState};

use super::Node;
use crate::archive::LogState;
use crate::cluster::identity::node_id;
use crate::cluster::members::{Members, Step};
use crate::cluster::transport::Transport;
use crate::core::{Core, LogIndex, PeerProgress, TermRuns};
use crate::node::committed_tail::CommittedTail;
use crate::segment::{Checkpoint, StoreError};
use crate::state_machine::StateMachine;
use crate::state_machine::command::Command;

/// The maximum lag, in entries, at which a new node counts as caught up and becomes a voter.
const CAUGHT_UP_ENTRIES: u64 = 256;
/// A snapshot that was not confirmed within this many election timeouts is taken for lost.
const SNAPSHOT_TIMEOUTS: usize = 5;
/// The number of consecutive slow writes after which a leader transfers leadership.
const SLOW_WRITES: u32 = 5;
/// The number of election timeouts between two leadership transfers, so that leadership does not flap when all disks
/// are slow.
const KEEPS_LEAD_TIMEOUTS: u32 = 30;
/// The number of election timeouts that a new leader waits before it considers moving leadership closer to the writers.
const LEADS_FIRST_TIMEOUTS: u32 = 5;
/// The index and term of a cluster's initial state. It is not zero, so that a node without a log is sent a snapshot. No
/// entry lists the initial members.
const FIRST: u64 = 1;

/// A node's view of its cluster: for status, and for nodes that want to join. Not linearizable.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// Raft's id of this node.
    pub raft_id: u64,
    /// Raft's term.
    pub term: u64,
    /// Raft's id of the leader, as far as this node knows.
    pub leader: Option<u64>,
    /// This node leads.
    pub is_leader: bool,
    /// This node has neither a log nor a vote yet.
    pub is_blank: bool,
    /// This node's disk is full.
    pub disk_is_full: bool,
    /// The desired membership.
    pub members: Members,
    /// Raft's members that vote.
    pub voters: Vec<u64>,
    /// The Raft members that do not vote.
    pub learners: Vec<u64>,
    /// The index after which the log begins.
    pub start_index: u64,
    /// Last index in this node's log.
    pub last_index: u64,
    /// Last index known to be committed.
    pub committed_index: u64,
    /// The peers, if this node leads.
    pub peers: Vec<PeerProgress>,
}

impl Node {
    pub fn view(&self) -> ClusterView {
        let conf_state = self.core.index().conf_state();
        ClusterView {
            raft_id: self.raft_id(),
            term: self.core.term(),
            leader: self.core.leader(),
            is_leader: self.core.is_leader(),
            is_blank: self.is_blank(),
            disk_is_full: self.space.is_full(),
            members: self.machine.members().clone(),
            voters: conf_state.get_voters().to_vec(),
            learners: conf_state.get_learners().to_vec(),
            start_index: self.start_index,
            last_index: self.core.index().terms().last_index(),
            committed_index: self.core.committed_index(),
            peers: if self.core.is_leader() { self.core.peers() } else { Vec::new() },
        }
    }

    /// Returns whether this node has never written an entry or cast a vote.
    fn is_blank(&self) -> bool {
        let index = self.core.index();
        index.terms().last_index() == 0 && self.core.term() == 0 && index.conf_state().get_voters().is_empty()
    }

    /// Bootstraps a cluster by starting this node's log with all `members` as voters. Every member must have reported
    /// that it is blank. The other members then learn of the cluster as followers. Returns false if this node is not
    /// blank.
    pub fn bootstrap(&mut self, members: Members, transport: &mut dyn Transport) -> Result<bool, StoreError> {
        self.bootstrap_from(members, None, transport)
    }

    /// Bootstraps a cluster that continues from `restored`, if given. If `members` is empty, this node is the only
    /// voter.
    pub fn bootstrap_from(
        &mut self,
        members: Members,
        restored: Option<LogState>,
        transport: &mut dyn Transport,
    ) -> Result<bool, StoreError> {
        if !self.is_blank() {
            return Ok(false);
        }
        let mut conf_state = ConfState::default();
        conf_state.set_voters(members.nodes().values().map(|member| member.raft_id).collect());
        if members.nodes().is_empty() {
            conf_state.set_voters(vec![self.raft_id()]);
        }
        assert!(conf_state.get_voters().contains(&self.raft_id()), "only a member can bootstrap a cluster");
        let machine = match restored {
            Some(state) => state.into_machine(members),
            None => StateMachine::begin(FIRST, members),
        };
        let first = machine.applied_index();
        let terms = TermRuns::starting_at(first, FIRST);
        let encoded = machine.encode().into();
        let checkpoint = Checkpoint {
            index: first,
            term: FIRST,
            terms: terms.clone(),
            conf_state: conf_state.clone(),
            machine: encoded,
        };
        let hard_state = HardState { term: FIRST, commit: first, ..HardState::default() };
        self.log.restart_at(&checkpoint, hard_state.clone())?;
        let snapshot = checkpoint.to_snapshot();
        let limit = self.config.recent_bytes;
        let index = LogIndex::new(hard_state, conf_state, terms, first, Vec::new(), snapshot, limit);
        self.core = Core::new(&self.config.core, index, first).map_err(|error| StoreError::Io {
            location: "a new cluster".into(),
            doing: "starting Raft",
            source: std::io::Error::other(error),
        })?;
        self.forget_unsynced();
        self.machine = machine;
        self.start_index = first;
        self.publish_state(&checkpoint)?;
        transport.set_members(self.machine.members());
        // The node that begins the cluster leads it first: the others have nothing yet.
        let _ = self.core.campaign();
        Ok(true)
    }

    /// Whether the state on disk shows the last membership change as committed.
    pub fn knows_membership(&self) -> bool {
        self.log.hard_state().commit >= self.membership_index
    }

    /// Appends an entry after a membership change if no other entry has followed, because nodes persist the commit
    /// index only with the next entry. Otherwise, if an idle cluster lost a disk and its other nodes restarted, they
    /// would seek a quorum in the old membership and might not find one.
    fn follow_membership(&mut self) {
        let bytes = self.log.entry_bytes(0, 0);
        if self.log.ensure_room(self.unwritten_bytes + bytes).is_ok()
            && self.core.propose(Bytes::new(), Bytes::new()).is_ok()
        {
            self.unwritten_bytes += bytes;
            self.owes_entry = false;
        }
    }

    /// Takes one step towards the desired Raft membership, if that is possible without losing the quorum.
    pub(super) fn reconcile_members(&mut self) {
        if !self.core.has_committed_in_term() || self.machine.members().nodes().is_empty() {
            return;
        }
        if self.owes_entry {
            return self.follow_membership();
        }
        let own = self.raft_id();
        let conf_state = self.core.index().conf_state();
        let voters: BTreeSet<u64> = conf_state.get_voters().iter().copied().collect();
        let learners: BTreeSet<u64> = conf_state.get_learners().iter().copied().collect();
        let peers = self.core.peers();
        let active = |id: u64| id == own || peers.iter().any(|peer| peer.raft_id == id && peer.is_active);
        let last_index = self.core.index().terms().last_index();
        for step in self.machine.members().next_steps(&voters, &learners, &active) {
            let mut after = voters.clone();
            match step {
                Step::Learner(id) => after.remove(&id),
                Step::Voter(id) => after.insert(id),
                Step::Remove(_) => false,
            };
            // The change counts as soon as it is applied: without a live majority afterwards nothing would be
            // committed any more, not even the way back.
            let live = after.iter().filter(|id| active(**id)).count();
            let caught_up = |id| {
                let lacks = |peer: &PeerProgress| last_index.saturating_sub(peer.matched_index);
                peers.iter().any(|peer| peer.raft_id == id && peer.replicates && lacks(peer) <= CAUGHT_UP_ENTRIES)
            };
            match step {
                _ if after != voters && live * 2 <= after.len() => continue,
                Step::Voter(id) if !caught_up(id) => continue,
                Step::Learner(id) | Step::Remove(id) if id == own => {
                    // A leader that is to be removed hands over first. It may have no vote any more: a node can be elected while the
                    // entry that takes its vote is on its way.
                    let successor = peers.iter().find(|peer| peer.votes && peer.is_active && peer.replicates);
                    if let Some(successor) = successor {
                        self.core.transfer_leader(successor.raft_id);
                    }
                    return;
                }
                _ => {}
            }
            if self.core.propose_step(step) {
                tracing::info!(?step, "changing the set of log nodes in the Raft cluster");
            }
            return;
        }
    }

    /// Records the duration of the last sync. A leader with a slow disk transfers leadership to an up-to-date follower.
    /// It would otherwise slow every commit, even if a majority has fast disks.
    pub fn synced_in(&mut self, us: u64) {
        self.took(us);
        let ms = us / 1000;
        if ms < self.config.slow_write_ms || !self.core.is_leader() {
            self.slow_writes = 0;
            return;
        }
        self.slow_writes += 1;
        if self.slow_writes < SLOW_WRITES || self.keeps_lead_ticks > 0 {
            return;
        }
        self.slow_writes = 0;
        if let Some(successor) = self.hand_over(|_| true) {
            tracing::warn!(ms, to = node_id(successor), "this log node's disk is slow; transferring Raft leadership");
        }
    }

    /// Transfers leadership to the node at `address`, if it is an up-to-date follower. Called when most appends come
    /// from that node's machine, to shorten the writers' path to the leader.
    pub fn lead_near(&mut self, address: &str) {
        let settled = LEADS_FIRST_TIMEOUTS * self.config.core.election_ticks as u32;
        if !self.core.is_leader() || self.led_ticks < settled || self.keeps_lead_ticks > 0 {
            return;
        }
        let members = self.machine.members().nodes();
        let Some(near) = members.values().find(|member| member.address == address).map(|member| member.raft_id) else {
            return;
        };
        if let Some(successor) = self.hand_over(|peer| peer == near) {
            tracing::info!(
                to = node_id(successor),
                "transferring Raft leadership to the log node nearest the busiest primary"
            );
        }
    }

    /// Begins to hand leadership over because this node is about to stop. False if it does not lead, or has no successor.
    pub(crate) fn resign(&mut self) -> bool {
        let successor = self.core.is_leader().then(|| self.hand_over(|_| true)).flatten();
        successor
            .inspect(|to| {
                tracing::info!(to = node_id(*to), "transferring Raft leadership to another log node before shutdown")
            })
            .is_some()
    }

    /// Asks the leader to hand over to this follower, which then keeps the leadership for a while.
    pub(crate) fn take_over(&mut self) {
        if !self.core.is_leader() {
            self.keeps_lead_ticks = KEEPS_LEAD_TIMEOUTS * self.config.core.election_ticks as u32;
            self.core.transfer_leader(self.raft_id());
        }
    }

    /// Hands leadership to a follower that is up to date and has disk space, and not again for a while.
    pub(super) fn hand_over(&mut self, suits: impl Fn(u64) -> bool) -> Option<u64> {
        let committed = self.core.committed_index();
        let ready = |peer: &&PeerProgress| {
            suits(peer.raft_id)
                && !self.space.is_full_at(peer.raft_id)
                && peer.votes
                && peer.is_active
                && peer.replicates
                && peer.matched_index + CAUGHT_UP_ENTRIES >= committed
        };
        let successor = self.core.peers().iter().find(ready).map(|peer| peer.raft_id)?;
        self.keeps_lead_ticks = KEEPS_LEAD_TIMEOUTS * self.config.core.election_ticks as u32;
        self.core.transfer_leader(successor);
        Some(successor)
    }

    /// Returns an error if the command removes a node without which the log would stop. A removed node gets no more
    /// messages, so the others must be a majority of the current voters to commit its demotion.
    pub(super) fn refuses_removal(&self, command: &Command) -> Option<LogError> {
        let Command::RemoveMember { node_id: going } = command else { return None };
        let members = self.machine.members().nodes();
        let peers = self.core.peers();
        let voters = self.core.index().conf_state().get_voters();
        let removed = members.get(going)?.raft_id;
        let is_active = |id: u64| id == self.raft_id() || peers.iter().any(|peer| peer.raft_id == id && peer.is_active);
        let staying = members.values().map(|member| member.raft_id).filter(|id| *id != removed && voters.contains(id));
        let live = staying.filter(|id| is_active(*id)).count();
        let all = voters.len();
        let reason = format!(
            "without log node {going}, only {live} of {all} voters would be reachable, which is not a majority"
        );
        (voters.contains(&removed) && live * 2 <= all).then_some(LogError::Invalid { reason })
    }

    /// Transfers leadership if the command removes the leader itself, and returns the error for the caller. The next
    /// leader records the removal. Followers ignore a leader that is no longer a member, so nothing would be committed
    /// until the next election.
    pub(super) fn leaves_first(&mut self, command: &Command) -> Option<LogError> {
        let Command::RemoveMember { node_id: going } = command else { return None };
        let is_own = *going == node_id(self.raft_id()) && self.machine.members().nodes().contains_key(going);
        if !is_own || !self.core.is_leader() || self.core.index().conf_state().get_voters().len() < 2 {
            return None;
        }
        let Some(successor) = self.hand_over(|_| true) else {
            let reason = "this node leads, and no other one is up to date and could".to_owned();
            return Some(LogError::Unavailable { reason });
        };
        let address = self.machine.members().nodes().values().find(|member| member.raft_id == successor);
        Some(LogError::NotLeader { leader: address.map(|member| member.address.clone()) })
    }

    /// Treats snapshots that remain unacknowledged as lost. Raft would wait for the response forever, and any message
    /// may be lost.
    pub(super) fn expire_snapshots(&mut self) {
        let limit = SNAPSHOT_TIMEOUTS * self.config.core.election_ticks;
        let waiting: Vec<u64> =
            self.core.peers().iter().filter(|peer| peer.awaits_snapshot).map(|peer| peer.raft_id).collect();
        self.snapshot_ticks.retain(|id, _| waiting.contains(id));
        for id in waiting {
            let ticks = self.snapshot_ticks.entry(id).or_default();
            *ticks += 1;
            if *ticks > limit {
                *ticks = 0;
                self.core.report_snapshot(id, false);
            }
        }
    }

    /// Publishes the leader for clients.
    pub(super) fn publish_role(&mut self, committed_tail: &CommittedTail) {
        let leader = self.core.leader();
        let address = leader.and_then(|id| {
            self.machine.members().nodes().values().find(|member| member.raft_id == id).map(|it| it.address.clone())
        });
        committed_tail.set_leader(leader.is_some(), address);
    }
}
