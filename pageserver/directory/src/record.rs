//! The records of servers and branches in the metadata map.
//!
//! Format, version 1 (branches: 3), all numbers little-endian, strings as length (2) and UTF-8:
//!
//! ```text
//! server: version (1) · 'S' · incarnation (16) · beat (8) · address · crc32 of everything before (4)
//! branch: version (1) · 'B' · fate (1) · branch (8) · parent (8, 0: none) · branch LSN (8) · created, µs since 1970 (8) ·
//!         shards (4) · stripe pages (4) · retention: bytes (8) · µs (8) · commit time at the branch LSN, µs (8, 0: unknown) ·
//!         name · (owner · moving to)* · [time of deletion, µs (8) · former name] · [terms] · crc32 of everything before (4)
//! terms:  kind (1; 0: ordinary, 1: staging, 2: masked) · [start of the masked history: LSN (8) · µs (8)] · limits (8 each, all ones
//!         for the default): connections · CPU weight · size · active statements · memory · statement time, ms · log per second
//! number: version (1) · 'N' · the next branch's number (8) · crc32 of everything before (4)
//! lease:  version (1) · 'L' · LSN (8) · end, µs since 1970 (8) · crc32 of everything before (4)
//! names:  version (1) · 'M' · (branch (8) · name)* · crc32 of everything before (4)
//! zone:   version (1) · 'Z' · incarnation (16) · takes secondaries (1) · zone · count (4) · (branch (8) · shard (4))* · crc32 (4)
//! horizon: version (1) · 'H' · generation (8) · LSN (8) · crc32 of everything before (4)
//! sharing: version (1) · 'R' · generation (8) · serial number (8) · is rebasing (1) · crc32 of everything before (4)
//! policy: version (1) · 'P' · origin (1) · retention: bytes (8) · µs (8) · time for which deletions are kept, µs (8) · crc32 (4)
//! dormant: version (1) · 'D' · shards (4) · basis (4) · length of the stream (8) · due, µs since 1970 (8) · earliest commit, µs (8, 0: none) ·
//!         bytes: present (8) · history (8) · own (8) · layers (8) · garbage (8) · durable LSN (8) · horizon (8) · crc32 (4)
//! options: version (1) · 'O' · retention: bytes (8) · µs (8), each all ones if it is not given · crc32 (4)
//! ```
//!
//! A retention of all ones in both numbers is that of the database.
//! A branch's fate is 0: in use, 1: being deleted, 2: being deleted, and what it had may be gone already.
//! To that are added 4: hidden, 8: retired, 16: an ancestor has been left out, 32: the time of deletion and the former name are
//! present, 64: protected, 128: the terms are present.
//! The origin of a policy is 0: the default, 1: an option of a page server, 2: a command.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::retention::Retention;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::varint::{DecodeError, Input};
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::dormancy::DormantShard;
use super::policy::{HistoryPolicy, PolicyOrigin, RetentionOptions};
use super::sharing::SharingRecord;
use super::terms::{BranchKind, ResourceLimits};

/// The branch that a new database begins with.
pub const MAIN_BRANCH: BranchId = BranchId(1);
pub const MAIN_NAME: &str = "main";
/// The time without a heartbeat after which a server is considered dead, and other servers take over its shards.
pub const DEAD_AFTER: Duration = Duration::from_millis(2_500);

/// A shard of a branch.
pub type ShardKey = (BranchId, ShardId);

/// A server's identity.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Name that no other server has.
    pub id: String,
    /// The address at which the server serves computes.
    pub address: String,
    /// The unique id of this process.
    pub incarnation: Uuid,
}

impl Identity {
    /// Returns the server's record with the number of its latest heartbeat.
    pub fn record(&self, beat: u64) -> ServerRecord {
        ServerRecord { incarnation: self.incarnation, beat: FIRST_BEAT + beat, address: self.address.clone() }
    }
}

/// The format version in which records other than branch records are written.
pub const VERSION: u8 = 1;
/// The format version in which branch records are written.
pub const BRANCH_VERSION: u8 = 3;
/// The number from which a server counts its heartbeats. Version 0.4.0 counts from zero, and accepts no further field in the record.
const FIRST_BEAT: u64 = 1 << 48;
/// Longest name of a server or a branch, and longest address.
pub const MAX_TEXT_BYTES: usize = 255;

