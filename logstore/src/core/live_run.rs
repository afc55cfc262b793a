//! The run that this process has seen at work ([`crate::history`]), and its part in elections.
//!
//! A restarted node may have an older copy of its disk, so its vote does not prove that a candidate has all committed entries. The
//! nodes of a run therefore elect a leader among themselves. A node that needs other votes leaves the run first.

use raft::eraftpb::{Message, MessageType};

/// Election timeouts without a leader, after which a node leaves its run for an election with other nodes.
const LEAVE_AFTER_TIMEOUTS: usize = 3;

#[derive(Default)]
pub(crate) struct LiveRun {
    /// `None` after a start, until a command of a running leader is applied.
    pub(crate) id: Option<u32>,
    leaderless_ticks: usize,
}

/// Requests for a real vote are left out: they follow a successful pre-vote, or a transfer of leadership.
fn names_run(message: &Message) -> bool {
    use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVoteResponse};
    !message.reject
        && matches!(message.get_msg_type(), MsgRequestPreVote | MsgRequestPreVoteResponse | MsgRequestVoteResponse)
}

impl LiveRun {
    fn encoded(&self) -> u64 {
        self.id.map_or(0, |id| u64::from(id) + 1)
    }

    pub(super) fn tick(&mut self, leads: bool) {
        self.leaderless_ticks = if leads { 0 } else { self.leaderless_ticks.saturating_add(1) };
    }

    /// Names the run in an outgoing message, in a field that elections do not use.
    pub(super) fn mark(&self, message: &mut Message) {
        if names_run(message) {
            message.reject_hint = self.encoded();
        }
    }

    /// False if an incoming message is to be dropped.
    pub(super) fn admit(&mut self, message: &Message, election_ticks: usize) -> bool {
        if matches!(message.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgAppend) {
            self.leaderless_ticks = 0;
        }
        if !names_run(message) || message.reject_hint == self.encoded() {
            return true;
        }
        if self.leaderless_ticks >= LEAVE_AFTER_TIMEOUTS * election_ticks {
            self.id = None;
        }
        self.id.is_none()
    }
}
