//! Disk space: a node whose disk is full reports it, and does not lead while another one has space.
//!
//! Segments are allocated ahead, so a full disk usually shows long before an append finds no room, and the hand-over delays
//! commits by one election. Followers report their state with every answer to a heartbeat, in a field that Raft does not use
//! there.

use std::collections::BTreeMap;

use alluvium_logstore_api::archive::ARCHIVE_KEY;
use alluvium_logstore_api::client::LogError;
use raft::eraftpb::{Entry, Message, MessageType};

use super::Node;
use crate::client::subscription::to_log_error;
use crate::cluster::identity::node_id;
use crate::segment::StoreError;
use crate::state_machine::command::Command;

/// Room that only the log's own housekeeping may use, so that a full disk does not keep it from being trimmed.
const HEADROOM_BYTES: u64 = 64 << 10;
/// The part of `HEADROOM_BYTES` that is reserved for terms, votes and commit indexes. These writes cannot be refused,
/// and a failed write stops the node.
const RAFT_RESERVE_BYTES: u64 = 8 << 10;
/// The number of election timeouts between two attempts to transfer leadership. A failed attempt blocks proposals for
/// one election timeout.
const RETRY_TIMEOUTS: u64 = 2;

/// The state of a node's disk, numbered as it is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Level {
    #[default]
    Free = 0,
    /// The disk is full; the segments that exist may still take entries.
    Full = 1,
    /// The leader's last entries found no room.
    Exhausted = 2,
}

/// The disks of this node and of its followers.
#[derive(Default)]
pub(super) struct Space {
    own: Level,
    /// The disk states that followers have reported within the last election timeout, by Raft id, each with its tick.
    followers: BTreeMap<u64, (Level, u64)>,
    ticks: u64,
    /// The tick before which no hand-over is attempted.
    retry_at: u64,
}

impl Space {
    /// Whether this node's disk is full.
    pub(super) fn is_full(&self) -> bool {
        self.own != Level::Free
    }

    /// Whether a follower has reported a full disk.
    pub(super) fn is_full_at(&self, peer: u64) -> bool {
        self.followers.get(&peer).is_some_and(|(level, _)| *level != Level::Free)
    }

    /// Adds this node's disk state to an outgoing message.
    pub(super) fn report(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeatResponse {
            message.reject_hint = self.own as u64;
        }
    }

    /// Records the disk state that a follower reports in an incoming message.
    pub(super) fn note(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeatResponse {
            let level = match message.reject_hint {
                0 => Level::Free,
                1 => Level::Full,
                _ => Level::Exhausted,
            };
            self.followers.insert(message.from, (level, self.ticks));
        }
    }
}

impl Node {
    /// Checks the disk space. Called on each tick.
    pub(super) fn watch_space(&mut self) {
        let now = self.space.ticks;
        let timeout = self.config.core.election_ticks as u64;
        self.space.ticks += 1;
        self.space.followers.retain(|_, (_, reported)| *reported + timeout > now);
        if now.is_multiple_of(timeout) {
            match self.log.probe_disk() {
                false => self.set_level(Level::Free),
                true if self.space.is_full() => {}
                true => self.set_level(Level::Full),
            }
        }
        if self.space.is_full() && self.core.is_leader() && now >= self.space.retry_at {
            let free: Vec<u64> = self.voters_at(Level::Free).collect();
            if let Some(successor) = self.hand_over(|peer| free.contains(&peer)) {
                self.space.retry_at = now + RETRY_TIMEOUTS * timeout;
                tracing::warn!(to = node_id(successor), "this log node's disk is full; transferring Raft leadership");
            }
        }
    }

    fn set_level(&mut self, level: Level) {
        let was_full = self.space.is_full();
        self.space.own = level;
        self.metrics.disk_full(self.space.is_full());
        match (was_full, self.space.is_full()) {
            (false, true) => tracing::error!("the disk of this log node is full"),
            (true, false) => tracing::warn!("the disk of this log node has space again"),
            _ => {}
        }
    }

