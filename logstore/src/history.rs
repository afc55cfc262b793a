//! The history of the log, by which a client tells its log from an older copy of it.
//!
//! Raft's terms and indices cannot do that: a copy that is started elects a leader and uses the same numbers again. So each leader
//! gives its term a random id, which its first command carries, and the state machine keeps the index of each term's last command.
//!
//! ```text
//! the log    (a, 40) ── (b, 95) ── (c, 120)
//! a copy     (a, 40) ── (b, 70) ── (d, 300)     lacks (b, 71) and (c, 96), however far it grows
//! ```
//!
//! Every answer names the node's newest [`LogPosition`]. Every request names the newest one that its client has seen, and is refused
//! with [`crate::client::LogError::RolledBack`] by a log that lacks it. The check therefore does not depend on timing.

use bytes::Bytes;

use crate::wire::{Malformed, get_length, get_u64, put_u64};

/// Terms that are kept. A position from before them cannot be checked, and is accepted.
pub(crate) const MAX_TERMS: usize = 128;

/// A committed command, and with it all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The random id of the term in which it was proposed.
    pub term_id: u64,
    /// The index of its Raft entry.
    pub index: u64,
}

/// The last command of each recent term, oldest first. Terms without a command are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History(Vec<LogPosition>);

impl History {
    /// The last command; `None` before the first one.
    pub(crate) fn newest(&self) -> Option<LogPosition> {
        self.0.last().copied()
    }

    /// Records the next command.
    pub(crate) fn push(&mut self, position: LogPosition) {
        self.0.pop_if(|newest| newest.term_id == position.term_id);
        if self.0.len() == MAX_TERMS {
            self.0.remove(0);
        }
        self.0.push(position);
    }

    /// Whether a command is part of this history.
    pub(crate) fn contains(&self, position: LogPosition) -> bool {
        match self.0.iter().rfind(|last| last.term_id == position.term_id) {
            Some(last) => position.index <= last.index,
            None => self.0.len() == MAX_TERMS && position.index < self.0[0].index,
        }
    }

    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&(self.0.len() as u32).to_le_bytes());
        for last in &self.0 {
            put_u64(buffer, last.term_id);
            put_u64(buffer, last.index);
        }
    }

    pub(crate) fn decode(bytes: &mut Bytes) -> Result<History, Malformed> {
        const WHAT: &str = "log history";
        let count = get_length(bytes, MAX_TERMS, WHAT)?;
        let terms =
            (0..count).map(|_| Ok(LogPosition { term_id: get_u64(bytes, WHAT)?, index: get_u64(bytes, WHAT)? }));
        terms.collect::<Result<_, _>>().map(History)
    }
}

/// The id of a term that a node leads. `seed` is drawn at random at each start of the node.
pub(crate) fn term_id(seed: u64, term: u64) -> u64 {
    // The odd factor spreads small seeds, which tests use.
    seed.wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(term)
}
