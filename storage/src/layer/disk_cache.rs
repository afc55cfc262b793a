//! Pieces of layers on local disk, so that a read need not go to a distant object store again.
//!
//! Nothing but speed depends on this: the directory may be deleted at any time, also while it is used, and what fails
//! its checksum is fetched anew. A piece is a file of its own: the bytes and their CRC32, bound to the piece's name. The
//! bytes of an encrypted store are sealed with its data key, so the cache outlives the process as any other.
//!
//! The blocks of a layer have checksums of their own. Unless the cache is encrypted, they are read without the rest of their pieces.
//!
//! The index of a layer is a file of the same form. Indexes have a share of the space that pieces cannot take, so a read whose index is
//! not in memory still costs one request to the object store.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::Semaphore;

use super::single_flight::SingleFlight;
use crate::blocking::blocking;
use crate::encryption::{DataKeys, Purpose, SEAL_BYTES};
use crate::local_cache::LocalCache;
use crate::object::{ObjectError, ObjectStore};

/// The size of a piece, the unit in which layers are cached. A piece holds only a few blocks, so that fetching it does
/// not delay a read of one block.
const PIECE_BYTES: u64 = 256 << 10;
/// The number of cache chunks that are fetched together when a whole object is needed.
const PIECES_TOGETHER: u64 = 32;
/// The number of groups of `PIECES_TOGETHER` pieces that are fetched concurrently.
const GROUPS_AT_ONCE: usize = 4;
/// The maximum number of cache chunks that readers fetch from the object store concurrently, 32 MiB in total.
const PIECES_AT_ONCE: usize = 128;
const SUFFIX: &str = "piece";
const INDEX_SUFFIX: &str = "index";
/// Indexes get one part in this many of the space. They take about 1.3 GB for a terabyte of pages.
const INDEX_SHARE: u64 = 16;

type Files = Arc<LocalCache<Arc<str>>>;

/// A bounded cache in a directory of its own. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DiskCache {
    pieces: Files,
    indexes: Files,
    /// The highest chunk number of any cached object, so that an object's chunks can be found without a scan.
    last_piece: Arc<AtomicU64>,
    /// The number of times that corrupt data was found and repaired.
    repairs: Arc<AtomicU64>,
    /// The pieces that are being read, by name.
    reads: Arc<SingleFlight<Arc<str>, Result<Bytes, ObjectError>>>,
    /// Limit of requests to the object store. Pieces that are on disk do not wait for it.
    requests: Arc<Semaphore>,
    keys: Option<DataKeys>,
}

fn piece_name(key: &str, number: u64) -> Arc<str> {
    format!("{}.{number:x}.{SUFFIX}", key.replace('/', "_")).into()
}

fn index_name(key: &str) -> Arc<str> {
    format!("{}.{INDEX_SUFFIX}", key.replace('/', "_")).into()
}

fn piece_numbers(range: &Range<u64>) -> Range<u64> {
    range.start / PIECE_BYTES..range.end.div_ceil(PIECE_BYTES)
}

/// Assembles a byte range of an object from the cached chunks that contain it.
fn joined(pieces: &[Bytes], range: &Range<u64>) -> Option<Bytes> {
    let all = if let [one] = pieces { one.clone() } else { pieces.concat().into() };
    let start = (range.start % PIECE_BYTES) as usize;
    let length = range.end.checked_sub(range.start)? as usize;
    all.get(start..start + length).map(|wanted| all.slice_ref(wanted))
}

fn has_room(files: &Files, more_bytes: u64) -> bool {
    let (used_bytes, capacity_bytes) = files.usage();
    used_bytes + more_bytes <= capacity_bytes
}

impl DiskCache {
    /// Opens a cache of at most `limit_bytes` in a directory, and reuses the files of an earlier run.
    pub fn open(directory: &Path, limit_bytes: u64) -> std::io::Result<DiskCache> {
        let pieces = Arc::new(LocalCache::open(directory, SUFFIX, limit_bytes - limit_bytes / INDEX_SHARE)?);
        let indexes = Arc::new(LocalCache::open(directory, INDEX_SUFFIX, limit_bytes / INDEX_SHARE)?);
        let number = |name: &Arc<str>| u64::from_str_radix(name.rsplit('.').nth(1)?, 16).ok();
        let last_piece = Arc::new(pieces.keys(usize::MAX).iter().filter_map(number).max().unwrap_or(0).into());
        let requests = Arc::new(Semaphore::new(PIECES_AT_ONCE));
        Ok(DiskCache {
            pieces,
            indexes,
            last_piece,
            repairs: Arc::default(),
            reads: Arc::default(),
            requests,
            keys: None,
        })
    }

