//! The recovery point: the log's state at one instant, as an object. Together with the pieces it replaces the log's disks.
//!
//! ```text
//! magic "ALRP" · version u8 = 1 · stage u8 · attempt or claimant u64 · fence u32 · lineage · time u64 · term u64 ·
//! ranges u32 · (branch u64 · archive u64 · begin u64 · end u64)* · state machine · crc32 of everything before
//! ```
//!
//! Little-endian. The object has these bytes twice, so that a flipped bit loses neither the point nor the fence. A store has one,
//! which changes by compare-and-swap only. A restore raises its fence, and so ends the
//! archiver of the cluster before it.
//!
//! The leader replaces a damaged object by a new point. An unreadable one may have been a fence, so a restore also leaves the
//! object `log/fences/<timeline>`, whose existence alone counts.

use std::collections::BTreeMap;

use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange, Lineage};
use alluvium_logstore_api::client::MetadataValue;
use alluvium_logstore_api::limits::MAX_BRANCHES;
use alluvium_logstore_api::time::WallTime;
use alluvium_logstore_api::wire::{Malformed, get_length, get_u8, get_u32, get_u64, put_u64};
use alluvium_objects::duplicated::{has_both_copies, sound_copy};
use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn};
use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::parse_piece_key;
use crate::cluster::members::Members;
use crate::history::History;
use crate::state_machine::{BranchState, StateMachine};

/// Key of the object.
pub const RECOVERY_OBJECT: &str = "log/recovery";

const MAGIC: [u8; 4] = *b"ALRP";
const VERSION: u8 = 1;
const WHAT: &str = "recovery point";

/// The streams and the metadata map after one entry of Raft's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// Index of the entry.
    pub index: u64,
    pub term: u64,
    pub streams: BTreeMap<BranchId, BranchState>,
    /// The metadata map.
    pub metadata: BTreeMap<String, MetadataValue>,
    /// The commands of this timeline that have led to the state. It is empty after a restore, and in a point of version 0.4.0.
    pub history: History,
}

impl LogState {
    /// The state of `machine` without consumers, and without the keys that begin with one of `excluded`.
    pub fn of(machine: &StateMachine, term: u64, excluded: &[&str]) -> LogState {
        let stream = |state: &BranchState| BranchState { consumers: BTreeMap::new(), ..*state };
        let mut metadata = BTreeMap::new();
        for (key, value) in machine.metadata_with_prefix("") {
            if !excluded.iter().any(|prefix| key.starts_with(prefix)) {
                metadata.insert(key.clone(), value.clone());
            }
        }
        let streams = machine.branches().map(|(branch, state)| (branch, stream(state))).collect();
        LogState { index: machine.applied_index(), term, streams, metadata, history: machine.history().clone() }
    }

    /// End of a stream; zero for one that was never written.
    pub fn end(&self, branch: BranchId) -> Lsn {
        self.streams.get(&branch).map_or(Lsn::ZERO, |stream| stream.end_lsn)
    }

    /// Returns whether two states are equal apart from their index, term and history.
    pub(super) fn has_contents_of(&self, other: &LogState) -> bool {
        self.streams == other.streams && self.metadata == other.metadata
    }

    pub(crate) fn into_machine(self, members: Members) -> StateMachine {
        StateMachine::restored(self.index, members, self.streams, self.metadata, self.history)
    }
}

/// A state from which a log can begin again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryPoint {
    /// The identity of the log that the recovery point belongs to.
    pub lineage: Lineage,
    /// The log leader's wall clock when the state was read. The state includes every commit that was acknowledged
    /// earlier.
    pub time: WallTime,
    pub state: LogState,
    /// The archived range of each stream. It extends at least to the stream's end, but its oldest pieces may have been
    /// deleted since.
    pub ranges: BTreeMap<BranchId, ArchivedRange>,
}

impl RecoveryPoint {
    /// Returns the position of this recovery point among the points of its log.
    pub fn position(&self) -> RecoveryPosition {
        RecoveryPosition { timeline: self.lineage.timeline, index: self.state.index }
    }
}

/// The order of the recovery points of one log, and of their backups. The greater one is the newer one, whatever the clocks have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecoveryPosition {
    /// The timeline of the recovery point.
    pub timeline: u32,
    /// The Raft index of the recovery point's state.
    pub index: u64,
}

/// The current use of an object store: archive, restore target or backup store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A log is being archived to the store.
    Live,
    /// A restore from the store's own point has begun. The number tells concurrent attempts apart.
    Restoring(u64),
    /// A restore from a backup has begun: objects may be missing.
    Importing(u64),
    /// A restore has completed. The next empty log to start is initialized from the recovery point.
    Prepared,
    /// The log node with this Raft ID has claimed the right to initialize the restored log.
    Claimed(u64),
    /// The store holds backups of the recovery point's log. The point itself has no state.
    Backup,
}