/// A running server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerRecord {
    /// The id of the server's process. It changes when a server restarts under the same name.
    pub incarnation: Uuid,
    /// The counter of stored heartbeats. A running server advances it only while the cluster is unsettled.
    pub beat: u64,
    /// The address (`host:port`) at which the server serves computes.
    pub address: String,
}

/// Most secondaries of one server.
pub const MAX_SECONDARIES: usize = 4096;

/// The zone of a running server. It is apart from [`ServerRecord`], which older programs read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneRecord {
    /// The process that published this record. The record of an earlier process is ignored.
    pub incarnation: Uuid,
    /// The zone's name.
    pub zone: String,
    /// Whether the server keeps secondaries of shards in other zones.
    pub takes_secondaries: bool,
    /// The server's secondaries that have caught up.
    pub secondaries: BTreeSet<(BranchId, ShardId)>,
}

/// Placement of a shard. Servers are named by their ids; empty: none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The server that computes ask.
    pub owner: String,
    /// The server that is getting ready to become the owner.
    pub moving_to: String,
}

/// A branch and the servers of its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchRecord {
    /// The branch's number, which is never reused.
    pub branch: BranchId,
    /// The branch's user-visible name.
    pub name: String,
    /// The parent branch, and the LSN at which this branch forks from it.
    pub parent: Option<(BranchId, Lsn)>,
    /// The branch's creation time, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// The time of the last commit that the branch inherits, in microseconds since 1970 UTC, if it was looked up.
    pub commit_us: Option<u64>,
    /// The distribution of the branch's pages over shards.
    pub layout: ShardLayout,
    /// Whether the branch's own objects are being deleted. The branch must then no longer be used.
    pub deleting: bool,
    /// Whether the deletion is irreversible, because the branch's objects may already be gone. Set only together with
    /// `deleting`.
    pub swept: bool,
    /// Whether the branch appears deleted to users, but is still an ancestor of other branches (see `agent/retire.rs`).
    pub hidden: bool,
    /// Whether the branch is no longer served, and holds only the layers that descendants reference. This is
    /// irreversible, and set only together with `hidden`.
    pub retired: bool,
    /// Whether the branch's parent was removed, so that `parent` names an earlier ancestor. The LSN in `parent` is
    /// still the start of this branch.
    pub spliced: bool,
    /// The user's deletion of the branch, if it was initially reversible. [`BranchRecord::is_in_trash`] returns whether
    /// it still is.
    pub trashed: Option<Trashed>,
    /// Whether the branch is protected against deletion, restore in place and expiry.
    pub is_protected: bool,
    /// The retention of the branch's history. `None` selects the database's policy.
    pub retention: Option<Retention>,
    /// The branch's kind.
    pub kind: BranchKind,
    /// The branch's limits. They stay with its name in a restore in place.
    pub limits: ResourceLimits,
    /// The placement of each shard.
    pub placements: Vec<Placement>,
}

/// The deletion of a branch that can be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trashed {
    /// The time from which the branch is kept for [`HistoryPolicy::keep_deleted`]. [`WallTime::NEVER`]: that period has not begun.
    pub since: WallTime,
    /// The name that the branch had. Another branch may have it now.
    pub name: String,
}

/// A lease, which keeps the history from an LSN on until it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Oldest LSN that is read.
    pub lsn: Lsn,
    /// The lease's expiry time.
    pub until: WallTime,
}

/// The LSN from which a shard's owner keeps history. The owner publishes it before dropping older history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HorizonRecord {
    /// The generation of the publishing owner. A later generation takes precedence.
    pub generation: Generation,
    /// The horizon. History before this LSN may be gone.
    pub lsn: Lsn,
}

