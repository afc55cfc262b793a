//! The background work of a shard: reading the log, writing buffers as layers, rewriting layers, deleting garbage.
//! Every task repeats what failed after a pause, and ends when the server stops or the shard is lost.

mod bursts;
mod collapse;
mod compact;
mod expire;
mod flush;
mod garbage;
mod ingest;
mod inherited;
mod local_copies;
mod merge_times;
mod pacing;
mod rebase;
mod repair;
mod scrub;
mod spill;
mod write_buffer;

use std::time::Duration;

use alluvium_pageserver_api::metrics::BACKGROUND_FAILURES;
use tokio::sync::watch;

use crate::shard::Shard;

pub(crate) use compact::{Compactor, compact};
pub(crate) use expire::expire;
pub use flush::consumer_name;
pub(crate) use flush::{flush, report, try_report};
pub(crate) use garbage::{delete_garbage, kept};
pub(crate) use ingest::ingest;
pub(crate) use inherited::tell_inherited;
pub(crate) use local_copies::{copy_all, copy_manifests};
pub(crate) use merge_times::merge_times;
pub(crate) use pacing::end_pauses;
pub(crate) use rebase::{follow_parent, read_parent};
pub(crate) use repair::{repair, repair_when_due};
pub(crate) use scrub::scrub_again_and_again;
pub(crate) use spill::spill;

/// How often the age of the open buffer is looked at.
const AGE_CHECK: Duration = Duration::from_millis(500);

/// How often the age of history is looked at.
const AGING: Duration = Duration::from_secs(60);
/// The divisor of the layer count that gives the number of changes after which work over all layers is repeated. This
/// keeps the amortized cost of a change constant.
const LAYERS_PER_CHANGE: u64 = 256;
/// The delay after which work over all layers is repeated, even if there were only a few changes.
const REVIEW_WITHIN: Duration = Duration::from_secs(10);

/// Waits until work that looks at all layers is due again; it began when `changes` had the value `seen`.
async fn next_review(shard: &Shard, changes: &mut watch::Receiver<u64>, seen: u64) {
    let enough = seen + 1 + shard.view().layers().all().len() as u64 / LAYERS_PER_CHANGE;
    let due = async {
        // The sender lives in the shard.
        let _ = changes.wait_for(|count| *count > seen).await.map(drop);
        let more = async { changes.wait_for(|count| *count >= enough).await.map(drop) };
        let _ = tokio::time::timeout(REVIEW_WITHIN, more).await;
    };
    tokio::select! {
        () = due => {}
        () = shard.stopped() => {}
    }
}

/// Logs the failure of background work, and pauses before the next attempt.
pub(crate) async fn after_failure(shard: &Shard, work: &'static str, error: &(dyn std::fmt::Display + Sync)) {
    tracing::warn!(branch = %shard.config.branch, work, %error, "a page server background task failed; retrying");
    metrics::counter!(BACKGROUND_FAILURES, "work" => work).increment(1);
    shard.pause(shard.config.retry_pause).await;
}
