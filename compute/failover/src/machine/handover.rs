//! The drain of a primary: writes are handed over first, and statements that only read finish afterwards.

use std::pin::pin;
use std::time::Duration;

use alluvium_compute::Compute;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::branch::Branch;
use crate::election::POLL_INTERVAL;

/// The time in which an open transaction that has only read may still begin to write. New writers wait meanwhile.
const GRACE: Duration = Duration::from_millis(100);

/// Runs `drain`, which stops the front end of `primary`. If only readers delay it, the primary resigns before it has finished.
///
/// `attachment` is the task that keeps the primary's connections to the log nodes. Their end wakes the standbys.
pub(super) async fn hand_over_during<T>(
    drain: impl Future<Output = T>,
    primary: &Compute,
    branch: &Branch,
    attachment: Option<AbortHandle>,
) -> T {
    let mut drain = pin!(drain);
    let only_readers_remain = async {
        futures::future::join(sleep(GRACE), wait_for_follower(branch)).await;
        primary.outlast_writers().await;
    };
    tokio::select! {
        biased;
        drained = &mut drain => return drained,
        () = only_readers_remain => {}
    }
    let resign = async {
        match primary.resign().await {
            Ok(()) => {
                attachment.inspect(AbortHandle::abort);
                tracing::info!("handed over writes; statements that only read may finish");
            }
            Err(error) => tracing::warn!(%error, "cannot hand over writes before the sessions have ended"),
        }
    };
    futures::future::join(drain, resign).await.0
}

/// Waits until a compute follows the branch's log. Without a successor, a resignation would fail transactions for no gain.
async fn wait_for_follower(branch: &Branch) {
    while !branch.log.status(branch.id).await.is_ok_and(|status| !status.replicas.is_empty()) {
        sleep(POLL_INTERVAL).await;
    }
}
