//! The lag of the backups and of a regional standby, measured by positions in the log and by monotonic clocks.
//!
//! ```text
//!   first region   sample of the log's ends ──── lag in the backup's record ────► the backup takes its number
//!   standby                          read of the catalog that lacks this number ─┘ (earlier)      ──► now
//! ```
//!
//! The two regions share no clock. They share an order of events: a read of the catalog that lacks a number began before that number
//! was taken. So the time since that read, plus the lag in the record, is an upper bound of the age of the first commit that the
//! backup lacks. A standby has no such read for the backup that it starts with. It can then only estimate by wall clocks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::client::{LogClient, StreamLengths};
use alluvium_logstore_api::time::WallTime;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::record::{BackupRecord, apparent_age};

/// The interval between samples of the log's ends. The measured lag exceeds the true lag by up to this time.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of samples that no backup has reached, and of remembered catalog reads. A lower limit makes the
/// bounds less tight.
const MAX_SAMPLES: usize = 64;

/// The ends of the log's streams. They include every commit that was acknowledged before the instant.
type Sample = (Instant, StreamLengths);

fn covers(ends: &StreamLengths, sample: &StreamLengths) -> bool {
    sample.iter().all(|(stream, length)| *length <= ends.get(stream).copied().unwrap_or(0))
}

fn ends_of(state: &LogState) -> StreamLengths {
    state.streams.iter().map(|(stream, found)| (*stream, found.end_lsn.0)).collect()
}

/// The samples of a [`LagMeter`].
#[derive(Default)]
pub(super) struct Samples {
    /// The end of each log stream in the newest backup.
    backed_up: StreamLengths,
    /// The instant of the last sample that a backup has reached.
    reached_at: Option<Instant>,
    /// The samples that no backup has reached yet, oldest first.
    pending: Vec<Sample>,
}

impl Samples {
    pub(super) fn add(&mut self, at: Instant, lengths: StreamLengths) {
        if covers(&self.backed_up, &lengths) {
            self.reached_at = Some(at);
            self.pending.clear();
            return;
        }
        self.pending.pop_if(|(_, last)| *last == lengths);
        if self.pending.len() >= MAX_SAMPLES {
            self.pending = std::mem::take(&mut self.pending).into_iter().step_by(2).collect();
        }
        self.pending.push((at, lengths));
    }

    /// Returns the latest instant up to which a backup whose log streams end at `ends` is known to contain all commits.
    pub(super) fn complete_until(&self, ends: &StreamLengths) -> Option<Instant> {
        self.pending.iter().rfind(|(_, lengths)| covers(ends, lengths)).map(|(at, _)| *at).or(self.reached_at)
    }

    pub(super) fn note_backup(&mut self, ends: StreamLengths) {
        let reached_at = self.complete_until(&ends);
        self.pending.retain(|(at, _)| Some(*at) > reached_at);
        self.reached_at = reached_at;
        self.backed_up = ends;
    }
}

/// Measures, in the primary region, how far the backups lag behind the log.
pub struct LagMeter {
    log: Arc<dyn LogClient>,
    began_at: Instant,
    samples: Mutex<Samples>,
}

impl LagMeter {
    /// Creates a meter, which measures nothing until [`LagMeter::run`] is polled.
    pub fn new(log: Arc<dyn LogClient>) -> Arc<LagMeter> {
        Arc::new(LagMeter { log, began_at: Instant::now(), samples: Mutex::default() })
    }

    /// Samples the end positions of the log's streams. Never returns.
    pub async fn run(&self) {
        loop {
            let asked_at = Instant::now();
            // A log that does not answer has a problem of its own, and the bounds only become less tight.
            if let Ok(lengths) = self.log.stream_lengths().await {
                self.samples.lock().add(asked_at, lengths);
            }
            sleep(SAMPLE_EVERY).await;
        }
    }

    /// An upper bound of the age of the oldest commit that no backup has, counted from the start of this process at the earliest.
    pub(crate) fn lag(&self) -> Duration {
        let samples = self.samples.lock();
        if samples.pending.is_empty() { Duration::ZERO } else { samples.reached_at.unwrap_or(self.began_at).elapsed() }
    }

    /// Returns the [`BackupRecord::lag`] of a backup of `state` that had been assigned its number by `numbered_at`.
    pub(crate) fn lag_of(&self, state: &LogState, numbered_at: Instant) -> Option<Duration> {
        // A sample from after `numbered_at` proves that the backup lacks no commit from before it.
        self.samples.lock().complete_until(&ends_of(state)).map(|at| numbered_at.saturating_duration_since(at))
    }

    /// Notes that a backup of `state` is complete.
    pub(crate) fn note_backup(&self, state: &LogState) {
        self.samples.lock().note_backup(ends_of(state));
    }
}

/// A standby's reads of the catalog. Maps each value of the last backup number to the start of the last read that found
/// it.
#[derive(Default)]
pub(super) struct CatalogReads(BTreeMap<u64, Instant>);

impl CatalogReads {
    /// Notes a read. Returns whether a backup has begun since the read before.
    pub(super) fn note(&mut self, last_id: u64, began_at: Instant) -> bool {
        let is_new = self.0.insert(last_id, began_at).is_none();
        if self.0.len() > MAX_SAMPLES {
            self.0.pop_first();
        }
        is_new
    }

    /// Returns the freshness of a backup that is being published. `before` is the freshness of the previous backup.
    pub(super) fn freshness(&self, record: &BackupRecord, before: Option<Freshness>) -> Freshness {
        let unnumbered_at = self.0.range(..record.id).next_back().map(|(_, at)| *at);
        let measured = unnumbered_at.zip(record.lag).and_then(|(at, lag)| at.checked_sub(lag));
        Freshness {
            recovery_time: record.recovery_time,
            shown_at: Instant::now(),
            is_measured: measured.is_some(),
            // A backup has all commits of the one before.
            complete_until: measured.max(before.and_then(|before| before.complete_until)),
        }
    }
}

/// A standby's knowledge of the age of a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Freshness {
    pub(super) recovery_time: WallTime,
    shown_at: Instant,
    /// `complete_until` was measured for this backup, and not only for an earlier one.
    pub(super) is_measured: bool,
    /// The backup has all commits that were acknowledged before this instant.
    complete_until: Option<Instant>,
}

impl Freshness {
    /// An upper bound of the lag, which rests on no wall clock. `None` if none is known.
    pub(super) fn bound(&self) -> Option<Duration> {
        self.complete_until.map(|at| at.elapsed())
    }

    /// Returns the lag for display: the upper bound if it was measured, or else an estimate. Returns `None` if the two
    /// wall clocks are inconsistent.
    pub(super) fn lag(&self, now: WallTime) -> Option<Duration> {
        let estimate = apparent_age(self.recovery_time, now).map(|age| age.max(self.shown_at.elapsed()));
        estimate.filter(|_| !self.is_measured).into_iter().chain(self.bound()).min()
    }
}
