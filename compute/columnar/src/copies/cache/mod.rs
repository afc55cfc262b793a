//! The column cache: keeps the columns of segments within a limit of memory, and spills the others to local disk.
//!
//! Every column counts from the moment it is built, so the limit also covers copies under construction and replaced copies that a query
//! still reads. Eviction is second-chance FIFO (Corbató, *A paging experiment with the Multics system*, 1968). Columns are immutable, so
//! each is written at most once. A column on disk takes about a thousandth of its size in memory.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::unsupervised;
use alluvium_storage::local_cache::Headroom;
use alluvium_storage::spill::{Extent, ExtentFile, SpillError};
use arrow::datatypes::DataType;
use metrics::{counter, gauge};
use parking_lot::Mutex;

use crate::columns::packed::Column;
use crate::copies::layout::refused;
use crate::copies::stored::{decode_column, encode_column};

/// The memory that a column takes even while it is on disk: its entry, and its minimum and maximum in the segment.
const ENTRY_BYTES: usize = 512;
/// The number of entries that are exempt from the memory limit, so that a very small cache can still hold columns.
const UNCOUNTED_ENTRIES: usize = 128;
/// The number of entries that a cache of any size may have (16 MiB).
const MIN_ENTRY_LIMIT: usize = 1 << 15;

/// The state of the error for a disk that other files have filled. Unlike the limit of the cache, that says nothing about the copies.
pub(crate) const DISK_IS_SHORT: SqlState = SqlState::INSUFFICIENT_RESOURCES;

/// The local disk space of a [`ColumnCache`].
pub(crate) struct ColumnDisk {
    pub(crate) directory: PathBuf,
    pub(crate) limit_bytes: usize,
    /// The free space that must be left, if the limit follows the disk.
    pub(crate) headroom: Option<Headroom>,
}

/// Keeps the columns of segments within a memory limit, and spills the others to local disk.
pub(crate) struct ColumnCache {
    limit_bytes: usize,
    resident_bytes: AtomicUsize,
    /// The number of columns, in memory or on disk.
    entries: AtomicUsize,
    /// The columns in memory; the first is the next candidate for eviction.
    queue: Mutex<VecDeque<Weak<CachedColumn>>>,
    disk: ColumnDisk,
    /// The spill file, which the first write creates. The file has no name, so it disappears with the process.
    file: OnceLock<Arc<ExtentFile>>,
    has_lost_columns: AtomicBool,
}

/// A column of a segment: in memory, on disk, or both. Dropping it frees both.
pub(crate) struct CachedColumn {
    cache: Arc<ColumnCache>,
    of: DataType,
    /// The column's size in memory.
    pub(crate) bytes: usize,
    is_referenced: AtomicBool,
    places: Mutex<Places>,
}

/// The locations of a column in memory and on disk. At least one of them is set.
struct Places {
    resident: Option<Arc<Column>>,
    spilled: Option<Arc<Extent>>,
}

impl ColumnCache {
    /// Creates a cache with `limit_bytes` of memory.
    pub(crate) fn new(limit_bytes: usize, disk: ColumnDisk) -> Arc<ColumnCache> {
        Arc::new(ColumnCache {
            limit_bytes,
            resident_bytes: AtomicUsize::new(0),
            entries: AtomicUsize::new(0),
            queue: Mutex::default(),
            disk,
            file: OnceLock::new(),
            has_lost_columns: AtomicBool::new(false),
        })
    }

    #[cfg(test)]
    pub(crate) fn for_tests(limit_bytes: usize, disk_bytes: usize) -> Arc<ColumnCache> {
        Self::new(limit_bytes, ColumnDisk { directory: std::env::temp_dir(), limit_bytes: disk_bytes, headroom: None })
    }

    /// Returns the limit of memory.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    /// Returns the most columns that the cache takes. Their entries leave a quarter of the memory to values.
    pub(crate) fn max_entries(&self) -> usize {
        (self.limit_bytes / 4 * 3 / ENTRY_BYTES).max(MIN_ENTRY_LIMIT)
    }

    /// Adds a column whose values have the type `of`. Fails with 53100 or [`DISK_IS_SHORT`] if memory is full and the disk takes no more, and with 0A000 if
    /// there are too many columns.
    pub(crate) fn insert(self: &Arc<Self>, column: Column, of: DataType) -> Result<Arc<CachedColumn>> {
        if self.entries.load(Ordering::Relaxed) >= self.max_entries() {
            return Err(refused("the columnar copies have more segments than --columnar-memory can keep track of"));
        }
        self.entries.fetch_add(1, Ordering::Relaxed);
        let bytes = column.bytes();
        let places = Mutex::new(Places { resident: Some(Arc::new(column)), spilled: None });
        let is_referenced = AtomicBool::new(false);
        let cached = Arc::new(CachedColumn { cache: self.clone(), of, bytes, is_referenced, places });
        self.admit(&cached);
        self.make_room(0)?;
        Ok(cached)
    }

    /// Whether reading a spilled column has failed since the last call. The copies must then be built again.
    pub(crate) fn take_loss(&self) -> bool {
        self.has_lost_columns.swap(false, Ordering::Relaxed)
    }