/// Contents of [`RECOVERY_OBJECT`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryObject {
    /// The current use of the store.
    pub stage: Stage,
    /// Logs of earlier timelines than this are fenced.
    pub fence: u32,
    /// The newest point.
    pub point: RecoveryPoint,
}

/// Why [`RECOVERY_OBJECT`] could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The store failed.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// No copy in the object passes its checksum. Has the version that a swap needs.
    #[error("object {RECOVERY_OBJECT:?} is damaged: it fails its checksum")]
    Damaged(Versioned),
    /// The object passes its checksum, so it must not be replaced.
    #[error("object {RECOVERY_OBJECT:?} was written by another release ({0}): use that release")]
    Version(#[from] Malformed),
}

/// Returns the key of the marker object which shows that a restore to `timeline` may have fenced the previous
/// timeline's log.
pub(super) fn fence_key(timeline: u32) -> String {
    format!("log/fences/{timeline}")
}

/// Records that the fence is about to be raised to `timeline`. From then on, the log of the previous timeline does not
/// overwrite an unreadable recovery point.
pub async fn mark_fence(store: &ObjectStore, timeline: u32) -> Result<(), ObjectError> {
    store.put(&fence_key(timeline), Bytes::from_static(b"fence")).await
}

fn passes_checksum(copy: &[u8]) -> bool {
    copy.split_last_chunk()
        .is_some_and(|(rest, crc)| rest.starts_with(&MAGIC) && crc32fast::hash(rest).to_le_bytes() == *crc)
}

impl RecoveryObject {
    /// Reads a store's object, with the version that a swap needs. `None` if it has none.
    pub async fn read(store: &ObjectStore) -> Result<Option<(RecoveryObject, Versioned)>, RecoveryError> {
        let Some(found) = store.read_versioned(RECOVERY_OBJECT).await? else { return Ok(None) };
        match sound_copy(&found.bytes, passes_checksum) {
            Some(copy) => Ok(Some((RecoveryObject::decode(copy)?, found))),
            None => Err(RecoveryError::Damaged(found)),
        }
    }

    /// Whether both copies in the stored object are sound.
    pub fn is_intact(stored: &Versioned) -> bool {
        let first = &stored.bytes[..stored.bytes.len() / 2];
        passes_checksum(first) && has_both_copies(&stored.bytes, first)
    }

    /// Replaces the version `expected`.
    pub async fn swap(&self, store: &ObjectStore, expected: Option<&Versioned>) -> Result<Versioned, SwapError> {
        store.swap(RECOVERY_OBJECT, expected, self.encode().repeat(2).into()).await
    }

    /// The bytes of one copy.
    pub fn encode(&self) -> Bytes {
        let (stage, claimant) = match self.stage {
            Stage::Live => (0, 0),
            Stage::Restoring(attempt) => (1, attempt),
            Stage::Importing(attempt) => (2, attempt),
            Stage::Prepared => (3, 0),
            Stage::Claimed(claimant) => (4, claimant),
            Stage::Backup => (5, 0),
        };
        let point = &self.point;
        let mut buffer = MAGIC.to_vec();
        buffer.extend_from_slice(&[VERSION, stage]);
        put_u64(&mut buffer, claimant);
        buffer.extend_from_slice(&self.fence.to_le_bytes());
        buffer.extend_from_slice(&point.lineage.encode());
        put_u64(&mut buffer, point.time.to_unix_us());
        put_u64(&mut buffer, point.state.term);
        buffer.extend_from_slice(&(point.ranges.len() as u32).to_le_bytes());
        for (branch, range) in &point.ranges {
            for number in [branch.0, range.archive.0, range.begin.0, range.end.0] {
                put_u64(&mut buffer, number);
            }
        }
        buffer.extend_from_slice(&point.state.clone().into_machine(Members::default()).encode());
        let crc = crc32fast::hash(&buffer);
        buffer.extend_from_slice(&crc.to_le_bytes());
        buffer.into()
    }

