//! Flushing in-memory and spilled buffers to layers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_logstore_api::runs::run_id;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::{BranchId, LogPosition, Lsn, ShardId};

use super::local_copies::copy_new;
use super::write_buffer::write_buffer;
use super::{AGING, after_failure};
use crate::commit_times::StoredTimes;
use crate::compaction::{ALL_PAGES, Job, JobError, run_job};
use crate::ingest::buffer::RecordBuffer;
use crate::ingest::spill::{SpilledBuffer, is_gone};
use crate::metrics as names;
use crate::shard::{Shard, layer_bytes};

/// The number of spilled buffers that are flushed as one run. This saves the first merge of their records.
const SPILLED_TOGETHER: usize = 8;

/// The next buffer to flush.
enum Oldest {
    Spilled(Vec<Arc<SpilledBuffer>>),
    Frozen(Arc<RecordBuffer>),
}

impl Oldest {
    fn of(shard: &Shard) -> Option<Oldest> {
        let view = shard.view();
        // While it is only tried whether the object store is back, little is done in vain.
        let together = if shard.store_fails() { 1 } else { SPILLED_TOGETHER };
        match view.spilled() {
            [] => view.oldest_frozen().cloned().map(Oldest::Frozen),
            spilled => Some(Oldest::Spilled(spilled.iter().take(together).cloned().collect())),
        }
    }

    async fn write(&self, shard: &Shard) -> Result<Vec<LayerDescriptor>, JobError> {
        // Also when the server stops: the next one then has less log to read.
        let next_name = || shard.next_name();
        let stopped = || shard.is_lost();
        match self {
            Oldest::Frozen(buffer) => {
                let context = shard.job_context(&shard.reader, &shard.store, &next_name, &stopped);
                let frontier = shard.view().layers().frontier();
                write_buffer(shard, &context, buffer, None, Some(frontier)).await
            }
            Oldest::Spilled(buffers) => {
                let Some(spill) = &shard.spill else { return Ok(Vec::new()) };
                // Made anew of the entries, not copied: what a local disk has damaged must not become durable.
                let job = upload(shard, buffers);
                run_job(&shard.job_context(&spill.reader, &shard.store, &next_name, &stopped), &job).await
            }
        }
    }

    fn end_lsn(&self) -> Lsn {
        match self {
            Oldest::Frozen(buffer) => buffer.end_lsn(),
            Oldest::Spilled(buffers) => buffers.last().map_or(Lsn::ZERO, |buffer| buffer.end_lsn()),
        }
    }

    /// Stores the buffer's commit times together with the manifest's recent commit times, which the result replaces.
    async fn write_times(&self, shard: &Shard) -> Result<StoredTimes, JobError> {
        let mut commits = shard.view().times().recent.clone();
        match (self, &shard.spill) {
            (Oldest::Frozen(buffer), _) => commits.append(&mut buffer.commits()),
            (Oldest::Spilled(buffers), Some(spill)) => {
                for buffer in buffers {
                    buffer.times().read(&spill.reader, &mut commits).await?;
                }
            }
            (Oldest::Spilled(_), None) => unreachable!("buffers are spilled only where there is a place for them"),
        }
        let next_name = || shard.next_name();
        let stopped = || shard.is_lost();
        let context = shard.job_context(&shard.reader, &shard.store, &next_name, &stopped);
        StoredTimes::write(&context, commits, shard.config.recent_commits).await
    }
}

/// Returns the job that writes consecutive spilled buffers as one run of layers.
fn upload(shard: &Shard, buffers: &[Arc<SpilledBuffer>]) -> Job {
    let layers = |buffer: &Arc<SpilledBuffer>| Some(buffer.layers().to_vec()).filter(|layers| !layers.is_empty());
    Job {
        kind: JobKind::Merge,
        pages: ALL_PAGES,
        runs: buffers.iter().filter_map(layers).collect(),
        base: Vec::new(),
        floors: Vec::new(),
        holds: (shard.config.shard, shard.config.layout),
        start_lsn: buffers.first().map_or(Lsn::ZERO, |buffer| buffer.start_lsn()),
        end_lsn: buffers.last().map_or(Lsn::ZERO, |buffer| buffer.end_lsn()),
        level: 0,
    }
}

