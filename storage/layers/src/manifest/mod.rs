//! The manifest: the one object that says which layers a shard has. Changed by compare-and-swap only.
//!
//! Format, version 10, all numbers little-endian:
//!
//! ```text
//! magic "ALMF" (4) · version (1) · zero (3) · body length (4) · crc32 of version, length and body (4)
//! body:  branch (8) · shard (8) · generation (8) · writer id (16) · change number (8) · durable LSN (8) · horizon (8) ·
//!        latest dropped commit time (8) · log position: term id (8) · index (8, 0: none) ·
//!        shards (4) · stripe pages (4) · layers (4) · garbage (4) · commits (4) ·
//!        layer* · garbage name* · commit*
//! layer: generation (8) · sequence (8) · kind (1) · level (1) · first page (8) · last page (8) · start LSN (8) ·
//!        end LSN (8) · size (8) · entries (8) · branch (8) · visible LSN (8) · shard (8)
//! name:  generation (8) · sequence (8)
//! commit: LSN (8) · time in microseconds since 1970 UTC (8)
//! ```

use alluvium_storage::commit::Commit;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, LayerName, LogPosition, Lsn, PageNo, ShardId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

use crate::layer::{LayerDescriptor, LayerKind, UNSPLIT_LEVEL};

mod head;
mod layer_set;
mod stored;
#[cfg(test)]
mod stored_tests;
#[cfg(test)]
mod tests;

pub use head::Head;
pub use layer_set::LayerSet;
pub use stored::{Found, KEPT_VERSIONS, ReadError, StoredManifest};

const MAGIC: [u8; 4] = *b"ALMF";
/// Version written.
pub const VERSION: u8 = 10;
const HEAD_BYTES: usize = 16;
const FIXED_BODY_BYTES: usize = 108;
const LAYER_BYTES: usize = 90;
const COMMIT_BYTES: usize = 16;
const NAME_BYTES: usize = 16;
/// Longest manifest that is read: about a million layers.
pub const MAX_BYTES: usize = 64 << 20;

/// The state of a shard. Every layer that it lists is durable. A layer that it does not list is treated as nonexistent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub branch: BranchId,
    /// The shard that the manifest describes.
    pub shard: ShardId,
    /// How the branch's pages are distributed over its shards.
    pub layout: ShardLayout,
    /// The ownership generation, which each new owner increments. Only the owner of the current generation changes the
    /// manifest.
    pub generation: Generation,
    /// The owner's id. It distinguishes two processes that have both claimed the same generation.
    pub writer: Uuid,
    /// A counter that every change increments, so that no two manifests of a shard are identical.
    pub change: u64,
    /// The LSN up to which all records are stored in layers. The log is still needed from this LSN on.
    pub durable_lsn: Lsn,
    /// A log position that covers all records in the layers. The end LSN alone cannot distinguish the log from an older
    /// copy that has grown since. `None` until the first flush from a log in another process, and after a restore.
    pub log_position: Option<LogPosition>,
    /// Oldest LSN that the layers can answer for.
    pub horizon: Lsn,
    /// Live layers.
    pub layers: LayerSet,
    /// The layers of this branch that are no longer live, but may not have been deleted yet.
    pub garbage: Vec<LayerName>,
    /// The commit timestamps not yet stored in a layer, in log order. They are too few for a layer of their own.
    pub recent_commits: Vec<Commit>,
    /// The latest time of the commits that were dropped with their history, in microseconds since 1970 UTC. A commit that is kept
    /// and has an earlier time was made under a clock that went back.
    pub dropped_time_us: u64,
}

/// The bytes are not a manifest that this program can use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The manifest is corrupt (SQLSTATE XX001).
    #[error("a storage shard's file list (manifest) is damaged: {0}")]
    Damaged(String),
    /// The manifest's format requires a newer release.
    #[error("a storage shard's file list (manifest) has format version {version}; this program reads {VERSION}")]
    Version { version: u8 },
    /// Tell the operator: there is no upgrade in place.
    #[error(
        "the store was written by an earlier release (manifest format {version}; this program reads {VERSION}): dump the \
         database with that release and pg_dump, and restore it into an empty store"
    )]
    Outdated { version: u8 },
}

/// Object key of a shard's manifest.
pub fn manifest_key(shard_prefix: &str) -> String {
    format!("{shard_prefix}/manifest")
}

fn crc_of(version: u8, body: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[version]);
    crc.update(&(body.len() as u64).to_le_bytes());
    crc.update(body);
    crc.finalize()
}

