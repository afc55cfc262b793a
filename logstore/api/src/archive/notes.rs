//! Metadata keys about recovery points, for the tiers that must not get ahead of them and for the status.
//!
//! ```text
//! log/lineage            version u8 · log u64 · timeline u32 · time of the last restore u64
//! log/recovery           version u8 · index u64 · time u64 · longest lag u64
//! log/recovery/<branch>  version u8 · end of the stream u64
//! log/late               version u8 · lag u64 · reason
//! ```
//!
//! Little-endian; times in microseconds, since 1970 UTC. The notes of a point are written after its object, so they never
//! promise more than a restore finds.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_storage::{BranchId, Generation, Lsn};
use bytes::Bytes;

use super::ARCHIVE_KEY;
use crate::client::{LogError, MetadataClient};
use crate::time::WallTime;
use crate::wire::{Malformed, get_u8, get_u32, get_u64, put_u64};

/// Metadata key of the [`Lineage`].
pub const LINEAGE_KEY: &str = "log/lineage";
/// Metadata key of the [`RecoveryPointRecord`].
pub const POINT_KEY: &str = "log/recovery";
/// Metadata key of the [`ArchiveLagRecord`].
pub const LATE_KEY: &str = "log/late";

const VERSION: u8 = 1;
const WHAT: &str = "archive metadata";

/// The identity of a log across restores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The log's random id. A restore from a backup generates a new id, while a restore from the store's own archive
    /// keeps it.
    pub log: u64,
    /// The timeline number. It starts at zero, and each restore attempt takes a higher number.
    pub timeline: u32,
    /// The restoring process's clock at the last restore; the default without one.
    pub restored: WallTime,
}

impl Lineage {
    /// The lineage of a log; the default for one that was never archived.
    pub async fn read(metadata: &dyn MetadataClient) -> Result<Lineage, LogError> {
        Ok(read(metadata, LINEAGE_KEY, Lineage::decode).await?.unwrap_or_default())
    }

    /// The lowest generation that page servers of this timeline write.
    pub fn first_generation(&self) -> Generation {
        Generation::first_of(self.timeline, self.log)
    }

    /// The value of [`LINEAGE_KEY`].
    pub fn encode(&self) -> Bytes {
        let mut buffer = vec![VERSION];
        put_u64(&mut buffer, self.log);
        buffer.extend_from_slice(&self.timeline.to_le_bytes());
        put_u64(&mut buffer, self.restored.to_unix_us());
        buffer.into()
    }

    /// Reads what [`Lineage::encode`] wrote.
    pub fn decode(mut bytes: Bytes) -> Result<Lineage, Malformed> {
        Lineage::take(&mut bytes)
    }

    /// Reads a lineage from the beginning of `bytes`, and leaves the rest.
    pub fn take(bytes: &mut Bytes) -> Result<Lineage, Malformed> {
        let log = first_number(bytes)?;
        Ok(Lineage { log, timeline: get_u32(bytes, WHAT)?, restored: WallTime::from_unix_us(get_u64(bytes, WHAT)?) })
    }
}

/// The newest recovery point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryPointRecord {
    /// The Raft index of the recovery point. The point includes the metadata values with versions up to this index.
    pub index: u64,
    /// The wall clock time of the recovery point, as in `RecoveryPoint::time`.
    pub time: WallTime,
    /// The archiver's `ArchiveConfig::max_lag` in microseconds.
    pub max_lag_us: u64,
}

impl RecoveryPointRecord {
    /// Reads the record of the newest recovery point. Returns `None` if the log is not archived, and the default record
    /// if there is no recovery point yet.
    pub async fn read(metadata: &dyn MetadataClient) -> Result<Option<RecoveryPointRecord>, LogError> {
        if metadata.get(ARCHIVE_KEY).await?.is_none() {
            return Ok(None);
        }
        Ok(Some(read(metadata, POINT_KEY, RecoveryPointRecord::decode).await?.unwrap_or_default()))
    }

    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        numbers(&[self.index, self.time.to_unix_us(), self.max_lag_us]).into()
    }

    /// Reads what `encode` wrote.
    pub fn decode(mut bytes: Bytes) -> Result<RecoveryPointRecord, Malformed> {
        let index = first_number(&mut bytes)?;
        let time = WallTime::from_unix_us(get_u64(&mut bytes, WHAT)?);
        Ok(RecoveryPointRecord { index, time, max_lag_us: get_u64(&mut bytes, WHAT)? })
    }
}

