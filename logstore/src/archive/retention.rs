//! What drops out of the archive: pieces behind the retention that no consumer of the branch needs.
//!
//! The range is shortened before anything is deleted. So a reader that meets a gap finds that the archive begins later
//! now, and what a crash leaves behind is deleted with the next pieces.

use std::collections::BTreeMap;

use storage::object::ObjectStore;
use storage::{BranchId, Lsn};
use tokio::time::Instant;

use super::archiver::Trouble;
use super::{ARCHIVE_CONSUMER, ArchiveConfig, ArchivedRange, branch_folder, parse_piece_key};
use crate::local::LocalClient;
use crate::node::Read;

/// Listing is worth it when this share of the retention could go.
const SLACK: u64 = 8;
/// Pieces of a branch that drop out in one round. The next recovery point waits for their deletion, and a bulk load leaves hundreds.
const PIECES_PER_ROUND: usize = 16;

/// The consumers' progress, seen with [`ArchiveConfig::retention_delay`].
#[derive(Default)]
pub(super) struct Retention {
    branches: BTreeMap<BranchId, Passed>,
}

struct Passed {
    /// The position that all consumers had passed at some time.
    seen: (Lsn, Instant),
    /// One that they passed longer ago than the delay.
    settled: Lsn,
    /// The pieces before this have been looked for. An idle branch is not listed again.
    listed: Lsn,
}

impl Retention {
    /// Where the archive of a branch may begin; `None` if nothing, or too little to be worth it, may go.
    pub(super) async fn next_begin(
        &mut self,
        (log, config): (&LocalClient, &ArchiveConfig),
        branch: BranchId,
        range: ArchivedRange,
    ) -> Result<Option<Lsn>, Trouble> {
        let Some(retention_bytes) = config.retention_bytes else { return Ok(None) };
        let horizon = range.end.0.saturating_sub(retention_bytes);
        if horizon.saturating_sub(range.begin.0) <= retention_bytes / SLACK {
            return Ok(None);
        }
        let consumers = log.read(|reply| Read::Consumers(branch, reply)).await?;
        let needed = consumers.iter().filter(|(name, _)| name.as_str() != ARCHIVE_CONSUMER);
        // Without a consumer it is unknown what is not needed.
        let Some(needed) = needed.map(|(_, position)| *position).min() else { return Ok(None) };
        let seen = (needed, Instant::now());
        let passed = self.branches.entry(branch).or_insert(Passed { seen, settled: Lsn::ZERO, listed: Lsn::ZERO });
        if passed.seen.1.elapsed() >= config.retention_delay {
            (passed.settled, passed.seen) = (passed.seen.0, seen);
        }
        let until = Lsn(horizon).min(needed).min(passed.settled);
        if until <= range.begin.max(passed.listed) {
            return Ok(None);
        }
        let starts = listed(&config.store, branch, &range).await?.into_iter().map(|(start, _)| start);
        let mut starts: Vec<Lsn> = starts.filter(|start| *start > range.begin && *start <= until).collect();
        starts.sort_unstable();
        if starts.len() <= PIECES_PER_ROUND {
            passed.listed = until;
        }
        Ok(starts.into_iter().take(PIECES_PER_ROUND).next_back())
    }
}

/// Deletes the pieces that lie before the range.
pub(super) async fn delete_before(store: &ObjectStore, branch: BranchId, range: &ArchivedRange) -> Result<(), Trouble> {
    for (start, key) in listed(store, branch, range).await? {
        if start < range.begin {
            store.delete(&key).await?;
        }
    }
    Ok(())
}

async fn listed(store: &ObjectStore, branch: BranchId, range: &ArchivedRange) -> Result<Vec<(Lsn, String)>, Trouble> {
    let keys = store.list(&branch_folder(range.archive, branch)).await?;
    Ok(keys.into_iter().filter_map(|key| Some((parse_piece_key(&key)?, key))).collect())
}
