//! Writing recovery points, and measuring how far the newest one is behind.
//!
//! A point is written when the state has changed and a third of the allowed lag has passed since the last one. So an idle log
//! makes no requests, and the first commit after a pause is archived by the next round. A round that uploads much writes a point too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::archive::{
    ArchiveId, ArchiveLagRecord, ArchivedRange, LATE_KEY, LINEAGE_KEY, Lineage, POINT_KEY, RecoveryPointRecord,
    decode_end, encode_end, end_key,
};
use alluvium_logstore_api::client::{LogError, MetadataClient, SwapOutcome};
use alluvium_logstore_api::findings::report;
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{SwapError, Versioned};
use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;
use metrics::gauge;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::hedge::hedged;
use super::recovery_point::fence_key;
use super::relief::{REACHED_WITHIN, UNREACHABLE, reaches_store};
use super::rest::Rest;
use super::round::ArchiveRoundError;
use super::{
    ArchiveConfig, LogState, RECOVERY_OBJECT, RecoveryError, RecoveryObject, RecoveryPoint, Stage, identity_key,
};
use crate::client::local::LocalClient;
use crate::node::Read;

/// The number of recovery points written per [`ArchiveConfig::max_lag`]. The remaining time allows for slow requests
/// and a leader change.
const POINTS_IN_MAX_LAG: u32 = 3;
/// Longest reason in an [`ArchiveLagRecord`], in characters.
const MAX_REASON: usize = 500;

/// A state of the log, and the time at which it was read.
pub(super) struct Sample {
    pub(super) state: LogState,
    time: WallTime,
    at: Instant,
}

impl Sample {
    pub(super) async fn take(log: &LocalClient, config: &ArchiveConfig) -> Result<Sample, LogError> {
        let time = WallTime::from_unix_us((config.clock)());
        let at = Instant::now();
        Ok(Sample { state: log.read(|reply| Read::State(config.excluded, reply)).await?, time, at })
    }

    /// Returns whether the sample needs no new recovery point, given the `archived` state. An empty log never needs
    /// one, because it must not take over a store that belongs to another log.
    fn is_covered_by(&self, archived: Option<&LogState>) -> bool {
        let is_empty = self.state.streams.values().all(|stream| stream.end_lsn == Lsn::ZERO);
        is_empty || archived.is_some_and(|archived| self.state.has_contents_of(archived))
    }
}

/// The archiver's progress, shared by the recorder and [`measure_lag`].
#[derive(Default)]
pub(super) struct Progress {
    /// The log state in the newest recovery point.
    archived: Option<LogState>,
    /// The time before which all commits are covered by a recovery point. `None` on a follower.
    covered_at: Option<Instant>,
    /// Why the last round failed.
    pub(super) failure: Option<String>,
}

/// The recovery object as it was last read or written.
struct Stored {
    lineage: Lineage,
    /// The decoded recovery object. `None` if it is missing or unreadable.
    object: Option<RecoveryObject>,
    version: Option<Versioned>,
    /// The Raft index of the last recovery point. The next point must have a higher index.
    index: u64,
    /// The damage of the stored object, which the next recovery point repairs.
    fault: Option<&'static str>,
}

/// The part of a leader's archiver that writes recovery points.
pub(super) struct Recorder {
    /// The cached recovery object. `None` if it must be read from the store.
    stored: Option<Stored>,
    written_at: Option<Instant>,
    is_noted: bool,
    pub(super) progress: Arc<Mutex<Progress>>,
}

impl Recorder {
    pub(super) fn new() -> Recorder {
        Recorder { stored: None, written_at: None, is_noted: false, progress: Arc::default() }
    }

    /// Discards the cached recovery point object, so that it is read again. Another node writes that object while this
    /// node is not the leader.
    pub(super) fn step_down(&mut self) {
        self.stored = None;
        self.written_at = None;
    }

