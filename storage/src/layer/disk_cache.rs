//! Pieces of layers on local disk, so that a read need not go to a distant object store again.
//!
//! Nothing but speed depends on this: the directory may be deleted at any time, also while it is used, and what fails
//! its checksum is fetched anew. A piece is a file of its own: the bytes and their CRC32, bound to the piece's name.
//!
//! The index of a layer is a file of the same form. Indexes have a share of the space that pieces cannot take, so a read whose index is
//! not in memory still costs one request to the object store.

use std::collections::HashSet;
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use moka::sync::Cache;
use tokio::sync::Semaphore;

use super::single_flight::SingleFlight;
use crate::blocking::blocking;
use crate::object::{ObjectError, ObjectStore};

/// Bytes of a piece: a few blocks, little enough that a read of one block is not held up.
const PIECE_BYTES: u64 = 256 << 10;
/// Pieces that are fetched together when an object is wanted whole.
const PIECES_TOGETHER: u64 = 32;
/// Such groups that are fetched at a time.
const GROUPS_AT_ONCE: usize = 4;
/// Pieces that readers fetch from the object store at a time: 32 MiB.
const PIECES_AT_ONCE: usize = 128;
const CRC_BYTES: usize = 4;
const SUFFIX: &str = "piece";
const INDEX_SUFFIX: &str = "index";
/// Indexes get one part in this many of the space. They take about 1.3 GB for a terabyte of pages.
const INDEX_SHARE: u64 = 16;

/// A bounded cache in a directory of its own. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DiskCache {
    directory: Arc<PathBuf>,
    /// File name to length. An entry that goes takes its file along.
    pieces: Cache<Arc<str>, u32>,
    /// The same for indexes.
    indexes: Cache<Arc<str>, u32>,
    /// Damage that was found and mended.
    repairs: Arc<AtomicU64>,
    /// The pieces that are being read, by name.
    reads: Arc<SingleFlight<Arc<str>, Result<Bytes, ObjectError>>>,
    /// Limit of requests to the object store. Pieces that are on disk do not wait for it.
    requests: Arc<Semaphore>,
}

/// What became of a piece on disk.
enum Piece {
    Sound(Bytes),
    /// Gone, or the directory is.
    Missing,
    /// Its bytes are not those that were written.
    Damaged,
}

fn piece_name(key: &str, number: u64) -> String {
    format!("{}.{number:x}.{SUFFIX}", object_name(key))
}

fn index_name(key: &str) -> String {
    format!("{}.{INDEX_SUFFIX}", object_name(key))
}

/// What the names of an object's pieces begin with. Keys consist of digits, letters, dashes and slashes.
fn object_name(key: &str) -> String {
    key.replace('/', "_")
}

fn crc_of(name: &str, bytes: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(name.as_bytes());
    crc.update(bytes);
    crc.finalize()
}

fn read_piece(directory: &Path, name: &str, expected_bytes: usize) -> Piece {
    let Ok(mut bytes) = std::fs::read(directory.join(name)) else { return Piece::Missing };
    let content = bytes.len().checked_sub(CRC_BYTES).filter(|&content| content == expected_bytes);
    let Some(content) = content else { return Piece::Damaged };
    let stored = u32::from_le_bytes(bytes[content..].try_into().expect("four bytes"));
    bytes.truncate(content);
    if crc_of(name, &bytes) == stored { Piece::Sound(Bytes::from(bytes)) } else { Piece::Damaged }
}

fn write_piece(directory: &Path, name: &str, bytes: &[u8]) -> std::io::Result<()> {
    static COUNTER: AtomicU64 = AtomicU64::new(0);
    let number = COUNTER.fetch_add(1, Ordering::Relaxed);
    let staged = directory.join(format!("{}-{number}.staged", std::process::id()));
    let mut content = Vec::with_capacity(bytes.len() + CRC_BYTES);
    content.extend_from_slice(bytes);
    content.extend_from_slice(&crc_of(name, bytes).to_le_bytes());
    let moved = File::create(&staged).and_then(|mut file| {
        file.write_all(&content)?;
        start_writeback(&file);
        std::fs::rename(&staged, directory.join(name))
    });
    if moved.is_err() {
        let _ = std::fs::remove_file(&staged);
    }
    moved
}

