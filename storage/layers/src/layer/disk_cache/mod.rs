//! Layers on local disk, so that a read need not go to a distant object store.
//!
//! ```text
//!  read ──► pieces: copies of layers, in slots ──miss──► blocks: single blocks ──miss──► object store
//!              ▲                        ▲                   ▲                                │
//!     uploads, and `keep`               └── if missed often ┴───────── otherwise ────────────┘
//! ```
//!
//! Nothing but speed depends on this. The three files are never synced, and may be damaged or deleted at any time. They consist of
//! [`frames`] of 4 KiB, which are verified one by one, so a read of a block costs little more than its own bytes. The frames of an
//! encrypted store are sealed with its data key, and outlive the process as any others do.
//!
//! [`pieces`] holds the copies, [`slots`] decides which of them go, [`blocks`] holds what point reads fetch from the layers that do
//! not fit, and [`misses`] decides when such reads fetch a whole piece.

mod blocks;
mod claim;
#[cfg(test)]
mod encryption_tests;
mod file;
mod frames;
mod local_read;
mod misses;
mod pieces;
mod slots;
#[cfg(test)]
mod tests;
mod write_through;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_blocking::blocking;
use alluvium_objects::ObjectStore;
use alluvium_storage::encryption::DataKeys;
use alluvium_storage::local_cache::Headroom;
use alluvium_storage::object::ObjectError;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::blocks::Blocks;
pub use self::claim::Claim;
use self::frames::{Digest, FRAME_BYTES, bytes_of, frames_of};
use self::local_read::Miss;
use self::misses::Misses;
use self::pieces::Pieces;
use self::slots::{Eviction, Piece};
pub(super) use self::write_through::WriteThrough;
use super::single_flight::SingleFlight;

/// Single blocks get at most one part in this many of the space.
const BLOCKS_SHARE: u64 = 8;
/// The most frames of a short read, 128 KiB. Longer reads belong to scans, whose bytes are not cached as single blocks.
const SHORT_FRAMES: u64 = 32;
/// The size of the requests that copy an object.
const COPY_REQUEST_BYTES: u64 = 8 << 20;
/// The number of concurrent requests that copy one object.
const COPY_REQUESTS_AT_ONCE: usize = 4;
/// The bytes of a reader's request to the object store for which it takes one permit.
const PERMIT_BYTES: u64 = 256 << 10;
/// The permits of all readers, which allow 32 MiB in flight.
const PERMITS: u64 = 128;
/// The endings of the names of the files in which version 0.4.0 cached layers.
const OLD_SUFFIXES: [&str; 2] = [".piece", ".index"];

/// A bounded cache in a directory of its own. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DiskCache {
    files: Arc<Files>,
    keys: Option<DataKeys>,
    headroom: Option<Arc<Headroom>>,
}

/// The state that the clones of a cache share.
#[derive(Debug)]
struct Files {
    pieces: Pieces,
    blocks: Blocks,
    misses: Mutex<Misses>,
    /// The number of times that corrupt data was found and repaired.
    repairs: AtomicU64,
    /// The frames that are being fetched.
    fetches: SingleFlight<(Digest, Range<u64>), Result<Bytes, ObjectError>>,
    /// The limit of requests to the object store. Reads from the disk do not wait for it.
    requests: Semaphore,
}

fn is_short(frames: &Range<u64>) -> bool {
    frames.end - frames.start <= SHORT_FRAMES
}

fn remove_old_files(directory: &Path) -> io::Result<()> {
    for file in std::fs::read_dir(directory)? {
        let file = file?;
        if OLD_SUFFIXES.iter().any(|suffix| file.file_name().to_string_lossy().ends_with(suffix)) {
            // A file that stays only takes space, and the next start tries again.
            let _ = std::fs::remove_file(file.path());
        }
    }
    Ok(())
}

impl DiskCache {
    /// Opens a cache of at most `limit_bytes` in a directory, and reuses the files of an earlier run. Fails if the files cannot be
    /// opened or read.
    pub fn open(directory: &Path, limit_bytes: u64) -> io::Result<DiskCache> {
        std::fs::create_dir_all(directory)?;
        remove_old_files(directory)?;
        let blocks = Blocks::open(directory, limit_bytes / BLOCKS_SHARE)?;
        let pieces = Pieces::open(directory, limit_bytes - blocks.capacity_bytes())?;
        let files = Files {
            misses: Mutex::new(Misses::new(pieces.capacity, pieces.slot_frames)),
            pieces,
            blocks,
            repairs: AtomicU64::new(0),
            fetches: SingleFlight::default(),
            requests: Semaphore::new(PERMITS as usize),
        };
        Ok(DiskCache { files: Arc::new(files), keys: None, headroom: None })
    }