    fn admit(&self, column: &Arc<CachedColumn>) {
        self.resident_bytes.fetch_add(column.bytes, Ordering::Relaxed);
        gauge!("alluvium_columnar_memory_bytes").increment(column.bytes as f64);
        let mut queue = self.queue.lock();
        // Entries of dropped columns would otherwise pile up while nothing is evicted.
        if queue.len() == queue.capacity() {
            queue.retain(|column| column.strong_count() > 0);
            let live = queue.len();
            queue.reserve(live);
        }
        queue.push_back(Arc::downgrade(column));
    }

    fn release(&self, bytes: usize) {
        self.resident_bytes.fetch_sub(bytes, Ordering::Relaxed);
        gauge!("alluvium_columnar_memory_bytes").decrement(bytes as f64);
    }

    fn spill(&self, bytes: Vec<u8>) -> Result<Arc<Extent>> {
        let full = |reason: &dyn std::fmt::Display| {
            SqlError::new(SqlState::DISK_FULL, format!("could not write a column to local disk: {reason}"))
        };
        let short = || SqlError::new(DISK_IS_SHORT, "could not write a column to local disk: too little space is free");
        if self.disk.headroom.as_ref().is_some_and(|headroom| !headroom.is_free()) {
            return Err(short());
        }
        let file = match self.file.get() {
            Some(file) => file,
            None => {
                let file = ExtentFile::new(&self.disk.directory, self.disk.limit_bytes as u64)
                    .map_err(|error| full(&error))?;
                self.file.get_or_init(|| file)
            }
        };
        let extent = file.write(bytes).map_err(|error| match error {
            SpillError::Limit { .. } => full(&"the disk space for columnar data (--columnar-disk) is used up"),
            error if error.is_disk_full() => short(),
            error => full(&error),
        })?;
        gauge!("alluvium_columnar_disk_bytes").increment(extent.space_bytes() as f64);
        Ok(Arc::new(extent))
    }

    /// Returns the memory that counts against the limit.
    fn used_bytes(&self) -> usize {
        let entries = self.entries.load(Ordering::Relaxed).saturating_sub(UNCOUNTED_ENTRIES);
        self.resident_bytes.load(Ordering::Relaxed) + entries * ENTRY_BYTES
    }

    /// Evicts columns until `bytes` more fit.
    fn make_room(&self, bytes: usize) -> Result<()> {
        while self.used_bytes() + bytes > self.limit_bytes {
            let Some(entry) = self.queue.lock().pop_front() else { break };
            let Some(column) = entry.upgrade() else { continue };
            if column.is_referenced.swap(false, Ordering::Relaxed) {
                self.queue.lock().push_back(entry);
            } else if let Err(error) = column.evict() {
                self.queue.lock().push_back(entry);
                return Err(error);
            }
        }
        Ok(())
    }
}

impl CachedColumn {
    /// The values, read from disk if they were evicted. 58030 when that fails.
    pub(crate) fn get(self: &Arc<Self>) -> Result<Arc<Column>> {
        let extent = match &*self.places.lock() {
            Places { resident: Some(column), .. } => {
                self.is_referenced.store(true, Ordering::Relaxed);
                return Ok(column.clone());
            }
            Places { spilled, .. } => spilled.clone().expect("a column is written before it is evicted"),
        };
        let lost = |error: &dyn std::fmt::Display| {
            self.cache.has_lost_columns.store(true, Ordering::Relaxed);
            SqlError::new(SqlState::IO_ERROR, format!("could not read a column from local disk: {error}"))
        };
        let bytes = extent.read().map_err(|error| lost(&error))?;
        counter!("alluvium_columnar_disk_read_bytes_total").increment(bytes.len() as u64);
        // The cache has a limit of its own.
        let column = unsupervised(|| decode_column(bytes.into(), &self.of));
        let column = Arc::new(column.map_err(|error| lost(&error))?);
        // Without room the reader still gets its values, but they are not cached.
        if self.cache.make_room(self.bytes).is_ok() {
            let mut places = self.places.lock();
            if places.resident.is_none() {
                places.resident = Some(column.clone());
                self.cache.admit(self);
            }
        }
        Ok(column)
    }

    /// Returns the memory that the column currently takes.
    pub(crate) fn resident_bytes(&self) -> usize {
        if self.places.lock().resident.is_some() { self.bytes } else { 0 }
    }

    fn evict(&self) -> Result<()> {
        let mut places = self.places.lock();
        if let Places { resident: Some(column), spilled: spilled @ None } = &mut *places {
            let bytes = encode_column(column).map_err(|error| SqlError::internal(error.to_string()))?;
            *spilled = Some(unsupervised(|| self.cache.spill(bytes.into()))?);
        }
        if places.resident.take().is_some() {
            self.cache.release(self.bytes);
        }
        Ok(())
    }
}

impl Drop for CachedColumn {
    fn drop(&mut self) {
        let places = self.places.get_mut();
        if places.resident.is_some() {
            self.cache.release(self.bytes);
        }
        if let Some(extent) = places.spilled.take() {
            gauge!("alluvium_columnar_disk_bytes").decrement(extent.space_bytes() as f64);
        }
        self.cache.entries.fetch_sub(1, Ordering::Relaxed);
    }
}
