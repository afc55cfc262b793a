//! The run that this process has seen at work ([`crate::history`]), and its part in elections.
//!
//! A restarted node may have an older copy of its disk, so its vote does not prove that a candidate has all committed entries. A
//! candidate that gets such a vote therefore begins a new run. The election itself is unchanged.

use raft::eraftpb::{Message, MessageType};

#[derive(Default)]
pub(crate) struct LiveRun {
    /// The id of the current run of terms. `None` after startup, until a command of a running leader is applied.
    pub(crate) id: Option<u32>,
}

fn is_vote(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject
}

impl LiveRun {
    fn encoded(&self) -> u64 {
        self.id.map_or(0, |id| u64::from(id) + 1)
    }

    /// Adds the id of the current run of terms to an outgoing vote, in a field that elections do not use.
    pub(super) fn mark(&self, message: &mut Message) {
        if is_vote(message) {
            message.reject_hint = self.encoded();
        }
    }

    /// Forgets the current run of terms if this candidate receives a vote from a node outside that run.
    pub(super) fn count(&mut self, message: &Message) {
        if is_vote(message) && message.reject_hint != self.encoded() {
            self.id = None;
        }
    }
}