    /// Returns whether `sample` should be written as a recovery point.
    pub(super) fn is_due(&self, sample: &Sample, config: &ArchiveConfig) -> bool {
        if self.stored.as_ref().is_some_and(|stored| stored.fault.is_some()) {
            return true;
        }
        self.written_at.is_none_or(|at| at.elapsed() >= config.max_lag / POINTS_IN_MAX_LAG)
            && !sample.is_covered_by(self.progress.lock().archived.as_ref())
    }

    /// Whether the store is known to have an intact point with the contents of `sample`.
    pub(super) fn has_recorded(&self, sample: &Sample) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.fault.is_none())
            && sample.is_covered_by(self.progress.lock().archived.as_ref())
    }

    /// Checks that the object store still belongs to this log, and writes a recovery point for the state `due`. All
    /// streams of that state must be fully archived.
    pub(super) async fn record(
        &mut self,
        log: &LocalClient,
        config: &ArchiveConfig,
        archive: ArchiveId,
        due: Option<(Sample, BTreeMap<BranchId, ArchivedRange>)>,
    ) -> Result<(), ArchiveRoundError> {
        // After any failure the object is read again.
        let mut stored = match self.stored.take() {
            Some(known) => known,
            None => {
                self.is_noted = false;
                load(log, config, archive).await?
            }
        };
        let Stored { lineage, index, .. } = stored;
        let mut covered_at = None;
        if let Some((Sample { state, time, at }, ranges)) = due.filter(|(sample, _)| sample.state.index > index) {
            let point = RecoveryPoint { lineage, time, state, ranges };
            let object = RecoveryObject { stage: Stage::Live, fence: lineage.timeline, point };
            let expected = stored.version.as_ref();
            let swapped = hedged(config, || object.swap(&config.store, expected)).await;
            let version = match swapped {
                Ok(version) => version,
                Err(SwapError::Conflict { .. }) => {
                    load(log, config, archive).await?;
                    let reason = "another node has written a recovery point".to_owned();
                    return Err(ArchiveRoundError::Log(LogError::Unavailable { reason }));
                }
                Err(error) => return Err(ArchiveRoundError::Store(error.to_string())),
            };
            if let Some(fault) = stored.fault {
                report(log, &Finding::repaired(RECOVERY_OBJECT, fault, "a new recovery point has replaced it")).await;
            }
            let index = object.point.state.index;
            stored = Stored { lineage, object: Some(object), version: Some(version), index, fault: None };
            covered_at = Some(at);
            self.written_at = Some(at);
            self.is_noted = false;
        }
        if let Some(object) = stored.object.as_ref().filter(|_| !self.is_noted) {
            {
                let mut progress = self.progress.lock();
                progress.archived = Some(object.point.state.clone());
                progress.covered_at = progress.covered_at.max(covered_at);
            }
            write_notes(log, config, &object.point).await?;
            self.is_noted = true;
        }
        self.stored = Some(stored);
        Ok(())
    }
}

