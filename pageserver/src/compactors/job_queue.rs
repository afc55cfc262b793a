//! The server's side: the queue of compaction jobs, with the lease of each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_pageserver_api::compaction::{CompactorInfo, JobKind, LeaseId, QueuedJobStatus};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Assignment, JobOutcome, JobSource, ReportedFailure, SourceError};
use crate::metrics as names;

/// The time after which a worker that has not renewed its lease loses its job.
pub const LEASE: Duration = Duration::from_secs(5);
/// The time for which a worker counts as available after it was last heard from.
const ABOUT: Duration = Duration::from_secs(3);
/// The time after which the server itself runs a job that no worker has taken, because the workers are overloaded.
const OFFERED_FOR: Duration = Duration::from_secs(5);
/// The maximum number of workers that are tracked. Further workers get no jobs.
const MAX_WORKERS: usize = 1024;

/// The outcome of offering a job to the compactors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handed {
    /// The worker has produced these layers, and reports them as durable.
    Done(Vec<LayerDescriptor>),
    /// The worker could not complete the job.
    Failed(ReportedFailure),
    /// The worker has not been heard of for too long.
    Lost,
    /// No worker took the job.
    Nobody,
}

enum Stage {
    Open,
    Leased { worker: String, until: Instant },
    Ended(JobOutcome),
}

struct Offer {
    assignment: Assignment,
    since: Instant,
    stage: Stage,
    changed: Arc<Notify>,
}

#[derive(Default)]
struct State {
    offers: BTreeMap<LeaseId, Offer>,
    /// The time at which each worker was last heard from.
    workers: BTreeMap<String, Instant>,
}

impl State {
    fn hear_of(&mut self, worker: &str, now: Instant) -> bool {
        if self.workers.len() >= MAX_WORKERS && !self.workers.contains_key(worker) {
            self.workers.retain(|_, heard| now.duration_since(*heard) < LEASE);
            if self.workers.len() >= MAX_WORKERS {
                return false;
            }
        }
        match self.workers.get_mut(worker) {
            Some(heard) => *heard = now,
            None => {
                tracing::info!(worker, "a compaction worker has connected to this page server");
                self.workers.insert(worker.to_owned(), now);
            }
        }
        true
    }

    /// Returns the number of live workers, idle or busy.
    fn about(&self, now: Instant) -> usize {
        let leased = |name: &str| {
            let has = |offer: &Offer| matches!(&offer.stage, Stage::Leased { worker, until } if worker == name && now < *until);
            self.offers.values().any(has)
        };
        self.workers.iter().filter(|(name, heard)| now.duration_since(**heard) < ABOUT || leased(name)).count()
    }
}

/// The compaction jobs that all shards of a process offer to workers. The queue stays short, because a shard's task
/// waits for each job.
#[derive(Default)]
pub struct JobQueue {
    state: Mutex<State>,
}

impl std::fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JobQueue")
    }
}

/// A guard that removes a compaction job from the queue when its result is no longer awaited.
struct Withdrawal<'a> {
    offers: &'a JobQueue,
    lease: LeaseId,
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        self.offers.state.lock().offers.remove(&self.lease);
    }
}

