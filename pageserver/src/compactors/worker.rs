//! The compactor's loop: takes a job, runs it, and returns the result. Keeps nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_layers::layer::{LayerCache, LayerDescriptor, LayerReader};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::compaction::LeaseId;
use alluvium_storage::LayerName;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use super::job_queue::LEASE;
use super::{Assignment, JobOutcome, JobSource, ReportedFailure, SourceError};
use crate::compaction::{JobContext, JobError, apart, run_job};
use crate::metrics as names;

/// Pause after all servers had nothing to do.
const IDLE: Duration = Duration::from_millis(250);
/// Pause after a job that failed: its reason may last.
const AFTER_FAILURE: Duration = Duration::from_secs(1);
/// How often a lease is renewed.
const RENEW: Duration = Duration::from_secs(1);
/// The maximum number of attempts to deliver a job's result.
const FINISH_TRIALS: usize = 4;
/// Memory for layers' indexes.
const INDEX_BYTES: u64 = 32 << 20;

/// Where to ask for jobs at the moment.
pub trait JobSources: Send + Sync {
    /// All servers that are worth asking.
    fn sources(&self) -> Vec<Arc<dyn JobSource>>;
}

/// A stateless worker. Any number of [`Worker::run`] may share it, each doing one job at a time.
pub struct Worker {
    name: String,
    store: ObjectStore,
    reader: LayerReader,
    running: AtomicU64,
}

impl Worker {
    /// Creates a worker with a unique name. `store` must be the object store that the page servers use.
    pub fn new(name: String, store: ObjectStore) -> Worker {
        let reader = LayerReader::new(store.clone(), LayerCache::new(0, INDEX_BYTES));
        Worker { name, store, reader, running: AtomicU64::new(0) }
    }

    /// Runs jobs until `stop` is set, and then abandons the current job. `slot` distinguishes concurrent calls on one
    /// worker, so that they start with different servers.
    pub fn run(
        self: Arc<Self>,
        slot: usize,
        sources: Arc<dyn JobSources>,
        mut stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut first = slot;
            while !*stop.borrow() {
                let mut sources = sources.sources();
                let count = sources.len().max(1);
                sources.rotate_left(first % count);
                first = first.wrapping_add(1);
                let mut pause = IDLE;
                for source in sources {
                    match self.work_once(source.as_ref(), stop.clone()).await {
                        Ok(true) => pause = Duration::ZERO,
                        Ok(false) => {}
                        Err(_) => pause = pause.max(AFTER_FAILURE),
                    }
                    if *stop.borrow() {
                        return;
                    }
                }
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    _ = stop.wait_for(|stop| *stop) => {}
                }
            }
        })
    }

    /// Requests a job from one server and runs it. Returns false if there was none. A returned error has already been
    /// reported.
    pub async fn work_once(&self, source: &dyn JobSource, stop: watch::Receiver<bool>) -> Result<bool, SourceError> {
        let Some(assignment) = source.take(&self.name).await? else { return Ok(false) };
        let lease = assignment.lease;
        let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        metrics::gauge!(names::COMPACTOR_RUNNING).set(running as f64);
        let outcome = self.do_job(source, assignment, stop).await;
        let running = self.running.fetch_sub(1, Ordering::Relaxed) - 1;
        metrics::gauge!(names::COMPACTOR_RUNNING).set(running as f64);
        let (outcome, label) = match outcome {
            Ok(layers) => {
                let bytes = layers.iter().map(|layer| layer.size_bytes).sum();
                metrics::counter!(names::COMPACTOR_WRITTEN_BYTES).increment(bytes);
                (Ok(layers), "done")
            }
            Err(error) => {
                tracing::warn!(%lease, %error, "a data file compaction job failed");
                (Err(ReportedFailure(error.to_string())), "failed")
            }
        };
        let failed = outcome.is_err();
        let label = match self.finish(source, lease, outcome).await? {
            true => label,
            false => "too late",
        };
        metrics::counter!(names::COMPACTOR_JOBS, "outcome" => label).increment(1);
        if failed { Err(SourceError(format!("compaction job {lease} failed"))) } else { Ok(true) }
    }

    async fn do_job(
        &self,
        source: &dyn JobSource,
        assignment: Assignment,
        stop: watch::Receiver<bool>,
    ) -> Result<Vec<LayerDescriptor>, JobError> {
        let lease = assignment.lease;
        let given_up = Arc::new(AtomicBool::new(false));
        let used = Arc::new(AtomicU64::new(0));
        let work = {
            let store = self.store.clone();
            let reader = self.reader.clone();
            let assignment = assignment.clone();
            let given_up = given_up.clone();
            let used = used.clone();
            move || async move {
                let next_name = || {
                    let number = used.fetch_add(1, Ordering::Relaxed);
                    assignment.name(number).expect("a job writes fewer layers than a manifest can name")
                };
                let stopped = || given_up.load(Ordering::Relaxed) || *stop.borrow();
                let context = JobContext {
                    disk: None,
                    store: &store,
                    reader: &reader,
                    branch: assignment.lease.branch,
                    shard: assignment.lease.shard,
                    layer_target_bytes: assignment.layer_target_bytes,
                    next_name: &next_name,
                    stopped: &stopped,
                    throttle: None,
                };
                run_job(&context, &assignment.job).await
            }
        };
        let mut job = Box::pin(apart(work));
        let mut heard = Instant::now();
        let outcome = loop {
            tokio::select! {
                outcome = &mut job => break outcome,
                () = tokio::time::sleep(RENEW) => match source.renew(lease).await {
                    Ok(true) => heard = Instant::now(),
                    Ok(false) => given_up.store(true, Ordering::Relaxed),
                    // A server that cannot be reached has given the job to another worker by now.
                    Err(_) if heard.elapsed() >= LEASE => given_up.store(true, Ordering::Relaxed),
                    Err(_) => {}
                },
            }
        };
        if outcome.is_err() {
            // These layers were never reported, so no manifest can name them. What cannot be deleted now the owner finds.
            let written = (0..used.load(Ordering::Relaxed)).filter_map(|number| assignment.name(number));
            self.discard(lease, written).await;
        }
        outcome
    }

    async fn discard(&self, lease: LeaseId, written: impl Iterator<Item = LayerName>) {
        let prefix = alluvium_layers::layer::shard_prefix(lease.branch, lease.shard);
        for name in written {
            if let Err(error) = self.store.delete(&alluvium_layers::layer::layer_key(&prefix, name)).await {
                tracing::warn!(%lease, %error, "cannot delete an unused compaction output file");
                return;
            }
        }
    }

    async fn finish(&self, source: &dyn JobSource, lease: LeaseId, outcome: JobOutcome) -> Result<bool, SourceError> {
        let mut trial = 1;
        loop {
            match source.finish(lease, outcome.clone()).await {
                Ok(taken) => return Ok(taken),
                Err(error) if trial == FINISH_TRIALS => {
                    tracing::warn!(%lease, %error, "cannot report the result of a compaction job");
                    return Err(error);
                }
                Err(_) => {
                    trial += 1;
                    tokio::time::sleep(AFTER_FAILURE).await;
                }
            }
        }
    }
}