/// Reads the log's lineage and the recovery object, which must belong to that lineage. The lineage begins with the
/// log's first archive.
async fn load(log: &LocalClient, config: &ArchiveConfig, archive: ArchiveId) -> Result<Stored, ArchiveRoundError> {
    if log.get(LINEAGE_KEY).await?.is_none() {
        let first = Lineage { log: archive.0, ..Lineage::default() };
        log.compare_and_swap(LINEAGE_KEY, None, Some(first.encode())).await?;
    }
    let lineage = Lineage::read(log).await?;
    let version = match RecoveryObject::read(&config.store).await {
        Ok(Some((found, _))) if found.point.lineage.log != lineage.log || found.stage == Stage::Backup => {
            return Err(ArchiveRoundError::Store(format!(
                "object {RECOVERY_OBJECT:?} belongs to another log, or to backups"
            )));
        }
        Ok(Some((found, version))) => {
            refuse_fenced(&found, lineage)?;
            let index = found.point.state.index;
            let fault = (!RecoveryObject::is_intact(&version)).then_some(ALTERED);
            return Ok(Stored { lineage, object: Some(found), version: Some(version), index, fault });
        }
        Ok(None) => None,
        Err(RecoveryError::Damaged(version)) => Some(version),
        Err(error) => return Err(ArchiveRoundError::Store(error.to_string())),
    };
    let index = RecoveryPointRecord::read(log).await?.map_or(0, |note| note.index);
    let fault = version.as_ref().map(|_| ALTERED).or((index > 0).then_some(MISSING));
    if let Some(fault) = fault {
        let fence = fence_key(lineage.timeline + 1);
        let store = &config.store;
        let refusal = if store.read_versioned(&fence).await?.is_some() {
            Some(format!("a disaster recovery has begun. If it has not changed the store, delete object {fence:?}"))
        } else if version.is_some() && (index == 0 || store.read_versioned(&identity_key(archive)).await?.is_none()) {
            Some("it may belong to another log. If it does not, delete it".to_owned())
        } else {
            None
        };
        if let Some(reason) = refusal {
            return Err(ArchiveRoundError::Store(format!(
                "object {RECOVERY_OBJECT:?} is damaged ({fault}), and not replaced: {reason}"
            )));
        }
    }
    Ok(Stored { lineage, object: None, version, index, fault })
}

fn refuse_fenced(found: &RecoveryObject, own: Lineage) -> Result<(), ArchiveRoundError> {
    if found.point.lineage.log != own.log || found.fence <= own.timeline {
        return Ok(());
    }
    Err(ArchiveRoundError::Fatal(format!(
        "this log is fenced: the database was restored as timeline {}, and this is timeline {}; empty the data directory to join the \
         restored cluster",
        found.fence, own.timeline
    )))
}

/// Checks whether a restore has fenced this log. Every node does so at startup, because a node without a quorum never
/// becomes leader, and would keep the restored cluster from starting.
pub(super) async fn check_fence(log: &LocalClient, config: &ArchiveConfig) -> Result<(), ArchiveRoundError> {
    let noted = log.read(|reply| Read::Snapshot(LINEAGE_KEY.to_owned(), reply)).await?.values;
    let Some((_, noted)) = noted.into_iter().next() else { return Ok(()) };
    let stored =
        RecoveryObject::read(&config.store).await.map_err(|error| ArchiveRoundError::Store(error.to_string()))?;
    stored.map_or(Ok(()), |(found, _)| refuse_fenced(&found, Lineage::decode(noted.bytes)?))
}

/// Publishes a recovery point to the other tiers through the metadata map. The published values never move backwards.
async fn write_notes(
    log: &LocalClient,
    config: &ArchiveConfig,
    point: &RecoveryPoint,
) -> Result<(), ArchiveRoundError> {
    let noted: BTreeMap<_, _> = log.list(POINT_KEY).await?.into_iter().collect();
    let mut changes = Vec::new();
    for (branch, stream) in &point.state.streams {
        let key = end_key(*branch);
        let before = noted.get(&key).map(|found| decode_end(found.bytes.clone())).transpose()?;
        if before.unwrap_or(Lsn::ZERO) < stream.end_lsn {
            changes.push((key, Some(encode_end(stream.end_lsn))));
        }
    }
    let before = noted.get(POINT_KEY).map(|found| RecoveryPointRecord::decode(found.bytes.clone())).transpose()?;
    let max_lag_us = config.max_lag.as_micros() as u64;
    let note = RecoveryPointRecord { index: point.state.index, time: point.time, max_lag_us };
    if before.is_none_or(|before| before.index <= note.index && before != note) {
        changes.push((POINT_KEY.to_owned(), Some(note.encode())));
    }
    // Those of dropped branches. A note that is newer than the point is of a stream that the point does not know yet.
    let kept: std::collections::BTreeSet<_> = point.state.streams.keys().map(|branch| end_key(*branch)).collect();
    let older = noted.iter().filter(|(key, found)| *key != POINT_KEY && found.version <= point.state.index);
    changes.extend(older.filter(|(key, _)| !kept.contains(*key)).map(|(key, _)| (key.clone(), None)));
    for (key, value) in changes {
        let expected = noted.get(&key).map(|found| found.version);
        if let SwapOutcome::Conflict { .. } = log.compare_and_swap(&key, expected, value).await? {
            return Err(ArchiveRoundError::Log(LogError::Unavailable {
                reason: "another log node is archiving WAL".to_owned(),
            }));
        }
    }
    Ok(())
}

