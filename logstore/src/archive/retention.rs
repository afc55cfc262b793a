//! Deletion of old pieces: those behind the retention that no consumer of the branch needs.
//!
//! It runs beside the archiver's rounds, so no recovery point waits for it. The range is shortened before anything is deleted. So a
//! reader that meets a gap finds that the archive begins later now, and what a crash leaves behind is deleted with the next pieces.

use std::collections::BTreeMap;

use alluvium_logstore_api::archive::{ARCHIVE_CONSUMER, ArchivedRange, RANGE_PREFIX, archived_ranges, range_key};
use alluvium_logstore_api::client::{MetadataClient, SwapOutcome};
use alluvium_storage::{BranchId, Lsn};
use metrics::Counter;
use tokio::time::Instant;

use super::rest::Rest;
use super::round::ArchiveRoundError;
use super::{ArchiveConfig, branch_folder, parse_piece_key};
use crate::client::local::LocalClient;
use crate::node::Read;

/// The fraction (1/n) of the retention size that must be deletable before pieces are listed.
const SLACK: u64 = 8;

/// Deletes old pieces while the node leads, without end.
pub(super) async fn delete_old_pieces(log: LocalClient, config: ArchiveConfig, failures: Counter) {
    let Some(retention_bytes) = config.retention_bytes else { return std::future::pending().await };
    let mut retention =
        Retention { log, config, retention_bytes, branches: BTreeMap::new(), rest: Rest::default(), is_waiting: false };
    loop {
        let pause = match retention.round().await {
            // Changes of the leader are no failure.
            Ok(()) | Err(ArchiveRoundError::Log(_)) => retention.config.pause,
            Err(ArchiveRoundError::Store(reason) | ArchiveRoundError::Fatal(reason)) => {
                failures.increment(1);
                tracing::warn!(reason, "cannot delete expired WAL from the archive");
                retention.config.longest_pause
            }
        };
        tokio::time::sleep(pause).await;
    }
}

struct Retention {
    log: LocalClient,
    config: ArchiveConfig,
    retention_bytes: u64,
    branches: BTreeMap<BranchId, Passed>,
    rest: Rest,
    /// Whether this pass found archive objects that are kept only because of [`ArchiveConfig::retention_delay`].
    is_waiting: bool,
}

/// The progress of a branch's consumers, delayed by [`ArchiveConfig::retention_delay`].
struct Passed {
    /// The position that all consumers had passed at some time.
    seen: (Lsn, Instant),
    /// A position that all consumers passed longer ago than the retention delay.
    settled: Lsn,
    /// The LSN up to which archive objects have already been listed. It avoids listing an idle branch again.
    listed: Lsn,
}

impl Retention {
    async fn round(&mut self) -> Result<(), ArchiveRoundError> {
        let view = self.log.read(Read::View).await?;
        if !view.is_leader || self.rest.continues(&self.log, &self.config, view.term) {
            return Ok(());
        }
        self.is_waiting = false;
        let ranges: Vec<_> = archived_ranges(&self.log.list(RANGE_PREFIX).await?).collect::<Result<_, _>>()?;
        self.branches.retain(|known, _| ranges.binary_search_by_key(known, |(branch, ..)| *branch).is_ok());
        let mut last = Ok(());
        for (branch, range, _) in ranges {
            match self.delete_of(branch, range).await {
                // A failure with one branch does not keep the pieces of the others.
                Err(trouble @ ArchiveRoundError::Store(_)) => last = Err(trouble),
                outcome => outcome?,
            }
        }
        if last.is_ok() && !self.is_waiting {
            self.rest.begin();
        }
        last
    }

    async fn delete_of(&mut self, branch: BranchId, range: ArchivedRange) -> Result<(), ArchiveRoundError> {
        let Some(until) = self.unneeded_until(branch, range).await? else { return Ok(()) };
        let keys = self.config.store.list(&branch_folder(range.archive, branch)).await?;
        let pieces: BTreeMap<_, _> = keys.into_iter().filter_map(|key| Some((parse_piece_key(&key)?, key))).collect();
        // The newest piece goes, too: on an idle branch it would keep the last commits' rows for ever.
        let last_start = pieces.range(..=until).next_back().map_or(Lsn::ZERO, |(start, _)| *start);
        let begin = if until == range.end { until } else { last_start };
        if begin > range.begin && !self.shorten(branch, ArchivedRange { begin, ..range }).await? {
            return Ok(());
        }
        for (_, key) in pieces.range(..begin) {
            self.config.store.delete(key).await?;
        }
        self.branches.entry(branch).and_modify(|passed| passed.listed = until);
        Ok(())
    }

    /// Returns the LSN before which pieces may be deleted, or `None` if there is nothing or too little to delete.
    async fn unneeded_until(
        &mut self,
        branch: BranchId,
        range: ArchivedRange,
    ) -> Result<Option<Lsn>, ArchiveRoundError> {
        if range.begin == range.end {
            // The deletion of its last pieces may have been interrupted.
            let new = Passed { seen: (range.end, Instant::now()), settled: Lsn::ZERO, listed: Lsn::ZERO };
            return Ok((self.branches.entry(branch).or_insert(new).listed < range.end).then_some(range.end));
        }
        let horizon = range.end.0.saturating_sub(self.retention_bytes);
        if horizon.saturating_sub(range.begin.0) <= self.retention_bytes / SLACK {
            return Ok(None);
        }
        let consumers = self.log.read(|reply| Read::Consumers(branch, reply)).await?;
        let needed = consumers.iter().filter(|(name, _)| name.as_str() != ARCHIVE_CONSUMER);
        // Without a consumer it is unknown what is not needed.
        let Some(needed) = needed.map(|(_, position)| *position).min() else { return Ok(None) };
        let seen = (needed, Instant::now());
        let passed = self.branches.entry(branch).or_insert(Passed { seen, settled: Lsn::ZERO, listed: Lsn::ZERO });
        if passed.seen.1.elapsed() >= self.config.retention_delay {
            passed.settled = passed.seen.0;
            passed.seen = seen;
        }
        self.is_waiting |= passed.settled < needed;
        let until = Lsn(horizon).min(needed).min(passed.settled);
        Ok((until > range.begin.max(passed.listed)).then_some(until))
    }

    /// Moves the beginning of a branch's range to that of `wanted`, while the archiver moves its end. False if the range has changed
    /// in another way.
    async fn shorten(&self, branch: BranchId, wanted: ArchivedRange) -> Result<bool, ArchiveRoundError> {
        let key = range_key(branch);
        let mut found = self.log.get(&key).await?;
        while let Some(value) = found {
            let range = ArchivedRange::decode(value.bytes)?;
            if range.archive != wanted.archive || range.begin >= wanted.begin || range.end < wanted.end {
                break;
            }
            let shorter = ArchivedRange { begin: wanted.begin, ..range };
            match self.log.compare_and_swap(&key, Some(value.version), Some(shorter.encode())).await? {
                SwapOutcome::Swapped { .. } => return Ok(true),
                SwapOutcome::Conflict { current } => found = current,
            }
        }
        Ok(false)
    }
}
