//! The state of the archive, as a running cluster's metadata tells it.

use std::time::Duration;

use alluvium_logstore_api::archive::{
    ArchiveLagRecord, Lineage, RecoveryPointRecord, recoverable_end, recoverable_ends,
};
use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::Instant;

use crate::VOLATILE_PREFIXES;
use crate::error::BackupError;
use crate::record::apparent_age;

/// Prefix of the keys of branch records, which end with the branch's number.
const BRANCHES: &str = "pages/branches/";
/// Longest wait in [`wait_until_archived`].
const ARCHIVED_WITHIN: Duration = Duration::from_secs(60);
/// Longest wait for the leader of a new log to begin its archive. Until then, the log looks like one without a store.
const ARCHIVE_BEGINS_WITHIN: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A log that does not answer within this time is taken to be down. An election takes less.
const LOG_ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// How far the archive is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// The newest recovery point; `None` if the log is not archived.
    pub point: Option<RecoveryPointRecord>,
    /// An upper bound of the age of the oldest commit that a restore would lose.
    pub lag: Duration,
    /// Why the lag is beyond its limit.
    pub problem: Option<String>,
    /// The log's timeline, and the time of its last restore.
    pub lineage: Lineage,
}

async fn stream_ends(log: &dyn LogClient, metadata: &dyn MetadataClient) -> Result<Vec<(BranchId, Lsn)>, LogError> {
    let mut ends = Vec::new();
    for (key, _) in metadata.list(BRANCHES).await? {
        if let Ok(number) = key[BRANCHES.len()..].parse() {
            ends.push((BranchId(number), log.status(BranchId(number)).await?.durable_lsn));
        }
    }
    Ok(ends)
}

async fn are_archived(metadata: &dyn MetadataClient, ends: &[(BranchId, Lsn)]) -> Result<bool, LogError> {
    for (branch, end) in ends {
        if recoverable_end(metadata, *branch).await?.is_none_or(|archived| archived < *end) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads the status of the archive from the log service. `now` only tightens the bound of a lag that is within its
/// limit.
pub async fn archive_status(
    log: &dyn LogClient,
    metadata: &dyn MetadataClient,
    now: WallTime,
) -> Result<ArchiveStatus, BackupError> {
    let lineage = Lineage::read(metadata).await?;
    let Some(point) = RecoveryPointRecord::read(metadata).await? else {
        return Ok(ArchiveStatus { lineage, ..ArchiveStatus::default() });
    };
    if let Some(late) = ArchiveLagRecord::read(metadata).await? {
        return Ok(ArchiveStatus { point: Some(point), lag: late.lag, problem: Some(late.reason), lineage });
    }
    let lengths = log.stream_lengths().await?;
    let archived = recoverable_ends(metadata).await?;
    let is_current = lengths.iter().all(|(stream, length)| *length <= archived.get(stream).map_or(0, |end| end.0));
    // The leader has measured that the lag is within its limit. After a pause the point is old, and the commits beyond it are not.
    let max_lag = Duration::from_micros(point.max_lag_us);
    let bound = apparent_age(point.time, now).map_or(max_lag, |age| age.min(max_lag));
    Ok(ArchiveStatus {
        point: Some(point),
        lag: if is_current { Duration::ZERO } else { bound },
        problem: None,
        lineage,
    })
}

/// Waits until the recovery point has all commits and all metadata from before the call.
pub async fn wait_until_archived(log: &dyn LogClient, metadata: &dyn MetadataClient) -> Result<(), BackupError> {
    let ends = stream_ends(log, metadata).await?;
    let values = metadata.list("").await?;
    let is_archived = |key: &str| !VOLATILE_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    let version = values.iter().filter(|(key, _)| is_archived(key)).map(|(_, value)| value.version).max();
    let begun = Instant::now();
    let deadline = begun + ARCHIVED_WITHIN;
    loop {
        let Some(point) = RecoveryPointRecord::read(metadata).await? else {
            if begun.elapsed() < ARCHIVE_BEGINS_WITHIN {
                tokio::time::sleep(LOOK_AGAIN).await;
                continue;
            }
            return Err(BackupError::Refused("the log is not archived: start the log nodes with --store".to_owned()));
        };
        if point.index >= version.unwrap_or(0) && are_archived(metadata, &ends).await? {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let reason =
                ArchiveLagRecord::read(metadata).await?.map_or_else(String::new, |late| format!(": {}", late.reason));
            return Err(BackupError::Unavailable(format!("the log archive is not catching up{reason}")));
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Refuses a restore in place while the log has a leader. A log that rejects the caller may have one, too.
pub async fn refuse_running_log(metadata: &dyn MetadataClient) -> Result<(), BackupError> {
    match tokio::time::timeout(LOG_ANSWERS_WITHIN, RecoveryPointRecord::read(metadata)).await {
        Err(_) | Ok(Err(LogError::Unavailable { .. } | LogError::NotLeader { .. })) => Ok(()),
        Ok(Ok(_)) => Err(BackupError::Refused(
            "the log is running: a disaster recovery would fence it and lose its last commits. To go back in time, use \
             `alluvium ctl branch restore`"
                .to_owned(),
        )),
        Ok(Err(error)) => Err(BackupError::Refused(format!("the log may be running: {error}"))),
    }
}

/// Fails unless at least one log node reports that it knows no leader, and no node reports a leader. Silence proves
/// nothing, because the route, the addresses or the certificates may be wrong. With `is_known`, the caller holds a
/// stopped node of this log, so no node has to respond. `ask` returns whether the node at an address knows a leader, or
/// `None` if it accepts no connection.
pub async fn confirm_no_leader<F: Future<Output = Option<Result<bool, LogError>>>>(
    addresses: &[String],
    mut is_known: bool,
    ask: impl Fn(String) -> F,
) -> Result<(), BackupError> {
    for address in addresses {
        let Some(answer) = ask(address.clone()).await else { continue };
        match answer {
            Ok(false) => is_known = true,
            Ok(true) => {
                return Err(BackupError::Refused(format!(
                    "the log is running: log node {address} reports a Raft leader"
                )));
            }
            Err(error) => {
                return Err(BackupError::Refused(format!(
                    "the log may be running: {address} accepts connections, but its status request failed ({error}). Check the token and \
                     the options for TLS"
                )));
            }
        }
    }
    is_known.then_some(()).ok_or_else(|| {
        BackupError::Refused("the log may be running: no node of --log answers. Check the addresses, and start the lost nodes with empty \
         directories first"
            .to_owned())
    })
}