/// A metadata record that exists while the archive's lag exceeds its limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveLagRecord {
    /// The age of the oldest change that is not archived, by the leader's monotonic clock. It is renewed when it has grown by a tenth.
    pub lag: Duration,
    /// The archiver's last failure.
    pub reason: String,
}

impl ArchiveLagRecord {
    /// Reads the lag record. Returns `None` if the archive is keeping up or has been abandoned.
    pub async fn read(metadata: &dyn MetadataClient) -> Result<Option<ArchiveLagRecord>, LogError> {
        if metadata.get(ARCHIVE_KEY).await?.is_none() {
            return Ok(None);
        }
        read(metadata, LATE_KEY, ArchiveLagRecord::decode).await
    }

    /// Reads what `encode` wrote.
    pub fn decode(mut bytes: Bytes) -> Result<ArchiveLagRecord, Malformed> {
        let lag = Duration::from_micros(first_number(&mut bytes)?);
        Ok(ArchiveLagRecord { lag, reason: String::from_utf8_lossy(&bytes).into_owned() })
    }

    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        [numbers(&[self.lag.as_micros() as u64]), self.reason.clone().into_bytes()].concat().into()
    }
}

/// The position in a stream that a restore would reach at least. `None` if the log is not archived.
pub async fn recoverable_end(metadata: &dyn MetadataClient, branch: BranchId) -> Result<Option<Lsn>, LogError> {
    if metadata.get(ARCHIVE_KEY).await?.is_none() {
        return Ok(None);
    }
    Ok(Some(read(metadata, &end_key(branch), decode_end).await?.unwrap_or(Lsn::ZERO)))
}

/// Returns, with one request, the LSN that a restore would at least reach in each stream that has such an LSN.
pub async fn recoverable_ends(metadata: &dyn MetadataClient) -> Result<BTreeMap<BranchId, Lsn>, LogError> {
    let prefix = format!("{POINT_KEY}/");
    let mut ends = BTreeMap::new();
    for (key, value) in metadata.list(&prefix).await? {
        let corrupt = |reason: String| LogError::Corrupt { reason: format!("{key}: {reason}") };
        let branch = u64::from_str_radix(&key[prefix.len()..], 16).map_err(|error| corrupt(error.to_string()))?;
        ends.insert(BranchId(branch), decode_end(value.bytes).map_err(|error| corrupt(error.to_string()))?);
    }
    Ok(ends)
}

/// Returns the metadata key of the end of a branch's stream at the newest recovery point.
pub fn end_key(branch: BranchId) -> String {
    format!("{POINT_KEY}/{:016x}", branch.0)
}

/// Returns the value of an [`end_key`].
pub fn encode_end(end: Lsn) -> Bytes {
    numbers(&[end.0]).into()
}

/// Reads what [`encode_end`] wrote.
pub fn decode_end(mut bytes: Bytes) -> Result<Lsn, Malformed> {
    first_number(&mut bytes).map(Lsn)
}

fn numbers(numbers: &[u64]) -> Vec<u8> {
    let mut buffer = vec![VERSION];
    numbers.iter().for_each(|number| put_u64(&mut buffer, *number));
    buffer
}

fn first_number(bytes: &mut Bytes) -> Result<u64, Malformed> {
    if get_u8(bytes, WHAT)? != VERSION {
        return Err(Malformed("archive metadata version"));
    }
    get_u64(bytes, WHAT)
}

async fn read<T>(
    metadata: &dyn MetadataClient,
    key: &str,
    decode: fn(Bytes) -> Result<T, Malformed>,
) -> Result<Option<T>, LogError> {
    let decoded = metadata.get(key).await?.map(|found| decode(found.bytes)).transpose();
    decoded.map_err(|error| LogError::Corrupt { reason: format!("{key}: {error}") })
}