/// Starts to pass a file on to the device. The kernel would otherwise write the pieces of many seconds at once, and syncs of a log
/// on the same device would wait behind them.
#[cfg(target_os = "linux")]
fn start_writeback(file: &File) {
    use std::os::fd::AsRawFd;
    // SAFETY: the descriptor is open. The call changes no content, and failing leaves the writeback to the kernel.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_: &File) {}

/// The names and lengths of files, below a limit of bytes. An entry that is evicted takes its file along.
fn files_in(directory: &Arc<PathBuf>, limit_bytes: u64) -> Cache<Arc<str>, u32> {
    let directory = directory.clone();
    Cache::builder()
        .max_capacity(limit_bytes)
        .weigher(|_, bytes: &u32| *bytes)
        .eviction_listener(move |name: Arc<Arc<str>>, _, cause| {
            if cause.was_evicted() {
                // Gone already, or the directory is: as wanted.
                let _ = std::fs::remove_file(directory.join(&**name));
            }
        })
        .build()
}

fn has_room(files: &Cache<Arc<str>, u32>, more_bytes: u64) -> bool {
    files.run_pending_tasks();
    files.policy().max_capacity().is_none_or(|limit| files.weighted_size() + more_bytes <= limit)
}

impl DiskCache {
    /// Uses a directory, and what an earlier run left in it, below a limit of bytes.
    pub fn open(directory: &Path, limit_bytes: u64) -> std::io::Result<DiskCache> {
        std::fs::create_dir_all(directory)?;
        let (directory, repairs) = (Arc::new(directory.to_owned()), Arc::default());
        let index_bytes = limit_bytes / INDEX_SHARE;
        let (pieces, indexes) = (files_in(&directory, limit_bytes - index_bytes), files_in(&directory, index_bytes));
        for file in std::fs::read_dir(&*directory)? {
            let file = file?;
            match file.file_name().to_str() {
                Some(name) if name.ends_with(SUFFIX) || name.ends_with(INDEX_SUFFIX) => {
                    let bytes = u32::try_from(file.metadata()?.len()).unwrap_or(u32::MAX);
                    let files = if name.ends_with(SUFFIX) { &pieces } else { &indexes };
                    files.insert(Arc::from(name), bytes);
                }
                Some(name) if name.ends_with(".staged") => std::fs::remove_file(file.path())?,
                // Not ours.
                _ => {}
            }
        }
        let requests = Arc::new(Semaphore::new(PIECES_AT_ONCE));
        Ok(DiskCache { directory, pieces, indexes, repairs, reads: Arc::default(), requests })
    }

    /// How often damage was found here, and mended from the object store.
    pub fn repairs(&self) -> u64 {
        self.repairs.load(Ordering::Relaxed)
    }

    /// Notes that damage was mended.
    pub(super) fn count_repair(&self) {
        self.repairs.fetch_add(1, Ordering::Relaxed);
    }

    /// Forgets the pieces with `range` of an object: they are not what they should be.
    pub(super) fn forget(&self, key: &str, range: Range<u64>) {
        for number in range.start / PIECE_BYTES..range.end.div_ceil(PIECE_BYTES) {
            self.pieces.invalidate(piece_name(key, number).as_str());
        }
    }

    /// Forgets objects that have been deleted, and gives back their room.
    pub fn forget_objects<'a>(&self, keys: impl Iterator<Item = &'a str>) {
        let names: HashSet<String> = keys.map(object_name).collect();
        let is_gone = |piece: &str| piece.split('.').next().is_some_and(|name| names.contains(name));
        let gone: Vec<_> = self.pieces.iter().map(|(piece, _)| piece).filter(|piece| is_gone(piece)).collect();
        for piece in gone {
            self.pieces.invalidate(&**piece);
            let _ = std::fs::remove_file(self.directory.join(&**piece));
        }
        for index in names.iter().map(|name| index_name(name)) {
            if self.indexes.remove(index.as_str()).is_some() {
                let _ = std::fs::remove_file(self.directory.join(index));
            }
        }
    }

    /// The encoded index of an object; `None` if its file is missing or fails its checksum.
    pub(super) async fn index(&self, key: &str) -> Option<Bytes> {
        let (directory, name) = (self.directory.clone(), index_name(key));
        let (bytes, wanted) = ((self.indexes.get(name.as_str())? as usize).saturating_sub(CRC_BYTES), name.clone());
        match blocking(move || read_piece(&directory, &wanted, bytes)).await? {
            Piece::Sound(found) => return Some(found),
            Piece::Damaged => self.count_repair(),
            Piece::Missing => {}
        }
        self.indexes.invalidate(name.as_str());
        None
    }

    /// Whether an object's index is here.
    pub(super) fn has_index(&self, key: &str) -> bool {
        self.indexes.contains_key(index_name(key).as_str())
    }

    /// Whether an index of this size would evict no other.
    pub(super) fn has_room_for_index(&self, bytes: u64) -> bool {
        has_room(&self.indexes, bytes)
    }

    /// Stores the encoded index of an object. False: the disk does not take it.
    pub(super) async fn keep_index(&self, key: &str, content: Bytes) -> bool {
        self.keep_file(&self.indexes, Arc::from(index_name(key)), content).await
    }

    /// Copies the first `prefix_bytes` of an immutable object, so that they can be read while the store is away. False: there is no
    /// room, or the disk does not take them.
    pub async fn keep(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        prefix_bytes: u64,
    ) -> Result<bool, ObjectError> {
        let is_here = |number: u64| self.pieces.contains_key(piece_name(key, number).as_str());
        let missing: Vec<u64> =
            (0..prefix_bytes.min(object_bytes).div_ceil(PIECE_BYTES)).filter(|number| !is_here(*number)).collect();
        if missing.is_empty() {
            return Ok(true);
        }
        if !has_room(&self.pieces, missing.len() as u64 * PIECE_BYTES) {
            return Ok(false);
        }
        let groups = missing.chunk_by(|one, next| one + 1 == *next && next % PIECES_TOGETHER != 0);
        let groups: Vec<_> = groups.map(|numbers| self.keep_group(store, key, object_bytes, numbers)).collect();
        let mut kept = futures::stream::iter(groups).buffer_unordered(GROUPS_AT_ONCE);
        while let Some(is_kept) = kept.try_next().await? {
            if !is_kept {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fetches consecutive pieces with one request. False: one is not kept.
    async fn keep_group(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        numbers: &[u64],
    ) -> Result<bool, ObjectError> {
        let range = numbers[0] * PIECE_BYTES..((numbers[numbers.len() - 1] + 1) * PIECE_BYTES).min(object_bytes);
        let fetched = store.get_range(key, range).await?;
        for (number, piece) in numbers.iter().zip(0..) {
            let from = piece * PIECE_BYTES as usize;
            let content = fetched.slice(from..(from + PIECE_BYTES as usize).min(fetched.len()));
            if !self.keep_file(&self.pieces, Arc::from(piece_name(key, *number)), content).await {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A full or missing disk only means that the piece is fetched again. False: it is not kept.
    async fn keep_file(&self, files: &Cache<Arc<str>, u32>, name: Arc<str>, content: Bytes) -> bool {
        let (directory, wanted, bytes) = (self.directory.clone(), name.clone(), content.len() + CRC_BYTES);
        let is_written = blocking(move || write_piece(&directory, &wanted, &content).ok()).await.flatten().is_some();
        if is_written {
            files.insert(name, u32::try_from(bytes).expect("a piece is small"));
        }
        is_written
    }

    /// Reads `range` of an object of `object_bytes` if all of it is here. The object store is not asked.
    pub async fn peek(&self, key: &str, object_bytes: u64, range: Range<u64>) -> Option<Bytes> {
        if range.start > range.end || range.end > object_bytes {
            return None;
        }
        let mut found = BytesMut::new();
        for number in range.start / PIECE_BYTES..range.end.div_ceil(PIECE_BYTES) {
            let (begin, end) = (number * PIECE_BYTES, ((number + 1) * PIECE_BYTES).min(object_bytes));
            let (directory, name) = (self.directory.clone(), piece_name(key, number));
            let local = move |offset: u64| usize::try_from(offset.clamp(begin, end) - begin).expect("a piece is small");
            let Piece::Sound(piece) = blocking(move || read_piece(&directory, &name, local(end))).await? else {
                return None;
            };
            found.extend_from_slice(&piece[local(range.start)..local(range.end)]);
        }
        Some(found.freeze())
    }

    /// Reads `range` of an immutable object of `object_bytes`, from here or from the store.
    pub async fn get_range(
        &self,
        store: &ObjectStore,
        key: &str,
        object_bytes: u64,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        let numbers = range.start / PIECE_BYTES..range.end.div_ceil(PIECE_BYTES);
        let first_offset = numbers.start * PIECE_BYTES;
        let read = |number| {
            let name: Arc<str> = Arc::from(piece_name(key, number));
            let range = number * PIECE_BYTES..((number + 1) * PIECE_BYTES).min(object_bytes);
            self.reads.run(name.clone(), self.piece(store, key, name, range))
        };
        let pieces = try_join_all(numbers.map(read)).await?;
        let local = |offset: u64| usize::try_from(offset - first_offset).expect("within what was read");
        let wanted = local(range.start)..local(range.end);
        let joined = match pieces.as_slice() {
            [one] => one.clone(),
            several => several
                .iter()
                .fold(BytesMut::new(), |mut all, piece| {
                    all.extend_from_slice(piece);
                    all
                })
                .freeze(),
        };
        if wanted.end > joined.len() {
            let reason = format!("{range:?} asked for, the object has {object_bytes} bytes");
            return Err(ObjectError::Permanent { key: key.to_owned(), reason });
        }
        Ok(joined.slice(wanted))
    }

    async fn piece(
        &self,
        store: &ObjectStore,
        key: &str,
        name: Arc<str>,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        let bytes = usize::try_from(range.end.saturating_sub(range.start)).expect("a piece is small");
        let mut damaged = false;
        if self.pieces.get(&name).is_some() {
            let (directory, wanted) = (self.directory.clone(), name.clone());
            match blocking(move || read_piece(&directory, &wanted, bytes)).await {
                Some(Piece::Sound(found)) => return Ok(found),
                Some(Piece::Damaged) => damaged = true,
                Some(Piece::Missing) | None => {}
            }
        }
        let _permit = self.requests.acquire().await;
        let fetched = store.get_range(key, range).await?;
        if damaged {
            self.count_repair();
        }
        self.keep_file(&self.pieces, name, fetched.clone()).await;
        Ok(fetched)
    }
}

/// The copy of an object that is being uploaded, so that it need not be read back. It ends where there is no room. Dropping it
/// before [`WriteThrough::finish`] removes it.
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
        while self.pending.len() >= PIECE_BYTES as usize {
            let piece = self.pending.split_to(PIECE_BYTES as usize);
            self.write(piece.freeze()).await;
        }
    }

    async fn write(&mut self, piece: Bytes) {
        let (disk, name) = (&self.disk, Arc::from(piece_name(&self.key, self.pieces)));
        if !self.has_ended {
            self.pieces += 1;
            self.has_ended = !has_room(&disk.pieces, PIECE_BYTES) || !disk.keep_file(&disk.pieces, name, piece).await;
        }
    }

    /// The object exists, and has ended with the pending bytes.
    pub async fn finish(mut self) {
        self.write_pieces().await;
        let last = self.pending.split().freeze();
        if !last.is_empty() {
            self.write(last).await;
        }
        self.pieces = 0;
    }
}

impl Drop for WriteThrough {
    fn drop(&mut self) {
        for name in (0..self.pieces).map(|number| piece_name(&self.key, number)) {
            self.disk.pieces.invalidate(name.as_str());
            let _ = std::fs::remove_file(self.disk.directory.join(name));
        }
    }
}