/// The bytes are not a record that this program can use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a page server record in the cluster metadata is damaged or of another version: {0}")]
pub struct RecordError(pub &'static str);

fn put_text(bytes: &mut BytesMut, text: &str) {
    assert!(text.len() <= MAX_TEXT_BYTES, "string length was not validated: {text:?}");
    bytes.put_u16_le(u16::try_from(text.len()).expect("limited above"));
    bytes.put_slice(text.as_bytes());
}

fn finish(mut bytes: BytesMut) -> Bytes {
    let crc = crc32fast::hash(&bytes);
    bytes.put_u32_le(crc);
    bytes.freeze()
}

/// `Input` fails only at the end of the bytes, because records have no variable-length integers.
impl From<DecodeError> for RecordError {
    fn from(_: DecodeError) -> Self {
        RecordError("truncated")
    }
}

/// Checks version, kind and checksum, and returns the fields.
fn open_record(bytes: &[u8], kind: u8) -> Result<Input<'_>, RecordError> {
    let body = bytes.len().checked_sub(4).filter(|body| *body >= 2).ok_or(RecordError("too short"))?;
    let version = if kind == b'B' { BRANCH_VERSION } else { VERSION };
    if bytes[0] != version {
        return Err(RecordError("unknown version"));
    }
    let (body, mut crc) = bytes.split_at(body);
    if crc.get_u32_le() != crc32fast::hash(body) {
        return Err(RecordError("checksum"));
    }
    if body[1] != kind {
        return Err(RecordError("unexpected record kind"));
    }
    Ok(Input::new(&body[2..]))
}

fn read_text(input: &mut Input<'_>) -> Result<String, RecordError> {
    let length = usize::from(input.take(2)?.get_u16_le());
    if length > MAX_TEXT_BYTES {
        return Err(RecordError("string is too long"));
    }
    String::from_utf8(input.take(length)?.to_vec()).map_err(|_| RecordError("string is not valid UTF-8"))
}

fn require_end(input: Input<'_>) -> Result<(), RecordError> {
    if input.is_empty() { Ok(()) } else { Err(RecordError("trailing bytes")) }
}

/// The number of the next branch, as it is stored.
pub fn encode_number(next: BranchId) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_slice(&[VERSION, b'N']);
    bytes.put_u64_le(next.0);
    finish(bytes)
}

/// Checks and reads what [`encode_number`] gave.
pub fn decode_number(bytes: &[u8]) -> Result<BranchId, RecordError> {
    let mut input = open_record(bytes, b'N')?;
    let next = BranchId(input.u64()?);
    require_end(input)?;
    Ok(next)
}

/// The names that replace those in the branches' own records, as they are stored.
pub fn encode_names(names: &BTreeMap<BranchId, String>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_slice(&[VERSION, b'M']);
    for (branch, name) in names {
        bytes.put_u64_le(branch.0);
        put_text(&mut bytes, name);
    }
    finish(bytes)
}

/// Checks and reads what [`encode_names`] gave.
pub fn decode_names(bytes: &[u8]) -> Result<BTreeMap<BranchId, String>, RecordError> {
    let mut input = open_record(bytes, b'M')?;
    let mut names = BTreeMap::new();
    while !input.is_empty() {
        names.insert(BranchId(input.u64()?), read_text(&mut input)?);
    }
    Ok(names)
}

impl LeaseRecord {
    /// Serializes the lease for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'L']);
        bytes.put_u64_le(self.lsn.0);
        bytes.put_u64_le(self.until.to_unix_us());
        finish(bytes)
    }

    /// Checks and reads what [`LeaseRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<LeaseRecord, RecordError> {
        let mut input = open_record(bytes, b'L')?;
        let record = LeaseRecord { lsn: Lsn(input.u64()?), until: WallTime::from_unix_us(input.u64()?) };
        require_end(input)?;
        Ok(record)
    }
}

impl HistoryPolicy {
    /// Serializes the policy for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'P', self.origin as u8]);
        bytes.put_u64_le(self.retention.bytes);
        bytes.put_u64_le(self.retention.time_us);
        bytes.put_u64_le(u64::try_from(self.keep_deleted.as_micros()).unwrap_or(u64::MAX));
        finish(bytes)
    }

    /// Checks and reads what [`HistoryPolicy::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<HistoryPolicy, RecordError> {
        let mut input = open_record(bytes, b'P')?;
        let origin = match input.byte()? {
            0 => PolicyOrigin::Default,
            1 => PolicyOrigin::Option,
            2 => PolicyOrigin::Command,
            _ => return Err(RecordError("invalid origin of a policy")),
        };
        let retention = Retention { bytes: input.u64()?, time_us: input.u64()? };
        let keep_deleted = Duration::from_micros(input.u64()?);
        require_end(input)?;
        Ok(HistoryPolicy { retention, keep_deleted, origin })
    }
}