    /// Checks and reads what [`RecoveryObject::encode`] gave.
    pub fn decode(mut bytes: Bytes) -> Result<RecoveryObject, Malformed> {
        if bytes.len() < MAGIC.len() + 4 || bytes[..MAGIC.len()] != MAGIC {
            return Err(Malformed("header of a recovery point"));
        }
        if bytes.split_off(bytes.len() - 4).get_u32_le() != crc32fast::hash(&bytes) {
            return Err(Malformed("checksum of a recovery point"));
        }
        bytes.advance(MAGIC.len());
        if get_u8(&mut bytes, WHAT)? != VERSION {
            return Err(Malformed("version of a recovery point"));
        }
        let stage = match (get_u8(&mut bytes, WHAT)?, get_u64(&mut bytes, WHAT)?) {
            (0, 0) => Stage::Live,
            (1, attempt) => Stage::Restoring(attempt),
            (2, attempt) => Stage::Importing(attempt),
            (3, 0) => Stage::Prepared,
            (4, claimant) => Stage::Claimed(claimant),
            (5, 0) => Stage::Backup,
            _ => return Err(Malformed("stage of a recovery point")),
        };
        let fence = get_u32(&mut bytes, WHAT)?;
        let lineage = Lineage::take(&mut bytes)?;
        let time = WallTime::from_unix_us(get_u64(&mut bytes, WHAT)?);
        let term = get_u64(&mut bytes, WHAT)?;
        let mut ranges = BTreeMap::new();
        for _ in 0..get_length(&mut bytes, MAX_BRANCHES, WHAT)? {
            let mut number = || get_u64(&mut bytes, WHAT);
            let branch = BranchId(number()?);
            let archive = ArchiveId(number()?);
            ranges.insert(branch, ArchivedRange { archive, begin: Lsn(number()?), end: Lsn(number()?) });
        }
        let machine = StateMachine::decode(bytes)?;
        let streams = machine.branches().map(|(branch, state)| (branch, state.clone())).collect();
        let state = LogState { streams, ..LogState::of(&machine, term, &[]) };
        Ok(RecoveryObject { stage, fence, point: RecoveryPoint { lineage, time, state, ranges } })
    }
}

/// Returns the initial state of a blank log, or `None` if the store holds no database. The state is that of a completed
/// restore, and is claimed for the Raft id `claimant`. An error explains to the operator why the log must not start
/// yet.
pub async fn starting_state(store: &ObjectStore, claimant: u64) -> Result<Option<LogState>, BeginError> {
    let found = RecoveryObject::read(store).await.map_err(BeginError::Unreadable)?;
    let Some((found, version)) = found else {
        // A new log would not notice a later recovery, because only a blank log takes a restored state.
        let keys = store.list("log").await.map_err(|error| BeginError::Unreadable(error.into()))?;
        let has_pieces = keys.iter().any(|key| parse_piece_key(key).is_some());
        return if has_pieces { Err(BeginError::LacksPoint) } else { Ok(None) };
    };
    let reason = match found.stage {
        Stage::Claimed(by) if by == claimant => return Ok(Some(found.point.state)),
        Stage::Prepared => {
            let claimed = RecoveryObject { stage: Stage::Claimed(claimant), ..found };
            claimed.swap(store, Some(&version)).await?;
            return Ok(Some(claimed.point.state));
        }
        Stage::Live | Stage::Claimed(_) => BeginError::HoldsDatabase,
        Stage::Restoring(_) | Stage::Importing(_) => BeginError::Restoring,
        Stage::Backup => BeginError::HoldsBackups,
    };
    Err(reason)
}

/// The reason why an empty log cannot begin.
#[derive(Debug, thiserror::Error)]
pub enum BeginError {
    /// Retry, or tell the operator, as the source says.
    #[error("the WAL archive cannot be read: {0}")]
    Unreadable(#[source] RecoveryError),
    /// Retry: the claim of a restored store was not written.
    #[error(transparent)]
    Claim(#[from] SwapError),
    /// Stop: the log itself does not work.
    #[error(transparent)]
    Log(#[from] alluvium_logstore_api::client::LogError),
    /// Tell the operator: the store belongs to another log.
    #[error(
        "the object store holds a database, and this log is empty: put the log's disks back, or run `alluvium ctl disaster-recovery`"
    )]
    HoldsDatabase,
    /// Tell the operator: the store belongs to another log, and cannot be recovered from itself.
    #[error(
        "the object store holds a database, and this log is empty: put the log's disks back, recover from a surviving disk or a \
         backup, or use an empty store for a new database; object {RECOVERY_OBJECT:?} is missing"
    )]
    LacksPoint,
    /// Wait for the end of the restore.
    #[error(
        "a restore of the object store has not finished: wait for `alluvium ctl disaster-recovery`, or repeat it if it was killed"
    )]
    Restoring,
    /// Tell the operator: no backup has been chosen.
    #[error("the object store holds backups: run `alluvium ctl disaster-recovery` to start from one")]
    HoldsBackups,
}
