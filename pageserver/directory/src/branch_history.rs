//! The logs that hold a branch's history.
//!
//! A branch leaves its parent at an LSN and counts on from there. Its history up to that LSN is its parent's: in the parent's
//! layers and, as far as these did not reach when the branch was made, in the parent's log.

use alluvium_storage::{BranchId, Lsn};

/// A branch and its ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchHistory {
    branch: BranchId,
    /// The ancestors, oldest first, each with the LSN at which the next branch forks from it.
    ancestors: Vec<(BranchId, Lsn)>,
}

impl BranchHistory {
    /// Returns the history of a branch without a parent.
    pub fn root(branch: BranchId) -> BranchHistory {
        BranchHistory { branch, ancestors: Vec::new() }
    }

    /// Returns the history of a branch that forks from this branch at `branch_lsn`. Inherited history beyond that LSN
    /// is excluded.
    #[must_use]
    pub fn child(&self, branch: BranchId, branch_lsn: Lsn) -> BranchHistory {
        let mut ancestors = self.ancestors.clone();
        ancestors.iter_mut().for_each(|(_, until)| *until = branch_lsn.min(*until));
        ancestors.push((self.branch, branch_lsn));
        BranchHistory { branch, ancestors }
    }

    /// The branch itself.
    pub fn branch(&self) -> BranchId {
        self.branch
    }

    /// Returns the ancestors, oldest first, each with the LSN up to which its history is inherited.
    pub fn ancestors(&self) -> &[(BranchId, Lsn)] {
        &self.ancestors
    }

    /// Returns the LSN at which the branch forks from its parent, or zero if it has none.
    pub fn branch_point(&self) -> Lsn {
        self.ancestors.last().map_or(Lsn::ZERO, |(_, branch_point)| *branch_point)
    }

    /// Returns the branch and its ancestors, each with the LSN at which it begins.
    pub fn begins(&self) -> Vec<(BranchId, Lsn)> {
        let branches = self.ancestors.iter().map(|(branch, _)| *branch).chain([self.branch]);
        let begins = [Lsn::ZERO].into_iter().chain(self.ancestors.iter().map(|(_, until)| *until));
        branches.zip(begins).collect()
    }

    /// Returns the branch whose log continues this history at `lsn`, and the LSN up to which that log is inherited.
    pub fn stream_at(&self, lsn: Lsn) -> (BranchId, Option<Lsn>) {
        let ancestor = self.ancestors.iter().find(|(_, until)| lsn < *until);
        ancestor.map_or((self.branch, None), |(branch, until)| (*branch, Some(*until)))
    }
}
