//! [`DiskCache`]: a compute's pages in the slots of one local file, with an index in memory.
//!
//! A lookup takes the lock of one partition of the index, and no lock is held during a read. Writes go through a bounded queue, which
//! drops pages when the disk is too slow. Nothing is synced: a slot that fails its check is a miss.

mod checks;
mod partition;
mod saved;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt::Debug;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use alluvium_pageserver_api::client::GetPage;
use alluvium_storage::encryption::DataKeys;
use alluvium_storage::encryption::local::FileKey;
use alluvium_storage::local_cache::Disk;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use self::checks::{Keys, Opener};
use self::partition::{Layout, Partition, State};
pub use self::saved::SavedAt;
use self::saved::SavedIndex;
use self::writer::Writer;
use crate::entry::Validity;

const PAGE_BYTES: u64 = PAGE_SIZE_BYTES as u64;
/// The maximum distance between slots that one read-ahead request covers, together with the slots between them.
const NEAR_SLOTS: u64 = 2;
/// The fraction (1/n) of the pages of long scans that a full cache takes.
const SCANNED_SHARE: u64 = 8;
/// The number of consecutive pages of long scans that a full cache takes. The gaps then stay long enough for large reads.
const SCANNED_RUN_PAGES: u64 = 128;

/// The storage of a disk cache: a local directory, or a simulated one.
pub trait CacheDisk: Debug + Send + Sync {
    /// A new, empty file in place of the previous one.
    fn create(&self) -> io::Result<Box<dyn Disk>>;
    /// The previous file with its saved index; `None` if one of them is missing, or if the file is still in use.
    fn reopen(&self) -> Option<Earlier>;
    /// Replaces the saved index by the bytes that `write` produces. The old one stays if that fails.
    fn save_index(&self, write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()>;
}

/// The files that an earlier compute has left. They may be damaged, and may belong to any database.
pub struct Earlier {
    /// The file of pages.
    pub file: Box<dyn Disk>,
    /// The saved index.
    pub index: Box<dyn Read + Send>,
}

/// Settings of a disk cache.
#[derive(Clone, Debug)]
pub struct DiskCacheConfig {
    /// The storage that holds the cache file.
    pub disk: Arc<dyn CacheDisk>,
    /// The maximum size of the cache file.
    pub capacity_bytes: u64,
    /// The keys that encrypt the saved index. A process that encrypts its local files needs them to save it.
    pub index_keys: Option<DataKeys>,
}

/// A page that the index has, to be passed to [`DiskCache::read`].
pub struct Found {
    /// The page number.
    pub page: PageNo,
    /// LSN of the page's last record.
    pub page_lsn: Lsn,
    content: Content,
}

enum Content {
    Queued(Bytes),
    Written { slot: u64, opener: Opener },
}

impl Found {
    fn slot(&self) -> Option<u64> {
        if let Content::Written { slot, .. } = self.content { Some(slot) } else { None }
    }
}

/// The reason for which a page came into memory. It decides whether a full cache takes the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Demand {
    /// A change or a warm-up. The page is taken.
    Write,
    /// A read over the network. The page is taken when it has been missed twice, because most would be dropped unread.
    Lookup,
    /// A scan of many leaves, which may never return to the page. Some runs of such pages are taken, so a table that is scanned again
    /// and again still arrives over time. This is bimodal insertion (Qureshi et al., ISCA 2007).
    LongScan,
}

impl Demand {
    /// All values, in the order of their numbers.
    pub const ALL: [Demand; 3] = [Demand::Write, Demand::Lookup, Demand::LongScan];
}

/// Counters of a disk cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskStatus {
    /// The size of the cached pages.
    pub used_bytes: u64,
    /// The size up to which the cache grows. It is below the configured size after a failed write.
    pub capacity_bytes: u64,
    /// Pages written.
    pub writes: u64,
    /// Pages dropped because the queue was full.
    pub drops: u64,
    /// Failed reads and writes, and reads of damaged slots.
    pub errors: u64,
    /// Whether a further page may displace another one.
    pub is_full: bool,
}

/// A compute's page cache on local disk.
pub struct DiskCache {
    config: DiskCacheConfig,
    file: Box<dyn Disk>,
    /// The keys of the file, if it is encrypted.
    keys: Option<Keys>,
    layout: Layout,
    partitions: Box<[Mutex<Partition>]>,
    writer: Mutex<Writer>,
    /// The lock that is held while the index is saved.
    saving: Mutex<()>,
    queue_pages: usize,
    /// The number of unwritten pages of all partitions. It changes under the lock of the page's partition.
    queued_pages: AtomicUsize,
    /// The number of scanned pages that have been offered while the cache was full.
    scanned_pages: AtomicU64,
    capacity_slots: AtomicU64,
    used_slots: AtomicU64,
    has_full_partition: AtomicBool,
    writes: AtomicU64,
    drops: AtomicU64,
    errors: AtomicU64,
}

