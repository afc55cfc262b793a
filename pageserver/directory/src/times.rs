//! Resolving a time to the state of a branch: exactly, or with an error.

use std::time::Duration;

use alluvium_pageserver_api::client::{CommitAt, PageClient};
use alluvium_pageserver_api::clock::CLOCKS_DIFFER_US;
use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::{BranchId, Lsn};
use tokio::time::{Instant, sleep};

use super::handover::across_handover;
use crate::DirectoryError;

/// How long page servers may take to read what the log holds when a time is looked up.
const READ_WITHIN: Duration = Duration::from_secs(20);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A state of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    /// The LSN of the state.
    pub lsn: Lsn,
    /// The time of the commit that produced the state, in microseconds since 1970 UTC. It is always known if the state
    /// was specified by time.
    pub commit_us: Option<u64>,
}

/// Returns the commits just before and after `moment`, from a shard that has read the log up to `end`. An unread commit
/// could also precede `moment`, or reveal that a clock was wrong.
pub async fn find_commit(
    pages: &dyn PageClient,
    branch: BranchId,
    moment: Moment,
    end: Lsn,
) -> Result<CommitAt, DirectoryError> {
    let deadline = Instant::now() + READ_WITHIN;
    loop {
        let found = across_handover(|| pages.commit_at(branch, moment)).await;
        let found =
            found.map_err(|error| DirectoryError::Refused(format!("the page servers do not answer: {error}")))?;
        if found.read_lsn >= end {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            let reason =
                format!("page servers have replayed the WAL up to {} only, and it ends at {end}", found.read_lsn);
            return Err(DirectoryError::Refused(reason));
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Resolves the result `found` of a lookup by time to a state of the branch `name`, whose history begins at `horizon`.
pub(crate) fn state_at(found: CommitAt, name: &str, horizon: Lsn, now_us: u64) -> Result<Located, DirectoryError> {
    let CommitAt { at, next, is_doubtful, .. } = found;
    let not_kept = || DirectoryError::Refused(format!("history of branch {name} from before that time is not kept"));
    if next.is_some_and(|next| next.lsn <= horizon) {
        return Err(not_kept());
    }
    let is_ahead = next.is_some_and(|next| next.time_us > now_us.saturating_add(CLOCKS_DIFFER_US));
    if is_doubtful || is_ahead {
        let cause =
            if is_doubtful { "the primary's clock was set back" } else { "commits are dated ahead of the clock" };
        let near: Vec<_> = [at, next].into_iter().flatten().map(|commit| commit.lsn.to_string()).collect();
        return Err(DirectoryError::Refused(format!(
            "that time is ambiguous in branch {name}, because {cause}: give an LSN or a restore point instead (the \
             ambiguity is at {})",
            near.join(" to ")
        )));
    }
    // No commit lies between the two, so the state at the horizon is that of an earlier commit.
    let located = |Commit { lsn, time_us }| Located { lsn: lsn.max(horizon), commit_us: Some(time_us) };
    at.map(located).ok_or_else(not_kept)
}