    /// Configures the cache for the layers of `store`. The cache is encrypted if the store is.
    #[must_use]
    pub fn for_store(self, store: &ObjectStore) -> DiskCache {
        DiskCache { keys: store.data_keys().cloned(), ..self }
    }

    /// Returns the data keys, or `None` if the cache is not encrypted. Fails while the store's key ring has not been
    /// read.
    fn keys(&self) -> Result<Option<DataKeys>, ()> {
        if self.keys.as_ref().is_some_and(|keys| keys.count() == 0) { Err(()) } else { Ok(self.keys.clone()) }
    }

    /// Writes a cache file. Returns false if the cache has no room, or if the disk is full or missing. The bytes must
    /// then be fetched again when needed.
    async fn write(&self, files: &Files, name: Arc<str>, content: Bytes, evicts: bool) -> bool {
        let (files, Ok(keys)) = (files.clone(), self.keys()) else { return false };
        let write = move || {
            let sealed = keys.map(|keys| keys.seal(Purpose::LayerCache, name.as_bytes(), &[&content]));
            files.write(name, (), sealed.as_deref().unwrap_or(&content), evicts)
        };
        matches!(blocking(write).await, Some(Ok(Some(_))))
    }

    /// Returns how often corrupt data was found in the cache and repaired from the object store.
    pub fn repairs(&self) -> u64 {
        self.repairs.load(Ordering::Relaxed)
    }

    /// Counts one repair of corrupt data.
    pub(super) fn count_repair(&self) {
        self.repairs.fetch_add(1, Ordering::Relaxed);
    }

    /// Discards the cached pieces that hold `range` of an object, because they are corrupt.
    pub(super) fn forget(&self, key: &str, range: Range<u64>) {
        piece_numbers(&range).for_each(|number| self.pieces.remove(&piece_name(key, number)));
    }

    /// Forgets an object that has been deleted, and gives back its room. Removing its files takes tens of milliseconds where the file
    /// system discards blocks, so it must not occupy a thread that serves reads.
    pub async fn forget_object(&self, key: String) {
        let cache = self.clone();
        let remove = move || {
            cache.forget(&key, 0..(cache.last_piece.load(Ordering::Relaxed) + 1) * PIECE_BYTES);
            cache.indexes.remove(&index_name(&key));
        };
        blocking(remove).await;
    }

    /// The encoded index of an object; `None` if its file is missing or fails its checksum.
    pub(super) async fn index(&self, key: &str) -> Option<Bytes> {
        self.read(&self.indexes, index_name(key), true).await
    }

    async fn read(&self, files: &Files, name: Arc<str>, counts_use: bool) -> Option<Bytes> {
        let (at, ()) = files.find(&name, counts_use)?;
        let files = files.clone();
        let keys = self.keys().ok()?;
        let mut bytes = vec![0; at.length as usize];
        let read = move || -> std::io::Result<Bytes> {
            files.read(&[(name.clone(), at)], &mut bytes)?;
            let Some(keys) = keys else { return Ok(bytes.into()) };
            let content = keys.unseal(Purpose::LayerCache, name.as_bytes(), &bytes);
            content.map(Bytes::from).inspect_err(|_| files.remove(&name)).map_err(std::io::Error::other)
        };
        let read = blocking(read).await?;
        if read.as_ref().is_err_and(|error| error.kind() != ErrorKind::NotFound) {
            self.count_repair();
        }
        read.ok()
    }

    /// Reads a range of an object without the rest of its pieces, and so without verifying their checksums. Returns `None` if
    /// the cache is encrypted, or if a piece is missing or unreadable. The caller must verify the bytes. After any failure it
    /// must use [`DiskCache::get_range`], which counts and repairs damage.
    pub(super) async fn unverified_range(&self, key: &str, range: Range<u64>) -> Option<Bytes> {
        if self.keys.is_some() {
            return None;
        }
        let mut parts = Vec::new();
        for number in piece_numbers(&range) {
            let name = piece_name(key, number);
            self.pieces.find(&name, true)?;
            let begin = number * PIECE_BYTES;
            parts.push((name, range.start.saturating_sub(begin)..(range.end - begin).min(PIECE_BYTES)));
        }
        let pieces = self.pieces.clone();
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        let read = move || {
            for (name, part) in parts {
                pieces.read_unverified(&name, part, &mut bytes).ok()?;
            }
            Some(bytes.into())
        };
        blocking(read).await?
    }

    /// Whether all pieces of an object of `object_bytes` are here. Their files are not read.
    pub fn has_object(&self, key: &str, object_bytes: u64) -> bool {
        piece_numbers(&(0..object_bytes)).all(|number| self.pieces.find(&piece_name(key, number), false).is_some())
    }