impl DiskCache {
    /// An empty cache, which is encrypted if the process encrypts its local files. It uses the file of an earlier compute if that has
    /// a saved index, for [`DiskCache::adopt`]. At most `queue_pages` wait in memory to be written.
    pub fn create(config: &DiskCacheConfig, queue_pages: usize) -> io::Result<DiskCache> {
        DiskCache::with_key(config, queue_pages, FileKey::new())
    }

    fn with_key(config: &DiskCacheConfig, queue_pages: usize, key: Option<FileKey>) -> io::Result<DiskCache> {
        let mut writer = Writer::default();
        let file = match config.disk.reopen().and_then(|found| Some((found.file, SavedIndex::read(found.index)?))) {
            Some((file, index)) => {
                writer.earlier = Some(index);
                file
            }
            None => config.disk.create()?,
        };
        let slots = config.capacity_bytes / PAGE_BYTES;
        let layout = Layout::for_slots(slots);
        let partition = |number| Partition { capacity: layout.positions_below(number, slots), ..Partition::default() };
        Ok(DiskCache {
            config: config.clone(),
            file,
            keys: key.map(|key| Keys(RwLock::new(vec![key]))),
            layout,
            partitions: (0..layout.partitions()).map(partition).map(Mutex::new).collect(),
            writer: Mutex::new(writer),
            saving: Mutex::default(),
            queue_pages,
            queued_pages: AtomicUsize::new(0),
            scanned_pages: AtomicU64::new(0),
            capacity_slots: AtomicU64::new(slots),
            used_slots: AtomicU64::new(0),
            has_full_partition: AtomicBool::new(false),
            writes: AtomicU64::new(0),
            drops: AtomicU64::new(0),
            errors: AtomicU64::new(0),
        })
    }