impl Manifest {
    /// Returns the manifest of a shard that has never been served.
    pub fn empty(branch: BranchId, shard: ShardId, layout: ShardLayout) -> Manifest {
        Manifest {
            branch,
            shard,
            layout,
            generation: Generation(0),
            writer: Uuid::nil(),
            change: 0,
            durable_lsn: Lsn::ZERO,
            log_position: None,
            horizon: Lsn::ZERO,
            layers: LayerSet::default(),
            garbage: Vec::new(),
            recent_commits: Vec::new(),
            dropped_time_us: 0,
        }
    }

    /// Returns this shard's first manifest for a new branch that forks at `branch_lsn`. It shares the history up to
    /// that LSN, in the same layers. Returns `None` if that history is no longer retained.
    pub fn branched(&self, branch: BranchId, branch_lsn: Lsn) -> Option<Manifest> {
        if branch_lsn < self.horizon {
            return None;
        }
        let seen = |layer: &&LayerDescriptor| match layer.kind {
            LayerKind::Delta | LayerKind::Times => layer.start_lsn < branch_lsn,
            LayerKind::Image => layer.visible_lsn <= branch_lsn,
        };
        let inherit = |layer: &LayerDescriptor| LayerDescriptor {
            visible_lsn: layer.visible_lsn.min(branch_lsn),
            ..layer.clone()
        };
        Some(Manifest {
            durable_lsn: self.durable_lsn.min(branch_lsn),
            log_position: self.log_position,
            horizon: self.horizon,
            layers: self.layers.iter().filter(seen).map(inherit).collect(),
            recent_commits: self.recent_commits.iter().copied().filter(|commit| commit.lsn <= branch_lsn).collect(),
            dropped_time_us: self.dropped_time_us,
            ..Manifest::empty(branch, self.shard, self.layout)
        })
    }

    /// This shard as it was at `lsn`: later records are hidden, as they are from a branch. `None` if history that old is no longer kept.
    /// The result is for a restored log, which has a new history.
    pub fn rewound(&self, lsn: Lsn) -> Option<Manifest> {
        let Manifest { durable_lsn, layers, recent_commits, .. } = self.branched(self.branch, lsn)?;
        Some(Manifest { durable_lsn, layers, recent_commits, log_position: None, ..self.clone() })
    }

    /// Returns the first manifest of a shard that is split from this shard. The new shard lists the same layers, but
    /// uses only its own pages in them.
    pub fn split(&self, shard: ShardId, layout: ShardLayout) -> Manifest {
        assert!(layout.is_split_of(self.layout), "{layout:?} is not a valid split of {:?}", self.layout);
        assert!(layout.origins(shard).contains(&(self.shard, self.layout)), "shard {shard}");
        Manifest {
            durable_lsn: self.durable_lsn,
            log_position: self.log_position,
            horizon: self.horizon,
            layers: self.with_layout(layout).layers,
            recent_commits: self.recent_commits.clone(),
            dropped_time_us: self.dropped_time_us,
            ..Manifest::empty(self.branch, shard, layout)
        }
    }

    /// Returns this manifest with a layout that is a split of its current layout. Its image layers then also hold pages
    /// of other shards, and are marked accordingly.
    #[must_use]
    pub fn with_layout(&self, layout: ShardLayout) -> Manifest {
        let mark = |layer: &LayerDescriptor| match layer.kind {
            LayerKind::Image => LayerDescriptor { level: UNSPLIT_LEVEL, ..layer.clone() },
            LayerKind::Delta | LayerKind::Times => layer.clone(),
        };
        Manifest { layout, layers: self.layers.iter().map(mark).collect(), ..self.clone() }
    }

    /// Returns the layers of commit timestamps, in log order.
    pub fn time_layers(&self) -> Vec<LayerDescriptor> {
        let mut layers: Vec<_> = self.layers.iter().filter(|layer| layer.kind == LayerKind::Times).cloned().collect();
        layers.sort_by_key(|layer| layer.start_lsn);
        layers
    }

    /// The next manifest of the same owner, to be changed and then swapped in.
    #[must_use]
    pub fn successor(&self) -> Manifest {
        Manifest { change: self.change + 1, ..self.clone() }
    }

    /// The first manifest of a new owner.
    #[must_use]
    pub fn taken_over(&self, writer: Uuid) -> Manifest {
        Manifest { generation: Generation(self.generation.0 + 1), writer, ..self.successor() }
    }

    /// Whether `self` was written by the same owner as `other`.
    pub fn same_owner(&self, other: &Manifest) -> bool {
        (self.generation, self.writer) == (other.generation, other.writer)
    }

