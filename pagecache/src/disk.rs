//! The disk cache: pages in the slots of one local file, with their index in memory.
//!
//! The file is never synced and never read by another compute, so it has no header and no format. The index holds each slot's
//! checksum: damage, a lost write and a slot that is being reused all read as a miss. Writes go through a bounded queue, which
//! drops pages when the disk is too slow.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashMap;
use pageserver::client::GetPage;
use parking_lot::Mutex;
use storage::page::PAGE_SIZE_BYTES;
use storage::{Lsn, PageNo};
use tokio::time::Instant;

use crate::entry::Validity;
use crate::policy::Replacement;

/// Time after a failed write for which the cache stays smaller than configured.
const GROW_AGAIN_AFTER: Duration = Duration::from_secs(600);
/// Slots that lie no further apart are read ahead by one request, with those between them.
const NEAR_SLOTS: usize = 2;
/// Pages written before their writeback is started: 512 KiB, like PostgreSQL's `bgwriter_flush_after`. Left to itself, the kernel
/// writes the pages of many seconds at once, and reads and syncs on the same device wait behind them.
const WRITEBACK_PAGES: usize = 64;

/// The file of a disk cache.
pub trait CacheFile: Send + Sync {
    /// Fills `bytes` from an offset.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at an offset.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Whether recent reads have waited for the device.
    fn is_cold(&self) -> bool {
        false
    }
    /// Starts to read bytes that [`CacheFile::read_at`] will be asked for.
    fn read_ahead(&self, _bytes: Range<u64>) {}
    /// Starts to pass the written bytes on to the device, without waiting for it.
    fn start_writeback(&self) {}
    /// Cuts the file to a length.
    fn truncate(&self, length: u64) -> io::Result<()>;
}

/// The place of a disk cache: a local directory, or a simulated one.
pub trait CacheDisk: Debug + Send + Sync {
    /// A new, empty file in place of the previous one.
    fn create(&self) -> io::Result<Box<dyn CacheFile>>;
}

/// Settings of a disk cache.
#[derive(Clone, Debug)]
pub struct DiskCacheConfig {
    /// Its place.
    pub disk: Arc<dyn CacheDisk>,
    /// Largest size of its file.
    pub capacity_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Location {
    slot: u32,
    checksum: u32,
    /// `None`: the slot could not be read or written.
    validity: Option<Validity>,
}

/// A page that the index has, to be passed to [`DiskCache::read`].
pub struct Found {
    /// Its number.
    pub page: PageNo,
    /// LSN of the page's last record.
    pub page_lsn: Lsn,
    slot: u32,
    checksum: u32,
    unwritten: Option<Bytes>,
}

/// The pages occupy exactly the slots `0..pages.len()`.
struct Index {
    pages: Replacement<PageNo, Location>,
    capacity: usize,
    /// Content that the file does not have yet, by slot. Readers are answered from here.
    unwritten: HashMap<u32, (PageNo, Bytes)>,
    /// The slots of `unwritten` in order of arrival, except the one that is being written.
    queue: VecDeque<u32>,
    /// Pages written since writeback was last started.
    dirty_pages: usize,
    /// Time of the last failed write, while the capacity is reduced.
    failed_at: Option<Instant>,
}

/// Counters of a disk cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskStatus {
    /// Size of the pages that it holds.
    pub used_bytes: u64,
    /// Size up to which it grows: less than configured after a failed write.
    pub capacity_bytes: u64,
    /// Pages written.
    pub writes: u64,
    /// Pages dropped because the queue was full.
    pub drops: u64,
    /// Failed reads and writes, and reads of damaged slots.
    pub errors: u64,
}

/// See the module.
pub struct DiskCache {
    file: Box<dyn CacheFile>,
    index: Mutex<Index>,
    configured_pages: usize,
    queue_pages: usize,
    writes: AtomicU64,
    drops: AtomicU64,
    errors: AtomicU64,
}

fn offset(slots: usize) -> u64 {
    slots as u64 * PAGE_SIZE_BYTES as u64
}