    fn partition(&self, page: PageNo) -> MutexGuard<'_, Partition> {
        self.partitions[self.layout.partition_of(page.0)].lock()
    }

    /// Returns the cache entry that satisfies `request` and marks it as used. Returns `None` on a miss.
    pub fn find(&self, request: &GetPage) -> Option<Found> {
        let page = request.page;
        let mut partition = self.partition(page);
        let written = partition.written(page, true).map(|(position, entry)| (position, *entry));
        if let Some((validity, bytes)) = partition.unwritten.get(&page) {
            let found = || Found { page, page_lsn: validity.page_lsn, content: Content::Queued(bytes.clone()) };
            return validity.answers(request).then(found);
        }
        let (position, entry) = written.filter(|(_, entry)| entry.validity.answers(request))?;
        let encryption = self
            .keys
            .as_ref()
            .map(|keys| (partition.ciphers.get(keys, entry.check), partition.tags[position as usize]));
        let slot = self.layout.slot(self.layout.partition_of(page.0), position);
        let content = Content::Written { slot, opener: Opener { check: entry.check, encryption } };
        Some(Found { page, page_lsn: entry.validity.page_lsn, content })
    }

    /// Reads a cached page into `bytes`, blocking for one read of the file. Returns false on a miss, and `bytes` are
    /// then unspecified.
    pub fn read(&self, found: &Found, bytes: &mut [u8; PAGE_SIZE_BYTES]) -> bool {
        self.read_many(std::slice::from_ref(found), std::slice::from_mut(bytes))
    }

    /// Reads several cached pages into `pages`, with one read of the file for those in adjacent slots. Returns false if any of them is
    /// a miss, and `pages` are then unspecified.
    pub fn read_many(&self, entries: &[Found], mut pages: &mut [[u8; PAGE_SIZE_BYTES]]) -> bool {
        let are_adjacent = |one: &Found, next: &Found| one.slot().is_some_and(|slot| Some(slot + 1) == next.slot());
        entries.chunk_by(are_adjacent).all(|run| {
            let pages = pages.split_off_mut(..run.len()).expect("there is a page for each entry");
            if let Some(slot) = run[0].slot()
                && let Err(error) = self.file.read(slot * PAGE_BYTES, pages.as_flattened_mut())
            {
                return self.lose(&run[0], error);
            }
            run.iter().zip(pages).all(|(found, bytes)| match &found.content {
                Content::Queued(queued) => {
                    bytes.copy_from_slice(queued);
                    true
                }
                Content::Written { opener, .. } => {
                    opener.open(bytes) || self.lose(found, io::Error::other("wrong checksum in the disk cache"))
                }
            })
        })
    }

    /// Empties the slot of a failed read, and returns false. The failure is no fault of the disk if the slot has been reused since
    /// the lookup, or may have been by an earlier process.
    #[cold]
    fn lose(&self, found: &Found, error: io::Error) -> bool {
        let Content::Written { slot, opener } = &found.content else { return false };
        let position = self.layout.positions_below(self.layout.partition_of(*slot), *slot);
        let mut partition = self.partition(found.page);
        let same =
            partition.written(found.page, false).filter(|(at, entry)| (*at, entry.check) == (position, opener.check));
        let state = same.map(|(_, entry)| std::mem::replace(&mut entry.state, State::Empty));
        drop(partition);
        state == Some(State::Written) && self.check("read", Err(error))
    }

    /// Lets the device read several entries in parallel, before they are read one at a time. Returns false and does nothing for a
    /// single entry, or while reads do not wait for the device.
    pub fn read_ahead(&self, entries: &[Found]) -> bool {
        if entries.len() <= 1 || !self.file.is_cold() {
            return false;
        }
        let mut slots: Vec<u64> = entries.iter().filter_map(Found::slot).collect();
        slots.sort_unstable();
        for run in slots.chunk_by(|slot, next| next - slot <= NEAR_SLOTS) {
            self.file.read_ahead(run[0] * PAGE_BYTES..(run[run.len() - 1] + 1) * PAGE_BYTES);
        }
        true
    }

    /// Returns whether a cache entry satisfies `request`, without marking it as used.
    pub fn holds(&self, request: &GetPage) -> bool {
        self.partition(request.page).newest(request.page).is_some_and(|known| known.answers(request))
    }

    /// Returns whether the cache has a version of the page, which may be outdated.
    pub fn has_some_version(&self, page: PageNo) -> bool {
        self.partition(page).newest(page).is_some()
    }

    /// Offers a version of a page, without waiting for the disk. `copy` is called only if its bytes are needed.
    pub fn offer(&self, page: PageNo, validity: Validity, demand: Demand, copy: impl FnOnce() -> Bytes) {
        let mut partition = self.partition(page);
        let is_wanted = match partition.newest(page) {
            Some(known) => known.merge(validity),
            None => !partition.is_full() || self.displaces(&mut partition, page, demand),
        };
        if !is_wanted {
            return;
        }
        if self.queue_room() == 0 {
            self.drops.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let bytes = MutexGuard::unlocked(&mut partition, copy);
        assert_eq!(bytes.len(), PAGE_SIZE_BYTES, "page {page} would not fit its slot");
        if partition.newest(page).is_none_or(|known| known.merge(validity))
            && partition.unwritten.insert(page, (validity, bytes)).is_none()
        {
            self.queued_pages.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns whether a full partition takes a page of which it has no version.
    fn displaces(&self, partition: &mut Partition, page: PageNo, demand: Demand) -> bool {
        match demand {
            Demand::Write => true,
            // A page whose slot could not be read still has that slot.
            Demand::Lookup => partition.entries.peek(&page).is_some() || partition.entries.recurs(&page),
            Demand::LongScan => {
                (self.scanned_pages.fetch_add(1, Ordering::Relaxed) / SCANNED_RUN_PAGES).is_multiple_of(SCANNED_SHARE)
            }
        }
    }

    /// Pages that the queue would still take. Threads that offer pages at the same moment can exceed it by one each.
    pub fn queue_room(&self) -> usize {
        self.queue_pages.saturating_sub(self.queued_pages.load(Ordering::Relaxed))
    }

    /// Whether an operation has succeeded. The 1st, 2nd, 4th error and so on are logged: a damaged file has one for every page.
    fn check(&self, operation: &str, outcome: io::Result<()>) -> bool {
        let Err(error) = outcome else { return true };
        let errors = self.errors.fetch_add(1, Ordering::Relaxed) + 1;
        if errors.is_power_of_two() {
            tracing::warn!(%error, errors, "could not {operation} the disk cache");
        }
        false
    }

    /// Returns at most `limit` of the cached pages: the most valuable ones of each partition.
    pub fn pages(&self, limit: usize) -> Vec<PageNo> {
        let mut pages = Vec::new();
        for (number, partition) in self.partitions.iter().enumerate() {
            let share = (limit - pages.len()) / (self.partitions.len() - number);
            pages.extend(partition.lock().entries.keys().take(share));
        }
        pages
    }

    /// Returns the cache's counters.
    pub fn status(&self) -> DiskStatus {
        let capacity_slots = self.capacity_slots.load(Ordering::Relaxed);
        let used_slots = self.used_slots.load(Ordering::Relaxed) + self.queued_pages.load(Ordering::Relaxed) as u64;
        DiskStatus {
            used_bytes: used_slots.min(capacity_slots) * PAGE_BYTES,
            capacity_bytes: capacity_slots * PAGE_BYTES,
            writes: self.writes.load(Ordering::Relaxed),
            drops: self.drops.load(Ordering::Relaxed),
            errors: self.errors.load(Ordering::Relaxed),
            is_full: used_slots >= capacity_slots || self.has_full_partition.load(Ordering::Relaxed),
        }
    }
}