    /// Encodes the whole manifest as one object. A shard's owner stores it in parts instead, with
    /// [`Manifest::encode_head`].
    pub fn encode(&self) -> Bytes {
        let lists = self.layers.len() * LAYER_BYTES + self.garbage.len() * NAME_BYTES;
        let length = FIXED_BODY_BYTES + lists + self.recent_commits.len() * COMMIT_BYTES;
        let mut body = BytesMut::with_capacity(length);
        body.put_u64_le(self.branch.0);
        body.put_u64_le(self.shard.0);
        body.put_u64_le(self.generation.0);
        body.put_slice(self.writer.as_bytes());
        body.put_u64_le(self.change);
        body.put_u64_le(self.durable_lsn.0);
        body.put_u64_le(self.horizon.0);
        body.put_u64_le(self.dropped_time_us);
        body.put_u64_le(self.log_position.map_or(0, |position| position.term_id));
        body.put_u64_le(self.log_position.map_or(0, |position| position.index));
        body.put_u32_le(self.layout.shards());
        body.put_u32_le(self.layout.stripe_pages());
        body.put_u32_le(u32::try_from(self.layers.len()).expect("compaction bounds the layers"));
        body.put_u32_le(u32::try_from(self.garbage.len()).expect("compaction bounds the garbage"));
        body.put_u32_le(u32::try_from(self.recent_commits.len()).expect("flushes bound the commits"));
        for layer in &self.layers {
            put_layer(&mut body, layer);
        }
        for name in &self.garbage {
            put_name(&mut body, *name);
        }
        for commit in &self.recent_commits {
            body.put_u64_le(commit.lsn.0);
            body.put_u64_le(commit.time_us);
        }
        assert_eq!(body.len(), length, "the manifest's length differs from the computed length");
        assert!(HEAD_BYTES + length <= MAX_BYTES, "a manifest of {length} bytes exceeds the size limit");
        let mut bytes = BytesMut::with_capacity(HEAD_BYTES + length);
        bytes.put_slice(&MAGIC);
        bytes.put_u8(VERSION);
        bytes.put_bytes(0, 3);
        bytes.put_u32_le(u32::try_from(length).expect("limited above"));
        bytes.put_u32_le(crc_of(VERSION, &body));
        bytes.put_slice(&body);
        bytes.freeze()
    }

    /// Checks and reads what [`Manifest::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<Manifest, ManifestError> {
        let damaged = |reason: String| ManifestError::Damaged(reason);
        if bytes.len() < HEAD_BYTES || bytes.len() > MAX_BYTES || bytes[..4] != MAGIC {
            return Err(damaged(format!("not a manifest ({} bytes)", bytes.len())));
        }
        let version = bytes[4];
        if bytes[5..8] != [0; 3] {
            return Err(damaged("reserved bytes are not zero".to_owned()));
        }
        let (mut head, mut body) = bytes.split_at(HEAD_BYTES);
        head.advance(8);
        let length = head.get_u32_le();
        let crc = head.get_u32_le();
        if length as usize != body.len() {
            return Err(damaged(format!("body has {} bytes, expected {length}", body.len())));
        }
        if crc_of(version, body) != crc {
            return Err(damaged("it fails its checksum".to_owned()));
        }
        // After the checksum: a flipped bit in the version is damage.
        match version {
            ..VERSION => return Err(ManifestError::Outdated { version }),
            VERSION if body.len() >= FIXED_BODY_BYTES => {}
            VERSION => return Err(damaged(format!("body of {length} bytes is too short"))),
            _ => return Err(ManifestError::Version { version }),
        }
        let branch = BranchId(body.get_u64_le());
        let shard = ShardId(body.get_u64_le());
        let generation = Generation(body.get_u64_le());
        let mut writer = [0; 16];
        body.copy_to_slice(&mut writer);
        let change = body.get_u64_le();
        let durable_lsn = Lsn(body.get_u64_le());
        let horizon = Lsn(body.get_u64_le());
        let dropped_time_us = body.get_u64_le();
        let term_id = body.get_u64_le();
        let index = body.get_u64_le();
        let log_position = (index > 0).then_some(LogPosition { term_id, index });
        let shards = body.get_u32_le();
        let stripe_pages = body.get_u32_le();
        let refused = || damaged(format!("invalid layout: {shards} shards, {stripe_pages} pages per stripe"));
        let layout = ShardLayout::new(shards, stripe_pages).ok_or_else(refused)?;
        let [layers, garbage, commits] = [(); 3].map(|()| body.get_u32_le() as usize);
        if layers * LAYER_BYTES + garbage * NAME_BYTES + commits * COMMIT_BYTES != body.len() {
            return Err(damaged(format!(
                "inconsistent length: {layers} data files, {garbage} obsolete files and {commits} commits in {} bytes",
                body.len()
            )));
        }
        let layers = (0..layers).map(|_| get_layer(&mut body)).collect::<Result<_, _>>()?;
        let garbage = (0..garbage).map(|_| get_name(&mut body)).collect();
        let commit = |_| Commit { lsn: Lsn(body.get_u64_le()), time_us: body.get_u64_le() };
        let recent_commits = (0..commits).map(commit).collect();
        let writer = Uuid::from_bytes(writer);
        let owned = Manifest { generation, writer, change, ..Manifest::empty(branch, shard, layout) };
        Ok(Manifest { durable_lsn, log_position, horizon, layers, garbage, recent_commits, dropped_time_us, ..owned })
    }
}