impl Index {
    /// Whether the bytes of this version are wanted. A version that is already there is extended.
    fn wants(&mut self, page: PageNo, offered: Validity) -> bool {
        let known = self.pages.peek(page).and_then(|location| location.validity.as_mut());
        known.is_none_or(|known| known.merge(offered)) && self.capacity > 0
    }

    fn slot_for(&mut self, page: PageNo) -> Option<u32> {
        match self.pages.peek(page).map(|location| location.slot) {
            Some(slot) => Some(slot),
            None if self.pages.len() < self.capacity => u32::try_from(self.pages.len()).ok(),
            None => self.pages.evict().map(|location| location.slot),
        }
    }

    /// Marks a slot as unusable, unless it has been given other content meanwhile.
    fn discard(&mut self, page: PageNo, slot: u32, checksum: u32) -> bool {
        let location = self.pages.peek(page).filter(|found| (found.slot, found.checksum) == (slot, checksum));
        location.and_then(|location| location.validity.take()).is_some()
    }
}

impl DiskCache {
    /// An empty cache. At most `queue_pages` wait in memory to be written.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn create(config: &DiskCacheConfig, queue_pages: usize) -> io::Result<DiskCache> {
        let capacity = (config.capacity_bytes / PAGE_SIZE_BYTES as u64).min(u64::from(u32::MAX)) as usize;
        let (pages, unwritten, queue) = Default::default();
        Ok(DiskCache {
            file: config.disk.create()?,
            index: Mutex::new(Index { pages, capacity, unwritten, queue, dirty_pages: 0, failed_at: None }),
            configured_pages: capacity,
            queue_pages,
            writes: AtomicU64::new(0),
            drops: AtomicU64::new(0),
            errors: AtomicU64::new(0),
        })
    }

    /// The entry that answers a request; `None` is a miss. Counts a use.
    pub fn find(&self, request: &GetPage) -> Option<Found> {
        let mut index = self.index.lock();
        let Location { slot, checksum, validity } = *index.pages.read(request.page)?;
        let page_lsn = validity.filter(|validity| validity.answers(request))?.page_lsn;
        let unwritten = index.unwritten.get(&slot).map(|(_, bytes)| bytes.clone());
        Some(Found { page: request.page, page_lsn, slot, checksum, unwritten })
    }

    /// Fills `bytes` with those that were offered. False is a miss, and leaves them unspecified. Blocks for one read of the file.
    pub fn read(&self, found: &Found, bytes: &mut [u8; PAGE_SIZE_BYTES]) -> bool {
        if let Some(unwritten) = &found.unwritten {
            bytes.copy_from_slice(unwritten);
            return true;
        }
        let read = self.file.read_at(bytes, offset(found.slot as usize));
        if read.is_ok() && crc32fast::hash(bytes) == found.checksum {
            return true;
        }
        if self.index.lock().discard(found.page, found.slot, found.checksum) {
            let reason = read.err().map_or_else(|| "wrong checksum".to_owned(), |error| error.to_string());
            self.note_error("a page of the disk cache cannot be read and is fetched again", &reason);
        }
        false
    }

    /// Lets the device read these entries in parallel, neighbours by one request, before [`DiskCache::read`] takes them one at a
    /// time. False, and does nothing, while reads do not wait for the device.
    pub fn read_ahead(&self, entries: &[Found]) -> bool {
        if entries.len() < 2 || !self.file.is_cold() {
            return false;
        }
        let written = entries.iter().filter(|found| found.unwritten.is_none());
        let mut slots: Vec<usize> = written.map(|found| found.slot as usize).collect();
        slots.sort_unstable();
        for run in slots.chunk_by(|slot, next| next - slot <= NEAR_SLOTS) {
            self.file.read_ahead(offset(run[0])..offset(run[run.len() - 1] + 1));
        }
        true
    }

    /// Whether the index has an entry that answers a request. Counts no use.
    pub fn holds(&self, request: &GetPage) -> bool {
        let validity = self.index.lock().pages.peek(request.page).and_then(|location| location.validity);
        validity.is_some_and(|validity| validity.answers(request))
    }

    /// Offers a version of a page, without waiting for the disk. `copy` is called only if its bytes are needed.
    pub fn offer(&self, page: PageNo, validity: Validity, copy: impl FnOnce() -> Bytes) {
        {
            let mut index = self.index.lock();
            if !index.wants(page, validity) {
                return;
            }
            if index.unwritten.len() >= self.queue_pages {
                self.drops.fetch_add(1, Ordering::Relaxed);
                return;
            }
        }
        let bytes = copy();
        assert_eq!(bytes.len(), PAGE_SIZE_BYTES, "page {page} would not fit its slot");
        let checksum = crc32fast::hash(&bytes);
        let mut index = self.index.lock();
        if index.wants(page, validity)
            && let Some(slot) = index.slot_for(page)
        {
            index.pages.insert(page, Location { slot, checksum, validity: Some(validity) });
            if index.unwritten.insert(slot, (page, bytes)).is_none() {
                index.queue.push_back(slot);
            }
        }
    }

    /// Pages that the queue would still take.
    pub fn queue_room(&self) -> usize {
        self.queue_pages.saturating_sub(self.index.lock().unwritten.len())
    }

    /// Writes the oldest page of the queue; false if there is none. Only one thread may call this.
    pub fn write_next(&self, now: Instant) -> bool {
        let (slot, page, bytes) = {
            let mut index = self.index.lock();
            if index.failed_at.take_if(|failed_at| now >= *failed_at + GROW_AGAIN_AFTER).is_some() {
                index.capacity = self.configured_pages;
            }
            let Some(slot) = index.queue.pop_front() else {
                // Only when the queue is empty: a busy device can block this call, and a full queue drops pages.
                if index.dirty_pages >= WRITEBACK_PAGES {
                    index.dirty_pages = 0;
                    drop(index);
                    self.file.start_writeback();
                }
                return false;
            };
            index.dirty_pages += 1;
            let (page, bytes) = index.unwritten.get(&slot).expect("a queued slot has content").clone();
            (slot, page, bytes)
        };
        let written = self.file.write_at(&bytes, offset(slot as usize));
        let mut index = self.index.lock();
        if index.unwritten.get(&slot).is_some_and(|(_, newest)| newest.as_ptr() == bytes.as_ptr()) {
            index.unwritten.remove(&slot);
        } else {
            index.queue.push_back(slot);
        }
        let Err(error) = written else {
            self.writes.fetch_add(1, Ordering::Relaxed);
            return true;
        };
        index.discard(page, slot, crc32fast::hash(&bytes));
        // Sorts and large transactions may need the same disk, and for them a full disk is an error.
        let capacity = index.pages.len() * 3 / 4;
        index.pages.retain(|location| (location.slot as usize) < capacity);
        index.unwritten.retain(|slot, _| (*slot as usize) < capacity);
        index.queue.retain(|slot| (*slot as usize) < capacity);
        (index.capacity, index.failed_at) = (capacity, Some(now));
        drop(index);
        self.note_error("the disk cache cannot be written and shrinks by a quarter", &error.to_string());
        if let Err(error) = self.file.truncate(offset(capacity)) {
            self.note_error("the disk cache cannot be truncated", &error.to_string());
        }
        true
    }

    /// Counts an error. The 1st, 2nd, 4th and so on are logged: a damaged file has one for every page.
    fn note_error(&self, message: &str, reason: &str) {
        let errors = self.errors.fetch_add(1, Ordering::Relaxed) + 1;
        if errors.is_power_of_two() {
            tracing::warn!(reason, errors, "{message}");
        }
    }

    /// At most `limit` of the pages that it holds, the more valuable first.
    pub fn pages(&self, limit: usize) -> Vec<PageNo> {
        self.index.lock().pages.keys().take(limit).collect()
    }

    /// Its counters.
    pub fn status(&self) -> DiskStatus {
        let index = self.index.lock();
        DiskStatus {
            used_bytes: offset(index.pages.len()),
            capacity_bytes: offset(index.capacity),
            writes: self.writes.load(Ordering::Relaxed),
            drops: self.drops.load(Ordering::Relaxed),
            errors: self.errors.load(Ordering::Relaxed),
        }
    }
}
