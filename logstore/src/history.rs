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
//! with [`alluvium_logstore_api::client::LogError::RolledBack`] by a log that lacks it. The check therefore does not depend on timing.
//!
//! A client that has seen nothing since the copy was made passes that check. But a copy can only begin with nodes that start from
//! their disks. So terms form *runs*: a leader continues the run that it and its voters have seen at work, and otherwise begins a new one. In
//! a new run, a writer waits for another client to pass the check ([`crate::grpc::RemoteConfig::witness_key`]).
//! A leader that was paused and resumes its term holds no election, so it continues its run even with restarted followers.
//!
//! A recovery point includes the history. So the archive ([`crate::archive::read_archived_end`]) and the backups refuse a copy too.

use std::collections::VecDeque;

use alluvium_logstore_api::runs::run_id;
use alluvium_logstore_api::wire::{Malformed, get_length, get_u64, put_u64};
use alluvium_storage::LogPosition;
use bytes::Bytes;

/// The number of recent terms that are kept individually. For older terms, only the last term of each run is kept.
pub(crate) const MAX_TERMS: usize = 128;
/// The number of runs of terms that are kept before the recent terms. An older position cannot be checked, and is
/// rejected.
pub(crate) const MAX_RUNS: usize = 16_384;
/// The number of entries of an abridged history.
const ABRIDGED_ENTRIES: usize = 2 * MAX_TERMS;

/// The last command of each old run and of each recent term, oldest first. Terms without a command are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(VecDeque<LogPosition>);

impl History {
    /// The last command; `None` before the first one.
    pub fn newest(&self) -> Option<LogPosition> {
        self.0.back().copied()
    }

    /// Records the next command.
    pub fn push(&mut self, position: LogPosition) {
        if let Some(newest) = self.0.back_mut().filter(|newest| newest.term_id == position.term_id) {
            *newest = position;
            return;
        }
        self.0.push_back(position);
        let runs = self.old_runs();
        if runs >= 2 && run_id(self.0[runs - 2]) == run_id(self.0[runs - 1]) {
            self.0.remove(runs - 2);
        } else if runs > MAX_RUNS {
            self.0.pop_front();
        }
    }

    fn old_runs(&self) -> usize {
        self.0.len().saturating_sub(MAX_TERMS)
    }

    /// Whether a command is known to be part of this history.
    pub(crate) fn contains(&self, position: LogPosition) -> bool {
        let place = self.0.partition_point(|last| last.index < position.index);
        self.0.get(place).is_some_and(|last| {
            last.term_id == position.term_id || place < self.old_runs() && run_id(*last) == run_id(position)
        })
    }

    /// Whether a command may belong to a run that is no longer kept.
    pub(crate) fn may_have_forgotten(&self, position: LogPosition) -> bool {
        self.old_runs() == MAX_RUNS && position.index < self.0[0].index
    }

    /// Whether a command is known not to be part of this history. An empty history, such as that in a recovery point of version
    /// 0.4.0, proves nothing. Neither does one that may have been cut off after the command.
    pub fn excludes(&self, position: LogPosition) -> bool {
        let Some(oldest) = self.0.front() else { return false };
        let may_be_cut_off = self.0.len() >= ABRIDGED_ENTRIES && position.index < oldest.index;
        !may_be_cut_off && !self.contains(position)
    }

    /// Returns the newest part of the history, which is small enough for a value of the metadata map.
    pub fn abridged(&self) -> History {
        History(self.0.iter().skip(self.0.len().saturating_sub(ABRIDGED_ENTRIES)).copied().collect())
    }

    /// Appends the history to `buffer`.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&(self.0.len() as u32).to_le_bytes());
        for last in &self.0 {
            put_u64(buffer, last.term_id);
            put_u64(buffer, last.index);
        }
    }

    /// Reads what [`History::encode`] wrote.
    pub fn decode(bytes: &mut Bytes) -> Result<History, Malformed> {
        const WHAT: &str = "log history";
        let count = get_length(bytes, MAX_RUNS + MAX_TERMS, WHAT)?;
        let terms =
            (0..count).map(|_| Ok(LogPosition { term_id: get_u64(bytes, WHAT)?, index: get_u64(bytes, WHAT)? }));
        terms.collect::<Result<_, _>>().map(History)
    }
}

/// The id of a term that a node leads, in `run` or else in a new run. `seed` is drawn at random at each start of the node.
pub(crate) fn term_id(seed: u64, term: u64, run: Option<u32>) -> u64 {
    // The odd factor spreads terms, and the small seeds of tests, over both halves.
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let random = seed.wrapping_mul(FACTOR).wrapping_add(term).wrapping_mul(FACTOR);
    run.map_or(random, |run| u64::from(run) << 32 | random >> 32)
}
