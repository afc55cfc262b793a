//! [`Switchover`]: stops the writes of the first region, and backs up its last commit.
//!
//! ```text
//!   stop writes ─► take all epochs ─► archive ─► back up ─► compare the ends ─► final ─► fence ─► promote
//!   └──────────────── revocable: the first region can write again ───────────┘  └─── repeat to complete ───┘
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::write_stop::WriteStop;
use alluvium_directory::Directory;
use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::{Instant, sleep, timeout};

use super::handover;
use super::promotion::{Fencing, Promotion};
use crate::catalog::BackupStore;
use crate::copy::{Progress, SMALL_REQUESTS, concurrently};
use crate::error::BackupError;
use crate::status::wait_until_archived;

/// The time that primaries have to make their asynchronous commits durable and stop by themselves.
const STOP_WITHIN: Duration = Duration::from_secs(3);
/// A primary that has sent no heartbeat for this long is gone. One that has stopped counts as silent at once.
const GONE_AFTER: Duration = Duration::from_millis(700);
/// An abort waits this long for the store of backups, whose outage may be the reason for it.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The maximum number of backups that are made until one contains the end of every stream. A primary that was starting
/// may append before it sees the write stop.
const ROUNDS: usize = 3;

/// The running cluster of the first region, and its backups.
pub struct Switchover {
    /// The cluster's log service.
    pub log: Arc<dyn LogClient>,
    /// The cluster's metadata map.
    pub metadata: Arc<dyn MetadataClient>,
    /// The store that is to be promoted.
    pub backups: BackupStore,
    /// The URL of the backup store.
    pub url: String,
}

impl Switchover {
    /// Refuses a log that is not archived to the old store. Changes nothing.
    pub async fn check(&self, fencing: &Fencing) -> Result<(), BackupError> {
        if Lineage::read(&*self.metadata).await? != fencing.read().await?.0.point.lineage {
            return Err(BackupError::Refused("the log nodes do not belong to the old store".to_owned()));
        }
        Ok(())
    }

    /// Tells primaries to stop. May be repeated. After an error or a cancellation it may still take effect.
    pub async fn stop_writes(&self) -> Result<WriteStop, BackupError> {
        Ok(WriteStop::begin(&*self.metadata).await?)
    }

    /// Fences the primaries, backs up all commits, and makes the stop final. It may be cancelled or repeated, and until it has succeeded,
    /// [`Switchover::abort`] may follow. Returns the state that the backup has.
    pub async fn drain(
        &self,
        stop: WriteStop,
        fencing: &mut Fencing,
        now: WallTime,
        progress: &Progress,
    ) -> Result<LogState, BackupError> {
        for _ in 0..ROUNDS {
            let snapshot = Directory::new(self.metadata.clone()).load().await?;
            let live: Vec<_> =
                snapshot.branches.values().filter(|record| record.is_live()).map(|record| record.branch).collect();
            let deadline = Instant::now() + STOP_WITHIN;
            let ends =
                concurrently(SMALL_REQUESTS, live.iter().map(|branch| self.fence(*branch, deadline)).collect()).await?;
            let ends: BTreeMap<BranchId, Lsn> = live.into_iter().zip(ends).collect();
            wait_until_archived(&*self.log, &*self.metadata).await?;
            fencing.back_up(now, progress).await?;
            let (_, newest) = self.backups.open(None, true).await?;
            if !newest.record.damaged_branches.is_empty() {
                // A promotion that refuses this backup must do so while the first region can still write again.
                Promotion::plan(&self.backups).await?;
            }
            let point = newest.image.point;
            let lengths = self.log.stream_lengths().await?;
            let is_saved = |(branch, end): (&BranchId, &Lsn)| {
                point.state.end(*branch).0 >= end.0.max(lengths.get(branch).copied().unwrap_or(0))
            };
            if !ends.iter().all(is_saved) {
                continue;
            }
            if !stop.finalize(&*self.metadata, &self.url).await? {
                return Err(BackupError::Refused(
                    "another command has aborted or completed this switchover, or has made it final for another --from"
                        .to_owned(),
                ));
            }
            handover::record(self.backups.objects(), &point).await?;
            return Ok(point.state);
        }
        Err(BackupError::Refused(
            "the newest backup still lacks commits: a compute of an earlier release keeps writing".to_owned(),
        ))
    }

    /// Fences a branch's primary by taking a new epoch, once the primary has stopped or at `deadline`. Returns the end
    /// LSN of the branch's log.
    async fn fence(&self, branch: BranchId, deadline: Instant) -> Result<Lsn, BackupError> {
        while Instant::now() < deadline
            && self.log.status(branch).await?.writer_silence.is_some_and(|silence| silence < GONE_AFTER)
        {
            sleep(LOOK_EVERY).await;
        }
        Ok(self.log.acquire_epoch(branch).await?.end_lsn)
    }

    /// Lets the first region write again. Returns whether writes were stopped. Refused once the stop is final or the backups have been
    /// promoted. If their store cannot be asked, it fails unless `is_forced`.
    pub async fn abort(&self, is_forced: bool) -> Result<bool, BackupError> {
        let Some(stop) = WriteStop::read(&*self.metadata).await? else { return Ok(false) };
        let silent = |_| Err(BackupError::Unavailable("it does not answer".to_owned()));
        let is_promoted = match timeout(STORE_ANSWERS_WITHIN, self.backups.read()).await.unwrap_or_else(silent) {
            Ok(Some((catalog, _))) => catalog.is_closed,
            _ if is_forced => false,
            unknown => {
                let cause = unknown.err().map_or_else(|| "it has no catalog".to_owned(), |error| error.to_string());
                return Err(BackupError::Unavailable(format!(
                    "the backup store may have been promoted: {cause}; if it has not, use --abort --force"
                )));
            }
        };
        if is_promoted || !stop.revoke(&*self.metadata).await? {
            let reason = "the switchover cannot be aborted any more, because the other region may accept writes";
            return Err(BackupError::Refused(reason.to_owned()));
        }
        Ok(true)
    }
}
