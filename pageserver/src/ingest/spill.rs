//! Buffers spilled to local disk while the object store refuses writes.
//!
//! Memory for buffers is bounded. Without this the log would not be read any further while the object store is away, and
//! pages that were changed meanwhile could not be had. A buffer that is set aside is written as the layer it will be, but
//! nothing becomes durable by it: manifest, durable LSN and what the log keeps stay as they are, and the next owner
//! reads the log again. The files are unlinked once open, so they go with the process.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_layers::layer::{LayerCache, LayerDescriptor, LayerError, LayerReader};
use alluvium_objects::{ObjectStore, Scratch};
use alluvium_storage::Lsn;
use alluvium_storage::local_cache::Headroom;
use alluvium_storage::object::ObjectError;

use crate::commit_times::StoredTimes;
use crate::compaction::JobError;
use crate::config::PageServerConfig;
use crate::ingest::buffer::RecordBuffer;

/// The spill space shared by the shards of a process. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct SpillSpace {
    directory: PathBuf,
    limit_bytes: u64,
    /// The headroom of the cache, if the limit follows the disk. Other processes on that disk have counted on the same space.
    headroom: Option<Headroom>,
    used_bytes: Arc<AtomicU64>,
}

impl SpillSpace {
    /// Creates the spill space below the cache directory. Returns `None` if there is no such directory or spilling is
    /// disabled.
    pub fn new(config: &PageServerConfig) -> Option<SpillSpace> {
        let directory = config.cache_dir.as_ref()?.join("spill");
        let limit_bytes = config.spill_disk_bytes;
        let headroom = config.cache_headroom.clone();
        (limit_bytes > 0).then(|| SpillSpace { directory, limit_bytes, headroom, used_bytes: Arc::default() })
    }

    /// Reserves space for a buffer. Returns `None` if there is not enough now.
    pub fn reserve(&self, bytes: u64) -> Option<Room> {
        if self.headroom.as_ref().is_some_and(Headroom::is_nearly_gone) {
            return None;
        }
        let more = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.limit_bytes);
        let used = self.used_bytes.clone();
        used.try_update(Ordering::Relaxed, Ordering::Relaxed, more).ok()?;
        Some(Room { used, bytes })
    }
}

/// A reservation of spill space, which is released when dropped.
#[derive(Debug)]
pub(crate) struct Room {
    used: Arc<AtomicU64>,
    bytes: u64,
}

impl Room {
    /// Releases the unneeded part of the reservation.
    fn shrink(&mut self, bytes: u64) {
        let spare = self.bytes.saturating_sub(bytes);
        self.used.fetch_sub(spare, Ordering::Relaxed);
        self.bytes -= spare;
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The local storage to which one shard spills its buffers.
#[derive(Debug)]
pub(crate) struct Spill {
    pub space: SpillSpace,
    pub store: ObjectStore,
    pub reader: LayerReader,
    scratch: Scratch,
}

impl Spill {
    /// Creates empty spill storage for a shard.
    pub fn new(space: SpillSpace, cache: LayerCache) -> Spill {
        let scratch = Scratch::new(space.directory.clone());
        let store = scratch.store();
        Spill { space, reader: LayerReader::new(store.clone(), cache), store, scratch }
    }

    #[cfg(test)]
    pub fn damage(&self, layer: &LayerDescriptor) {
        self.scratch.remove(&layer.key());
    }

    /// Removes layers of a buffer that could not be written in full.
    pub fn remove(&self, layers: &[LayerDescriptor]) {
        layers.iter().for_each(|layer| self.scratch.remove(&layer.key()));
    }

    /// A buffer that has been written here as these layers.
    pub fn spilled(
        &self,
        buffer: &RecordBuffer,
        layers: Vec<LayerDescriptor>,
        times: StoredTimes,
        mut room: Room,
    ) -> SpilledBuffer {
        room.shrink(layers.iter().chain(&times.layers).map(|layer| layer.size_bytes).sum());
        let start_lsn = buffer.start_lsn();
        let end_lsn = buffer.end_lsn();
        SpilledBuffer { start_lsn, end_lsn, times, layers, room, scratch: self.scratch.clone() }
    }
}

/// A buffer that was spilled to local disk. Its space is released when its last reader ends.
#[derive(Debug)]
pub(crate) struct SpilledBuffer {
    start_lsn: Lsn,
    end_lsn: Lsn,
    times: StoredTimes,
    layers: Vec<LayerDescriptor>,
    room: Room,
    scratch: Scratch,
}

impl SpilledBuffer {
    /// Returns the exclusive lower bound of the records' LSNs.
    pub fn start_lsn(&self) -> Lsn {
        self.start_lsn
    }

    /// Returns the inclusive upper bound of the records' LSNs.
    pub fn end_lsn(&self) -> Lsn {
        self.end_lsn
    }

    /// Returns the buffer's commit times.
    pub fn times(&self) -> &StoredTimes {
        &self.times
    }

    /// Returns the buffer's layers, which form one run. Empty if the buffer has no records.
    pub fn layers(&self) -> &[LayerDescriptor] {
        &self.layers
    }

    /// Returns the spill space that the buffer uses.
    pub fn bytes(&self) -> u64 {
        self.room.bytes
    }

    /// Returns whether the buffer has records with `above < LSN ≤ up_to`.
    pub fn concerns(&self, above: Option<Lsn>, up_to: Lsn) -> bool {
        self.start_lsn < up_to && above.is_none_or(|above| self.end_lsn > above)
    }
}

impl Drop for SpilledBuffer {
    fn drop(&mut self) {
        self.layers.iter().chain(&self.times.layers).for_each(|layer| self.scratch.remove(&layer.key()));
    }
}

/// Returns whether an error means that a spilled buffer is permanently unreadable, so that only the log has its
/// records. A missing object implies this, because writes to the object store never report one.
pub(crate) fn is_gone(error: &JobError) -> bool {
    match error {
        JobError::Layer(LayerError::Object(error)) => matches!(error, ObjectError::NotFound { .. }),
        JobError::Layer(LayerError::Damaged { .. } | LayerError::Version { .. }) | JobError::Replay(_) => true,
        JobError::Panicked(_) | JobError::Stopped => false,
    }
}
