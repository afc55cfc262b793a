//! [`SafeSnapshots`]: the snapshots at which any read-only transaction is serializable.
//!
//! A commit with a conflict out makes the snapshots from the other commit up to its own unsafe. A snapshot is known to be safe when
//! that has not happened, and every running or future writer sees all serializable commits that it holds.

use std::collections::VecDeque;

use alluvium_storage::Lsn;

/// The number of undecided candidates. Beyond it, a new one replaces the newest.
pub(super) const CANDIDATE_LIMIT: usize = 4096;

/// The last snapshot before a serializable commit.
struct Candidate {
    snapshot: Lsn,
    /// The last serializable commit that the snapshot includes.
    holds: Lsn,
}

/// The tracker of the snapshots at which any read-only transaction is serializable.
#[derive(Default)]
pub(super) struct SafeSnapshots {
    /// The candidate snapshots in ascending order. None is known to be unsafe.
    candidates: VecDeque<Candidate>,
    decided: Lsn,
    last_commit: Lsn,
}

impl SafeSnapshots {
    /// The end of the newest serializable commit, or zero.
    pub(super) fn last_commit(&self) -> Lsn {
        self.last_commit
    }

    /// Notes the commit whose batch lies between `start` and `end`.
    pub(super) fn add_commit(&mut self, start: Lsn, end: Lsn, conflict_out: Option<Lsn>) {
        match conflict_out {
            Some(first) => {
                let kept = self.candidates.partition_point(|candidate| candidate.holds < first);
                self.candidates.truncate(kept);
            }
            None => {
                self.candidates.truncate(CANDIDATE_LIMIT - 1);
                self.candidates.push_back(Candidate { snapshot: start, holds: self.last_commit });
            }
        }
        self.last_commit = end;
    }

    /// The newest safe snapshot, if no writer will have a snapshot below `horizon`. `None`: all from the last commit on are safe.
    pub(super) fn newest(&mut self, horizon: Lsn) -> Option<Lsn> {
        let count = self.candidates.partition_point(|candidate| candidate.holds <= horizon);
        if let Some(candidate) = self.candidates.drain(..count).next_back() {
            self.decided = candidate.snapshot;
        }
        (self.last_commit > horizon).then_some(self.decided)
    }
}