/// Encodes a list of layers for another process: one byte for the manifest version, then each layer in manifest format.
pub fn encode_layers(layers: &[LayerDescriptor]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(1 + layers.len() * LAYER_BYTES);
    bytes.put_u8(VERSION);
    layers.iter().for_each(|layer| put_layer(&mut bytes, layer));
    bytes.freeze()
}

/// Checks and reads what [`encode_layers`] gave.
pub fn decode_layers(bytes: &[u8]) -> Result<Vec<LayerDescriptor>, ManifestError> {
    let (version, mut body) =
        bytes.split_first().ok_or_else(|| ManifestError::Damaged("the list of data files has no header".to_owned()))?;
    if *version != VERSION {
        return Err(ManifestError::Version { version: *version });
    }
    if !body.len().is_multiple_of(LAYER_BYTES) {
        return Err(ManifestError::Damaged(format!(
            "the list of data files has an invalid length of {} bytes",
            body.len()
        )));
    }
    let layers = (0..body.len() / LAYER_BYTES).map(|_| get_layer(&mut body));
    layers.collect()
}

fn put_layer(body: &mut BytesMut, layer: &LayerDescriptor) {
    put_name(body, layer.name);
    body.put_u8(match layer.kind {
        LayerKind::Delta => 1,
        LayerKind::Image => 2,
        LayerKind::Times => 3,
    });
    body.put_u8(layer.level);
    body.put_u64_le(layer.first_page.0);
    body.put_u64_le(layer.last_page.0);
    body.put_u64_le(layer.start_lsn.0);
    body.put_u64_le(layer.end_lsn.0);
    body.put_u64_le(layer.size_bytes);
    body.put_u64_le(layer.entries);
    body.put_u64_le(layer.branch.0);
    body.put_u64_le(layer.visible_lsn.0);
    body.put_u64_le(layer.shard.0);
}

fn put_name(body: &mut BytesMut, name: LayerName) {
    body.put_u64_le(name.generation.0);
    body.put_u64_le(name.sequence);
}

fn get_name(body: &mut &[u8]) -> LayerName {
    LayerName { generation: Generation(body.get_u64_le()), sequence: body.get_u64_le() }
}

fn get_layer(body: &mut &[u8]) -> Result<LayerDescriptor, ManifestError> {
    let name = get_name(body);
    let kind = match body.get_u8() {
        1 => LayerKind::Delta,
        2 => LayerKind::Image,
        3 => LayerKind::Times,
        other => return Err(ManifestError::Damaged(format!("data file {name} is of unknown kind {other}"))),
    };
    let level = body.get_u8();
    let first_page = PageNo(body.get_u64_le());
    let last_page = PageNo(body.get_u64_le());
    let start_lsn = Lsn(body.get_u64_le());
    let end_lsn = Lsn(body.get_u64_le());
    let size_bytes = body.get_u64_le();
    let entries = body.get_u64_le();
    let branch = BranchId(body.get_u64_le());
    let visible_lsn = Lsn(body.get_u64_le());
    let shard = ShardId(body.get_u64_le());
    if first_page > last_page || start_lsn > visible_lsn || visible_lsn > end_lsn {
        return Err(ManifestError::Damaged(format!(
            "data file {name} has an invalid range: pages {first_page}..={last_page}, LSNs \
            {start_lsn}..{visible_lsn} of {end_lsn}"
        )));
    }
    Ok(LayerDescriptor {
        branch,
        shard,
        name,
        kind,
        level,
        first_page,
        last_page,
        start_lsn,
        end_lsn,
        visible_lsn,
        size_bytes,
        entries,
    })
}