impl RetentionOptions {
    /// Serializes the options for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'O']);
        bytes.put_u64_le(self.bytes.unwrap_or(u64::MAX));
        bytes.put_u64_le(self.time_us.unwrap_or(u64::MAX));
        finish(bytes)
    }

    /// Checks and reads what [`RetentionOptions::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<RetentionOptions, RecordError> {
        let mut input = open_record(bytes, b'O')?;
        let given = |number: u64| (number != u64::MAX).then_some(number);
        let options = RetentionOptions { bytes: given(input.u64()?), time_us: given(input.u64()?) };
        require_end(input)?;
        Ok(options)
    }
}

impl DormantShard {
    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'D']);
        bytes.put_u32_le(self.shards);
        bytes.put_u32_le(self.basis);
        bytes.put_u64_le(self.stream_bytes);
        bytes.put_u64_le(self.due.to_unix_us());
        bytes.put_u64_le(self.earliest_commit_us.unwrap_or(0));
        let ShardUsage { present_bytes, history_bytes, own_bytes, layers, garbage_objects, durable_lsn, horizon_lsn } =
            self.usage;
        for number in [present_bytes, history_bytes, own_bytes, layers, garbage_objects, durable_lsn.0, horizon_lsn.0] {
            bytes.put_u64_le(number);
        }
        finish(bytes)
    }

    /// Checks and reads what [`DormantShard::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<DormantShard, RecordError> {
        let mut input = open_record(bytes, b'D')?;
        let record = DormantShard {
            shards: input.u32()?,
            basis: input.u32()?,
            stream_bytes: input.u64()?,
            due: WallTime::from_unix_us(input.u64()?),
            earliest_commit_us: Some(input.u64()?).filter(|time_us| *time_us > 0),
            usage: ShardUsage {
                present_bytes: input.u64()?,
                history_bytes: input.u64()?,
                own_bytes: input.u64()?,
                layers: input.u64()?,
                garbage_objects: input.u64()?,
                durable_lsn: Lsn(input.u64()?),
                horizon_lsn: Lsn(input.u64()?),
            },
        };
        require_end(input)?;
        Ok(record)
    }
}

impl HorizonRecord {
    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'H']);
        bytes.put_u64_le(self.generation.0);
        bytes.put_u64_le(self.lsn.0);
        finish(bytes)
    }

    /// Checks and reads what [`HorizonRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<HorizonRecord, RecordError> {
        let mut input = open_record(bytes, b'H')?;
        let record = HorizonRecord { generation: Generation(input.u64()?), lsn: Lsn(input.u64()?) };
        require_end(input)?;
        Ok(record)
    }
}

impl SharingRecord {
    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'R']);
        bytes.put_u64_le(self.generation.0);
        bytes.put_u64_le(self.serial);
        bytes.put_u64_le(self.rebases);
        bytes.put_u8(u8::from(self.is_rebasing));
        finish(bytes)
    }

    /// Checks and reads what [`SharingRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<SharingRecord, RecordError> {
        let mut input = open_record(bytes, b'R')?;
        let generation = Generation(input.u64()?);
        let serial = input.u64()?;
        let rebases = input.u64()?;
        let record = SharingRecord { generation, serial, rebases, is_rebasing: input.byte()? != 0 };
        require_end(input)?;
        Ok(record)
    }
}

impl ServerRecord {
    /// Returns whether the server deletes no layers while a descendant is being rebased.
    pub fn knows_rebases(&self) -> bool {
        self.beat >= FIRST_BEAT
    }

    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'S']);
        bytes.put_slice(self.incarnation.as_bytes());
        bytes.put_u64_le(self.beat);
        put_text(&mut bytes, &self.address);
        finish(bytes)
    }

    /// Checks and reads what [`ServerRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<ServerRecord, RecordError> {
        let mut input = open_record(bytes, b'S')?;
        let incarnation = Uuid::from_slice(input.take(16)?).expect("16 bytes");
        let record = ServerRecord { incarnation, beat: input.u64()?, address: read_text(&mut input)? };
        require_end(input)?;
        Ok(record)
    }
}