/// Keeps the lag metric and the [`ArchiveLagRecord`] up to date, and never returns. It runs separately from the
/// archiver's rounds, which the object store can block.
pub(super) async fn measure_lag(log: LocalClient, config: ArchiveConfig, progress: Arc<Mutex<Progress>>) {
    let lag_seconds = gauge!("alluvium_log_archive_lag_seconds");
    gauge!("alluvium_log_archive_max_lag_seconds").set(config.max_lag.as_secs_f64());
    // The reason that this leader has published; the outer `None`: not known.
    let mut published: Option<Option<String>> = None;
    // The lag that it has published with that reason.
    let mut published_lag = Duration::ZERO;
    // The last trial of the store, and whether it was reached.
    let mut tried: Option<(Instant, bool)> = None;
    let mut rest = Rest::default();
    loop {
        tokio::time::sleep(config.pause).await;
        let begun = Instant::now();
        let sample = match log.read(Read::View).await {
            Ok(view) if view.is_leader && rest.continues(&log, &config, view.term) => {
                progress.lock().covered_at = Some(begun);
                continue;
            }
            Ok(view) if view.is_leader => Sample::take(&log, &config).await.ok().zip(Some(view.members.nodes().len())),
            _ => None,
        };
        let Some((sample, members)) = sample else {
            progress.lock().covered_at = None;
            published = None;
            lag_seconds.set(0.0);
            continue;
        };
        let (lag, failure) = {
            let mut progress = progress.lock();
            if sample.is_covered_by(progress.archived.as_ref()) {
                progress.covered_at = Some(sample.at);
                // The note of a late archive must have been withdrawn first.
                if published == Some(None) {
                    rest.begin();
                }
            }
            (
                sample.at.saturating_duration_since(*progress.covered_at.get_or_insert(sample.at)),
                progress.failure.clone(),
            )
        };
        lag_seconds.set(lag.as_secs_f64());
        let is_late = lag > config.max_lag;
        if !is_late || members < 2 {
            tried = None;
        } else if tried.is_none_or(|(at, _)| at.elapsed() >= REACHED_WITHIN) {
            let is_reached = reaches_store(&config).await;
            tried = Some((Instant::now(), is_reached));
        }
        let reason = match (tried, failure) {
            (Some((_, false)), Some(failure)) => format!("{UNREACHABLE}: {failure}"),
            (Some((_, false)), None) => UNREACHABLE.to_owned(),
            (_, failure) => failure.unwrap_or_else(|| "the object store is slow or does not answer".to_owned()),
        };
        let reason: Option<String> = is_late.then(|| reason.chars().take(MAX_REASON).collect());
        if published.as_ref() != Some(&reason) || (is_late && has_grown(published_lag, lag)) {
            let note = reason.clone().map(|reason| ArchiveLagRecord { lag, reason }.encode());
            published_lag = lag;
            published = publish_late(&log, note).await.is_ok().then_some(reason);
        }
    }
}

/// Returns whether a lag has grown enough to be published again.
pub(super) fn has_grown(published: Duration, lag: Duration) -> bool {
    lag >= published + (published / 10).max(Duration::from_secs(1))
}

/// Stores an encoded [`ArchiveLagRecord`], or withdraws the stored one.
pub(super) async fn publish_late(log: &LocalClient, note: Option<Bytes>) -> Result<(), LogError> {
    let version = log.get(LATE_KEY).await?.map(|found| found.version);
    if version.is_some() || note.is_some() {
        log.compare_and_swap(LATE_KEY, version, note).await?;
    }
    Ok(())
}