/// Writes frozen buffers as layers, oldest first, and reports the progress to the log so that it can be trimmed.
///
/// A flush never waits for a merge. The ingest would stop behind it, and with the ingest all reads of recent changes.
pub(crate) async fn flush(shard: Arc<Shard>, log: Arc<dyn LogClient>) {
    loop {
        let Some(oldest) = Oldest::of(&shard) else {
            // What was frozen before the stop is still written.
            if shard.stopping() {
                return;
            }
            // Read before the wait, so that the agent has time to refuse an older copy of the log.
            let position = log.position();
            tokio::select! {
                () = shard.frozen.notified() => {}
                () = tokio::time::sleep(AGING) => renew_position(&shard, position).await,
                () = shard.stopped() => {}
            }
            continue;
        };
        if shard.is_lost() {
            return;
        }
        let write = async { Ok((oldest.write_times(&shard).await?, oldest.write(&shard).await?)) };
        let (layers, recent_commits) = match shard.in_time(write).await {
            Ok((times, layers)) => ([layers, times.layers].concat(), times.recent),
            Err(JobError::Stopped) => return,
            Err(error) if matches!(oldest, Oldest::Spilled(_)) && is_gone(&error) => return shard.lose_spill(&error),
            Err(_) if shard.stopping() => return,
            Err(error) => {
                shard.note_store_failure();
                after_failure(&shard, "flush", &error).await;
                continue;
            }
        };
        metrics::counter!(names::WRITTEN_BYTES, "work" => "flush").increment(layer_bytes(&layers));
        let durable_lsn = oldest.end_lsn();
        // Not to be held while the manifest cannot be written.
        drop(oldest);
        copy_new(&shard, &layers, None).await;
        let change = |manifest: &mut Manifest| {
            manifest.layers.extend(layers);
            manifest.durable_lsn = durable_lsn;
            manifest.log_position = log.position();
            manifest.recent_commits = recent_commits;
        };
        if shard.update_manifest(change).await.is_err() {
            return;
        }
        report(&shard, log.as_ref(), durable_lsn).await;
    }
}

/// Advances the log position in an idle shard's manifest to a later run of Raft terms. The log can check only a bounded
/// number of such runs.
async fn renew_position(shard: &Shard, position: Option<LogPosition>) {
    let Some(position) = position.filter(|_| !shard.is_lost()) else { return };
    let stored = shard.manifest().await.log_position;
    if stored.is_some_and(|stored| stored.index < position.index && run_id(stored) != run_id(position)) {
        // It fails only if the shard is lost or stopping.
        let _ = shard.update_manifest(|manifest| manifest.log_position = Some(position)).await;
    }
}

/// Reports to the log that this shard no longer needs it below `durable_lsn`.
pub(crate) async fn report(shard: &Shard, log: &dyn LogClient, durable_lsn: Lsn) {
    // Repeated with the next flush anyway: until then the log keeps more than it has to.
    if let Err(error) = try_report(shard, log, durable_lsn).await {
        tracing::warn!(
            branch = %shard.config.branch, %error,
            "cannot report the flushed LSN to the log service; old WAL is kept longer"
        );
    }
}

/// Name of a shard as a consumer of a log: its own branch's, or an ancestor's.
pub fn consumer_name(stream: BranchId, branch: BranchId, shard: ShardId) -> String {
    if stream == branch { format!("pageserver/{shard}") } else { format!("pageserver/{branch}/{shard}") }
}

/// Reports the shard's durable LSN to the log, and returns any error.
pub(crate) async fn try_report(shard: &Shard, log: &dyn LogClient, durable_lsn: Lsn) -> Result<(), LogError> {
    let config = &shard.config;
    let (stream, _) = config.branch_history.stream_at(durable_lsn);
    if stream == config.branch && !shard.registered.load(Ordering::Relaxed) {
        // A log is trimmed below what all its consumers hold: siblings that were never served count as holding nothing.
        // Without this, what they still need would be trimmed.
        for sibling in config.layout.ids().filter(|sibling| *sibling != config.shard) {
            log.report_consumer(stream, &consumer_name(stream, stream, sibling), Lsn::ZERO).await?;
        }
        for (ancestor, _) in config.branch_history.ancestors() {
            let name = consumer_name(*ancestor, config.branch, config.shard);
            log.report_consumer(*ancestor, &name, Lsn::MAX).await?;
        }
        shard.registered.store(true, Ordering::Relaxed);
    }
    if stream != config.branch {
        // The layers end in an ancestor's log, so they hold all that the shard inherits from older ancestors. Each new branch holds
        // those logs from their first byte. If the holds stayed, overlapping branches would prevent every trim.
        for (older, _) in config.branch_history.ancestors().iter().take_while(|(ancestor, _)| *ancestor != stream) {
            log.report_consumer(*older, &consumer_name(*older, config.branch, config.shard), Lsn::MAX).await?;
        }
    }
    log.report_consumer(stream, &consumer_name(stream, config.branch, config.shard), durable_lsn).await
}