impl JobQueue {
    /// Offers a job to the workers and waits for the outcome. Dropping the future withdraws the job, and any later
    /// result is discarded.
    pub async fn hand_over(&self, assignment: Assignment) -> Handed {
        let lease = assignment.lease;
        let since = Instant::now();
        let changed = Arc::new(Notify::new());
        {
            let mut state = self.state.lock();
            if state.about(since) == 0 {
                return Handed::Nobody;
            }
            let offer = Offer { assignment, since, stage: Stage::Open, changed: changed.clone() };
            let before = state.offers.insert(lease, offer);
            assert!(before.is_none(), "lease {lease} was granted twice");
        }
        let _withdrawal = Withdrawal { offers: self, lease };
        loop {
            let wake_at = {
                let mut state = self.state.lock();
                let now = Instant::now();
                let about = state.about(now);
                let offer = state.offers.get_mut(&lease).expect("taken back by us only");
                match &mut offer.stage {
                    Stage::Ended(Ok(layers)) => return Handed::Done(std::mem::take(layers)),
                    Stage::Ended(Err(reason)) => return Handed::Failed(reason.clone()),
                    Stage::Leased { until, .. } if now >= *until => return Handed::Lost,
                    Stage::Leased { until, .. } => *until,
                    Stage::Open if about == 0 || now >= since + OFFERED_FOR => return Handed::Nobody,
                    Stage::Open => (now + ABOUT).min(since + OFFERED_FOR),
                }
            };
            tokio::select! {
                () = changed.notified() => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    /// Updates the queue's gauges.
    pub fn report(&self) {
        let (about, open, leased) = {
            let state = self.state.lock();
            let leased = state.offers.values().filter(|offer| matches!(offer.stage, Stage::Leased { .. })).count();
            (state.about(Instant::now()), state.offers.len() - leased, leased)
        };
        metrics::gauge!(names::COMPACTORS).set(about as f64);
        metrics::gauge!(names::COMPACTION_OFFERS, "stage" => "offered").set(open as f64);
        metrics::gauge!(names::COMPACTION_OFFERS, "stage" => "taken").set(leased as f64);
    }
}

fn milliseconds(since: Instant, now: Instant) -> u64 {
    u64::try_from(now.duration_since(since).as_millis()).unwrap_or(u64::MAX)
}

#[async_trait]
impl JobSource for JobQueue {
    async fn take(&self, worker: &str) -> Result<Option<Assignment>, SourceError> {
        let mut state = self.state.lock();
        let now = Instant::now();
        if !state.hear_of(worker, now) {
            return Ok(None);
        }
        // Merges first: flushes wait for them. Then the longest waiting.
        let open = state.offers.values_mut().filter(|offer| matches!(offer.stage, Stage::Open));
        let first = open.min_by_key(|offer| (offer.assignment.job.kind == JobKind::Image, offer.since));
        let Some(offer) = first else { return Ok(None) };
        offer.stage = Stage::Leased { worker: worker.to_owned(), until: now + LEASE };
        offer.changed.notify_one();
        Ok(Some(offer.assignment.clone()))
    }

    async fn renew(&self, lease: LeaseId) -> Result<bool, SourceError> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let Some(Offer { stage: Stage::Leased { worker, until }, .. }) = state.offers.get_mut(&lease) else {
            return Ok(false);
        };
        if now >= *until {
            return Ok(false);
        }
        *until = now + LEASE;
        let worker = worker.clone();
        state.hear_of(&worker, now);
        Ok(true)
    }

    async fn finish(&self, lease: LeaseId, outcome: JobOutcome) -> Result<bool, SourceError> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let Some(offer) = state.offers.get_mut(&lease) else { return Ok(false) };
        match &offer.stage {
            Stage::Leased { until, .. } if now < *until => {}
            _ => return Ok(false),
        }
        offer.stage = Stage::Ended(outcome);
        offer.changed.notify_one();
        Ok(true)
    }

    async fn list(&self) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), SourceError> {
        let state = self.state.lock();
        let now = Instant::now();
        let recent = state.workers.iter().filter(|(_, heard)| now.duration_since(**heard) < LEASE);
        let workers = recent
            .map(|(name, heard)| CompactorInfo { name: name.clone(), silent_ms: milliseconds(*heard, now) })
            .collect();
        let seen = |(lease, offer): (&LeaseId, &Offer)| QueuedJobStatus {
            lease: *lease,
            kind: offer.assignment.job.kind,
            input_bytes: offer.assignment.input_bytes(),
            age_ms: milliseconds(offer.since, now),
            worker: match &offer.stage {
                Stage::Leased { worker, .. } => worker.clone(),
                Stage::Open | Stage::Ended(_) => String::new(),
            },
        };
        Ok((workers, state.offers.iter().map(seen).collect()))
    }
}