impl ZoneRecord {
    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, b'Z']);
        bytes.put_slice(self.incarnation.as_bytes());
        bytes.put_u8(u8::from(self.takes_secondaries));
        put_text(&mut bytes, &self.zone);
        bytes.put_u32_le(u32::try_from(self.secondaries.len()).expect("a server has few secondaries"));
        for (branch, shard) in &self.secondaries {
            bytes.put_u64_le(branch.0);
            bytes.put_u32_le(u32::try_from(shard.0).expect("a branch has few shards"));
        }
        finish(bytes)
    }

    /// Checks and reads what [`ZoneRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<ZoneRecord, RecordError> {
        let mut input = open_record(bytes, b'Z')?;
        let incarnation = Uuid::from_slice(input.take(16)?).expect("16 bytes");
        let takes_secondaries = input.byte()? != 0;
        let zone = read_text(&mut input)?;
        let mut secondaries = BTreeSet::new();
        for _ in 0..input.u32()? {
            secondaries.insert((BranchId(input.u64()?), ShardId(u64::from(input.u32()?))));
        }
        require_end(input)?;
        Ok(ZoneRecord { incarnation, zone, takes_secondaries, secondaries })
    }
}

impl BranchRecord {
    /// Creates the record of a branch whose shards have no server yet.
    pub fn new(branch: BranchId, name: &str, layout: ShardLayout) -> BranchRecord {
        BranchRecord {
            branch,
            name: name.to_owned(),
            parent: None,
            created_us: 0,
            commit_us: None,
            deleting: false,
            swept: false,
            hidden: false,
            retired: false,
            spliced: false,
            trashed: None,
            is_protected: false,
            retention: None,
            kind: BranchKind::Ordinary,
            limits: ResourceLimits::default(),
            layout,
            placements: layout.ids().map(|_| Placement::default()).collect(),
        }
    }

    /// Returns whether the branch is visible to users.
    pub fn is_live(&self) -> bool {
        !self.deleting && !self.hidden && self.trashed.is_none()
    }

    /// Returns whether the branch is deleted but can still be recovered. Page servers and backups treat it like a live
    /// branch.
    pub fn is_in_trash(&self) -> bool {
        !self.deleting && !self.hidden && self.trashed.is_some()
    }

    /// Returns whether page servers attach the branch's shards.
    pub fn is_served(&self) -> bool {
        !self.deleting && !self.retired
    }

    /// Returns whether the branch has released its name, so that its number serves as its name.
    pub fn is_unnamed(&self) -> bool {
        self.name.parse() == Ok(self.branch.0)
    }

    /// The server of a shard.
    pub fn placement(&self, shard: ShardId) -> Option<&Placement> {
        usize::try_from(shard.0).ok().and_then(|shard| self.placements.get(shard))
    }

    /// Returns a mutable reference to a shard's placement.
    pub fn placement_mut(&mut self, shard: ShardId) -> Option<&mut Placement> {
        usize::try_from(shard.0).ok().and_then(|shard| self.placements.get_mut(shard))
    }

    /// All shards with their servers.
    pub fn shards(&self) -> impl Iterator<Item = (ShardId, &Placement)> {
        self.layout.ids().zip(&self.placements)
    }

    /// Serializes the record for the metadata map.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        assert!(self.deleting || !self.swept, "branch {} is marked as removed but is in use", self.branch);
        assert!(self.hidden || !self.retired, "branch {} is marked as retired but is in use", self.branch);
        let flags = u8::from(self.hidden) << 2 | u8::from(self.retired) << 3 | u8::from(self.spliced) << 4;
        let flags = flags | u8::from(self.trashed.is_some()) << 5 | u8::from(self.is_protected) << 6;
        let has_terms = self.kind != BranchKind::Ordinary || self.limits != ResourceLimits::default();
        let flags = flags | u8::from(has_terms) << 7;
        bytes.put_slice(&[BRANCH_VERSION, b'B', flags | (u8::from(self.deleting) + u8::from(self.swept))]);
        let (parent, branch_lsn) = self.parent.unwrap_or_default();
        for number in [self.branch.0, parent.0, branch_lsn.0, self.created_us] {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(self.layout.shards());
        bytes.put_u32_le(self.layout.stripe_pages());
        let unset = Retention { bytes: u64::MAX, time_us: u64::MAX };
        let retention = self.retention.unwrap_or(unset);
        bytes.put_u64_le(retention.bytes);
        bytes.put_u64_le(retention.time_us);
        bytes.put_u64_le(self.commit_us.unwrap_or(0));
        put_text(&mut bytes, &self.name);
        assert_eq!(self.placements.len(), self.layout.shards() as usize, "each shard must have one placement");
        for placement in &self.placements {
            put_text(&mut bytes, &placement.owner);
            put_text(&mut bytes, &placement.moving_to);
        }
        if let Some(trashed) = &self.trashed {
            bytes.put_u64_le(trashed.since.to_unix_us());
            put_text(&mut bytes, &trashed.name);
        }
        if has_terms {
            self.put_terms(&mut bytes);
        }
        finish(bytes)
    }

