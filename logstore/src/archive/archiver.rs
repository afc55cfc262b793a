//! Writing the archive: a task beside the node, which works while the node leads.
//!
//! Bounded: a few branches are archived at a time, and their pieces share the store's budget for uploads. While the object store does not answer, the archiver waits longer and longer
//! (up to [`ArchiveConfig::longest_pause`]); commits go on until the log has reached its budget, and when the store is
//! back everything catches up by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_logstore_api::archive::{
    ARCHIVE_CONSUMER, ARCHIVE_KEY, ArchiveId, ArchivedRange, RANGE_PREFIX, archived_ranges, range_key,
};
use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient, SwapOutcome};
use alluvium_logstore_api::findings::report;
use alluvium_objects::ProbeError;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metrics::{Counter, Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::dropped::delete_dropped;
use super::piece_writer::PieceWriter;
use super::recorder::{Recorder, Sample, check_fence, measure_lag};
use super::relief::relieve_leader;
use super::repair::serve_request;
use super::rest::Rest;
use super::retention::delete_old_pieces;
use super::round::ArchiveRoundError;
use super::{ArchiveConfig, RecoveryObject, identity_key};
use crate::LogStore;
use crate::client::local::LocalClient;
use crate::node::{ClusterView, Read};

/// Branches that are archived concurrently. A recovery point waits for all of them.
const BRANCHES_AT_ONCE: usize = 4;
/// The backlog, in distances between fixed cuts, from which a round always ends with a recovery point. The point costs little beside
/// so many pieces, and would otherwise wait for the whole next round.
const LONG_ROUND_CUTS: u64 = 4;

/// The handle of the archiver task. Dropping the handle stops the task, and the next leader repeats any unfinished
/// work.
pub struct Archiver {
    task: JoinHandle<String>,
}

impl Archiver {
    /// Begins to archive the log of `store` while it leads, and lets its subscriptions read from the archive. To be called
    /// within a tokio runtime.
    pub fn start(store: &LogStore, config: ArchiveConfig) -> Archiver {
        Archiver::start_with((*store.local_client()).clone(), config)
    }

    /// Starts the archiver for the node that the client `log` belongs to.
    pub(crate) fn start_with(log: LocalClient, config: ArchiveConfig) -> Archiver {
        log.set_archive(config.store.clone());
        log.archive_within.get_or_init(|| config.max_lag);
        let work = Work::new(log.clone(), config.clone());
        let deleting = delete_old_pieces(log.clone(), config.clone(), work.metrics.failures.clone());
        let relieving = relieve_leader(log.clone(), config.clone());
        let measuring = measure_lag(log, config, work.recorder.progress.clone());
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                reason = work.run() => reason,
                () = measuring => unreachable!("the lag is measured without end"),
                () = relieving => unreachable!("the leader is watched without end"),
                () = deleting => unreachable!("old pieces are deleted without end"),
            }
        });
        Archiver { task }
    }

    /// Archives everything that is committed, in one pass, if `store` is the leader. Used at the shutdown of a
    /// single-node log, after its archiver has stopped.
    pub async fn catch_up(store: &LogStore, config: ArchiveConfig) -> Result<(), ArchiveRoundError> {
        Work::new((*store.local_client()).clone(), config).round().await
    }

    /// Resolves when the store cannot be used for an archive at all, with the reason, or when the node has stopped.
    pub async fn ended(&mut self) -> String {
        match (&mut self.task).await {
            Ok(reason) => reason,
            Err(error) => format!("the WAL archiver has stopped: {error}"),
        }
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn taken_over() -> ArchiveRoundError {
    ArchiveRoundError::Log(LogError::Unavailable {
        reason: "another log node is archiving the WAL of this branch".to_owned(),
    })
}

struct Metrics {
    lag_bytes: Gauge,
    written_bytes: Counter,
    failures: Counter,
}

impl Metrics {
    fn new() -> Metrics {
        Metrics {
            lag_bytes: gauge!("alluvium_log_archive_lag_bytes"),
            written_bytes: counter!("alluvium_log_archive_written_bytes_total"),
            failures: counter!("alluvium_log_archive_failures_total"),
        }
    }
}

struct Work {
    log: LocalClient,
    config: ArchiveConfig,
    /// The archive's id, once the store is confirmed to hold that archive.
    archive: Option<ArchiveId>,
    probed: bool,
    is_fence_checked: bool,
    /// Whether the log is known not to be older than the stored recovery point.
    is_compared: bool,
    /// The number of conditional PUT probes started.
    probes: u64,
    /// The positions that this process has reported as a consumer, each with the handle that keeps its series.
    reported: Mutex<BTreeMap<BranchId, (Lsn, Gauge)>>,
    /// The Raft term of the last round as the leader.
    term: u64,
    /// The branches of which a piece has been recorded in that term. Before that, the next piece may already exist, and an
    /// archiver of version 0.4.0 may have written it across a fixed cut.
    continued: Mutex<BTreeSet<BranchId>>,
    /// A member that may not know fixed cuts. Uploads do not overlap while there is one.
    doubtful_member: Option<u64>,
    recorder: Recorder,
    rest: Rest,
    metrics: Metrics,
}

/// An archived range as recorded in the metadata map.
#[derive(Clone, Copy)]
struct Known {
    range: ArchivedRange,
    version: u64,
}

impl Work {
    fn new(log: LocalClient, config: ArchiveConfig) -> Work {
        Work {
            log,
            config,
            archive: None,
            probed: false,
            is_fence_checked: false,
            is_compared: false,
            probes: 0,
            reported: Mutex::default(),
            term: 0,
            continued: Mutex::default(),
            doubtful_member: None,
            recorder: Recorder::new(),
            rest: Rest::default(),
            metrics: Metrics::new(),
        }
    }

    /// Runs the archiver until it cannot continue, and returns the reason.
    async fn run(mut self) -> String {
        let mut failures: u32 = 0;
        loop {
            let stopped = self.log.stopped.clone();
            if stopped.borrow().is_some() {
                return "the log node has stopped".to_owned();
            }
            let begun = Instant::now();
            let pause = match self.round().await {
                Ok(()) => {
                    failures = 0;
                    self.recorder.progress.lock().failure = None;
                    self.config.pause.saturating_sub(begun.elapsed())
                }
                // Changes of the leader are no failure.
                Err(ArchiveRoundError::Log(error)) => {
                    tracing::debug!(%error, "WAL archiving was interrupted; retrying");
                    self.config.pause
                }
                Err(ArchiveRoundError::Store(reason)) => {
                    self.metrics.failures.increment(1);
                    tracing::warn!(reason, "WAL archiving failed; old WAL cannot be removed until it resumes");
                    self.recorder.progress.lock().failure = Some(reason);
                    failures += 1;
                    self.pause_after(failures)
                }
                Err(ArchiveRoundError::Fatal(reason)) => return reason,
            };
            tokio::time::sleep(pause).await;
        }
    }

    fn pause_after(&self, failures: u32) -> Duration {
        self.config.pause.saturating_mul(1 << failures.min(16)).min(self.config.longest_pause)
    }

    /// Archives everything that can be archived now.
    async fn round(&mut self) -> Result<(), ArchiveRoundError> {
        self.probe().await?;
        let view = self.log.read(Read::View).await?;
        if !view.is_leader {
            self.reported.lock().clear();
            self.recorder.step_down();
            self.metrics.lag_bytes.set(0.0);
            if !self.is_fence_checked {
                check_fence(&self.log, &self.config).await?;
                self.is_fence_checked = true;
            }
            return Ok(());
        }
        if self.rest.continues(&self.log, &self.config, view.term) {
            return Ok(());
        }
        self.note_leadership(&view);
        self.refuse_older_copy().await?;
        let archive = self.begin().await?;
        let listed = self.log.list(RANGE_PREFIX).await?;
        let mut ranges = BTreeMap::new();
        for found in archived_ranges(&listed) {
            let (branch, range, version) = found?;
            ranges.insert(branch, Known { range, version });
        }
        let sample = Sample::take(&self.log, &self.config).await?;
        let held = |branch: &BranchId| ranges.get(branch).map_or(Lsn::ZERO, |known| known.range.end);
        let backlog =
            sample.state.streams.iter().map(|(branch, stream)| stream.end_lsn.0.saturating_sub(held(branch).0));
        let is_long = backlog.sum::<u64>() >= LONG_ROUND_CUTS * self.config.cut_bytes;
        let is_due = is_long || self.recorder.is_due(&sample, &self.config);
        let is_recorded = self.recorder.has_recorded(&sample);
        let sealed: BTreeMap<_, _> = self.log.sealed()?.into_iter().collect();
        let cut_bytes = self.config.cut_bytes;
        let target = |branch: &BranchId| match is_due {
            true => sample.state.end(*branch),
            // Complete pieces would not grow by waiting, and the next recovery point need not wait for them.
            false => {
                let last_cut = Lsn(sample.state.end(*branch).0 / cut_bytes * cut_bytes);
                sealed.get(branch).copied().unwrap_or(Lsn::ZERO).max(last_cut)
            }
        };
        let targets: Vec<_> = sample.state.streams.keys().map(|branch| (*branch, target(branch))).collect();
        let mut lag_bytes: u64 = targets.iter().map(|(branch, end)| end.0.saturating_sub(held(branch).0)).sum();
        self.metrics.lag_bytes.set(lag_bytes as f64);
        let mut last = Ok(());
        let mut archived = BTreeMap::new();
        let mut targets = targets.into_iter();
        let mut under_way = FuturesUnordered::new();
        let work = &*self;
        loop {
            for (branch, target) in targets.by_ref().take(BRANCHES_AT_ONCE - under_way.len()) {
                let archiving = work.archive_branch(archive, branch, ranges.get(&branch).copied(), target);
                under_way.push(async move { (branch, target, archiving.await) });
            }
            let Some((branch, target, outcome)) = under_way.next().await else { break };
            match outcome {
                Ok(range) => {
                    lag_bytes = lag_bytes.saturating_sub(target.0.saturating_sub(held(&branch).0));
                    archived.insert(branch, range);
                }
                // What is wrong with one branch does not keep the others in the log.
                Err(trouble @ ArchiveRoundError::Store(_)) => last = Err(trouble),
                Err(trouble) => return Err(trouble),
            }
            self.metrics.lag_bytes.set(lag_bytes as f64);
        }
        drop(under_way);
        let repaired = serve_request(&self.log, &self.config, |branch| archived.get(&branch).copied()).await;
        // The ranges were listed first, so one without a stream is that of a dropped branch.
        ranges.retain(|branch, _| !sample.state.streams.contains_key(branch));
        self.reported.lock().retain(|branch, _| sample.state.streams.contains_key(branch));
        self.continued.lock().retain(|branch| sample.state.streams.contains_key(branch));
        let due = (is_due && last.is_ok()).then_some((sample, archived));
        let recorded = self.recorder.record(&self.log, &self.config, archive, due).await;
        if matches!(repaired, Ok(true)) {
            self.archive = None;
            self.recorder.step_down();
        }
        let is_checking = recorded.and(last).and(repaired)?;
        if is_recorded && !is_checking && ranges.is_empty() {
            self.rest.begin();
        }
        let deletions = ranges.iter().take(BRANCHES_AT_ONCE).map(|(branch, known)| {
            delete_dropped(&self.log, &self.config, known.range.archive, *branch, known.version)
        });
        futures::future::try_join_all(deletions).await.map(drop)
    }

    /// Checks once that the log is not an older copy, which would mix its pieces with those that the archive has. A copy can only
    /// appear at the start of a process.
    async fn refuse_older_copy(&mut self) -> Result<(), ArchiveRoundError> {
        if !self.is_compared {
            self.log.read_archived_end(&self.config.store).await?;
            self.log.check_archived_end().await.map_err(|error| match error {
                LogError::RolledBack { .. } => ArchiveRoundError::Fatal(error.to_string()),
                other => ArchiveRoundError::Log(other),
            })?;
            self.is_compared = true;
        }
        Ok(())
    }

    /// Records what decides whether the uploads of a branch may overlap.
    fn note_leadership(&mut self, view: &ClusterView) {
        if std::mem::replace(&mut self.term, view.term) != view.term {
            self.continued.lock().clear();
        }
        let doubtful_member = self.log.peer_cuts.doubtful_member(&view.members, view.raft_id);
        if let Some(node) = doubtful_member.filter(|_| self.doubtful_member.is_none()) {
            tracing::info!(
                node,
                "archiving WAL one file at a time until this log node connects with a current version"
            );
        }
        self.doubtful_member = doubtful_member;
    }

    /// Checks once that the store honours conditional PUT. Otherwise two nodes that both act as leader could create the
    /// same archive piece.
    async fn probe(&mut self) -> Result<(), ArchiveRoundError> {
        let Some(key) = self.config.probe_key.as_ref().filter(|_| !self.probed) else { return Ok(()) };
        // What an earlier one has left, or what takes effect late, must not be taken for a store that breaks its word.
        self.probes += 1;
        match self.config.store.probe(&format!("{key}-{}", self.probes)).await {
            Ok(()) => self.probed = true,
            Err(ProbeError::Dishonest(reason)) => {
                let reason = format!("the archive's store cannot be used: conditional PUT is not honoured: {reason}");
                return Err(ArchiveRoundError::Fatal(reason));
            }
            Err(ProbeError::Object(error)) => return Err(error.into()),
        }
        Ok(())
    }

    /// The archive of this log; begins one if there is none.
    async fn begin(&mut self) -> Result<ArchiveId, ArchiveRoundError> {
        let noted = match self.log.get(ARCHIVE_KEY).await? {
            Some(value) => ArchiveId::decode(value.bytes)?,
            None => {
                let new = ArchiveId(self.config.new_id);
                // First the object: an archive that is noted and whose object is missing is in another store.
                self.config.store.put(&identity_key(new), new.encode()).await?;
                match self.log.compare_and_swap(ARCHIVE_KEY, None, Some(new.encode())).await? {
                    SwapOutcome::Swapped { .. } => {
                        tracing::info!(archive = %new, "started archiving WAL");
                        new
                    }
                    SwapOutcome::Conflict { current: Some(current) } => ArchiveId::decode(current.bytes)?,
                    SwapOutcome::Conflict { current: None } => {
                        return Err(ArchiveRoundError::Store("the WAL archive was abandoned concurrently".to_owned()));
                    }
                }
            }
        };
        if self.archive == Some(noted) {
            return Ok(noted);
        }
        let key = identity_key(noted);
        let fault = match self.config.store.get(&key).await {
            // Its key already says which archive it is.
            Ok(identity) => (identity != noted.encode()).then_some(ALTERED),
            Err(ObjectError::NotFound { .. }) if self.has_point_of(noted).await => Some(MISSING),
            Err(ObjectError::NotFound { .. }) => {
                let reason = format!(
                    "this store does not hold the cluster's archive {noted}: the log nodes use different stores"
                );
                return Err(ArchiveRoundError::Store(reason));
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(fault) = fault {
            self.config.store.put(&key, noted.encode()).await?;
            report(&self.log, &Finding::repaired(&key, fault, "it was rewritten from the log's metadata")).await;
        }
        self.archive = Some(noted);
        self.reported.lock().clear();
        Ok(noted)
    }

    /// Whether the store's recovery point names this archive, which also proves that the store holds it.
    async fn has_point_of(&self, archive: ArchiveId) -> bool {
        let found = RecoveryObject::read(&self.config.store).await.ok().flatten();
        found.is_some_and(|(found, _)| found.point.ranges.values().any(|range| range.archive == archive))
    }

    /// Archives a branch up to the end of the group that reaches `target`. Returns what is archived.
    async fn archive_branch(
        &self,
        archive: ArchiveId,
        branch: BranchId,
        known: Option<Known>,
        target: Lsn,
    ) -> Result<ArchivedRange, ArchiveRoundError> {
        let first_lsn = self.log.first_lsn(branch);
        let mut known = match known {
            Some(known) if known.range.archive == archive && known.range.end >= first_lsn => known,
            // Before there was an archive, each node trimmed as far as it could: this one's log begins later than that of
            // the node that began the archive. What lies between is not needed, or it would not have been trimmed.
            other => {
                if let Some(known) = other {
                    let end = known.range.end;
                    tracing::warn!(
                        %branch, %end, %first_lsn,
                        "starting a new WAL archive: the WAL that would continue the old one has been removed"
                    );
                }
                let range = ArchivedRange { archive, begin: first_lsn, end: first_lsn };
                self.note(branch, range, other.map(|known| known.version)).await?
            }
        };
        self.report(branch, known.range.end).await?;
        if known.range.end >= target {
            return Ok(known.range);
        }
        let written_bytes = self.metrics.written_bytes.clone();
        let wanted = known.range.end..target;
        let mut writer = PieceWriter::new(&self.log, &self.config, archive, branch, wanted, written_bytes);
        while let Some(end) = writer.advance(self.may_overlap(branch)).await? {
            known = self.extend(branch, known, end).await?;
            self.continued.lock().insert(branch);
            self.report(branch, end).await?;
        }
        Ok(known.range)
    }

    /// Returns whether a piece of a branch may be uploaded before the pieces in front of it are stored.
    fn may_overlap(&self, branch: BranchId) -> bool {
        self.doubtful_member.is_none() && self.continued.lock().contains(&branch)
    }

    async fn note(
        &self,
        branch: BranchId,
        range: ArchivedRange,
        expected: Option<u64>,
    ) -> Result<Known, ArchiveRoundError> {
        match self.log.compare_and_swap(&range_key(branch), expected, Some(range.encode())).await? {
            SwapOutcome::Swapped { version: Some(version) } => Ok(Known { range, version }),
            _ => Err(taken_over()),
        }
    }

    /// Advances the end of a branch's archived range to `end`. The deletion of old archive objects may have moved the
    /// range's start meanwhile.
    async fn extend(&self, branch: BranchId, mut known: Known, end: Lsn) -> Result<Known, ArchiveRoundError> {
        loop {
            let range = ArchivedRange { end, ..known.range };
            match self.log.compare_and_swap(&range_key(branch), Some(known.version), Some(range.encode())).await? {
                SwapOutcome::Swapped { version: Some(version) } => return Ok(Known { range, version }),
                SwapOutcome::Conflict { current: Some(current) } => {
                    let found = ArchivedRange::decode(current.bytes)?;
                    if found != (ArchivedRange { begin: found.begin, ..known.range }) {
                        return Err(taken_over());
                    }
                    known = Known { range: found, version: current.version };
                }
                _ => return Err(taken_over()),
            }
        }
    }

    /// Reports the archive's progress as a consumer, so that the log can be trimmed.
    async fn report(&self, branch: BranchId, end: Lsn) -> Result<(), ArchiveRoundError> {
        if self.reported.lock().get(&branch).is_some_and(|(reported, _)| *reported == end) {
            return Ok(());
        }
        self.log.report_consumer(branch, ARCHIVE_CONSUMER, end).await?;
        // Many branches are never written to, and they get no series.
        let archived_lsn = if end > Lsn::ZERO {
            gauge!("alluvium_log_archived_lsn", "branch" => branch.to_string())
        } else {
            Gauge::noop()
        };
        archived_lsn.set(end.0 as f64);
        self.reported.lock().insert(branch, (end, archived_lsn));
        Ok(())
    }
}
