//! A snapshot of a shard: its buffers, in memory and spilled, and its layers. Readers take it whole; a change makes a
//! new one.

use std::sync::Arc;

use alluvium_layers::manifest::Manifest;
use alluvium_storage::commit::Moment;
use alluvium_storage::{Lsn, PageNo};

use crate::commit_times::{Probe, StoredTimes};
use crate::ingest::buffer::{BufferedRecord, RecordBuffer};
use crate::ingest::spill::SpilledBuffer;
use crate::layer_map::LayerMap;

/// Buffers and layers. Every record above the layers' durable LSN is in exactly one buffer. A secondary's oldest buffer may also
/// hold records below it, which are never read.
#[derive(Clone, Debug)]
pub struct ShardVersion {
    open: Arc<RecordBuffer>,
    /// The in-memory buffers that wait to be flushed, oldest first.
    frozen: Vec<Arc<RecordBuffer>>,
    /// The buffers spilled to local disk, oldest first. All are older than the frozen buffers.
    spilled: Vec<Arc<SpilledBuffer>>,
    layers: Arc<LayerMap>,
    /// The commit times up to the layers' durable LSN.
    times: Arc<StoredTimes>,
    /// The latest time of the commits that were dropped with their history, in microseconds since 1970 UTC.
    dropped_time_us: u64,
}

impl ShardVersion {
    /// Creates the state of a newly attached shard.
    pub fn new(manifest: &Manifest) -> ShardVersion {
        ShardVersion::without_buffers(manifest, LayerMap::new(manifest))
    }

    fn without_buffers(manifest: &Manifest, layers: LayerMap) -> ShardVersion {
        ShardVersion {
            open: Arc::new(RecordBuffer::new(manifest.durable_lsn)),
            frozen: Vec::new(),
            spilled: Vec::new(),
            times: Arc::new(StoredTimes { layers: layers.times().to_vec(), recent: manifest.recent_commits.clone() }),
            layers: Arc::new(layers),
            dropped_time_us: manifest.dropped_time_us,
        }
    }

    /// The buffer being filled.
    pub fn open(&self) -> &Arc<RecordBuffer> {
        &self.open
    }

    /// The oldest buffer in memory that waits to be written as a layer.
    pub fn oldest_frozen(&self) -> Option<&Arc<RecordBuffer>> {
        self.frozen.first()
    }

    /// Returns the buffers spilled to local disk, oldest first. They must be flushed before the buffers in memory.
    pub(crate) fn spilled(&self) -> &[Arc<SpilledBuffer>] {
        &self.spilled
    }

    /// Memory of the frozen buffers.
    pub fn frozen_bytes(&self) -> usize {
        self.frozen.iter().map(|buffer| buffer.bytes()).sum()
    }

    pub fn layers(&self) -> &Arc<LayerMap> {
        &self.layers
    }

    /// Returns a version in which the open buffer is frozen and a new buffer is open.
    #[must_use]
    pub fn frozen_open(&self) -> ShardVersion {
        let mut frozen = self.frozen.clone();
        frozen.push(self.open.clone());
        let open = RecordBuffer::new(self.open.end_lsn());
        ShardVersion { open: Arc::new(open), frozen, ..self.clone() }
    }

    /// Returns a version in which a spilled buffer replaces the oldest frozen buffer. Returns `None` if that buffer has
    /// been flushed meanwhile.
    #[must_use]
    pub(crate) fn with_spilled(&self, buffer: SpilledBuffer) -> Option<ShardVersion> {
        let (oldest, frozen) = self.frozen.split_first()?;
        if (oldest.start_lsn(), oldest.end_lsn()) != (buffer.start_lsn(), buffer.end_lsn()) {
            return None;
        }
        let mut spilled = self.spilled.clone();
        spilled.push(Arc::new(buffer));
        Some(ShardVersion { frozen: frozen.to_vec(), spilled, ..self.clone() })
    }

    /// Returns a version with the layers of a newer manifest, and without the buffers that those layers cover.
    #[must_use]
    pub fn with_manifest(&self, manifest: &Manifest, layers: LayerMap) -> ShardVersion {
        let mut frozen = self.frozen.clone();
        frozen.retain(|buffer| buffer.end_lsn() > manifest.durable_lsn);
        let mut spilled = self.spilled.clone();
        spilled.retain(|buffer| buffer.end_lsn() > manifest.durable_lsn);
        let first = frozen.first().unwrap_or(&self.open).start_lsn();
        let first = spilled.first().map_or(first, |buffer| buffer.start_lsn());
        assert_eq!(first, manifest.durable_lsn, "buffers must start at the end LSN of the layers");
        ShardVersion { open: self.open.clone(), frozen, spilled, ..ShardVersion::without_buffers(manifest, layers) }
    }

    /// Returns a secondary's version with the layers of a newer manifest, and without the buffers that those layers
    /// cover. A secondary's buffers need not end where the owner's layers do.
    #[must_use]
    pub(crate) fn with_owners_manifest(&self, manifest: &Manifest, layers: LayerMap) -> ShardVersion {
        let durable_lsn = manifest.durable_lsn;
        let mut frozen = self.frozen.clone();
        frozen.retain(|buffer| buffer.end_lsn() > durable_lsn);
        let first = frozen.first().unwrap_or(&self.open).start_lsn();
        assert!(first <= durable_lsn && durable_lsn <= self.open.end_lsn(), "the buffers do not cover {durable_lsn}");
        ShardVersion {
            open: self.open.clone(),
            frozen,
            spilled: self.spilled.clone(),
            ..ShardVersion::without_buffers(manifest, layers)
        }
    }

    /// The commit times that the manifest has.
    pub(crate) fn times(&self) -> &StoredTimes {
        &self.times
    }

    /// Returns the latest time of the commits that were dropped with their history, in microseconds since 1970 UTC.
    pub fn dropped_time_us(&self) -> u64 {
        self.dropped_time_us
    }

    /// Searches the commits of the buffers in memory for a moment.
    pub(crate) fn probe_buffers(&self, moment: Moment) -> Vec<Probe> {
        let buffers = self.frozen.iter().chain([&self.open]);
        buffers.flat_map(|buffer| buffer.probe(self.layers.durable_lsn(), moment)).collect()
    }

    /// A page's records in the buffers in memory with `above < LSN ≤ up_to`, oldest first.
    pub fn buffered(&self, page: PageNo, above: Option<Lsn>, up_to: Lsn) -> Vec<BufferedRecord> {
        let above = above.max(Some(self.layers.durable_lsn()));
        let mut records = Vec::new();
        for buffer in self.frozen.iter().chain([&self.open]) {
            if buffer.start_lsn() >= up_to {
                break;
            }
            records.append(&mut buffer.records(page, above, up_to));
        }
        records
    }
}