    fn put_terms(&self, bytes: &mut BytesMut) {
        match self.kind {
            BranchKind::Ordinary => bytes.put_u8(0),
            BranchKind::Staging => bytes.put_u8(1),
            BranchKind::Masked { history_start, since_us } => {
                bytes.put_u8(2);
                bytes.put_u64_le(history_start.0);
                bytes.put_u64_le(since_us);
            }
        }
        let ResourceLimits { connections, cpu_weight, size_bytes, active, memory_bytes, time_ms, log_bytes_per_second } =
            self.limits;
        for limit in [connections, cpu_weight, size_bytes, active, memory_bytes, time_ms, log_bytes_per_second] {
            bytes.put_u64_le(limit.unwrap_or(u64::MAX));
        }
    }

    fn read_terms(&mut self, input: &mut Input<'_>) -> Result<(), RecordError> {
        self.kind = match input.byte()? {
            0 => BranchKind::Ordinary,
            1 => BranchKind::Staging,
            2 => BranchKind::Masked { history_start: Lsn(input.u64()?), since_us: input.u64()? },
            _ => return Err(RecordError("invalid kind of branch")),
        };
        let mut limit = || input.u64().map(|number| (number != u64::MAX).then_some(number));
        self.limits = ResourceLimits {
            connections: limit()?,
            cpu_weight: limit()?,
            size_bytes: limit()?,
            active: limit()?,
            memory_bytes: limit()?,
            time_ms: limit()?,
            log_bytes_per_second: limit()?,
        };
        Ok(())
    }

    /// Checks and reads what [`BranchRecord::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<BranchRecord, RecordError> {
        let mut input = open_record(bytes, b'B')?;
        let fate = input.byte()?;
        let [hidden, retired, spliced, is_trashed, is_protected, has_terms] =
            [4, 8, 16, 32, 64, 128].map(|flag| fate & flag != 0);
        let (deleting, swept) = match fate & 3 {
            0 => (false, false),
            1 => (true, false),
            2 => (true, true),
            _ => return Err(RecordError("invalid branch state")),
        };
        let branch = BranchId(input.u64()?);
        let parent = BranchId(input.u64()?);
        let branch_lsn = Lsn(input.u64()?);
        let created_us = input.u64()?;
        let layout = ShardLayout::new(input.u32()?, input.u32()?).ok_or(RecordError("invalid shard layout"))?;
        let parent = (parent.0 != 0).then_some((parent, branch_lsn));
        let retention = Some(Retention { bytes: input.u64()?, time_us: input.u64()? });
        let retention = retention.filter(|retention| (retention.bytes, retention.time_us) != (u64::MAX, u64::MAX));
        let commit_us = Some(input.u64()?).filter(|time_us| *time_us > 0);
        let named = BranchRecord::new(branch, &read_text(&mut input)?, layout);
        let mut record = BranchRecord {
            parent,
            created_us,
            commit_us,
            deleting,
            swept,
            hidden,
            retired,
            spliced,
            is_protected,
            retention,
            ..named
        };
        for placement in &mut record.placements {
            *placement = Placement { owner: read_text(&mut input)?, moving_to: read_text(&mut input)? };
        }
        if is_trashed {
            record.trashed =
                Some(Trashed { since: WallTime::from_unix_us(input.u64()?), name: read_text(&mut input)? });
        }
        if has_terms {
            record.read_terms(&mut input)?;
        }
        require_end(input)?;
        Ok(record)
    }
}
