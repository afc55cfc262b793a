//! The archive: the committed log in the object store, so that the log's disks hold only its recent part.
//!
//! ```text
//!   leader ── archiver ──► log/<archive>/<branch>/<stretch>/<start>   pieces, each written once
//!      │           └─────► metadata map: from where to where the archive of a branch reaches
//!      │           └─────► consumer "archive": the log is trimmed below what the archive and all other consumers hold
//!   any node ── subscription below its own log ──► pieces
//! ```
//!
//! A piece holds whole groups of one branch and is named by where it starts; the next one starts where it ends. So the
//! pieces of a branch are a chain that is found without LIST, which is only a short cut. Pieces are created by
//! conditional PUT and never changed, except that a damaged one is written again (`repair`). They consist of committed groups only. So when two nodes both
//! believe to lead, each adds correct pieces, and the second to create a piece adopts the first one's.
//!
//! Several pieces of a branch are uploaded at a time, and the range advances only over those that follow it without a gap.
//! `piece_writer` explains why a piece beyond a gap is always a link of the chain.
//!
//! Order, for each piece: object durable → range in the metadata map (compare and swap) → report as consumer. The log is
//! trimmed by that report alone, so a crash anywhere between leaves more in the log than is needed, never less.
//!
//! Every few seconds in which something has changed, the streams are archived to their ends, and then the state that goes with
//! these ends is written as the [`RecoveryPoint`]. A new log can begin from it.
//!
//! Absent: a lease. Raft's leader archives; correctness does not rest on there being one.

mod archived_end;
mod archiver;
mod dropped;
mod hedge;
mod peer_cuts;
mod piece;
mod piece_reader;
mod piece_writer;
mod reader;
mod recorder;
mod recovery_point;
mod relief;
mod repair;
mod rest;
mod retention;
mod round;
mod scrub;
mod unarchived;

use std::time::Duration;

use alluvium_logstore_api::archive::{ArchiveId, CUT_BYTES, Lineage};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_objects::ObjectStore;
use alluvium_storage::{BranchId, Lsn};
pub(crate) use archived_end::ArchivedEnd;
pub use archived_end::{check_alone, read_archived_end};
pub use archiver::Archiver;
pub(crate) use peer_cuts::PeerCuts;
pub use piece::{MAX_PIECE_BYTES, Piece, PieceError};
pub use piece_reader::PieceReader;
pub(crate) use reader::ArchiveReader;
pub use reader::{ReadError, find_piece};
pub use recovery_point::{
    BeginError, LogState, RECOVERY_OBJECT, RecoveryError, RecoveryObject, RecoveryPoint, RecoveryPosition, Stage,
    mark_fence, starting_state,
};
pub use repair::{request_check, request_repair};
pub use round::ArchiveRoundError;
pub use scrub::{PieceCheck, check_piece};
pub use unarchived::report_unarchived;

use crate::LogStore;
use crate::cluster::members::Members;

/// The amount of log at which a piece (one object of the archive) is closed.
pub const PIECE_BYTES: usize = 8 << 20;
/// The base-2 logarithm of the amount of log whose pieces share a folder. This bounds the result of one LIST request.
const STRETCH_BITS: u32 = 30;

/// Settings of the archive.
#[derive(Clone, Debug)]
pub struct ArchiveConfig {
    /// The object store that holds the archive. Its acknowledged writes must be durable.
    pub store: ObjectStore,
    /// The id that the archive gets if this node creates it. The caller chooses it at random, because no two logs may
    /// share an id.
    pub new_id: u64,
    /// The amount of archived log to keep. Older archive objects are deleted once no consumer needs them. `None` keeps
    /// everything.
    pub retention_bytes: Option<u64>,
    /// The minimum time for which an archive object is kept after its last consumer has passed it, so that a backup can
    /// still copy it.
    pub retention_delay: Duration,
    /// How far the recovery point may be behind the log.
    pub max_lag: Duration,
    /// Prefixes of the metadata keys that recovery points leave out. Must include `log/`, which the archiver itself changes.
    pub excluded: &'static [&'static str],
    /// Wall clock in microseconds since 1970 UTC. It only labels recovery points, which [`RecoveryPosition`] orders.
    pub clock: fn() -> u64,
    /// The key prefix under which conditional PUT is tested before anything is archived. `None` for a store that is
    /// known to support it.
    pub probe_key: Option<String>,
    /// The interval between checks for log to archive.
    pub pause: Duration,
    /// Longest pause while the object store does not answer.
    pub longest_pause: Duration,
    /// The size at which an archive object is closed.
    pub piece_bytes: usize,
    /// The distance between the fixed cuts. All archivers of a log must have the same, so only tests may change [`CUT_BYTES`].
    pub cut_bytes: u64,
}

impl ArchiveConfig {
    /// An archive in `store` that keeps everything.
    pub fn new(store: ObjectStore, new_id: u64) -> ArchiveConfig {
        ArchiveConfig {
            store,
            new_id,
            retention_bytes: None,
            retention_delay: Duration::ZERO,
            max_lag: Duration::from_secs(10),
            excluded: &["log/"],
            clock: || 0,
            probe_key: None,
            pause: Duration::from_secs(1),
            longest_pause: Duration::from_secs(30),
            piece_bytes: PIECE_BYTES,
            cut_bytes: CUT_BYTES,
        }
    }
}

/// The object that proves that a store holds this archive.
pub fn identity_key(archive: ArchiveId) -> String {
    format!("log/{archive}/identity")
}

fn branch_folder(archive: ArchiveId, branch: BranchId) -> String {
    format!("log/{archive}/{branch}")
}

fn stretch_folder(archive: ArchiveId, branch: BranchId, stretch: u64) -> String {
    format!("log/{archive}/{branch}/{stretch:09x}")
}

/// Returns the key of the archive object that starts at `start_lsn`.
pub fn piece_key(archive: ArchiveId, branch: BranchId, start_lsn: Lsn) -> String {
    format!("{}/{:016x}", stretch_folder(archive, branch, start_lsn.0 >> STRETCH_BITS), start_lsn.0)
}

/// Parses the start LSN of an archive piece from its object key.
pub fn parse_piece_key(key: &str) -> Option<Lsn> {
    let (_, name) = key.rsplit_once('/')?;
    if name.len() != 16 {
        return None;
    }
    u64::from_str_radix(name, 16).ok().map(Lsn)
}

/// Bootstraps a single-node log that was opened without peers and is still blank. The log starts from a restored state
/// if `archive` has one.
pub async fn begin_alone(log: &LogStore, archive: Option<&ObjectStore>) -> Result<(), BeginError> {
    if log.view().await?.is_blank {
        let restored = match archive {
            Some(archive) => starting_state(archive, log.raft_id()).await?,
            None => None,
        };
        log.bootstrap(Members::default(), restored).await?;
    }
    Ok(())
}

/// The timeline of a restore that has fenced this log; `None` if `store` shows none.
pub async fn successor(metadata: &dyn MetadataClient, store: &ObjectStore) -> Option<u32> {
    let own = Lineage::read(metadata).await.ok()?;
    let (found, _) = RecoveryObject::read(store).await.ok()??;
    (found.point.lineage.log == own.log && found.fence > own.timeline).then_some(found.fence)
}
