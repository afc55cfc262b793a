//! The terms on which a branch is used: its kind and its limits. They are stored in its record, and computes enforce them.

use alluvium_storage::Lsn;

/// The kind of a branch, which never changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BranchKind {
    /// A branch with the history of its parent.
    #[default]
    Ordinary,
    /// The temporary branch on which a masking script runs. Its only child is the masked branch.
    Staging,
    /// The result of a masking script, or a descendant of such a branch.
    Masked {
        /// The end of the script. No earlier state may be read.
        history_start: Lsn,
        /// The time of `history_start`, in microseconds since 1970 UTC. It is only shown.
        since_us: u64,
    },
}

impl BranchKind {
    /// Returns the oldest LSN that the branch's users may read.
    pub fn history_start(self) -> Lsn {
        match self {
            BranchKind::Ordinary | BranchKind::Staging => Lsn::ZERO,
            BranchKind::Masked { history_start, .. } => history_start,
        }
    }

    /// Returns whether the branch is masked.
    pub fn is_masked(self) -> bool {
        matches!(self, BranchKind::Masked { .. })
    }
}

/// The way in which a new branch gets its kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Derivation {
    /// The branch has the kind of its parent.
    #[default]
    Copy,
    /// The branch is a staging branch.
    BeginMasking,
    /// The parent is a staging branch whose script has committed. The history of the new branch begins at its branch point.
    EndMasking,
}

impl Derivation {
    /// Returns the kind of a child that begins at `branch_lsn`, or `None` if the parent cannot have such a child.
    pub fn kind(self, parent: BranchKind, branch_lsn: Lsn, now_us: u64) -> Option<BranchKind> {
        match (self, parent) {
            (Derivation::EndMasking, BranchKind::Staging) => {
                Some(BranchKind::Masked { history_start: branch_lsn, since_us: now_us })
            }
            (Derivation::EndMasking, _) | (_, BranchKind::Staging) => None,
            (Derivation::BeginMasking, _) => Some(BranchKind::Staging),
            (Derivation::Copy, inherited) => Some(inherited),
        }
    }
}

/// The limits of a branch on each of its computes. `None` selects the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceLimits {
    /// The maximum number of sessions.
    pub connections: Option<u64>,
    /// The share of the processor under contention.
    pub cpu_weight: Option<u64>,
    /// The maximum size of the pages in use, including inherited ones.
    pub size_bytes: Option<u64>,
    /// The maximum number of statements that run at once.
    pub active: Option<u64>,
    /// The maximum memory of all open transactions.
    pub memory_bytes: Option<u64>,
    /// The maximum time of one statement.
    pub time_ms: Option<u64>,
    /// The rate of log beyond which writers are delayed.
    pub log_bytes_per_second: Option<u64>,
}

/// The terms of a new branch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The source of the branch's kind.
    pub derivation: Derivation,
    /// The branch's limits. Those of its parent are not inherited.
    pub limits: ResourceLimits,
}
