//! The model of a branch's expected state at each time, by the true time of its commits.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use alluvium_storage::{BranchId, Lsn};

use super::database::Database;

#[derive(Clone)]
pub struct Commit {
    pub true_us: u64,
    /// By the primary's clock.
    pub dated_us: u64,
    pub state: Database,
}

/// A branch.
#[derive(Clone)]
pub struct Model {
    pub branch: BranchId,
    /// The LSN at which its own stream begins.
    pub begin: Lsn,
    /// Oldest first, from the last one before the window on.
    pub commits: VecDeque<Commit>,
    /// For each commit under a wrong clock, the span between its true time and its date.
    pub wrong: Vec<RangeInclusive<u64>>,
}

impl Model {
    /// The number of commits up to a true time.
    fn until(&self, time_us: u64) -> usize {
        self.commits.partition_point(|commit| commit.true_us <= time_us)
    }

    /// The last commit at or before a true time.
    pub fn at(&self, time_us: u64) -> Option<&Commit> {
        self.commits.get(self.until(time_us).checked_sub(1)?)
    }

    /// Whether a wrong clock has touched the span between the commits on either side of a time.
    pub fn may_refuse(&self, time_us: u64) -> bool {
        let from = self.at(time_us).map_or(0, |commit| commit.true_us);
        let until = self.commits.get(self.until(time_us)).map_or(u64::MAX, |commit| commit.true_us);
        self.wrong.iter().any(|span| *span.start() <= until && from <= *span.end())
    }

    /// The branch that is made of a time.
    pub fn branched(&self, branch: BranchId, time_us: u64) -> Model {
        let commits: VecDeque<_> = self.commits.iter().take(self.until(time_us)).cloned().collect();
        let begin = commits.back().expect("the time has a state").state.lsn;
        Model { branch, begin, commits, wrong: self.wrong.clone() }
    }

    /// Forgets what no time from `time_us` on depends on.
    pub fn forget_before(&mut self, time_us: u64) {
        self.commits.drain(..self.until(time_us).saturating_sub(1));
        let oldest_us = self.commits.front().map_or(0, |commit| commit.true_us);
        self.wrong.retain(|span| *span.end() >= oldest_us);
    }
}