    /// The voting followers that have reported `level`.
    fn voters_at(&self, level: Level) -> impl Iterator<Item = u64> {
        let voters = self.core.index().conf_state().get_voters().iter().copied();
        voters.filter(move |peer| self.space.followers.get(peer).is_some_and(|(reported, _)| *reported == level))
    }

    fn raft_reserve_bytes(&self) -> u64 {
        RAFT_RESERVE_BYTES.min(self.config.segment_bytes / 32)
    }

    /// Reserves room for a peer's message. Dropping one that finds none is safe: the leader repeats it, and this node does not
    /// acknowledge meanwhile.
    pub(super) fn admit_message(&mut self, message: &Message) -> bool {
        let entry_bytes = |entry: &Entry| self.log.entry_bytes(entry.context.len(), entry.data.len());
        let room = match message.get_msg_type() {
            MessageType::MsgAppend if !message.entries.is_empty() => {
                let bytes = self.unwritten_bytes + message.entries.iter().map(entry_bytes).sum::<u64>();
                self.log.ensure_room(bytes + self.raft_reserve_bytes()).map(|()| self.unwritten_bytes = bytes)
            }
            MessageType::MsgSnapshot => self.log.ensure_next_segment(message.get_snapshot().data.len() as u64),
            _ => return true,
        };
        if let Err(error) = room {
            self.room_missing(error, Level::Exhausted);
            return false;
        }
        if self.space.own == Level::Exhausted {
            self.set_level(Level::Full);
        }
        true
    }

    /// Checks that the leader, and for appends a majority, has room for a command of `bytes`.
    pub(super) fn admit_command(&mut self, command: &Command, bytes: u64) -> Result<(), LogError> {
        let voters = self.core.index().conf_state().get_voters().len();
        if let Command::Append { .. } = command {
            let limit_bytes = self.config.budget_bytes;
            if self.log.set().total_bytes() > limit_bytes {
                let reason = format!("the WAL has reached its size limit of {limit_bytes} bytes");
                return Err(LogError::NoSpace { reason });
            }
            if self.voters_at(Level::Exhausted).count() * 2 >= voters {
                return Err(LogError::NoSpace {
                    reason: "too few log nodes have free disk space to form a quorum".to_owned(),
                });
            }
        }
        let headroom = match command {
            Command::ReportConsumer { .. } | Command::DropBranch { .. } => self.raft_reserve_bytes(),
            // Without it the archive could not advance, and the log not be trimmed.
            Command::CompareAndSwap { key, .. } if key.starts_with(ARCHIVE_KEY) => self.raft_reserve_bytes(),
            _ => HEADROOM_BYTES.min(self.config.segment_bytes / 8),
        };
        let Err(error) = self.log.ensure_room(self.unwritten_bytes + bytes + headroom) else { return Ok(()) };
        let refusal = to_log_error(&error);
        self.room_missing(error, Level::Full);
        let awaits_reports = voters > 1 && self.space.followers.is_empty();
        let hands_over = awaits_reports || self.voters_at(Level::Free).next().is_some();
        match refusal {
            // Clients look for the next leader, instead of failing commits.
            LogError::NoSpace { .. } if hands_over => Err(LogError::NotLeader { leader: None }),
            refusal => Err(refusal),
        }
    }

    /// Handles a failure to reserve space. The node waits if the disk is full. Any other error stops the node, which
    /// would otherwise keep voting and answering heartbeats without accepting entries.
    fn room_missing(&mut self, error: StoreError, level: Level) {
        if matches!(error, StoreError::NoSpace { .. }) {
            self.set_level(level);
        } else {
            self.failed.get_or_insert(error);
        }
    }

    /// Addresses of the nodes whose disks are full, as the leader knows them.
    pub(super) fn full_nodes(&self) -> Vec<String> {
        let is_full = |id: u64| if id == self.raft_id() { self.space.is_full() } else { self.space.is_full_at(id) };
        let members = self.machine.members().nodes();
        if members.is_empty() && self.space.is_full() {
            // A log within a process has no address.
            return vec![node_id(self.raft_id()).to_string()];
        }
        members.values().filter(|member| is_full(member.raft_id)).map(|member| member.address.clone()).collect()
    }
}