    /// Returns whether an object's index is cached.
    pub(super) fn has_index(&self, key: &str) -> bool {
        self.indexes.find(&index_name(key), false).is_some()
    }

    /// Whether an index of this size would evict no other.
    pub(super) fn has_room_for_index(&self, bytes: u64) -> bool {
        has_room(&self.indexes, bytes)
    }

    /// Stores the encoded index of an object. Returns false if it could not be written to disk.
    pub(super) async fn keep_index(&self, key: &str, content: Bytes) -> bool {
        self.write(&self.indexes, index_name(key), content, true).await
    }

    async fn keep_piece(&self, key: &str, number: u64, content: Bytes, evicts: bool) -> bool {
        self.last_piece.fetch_max(number, Ordering::Relaxed);
        self.write(&self.pieces, piece_name(key, number), content, evicts).await
    }

    /// Caches the first `prefix_bytes` of an immutable object, so that they can be read while the object store is
    /// unavailable. Returns false if there is no room or the disk write fails.
    pub async fn keep(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        prefix_bytes: u64,
    ) -> Result<bool, ObjectError> {
        let is_here = |number: u64| self.pieces.find(&piece_name(key, number), false).is_some();
        let missing: Vec<u64> =
            (0..prefix_bytes.min(object_bytes).div_ceil(PIECE_BYTES)).filter(|number| !is_here(*number)).collect();
        if !has_room(&self.pieces, missing.len() as u64 * PIECE_BYTES) {
            return Ok(false);
        }
        let groups = missing.chunk_by(|one, next| one + 1 == *next && next % PIECES_TOGETHER != 0);
        // Consecutive pieces share a request.
        let keep = |numbers: Range<u64>| async move {
            let range = numbers.start * PIECE_BYTES..(numbers.end * PIECE_BYTES).min(object_bytes);
            let fetched = store.get_range(key, range).await?;
            for (number, piece) in numbers.zip(fetched.chunks(PIECE_BYTES as usize)) {
                if !self.keep_piece(key, number, fetched.slice_ref(piece), false).await {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let groups: Vec<_> = groups.map(|numbers| keep(numbers[0]..numbers[0] + numbers.len() as u64)).collect();
        futures::stream::iter(groups).buffer_unordered(GROUPS_AT_ONCE).try_all(std::future::ready).await
    }

    /// Reads `range` of an object of `object_bytes` if all of it is here. The object store is not asked.
    pub async fn peek(&self, key: &str, object_bytes: u64, range: Range<u64>) -> Option<Bytes> {
        let mut pieces = Vec::new();
        for number in piece_numbers(&range) {
            let piece = self.read(&self.pieces, piece_name(key, number), false).await?;
            let length = PIECE_BYTES.min(object_bytes.checked_sub(number * PIECE_BYTES)?);
            pieces.push((piece.len() as u64 == length).then_some(piece)?);
        }
        joined(&pieces, &range)
    }

    /// Reads `range` of an immutable object of `object_bytes`, from here or from the store.
    pub async fn get_range(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        let piece = |number: u64| async move {
            let range = number * PIECE_BYTES..((number + 1) * PIECE_BYTES).min(object_bytes);
            let found = self.read(&self.pieces, piece_name(key, number), true).await;
            if let Some(found) = found.filter(|found| range.start + found.len() as u64 == range.end) {
                return Ok(found);
            }
            let _permit = self.requests.acquire().await;
            let fetched = store.get_range(key, range).await?;
            // A piece that could not be opened is still here. Replacing it would fail as well, and drop it.
            let kept = self.pieces.find(&piece_name(key, number), false);
            let file_bytes = fetched.len() + if self.keys.is_some() { SEAL_BYTES } else { 0 };
            if kept.is_none_or(|(at, ())| at.length as usize != file_bytes) {
                self.keep_piece(key, number, fetched.clone(), true).await;
            }
            Ok(fetched)
        };
        let reads = piece_numbers(&range).map(|number| self.reads.run(piece_name(key, number), piece(number)));
        joined(&try_join_all(reads).await?, &range).ok_or_else(|| {
            let reason = format!("cannot read bytes {range:?} of a file of {object_bytes} bytes");
            ObjectError::Permanent { key: key.to_owned(), reason }
        })
    }
}

/// A cached copy of an object that is written during its upload, so that the object need not be read back. Copying
/// stops when the cache is full. The copy is removed if this value is dropped before [`WriteThrough::finish`].
pub(super) struct WriteThrough {
    disk: DiskCache,
    key: String,
    /// The bytes after the last piece.
    pub pending: BytesMut,
    pieces: u64,
    has_ended: bool,
}

impl WriteThrough {
    pub fn new(disk: &DiskCache, key: &str) -> WriteThrough {
        WriteThrough { disk: disk.clone(), key: key.to_owned(), pending: BytesMut::new(), pieces: 0, has_ended: false }
    }

    /// Writes the whole pieces among the pending bytes.
    pub async fn write_pieces(&mut self) {
        self.write(PIECE_BYTES as usize).await;
    }

    async fn write(&mut self, min_bytes: usize) {
        while self.pending.len() >= min_bytes {
            let piece = self.pending.split_to(self.pending.len().min(PIECE_BYTES as usize)).freeze();
            self.pieces += 1;
            self.has_ended = self.has_ended || !self.disk.keep_piece(&self.key, self.pieces - 1, piece, false).await;
        }
    }

    /// Completes the copy after the upload has succeeded. The pending bytes are the end of the object.
    pub async fn finish(mut self) {
        self.write(1).await;
        self.pieces = 0;
    }
}

impl Drop for WriteThrough {
    fn drop(&mut self) {
        self.disk.forget(&self.key, 0..self.pieces * PIECE_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::AtomicBool;

    use super::*;
    use crate::local_cache::Disk;
    use crate::object::RetryPolicy;

    /// A disk that has no file descriptors after its first write.
    #[derive(Debug, Default)]
    struct Exhausted(AtomicBool);

    impl Disk for Exhausted {
        fn read(&self, _: &str, _: u64, _: &mut [u8]) -> io::Result<Option<u32>> {
            Err(io::Error::from_raw_os_error(libc::EMFILE))
        }

        fn write(&self, _: &str, _: u64, _: &[u8], _: u32) -> io::Result<()> {
            if self.0.swap(true, Ordering::Relaxed) { Err(io::Error::from_raw_os_error(libc::EMFILE)) } else { Ok(()) }
        }
    }

    /// A disk that reports the threads on which files are removed.
    #[derive(Debug)]
    struct Removals(std::sync::mpsc::Sender<std::thread::ThreadId>);

    impl Disk for Removals {
        fn read(&self, _: &str, _: u64, _: &mut [u8]) -> io::Result<Option<u32>> {
            Err(ErrorKind::NotFound.into())
        }

        fn write(&self, _: &str, _: u64, _: &[u8], _: u32) -> io::Result<()> {
            Ok(())
        }

        fn remove(&self, _: &str) {
            self.0.send(std::thread::current().id()).unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn files_of_a_deleted_object_are_removed_on_another_thread() {
        let directory = tempfile::tempdir().unwrap();
        let (sender, removals) = std::sync::mpsc::channel();
        let pieces = Arc::new(LocalCache::new(Box::new(Removals(sender)), 0, 100));
        pieces.write(piece_name("layer", 0), (), b"piece", false).unwrap();
        DiskCache { pieces, ..DiskCache::open(directory.path(), 100).unwrap() }.forget_object("layer".into()).await;
        assert_ne!(removals.try_recv().unwrap(), std::thread::current().id());
    }

    #[tokio::test]
    async fn a_range_is_put_together_from_parts_of_pieces() {
        let directory = tempfile::tempdir().unwrap();
        let store = ObjectStore::memory(RetryPolicy::none());
        let size = 2 * PIECE_BYTES + 10;
        store.put("layer", (0..size).map(|number| (number % 251) as u8).collect::<Bytes>()).await.unwrap();
        let cache = DiskCache::open(directory.path(), 1 << 20).unwrap();
        assert_eq!(cache.unverified_range("layer", 0..5).await, None);
        for range in [0..5, 7..PIECE_BYTES, PIECE_BYTES..PIECE_BYTES + 1, PIECE_BYTES - 1..size] {
            let verified = cache.get_range(&store, "layer", size, range.clone()).await.unwrap();
            assert_eq!(cache.unverified_range("layer", range).await, Some(verified));
        }
    }

    #[tokio::test]
    async fn a_piece_that_cannot_be_opened_survives_its_refetch() {
        let directory = tempfile::tempdir().unwrap();
        let store = ObjectStore::memory(RetryPolicy::none());
        store.put("layer", Bytes::from_static(b"piece")).await.unwrap();
        let pieces = Arc::new(LocalCache::new(Box::<Exhausted>::default(), 0, 100));
        let cache = DiskCache { pieces, ..DiskCache::open(directory.path(), 100).unwrap() };
        for _ in 0..2 {
            assert_eq!(cache.get_range(&store, "layer", 5, 0..5).await.unwrap(), "piece");
            assert!(cache.pieces.find(&piece_name("layer", 0), false).is_some());
        }
    }
}
