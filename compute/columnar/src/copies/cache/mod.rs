//! The column cache: keeps the columns of segments within a limit of memory, and spills the others to local disk.
//!
//! Every column counts from the moment it is built, so the limit also covers copies under construction and replaced copies that a query
//! still reads. Eviction is second-chance FIFO (Corbató, *A paging experiment with the Multics system*, 1968). Columns are immutable, so
//! each is written at most once.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::unsupervised;
use alluvium_storage::local_cache::{LocalCache, LocalFile, Location};
use arrow::datatypes::DataType;
use metrics::{counter, gauge};
use parking_lot::Mutex;

use crate::columns::packed::Column;
use crate::copies::stored::{decode_column, encode_column};

const BLOCK_BYTES: usize = 16 << 10;
/// Memory for each block on disk: its entries in the index and in an [`Extent`], with their spare capacity.
const INDEX_BYTES_PER_BLOCK: usize = 200;
/// The size up to which the index of spilled blocks is exempt from the memory limit, so that a very small cache can
/// still hold columns.
const UNCOUNTED_INDEX_BYTES: usize = 64 << 10;

/// Returns the maximum file size for a cache with `limit_bytes` of memory. The file's index takes at most four fifths
/// of that memory, or 13 MB.
pub(crate) fn max_disk_bytes(limit_bytes: usize) -> usize {
    limit_bytes.saturating_mul(64).max(1 << 30)
}

/// The blocks of a column on disk. They are never evicted, because they may be its only copy.
type Extent = Vec<(u64, Location)>;

/// Keeps the columns of segments within a memory limit, and spills the others to local disk.
pub(crate) struct ColumnCache {
    limit_bytes: usize,
    resident_bytes: AtomicUsize,
    /// The memory of the index of `blocks` that counts against the limit. The index never shrinks.
    index_bytes: AtomicUsize,
    /// The columns in memory; the first is the next candidate for eviction.
    queue: Mutex<VecDeque<Weak<CachedColumn>>>,
    directory: PathBuf,
    disk_bytes: u64,
    /// The spill file, which the first write creates. The file has no name, so it disappears with the process.
    blocks: OnceLock<LocalCache<u64>>,
    next_block: AtomicU64,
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
    spilled: Option<Extent>,
}

impl ColumnCache {
    /// A cache of `limit_bytes` of memory, with a file of at most `disk_bytes` in `directory`.
    pub(crate) fn new(limit_bytes: usize, directory: PathBuf, disk_bytes: usize) -> Arc<ColumnCache> {
        Arc::new(ColumnCache {
            limit_bytes,
            resident_bytes: AtomicUsize::new(0),
            index_bytes: AtomicUsize::new(0),
            queue: Mutex::default(),
            directory,
            disk_bytes: disk_bytes as u64,
            blocks: OnceLock::new(),
            next_block: AtomicU64::new(0),
            has_lost_columns: AtomicBool::new(false),
        })
    }

    /// Adds a column whose values have the type `of`. 53100 when memory is full and the disk takes no more.
    pub(crate) fn insert(self: &Arc<Self>, column: Column, of: DataType) -> Result<Arc<CachedColumn>> {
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

    fn blocks(&self) -> io::Result<&LocalCache<u64>> {
        if let Some(blocks) = self.blocks.get() {
            return Ok(blocks);
        }
        let file = LocalFile::new(tempfile::tempfile_in(&self.directory)?, |read| read());
        Ok(self.blocks.get_or_init(|| LocalCache::new(Box::new(file), BLOCK_BYTES, self.disk_bytes)))
    }

    fn spill(&self, bytes: &[u8]) -> io::Result<Extent> {
        let blocks = self.blocks()?;
        let mut extent = Extent::new();
        for block in bytes.chunks(BLOCK_BYTES) {
            let key = self.next_block.fetch_add(1, Ordering::Relaxed);
            let at = blocks.write(key, (), block, false).transpose();
            let at = at.unwrap_or_else(|| {
                Err(io::Error::other("the disk space for columnar data (--columnar-disk) is used up"))
            });
            extent.push((key, at.inspect_err(|_| self.free(&extent))?));
            gauge!("alluvium_columnar_disk_bytes").increment(BLOCK_BYTES as f64);
        }
        let index_bytes = blocks.usage().0 as usize / BLOCK_BYTES * INDEX_BYTES_PER_BLOCK;
        self.index_bytes.fetch_max(index_bytes.saturating_sub(UNCOUNTED_INDEX_BYTES), Ordering::Relaxed);
        Ok(extent)
    }

    fn free(&self, extent: &Extent) {
        gauge!("alluvium_columnar_disk_bytes").decrement((extent.len() * BLOCK_BYTES) as f64);
        // In reverse, so that the next column gets adjacent slots.
        extent.iter().rev().for_each(|(key, _)| self.blocks.get().expect("they were written").remove(key));
    }

    /// Evicts columns until `bytes` more fit.
    fn make_room(&self, bytes: usize) -> Result<()> {
        while self.resident_bytes.load(Ordering::Relaxed) + self.index_bytes.load(Ordering::Relaxed) + bytes
            > self.limit_bytes
        {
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
        let mut bytes = vec![0; extent.iter().map(|(_, at)| at.length as usize).sum()];
        self.cache.blocks().and_then(|blocks| blocks.read(&extent, &mut bytes)).map_err(|error| lost(&error))?;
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
            *spilled = Some(unsupervised(|| self.cache.spill(&bytes)).map_err(|error| {
                SqlError::new(SqlState::DISK_FULL, format!("could not write a column to local disk: {error}"))
            })?);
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
            self.cache.free(&extent);
        }
    }
}