    /// Configures the cache for the layers of `store`. The cache is encrypted if the store is.
    #[must_use]
    pub fn for_store(self, store: &ObjectStore) -> DiskCache {
        DiskCache { keys: store.data_keys().cloned(), ..self }
    }

    /// Makes the cache stop growing while its disk has less free space than `headroom`. It then evicts as a full cache does, and
    /// gives space back once the headroom is nearly gone.
    #[must_use]
    pub fn leaving(self, headroom: Option<Headroom>) -> DiskCache {
        DiskCache { headroom: headroom.map(Arc::new), ..self }
    }

    /// Whether the cache is encrypted, and the store's key ring has not been read yet. Nothing is read or written until then.
    fn lacks_keys(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.count() == 0)
    }

    /// Returns whether the disk has space for more, and tells the slots.
    fn check_disk(&self) -> bool {
        let has_space = self.headroom.as_ref().is_none_or(|headroom| headroom.is_free());
        self.files.pieces.slots.lock().is_disk_full = !has_space;
        has_space
    }

    /// Whether the cache has been short of room since its start. A write is then likely to evict something.
    pub fn is_tight(&self) -> bool {
        self.files.pieces.slots.lock().is_tight()
    }

    /// Returns how often corrupt data was found in the cache and repaired from the object store.
    pub fn repairs(&self) -> u64 {
        self.files.repairs.load(Ordering::Relaxed)
    }

    /// Counts one repair of corrupt data.
    pub(super) fn count_repair(&self) {
        self.files.repairs.fetch_add(1, Ordering::Relaxed);
    }

    /// Discards the cached bytes that have answered a read of `range` of an object, because they are corrupt.
    pub(super) fn forget(&self, key: &str, range: Range<u64>) {
        let object = Digest::of(key).id();
        let frames = frames_of(&range);
        self.files.pieces.remove(object, self.files.pieces.numbers(&range));
        if is_short(&frames) {
            self.files.blocks.remove(object, &frames);
        }
    }

    /// Forgets an object that has been deleted, and gives back its room. That takes tens of milliseconds where the file system
    /// discards blocks, so it must not occupy a thread that serves reads. Single blocks stay until others replace them.
    pub async fn forget_object(&self, key: String) {
        let files = self.files.clone();
        blocking(move || files.pieces.remove(Digest::of(&key).id(), 0..u32::MAX)).await;
    }

    /// Whether all pieces of an object of `object_bytes` are here. They are not read.
    pub fn has_object(&self, key: &str, object_bytes: u64) -> bool {
        self.missing(Digest::of(key), &(0..object_bytes)).is_empty()
    }

    /// Returns the numbers of the pieces that hold a range of an object and are not here.
    fn missing(&self, object: Digest, range: &Range<u64>) -> Vec<u32> {
        let numbers = self.files.pieces.numbers(range);
        let slots = self.files.pieces.slots.lock();
        let mut cached = slots.cached(object.id(), numbers.clone()).peekable();
        numbers.filter(|number| cached.next_if(|piece| piece.number == *number).is_none()).collect()
    }

    /// Returns how many of the last `most_bytes` of an object are here without a gap.
    pub(super) fn cached_end_bytes(&self, key: &str, object_bytes: u64, most_bytes: u64) -> u64 {
        let from = object_bytes.saturating_sub(most_bytes);
        let missing = self.missing(Digest::of(key), &(from..object_bytes));
        let after = |number: &u32| u64::from(number + 1) * self.files.pieces.piece_bytes();
        object_bytes.saturating_sub(missing.last().map_or(from, after))
    }

    /// Whether [`DiskCache::keep_index`] has succeeded for an object since the start, and the end of the object is still here.
    pub(super) fn has_index(&self, key: &str, object_bytes: u64) -> bool {
        let number = self.files.pieces.numbers(&(0..object_bytes)).end.saturating_sub(1);
        self.files.pieces.slots.lock().is_index(Piece { object: Digest::of(key).id(), number })
    }

    /// Whether there is room for the smallest index of an object.
    pub(super) fn has_room_for_index(&self, key: &str) -> bool {
        self.files.pieces.slots.lock().admit_index(Digest::of(key).id(), 1).is_some()
    }

    /// Caches the end of an object, which holds its index, and protects it from the eviction of present pieces. A read of a layer
    /// that does not fit then costs one request to the object store. Returns false if there is no room or the disk fails.
    pub(super) async fn keep_index(
        &self,
        store: &ObjectStore,
        key: &str,
        end: Range<u64>,
    ) -> Result<bool, ObjectError> {
        let object = Digest::of(key);
        let pieces = &self.files.pieces;
        let numbers = pieces.numbers(&end);
        self.check_disk();
        let Some(eviction) = pieces.slots.lock().admit_index(object.id(), numbers.len() as u32) else {
            return Ok(false);
        };
        let copy = Transfer { store, key, object_bytes: end.end, eviction, is_new: false };
        let is_kept = self.copy(copy, &self.missing(object, &end)).await?;
        if is_kept {
            let mut slots = pieces.slots.lock();
            numbers.for_each(|number| slots.mark_index(Piece { object: object.id(), number }));
        }
        Ok(is_kept)
    }

    /// Caches the first `prefix_bytes` of an immutable object, so that they can be read while the object store is unavailable. History
    /// makes room for it, unless the object is [claimed](DiskCache::claim) as history itself. Returns false if there is no room or
    /// the disk fails.
    pub async fn keep(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        prefix_bytes: u64,
    ) -> Result<bool, ObjectError> {
        let object = Digest::of(key);
        let missing = self.missing(object, &(0..prefix_bytes.min(object_bytes)));
        if missing.is_empty() {
            return Ok(true);
        }
        self.check_disk();
        let Some(eviction) = self.files.pieces.slots.lock().admit(object.id(), missing.len() as u32) else {
            return Ok(false);
        };
        self.copy(Transfer { store, key, object_bytes, eviction, is_new: true }, &missing).await
    }

    /// Fetches and writes the pieces with the given ascending numbers. Consecutive pieces share a request.
    async fn copy(&self, copy: Transfer<'_>, numbers: &[u32]) -> Result<bool, ObjectError> {
        let piece_bytes = self.files.pieces.piece_bytes();
        let together = (COPY_REQUEST_BYTES / piece_bytes) as usize;
        let request = |first: u32, count: u64| async move {
            let start = u64::from(first) * piece_bytes;
            let range = start..(start + count * piece_bytes).min(copy.object_bytes);
            let fetched = copy.store.get_range(copy.key, range).await?;
            Ok(self.write_pieces(Digest::of(copy.key), first, fetched, copy.eviction, copy.is_new).await)
        };
        let groups = numbers.chunk_by(|one, next| one + 1 == *next).flat_map(|run| run.chunks(together));
        let requests: Vec<_> = groups.map(|group| request(group[0], group.len() as u64)).collect();
        futures::stream::iter(requests).buffer_unordered(COPY_REQUESTS_AT_ONCE).try_all(std::future::ready).await
    }

    /// Writes consecutive pieces of an object, from the number `first` on. Only the last piece of the object may be short. With
    /// `is_new`, an object that no shard lists yet ranks as present. Returns false if there is no room or the disk fails.
    async fn write_pieces(&self, object: Digest, first: u32, content: Bytes, eviction: Eviction, is_new: bool) -> bool {
        let cache = self.clone();
        let write = move || {
            let pieces = &cache.files.pieces;
            let mut stored = Vec::new();
            if !cache.check_disk() && cache.headroom.as_deref().is_some_and(Headroom::is_nearly_gone) {
                // The store may be on the same disk, and grows by the same layers.
                pieces.shrink(2 * pieces.numbers(&(0..content.len() as u64)).len());
            }
            let is_written = (first..).zip(content.chunks(pieces.piece_bytes() as usize)).all(|(number, part)| {
                let piece = Piece { object: object.id(), number };
                let is_here = pieces.slots.lock().find(piece, false).is_some();
                let is_written = is_here || {
                    frames::seal(
                        cache.keys.as_ref(),
                        object,
                        u64::from(number) * pieces.slot_frames,
                        part,
                        &mut stored,
                    );
                    pieces.write(piece, &stored, eviction)
                };
                if is_new {
                    pieces.slots.lock().mark_new(object.id());
                }
                is_written
            });
            pieces.data.start_writeback();
            is_written
        };
        !self.lacks_keys() && blocking(write).await == Some(true)
    }

    /// Reads `range` of an object of `object_bytes` if all of it is here. The object store is not asked.
    pub async fn peek(&self, key: &str, object_bytes: u64, range: Range<u64>) -> Option<Bytes> {
        if range.end > object_bytes {
            return None;
        }
        self.read_local(Digest::of(key), range, false).await.ok()
    }

    /// Returns whether the cached pieces of an object cover a range of it.
    pub fn has_range(&self, key: &str, range: &Range<u64>) -> bool {
        self.files.pieces.locate(Digest::of(key).id(), &frames_of(range), false).is_some()
    }

    /// Reads `range` of an immutable object of `object_bytes`, from here or with one request to the store.
    pub async fn get_range(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        if range.is_empty() || range.end > object_bytes {
            let reason = format!("cannot read bytes {range:?} of a file of {object_bytes} bytes");
            return Err(ObjectError::Permanent { key: key.to_owned(), is_denied: false, reason });
        }
        let object = Digest::of(key);
        let miss = match self.read_local(object, range.clone(), true).await {
            Ok(bytes) => return Ok(bytes),
            Err(miss) => miss,
        };
        let frames = frames_of(&range);
        let fetch = Box::pin(self.fetch(store, key, object_bytes, frames.clone(), miss));
        let fetched = self.files.fetches.run((object, frames), fetch).await?;
        let skipped = (range.start % FRAME_BYTES as u64) as usize;
        Ok(fetched.slice(skipped..skipped + (range.end - range.start) as usize))
    }

    /// Counts a miss of some frames of an object. Returns whether their pieces should be fetched whole.
    fn count_miss(&self, object: Digest, frames: &Range<u64>) -> bool {
        let pieces = &self.files.pieces;
        let mut misses = self.files.misses.lock();
        let mut is_due = false;
        for number in pieces.numbers(&bytes_of(frames, u64::MAX)) {
            let first = u64::from(number) * pieces.slot_frames;
            let count = frames.end.min(first + pieces.slot_frames) - frames.start.max(first);
            is_due |= misses.count(Piece { object: object.id(), number }, count);
        }
        is_due && pieces.capacity > 0
    }

    /// Returns the content of some frames of an object from the store, and caches them or their pieces if that is worthwhile.
    async fn fetch(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        frames: Range<u64>,
        miss: Miss,
    ) -> Result<Bytes, ObjectError> {
        let object = Digest::of(key);
        let pieces = &self.files.pieces;
        // A damaged piece is replaced at once, so that its layer stays complete for an outage of the store.
        let takes_pieces = miss == Miss::Damaged || self.count_miss(object, &frames);
        let unit = if takes_pieces { pieces.slot_frames } else { 1 };
        let range = bytes_of(&(frames.start / unit * unit..frames.end.next_multiple_of(unit)), object_bytes);
        let permits = (range.end - range.start).div_ceil(PERMIT_BYTES).min(PERMITS) as u32;
        let _permits = self.files.requests.acquire_many(permits).await;
        let fetched = store.get_range(key, range.clone()).await?;
        let wanted = fetched.slice((frames.start % unit) as usize * FRAME_BYTES..);
        // In a cache that has never been short of room, whole layers are on their way, and a single block would be a duplicate.
        let takes_blocks = is_short(&frames) && pieces.slots.lock().is_tight();
        if takes_pieces {
            self.write_pieces(object, pieces.numbers(&range).start, fetched, Eviction::OfAny, false).await;
        } else if takes_blocks && !self.lacks_keys() {
            let cache = self.clone();
            blocking(move || cache.write_blocks(object, frames.start, &fetched)).await;
        }
        Ok(wanted)
    }

    fn write_blocks(&self, object: Digest, first: u64, content: &[u8]) {
        if self.check_disk() {
            let mut stored = Vec::new();
            frames::seal(self.keys.as_ref(), object, first, content, &mut stored);
            self.files.blocks.write(object.id(), first, &stored);
        }
    }
}

/// The source of a copy, and its rights in the cache.
#[derive(Clone, Copy)]
struct Transfer<'a> {
    store: &'a ObjectStore,
    key: &'a str,
    object_bytes: u64,
    eviction: Eviction,
    /// Whether the object ranks as present if no shard lists it yet.
    is_new: bool,
}
