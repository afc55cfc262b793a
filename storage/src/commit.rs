//! Commits, and positions in history by LSN or by time.

use crate::Lsn;

/// A batch of the log, and when it was committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// End of the batch.
    pub lsn: Lsn,
    /// The primary's wall clock, in microseconds since 1970 UTC. It goes back where that clock was set back.
    pub time_us: u64,
}

/// A place in a branch's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A time, in microseconds since 1970 UTC.
    Time(u64),
    /// A position in the log.
    Lsn(Lsn),
}

impl Moment {
    /// Whether a commit lies at or before this moment.
    pub fn includes(self, commit: Commit) -> bool {
        match self {
            Moment::Time(time_us) => commit.time_us <= time_us,
            Moment::Lsn(lsn) => commit.lsn <= lsn,
        }
    }
}

/// The commits on either side of a [`Moment`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// The last commit at or before the moment.
    pub at: Option<Commit>,
    /// The first commit after the moment.
    pub next: Option<Commit>,
}

impl Neighbours {
    /// Searches commits that ascend in both LSN and time.
    pub fn among(commits: &[Commit], moment: Moment) -> Neighbours {
        let (included, later) = commits.split_at(commits.partition_point(|commit| moment.includes(*commit)));
        Neighbours { at: included.last().copied(), next: later.first().copied() }
    }
}
