//! A compute's pages in a [`LocalCache`]. Writes go through a bounded queue, which drops pages when the disk is too slow.
//!
//! The saved index begins with a [`SavedAt`] and a checksum of its name. Every entry that it lists is the version of its page at that LSN.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use alluvium_pageserver_api::client::{GetPage, Priority};
use alluvium_storage::encryption::DataKeys;
use alluvium_storage::local_cache::{Disk, IndexIdentity, LocalCache, Location};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{LogPosition, Lsn, PageNo};
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::entry::Validity;

const PAGE_BYTES: u64 = PAGE_SIZE_BYTES as u64;
/// Time after a failed write for which the cache stays smaller than configured.
const GROW_AGAIN_AFTER: Duration = Duration::from_secs(600);
/// Pages written before their writeback is started: 512 KiB, like PostgreSQL's `bgwriter_flush_after`.
const WRITEBACK_PAGES: usize = 64;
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

/// The moment that a saved index describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedAt {
    /// The durable LSN at which the listed entries are current.
    pub lsn: Lsn,
    /// A position of the log that includes that LSN, if the log's client tells one. An older copy of the log uses the same LSNs
    /// for other commits, but lacks this position.
    pub position: Option<LogPosition>,
}

impl SavedAt {
    /// Returns the stored numbers. No position has the index zero.
    fn numbers(self) -> [u64; 3] {
        let LogPosition { term_id, index } = self.position.unwrap_or(LogPosition { term_id: 0, index: 0 });
        [self.lsn.0, term_id, index]
    }
}

/// A saved index of which only the head has been read.
struct SavedIndex {
    at: SavedAt,
    /// The CRC-32 of [`index_name`]. It saves reading the log for an index of another history.
    name_crc: u32,
    entries: Box<dyn Read + Send>,
}

impl SavedIndex {
    fn read(mut entries: Box<dyn Read + Send>) -> Option<SavedIndex> {
        let mut numbers = [[0; 8]; 3];
        let mut name_crc = [0; 4];
        entries.read_exact(numbers.as_flattened_mut()).and_then(|()| entries.read_exact(&mut name_crc)).ok()?;
        let [lsn, term_id, index] = numbers.map(u64::from_le_bytes);
        let at = SavedAt { lsn: Lsn(lsn), position: (index > 0).then_some(LogPosition { term_id, index }) };
        Some(SavedIndex { at, name_crc: u32::from_le_bytes(name_crc), entries })
    }
}

/// Returns the name to which a saved index is bound. It includes the release, because the file holds pages as they are in memory.
fn index_name(history: &str, at: SavedAt) -> String {
    let [lsn, term_id, index] = at.numbers();
    format!("{} {history} {lsn} {term_id} {index}", env!("CARGO_PKG_VERSION"))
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
    Written(Location),
}

/// The kind of read for which a page came into memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// Any access other than a long scan.
    Lookup,
    /// A scan of many leaves, which may never return to the page.
    LongScan,
}

#[derive(Default)]
struct Queue {
    /// Versions that the file does not have yet. Readers are answered from here.
    unwritten: HashMap<PageNo, (Validity, Bytes)>,
    /// The unwritten pages in order of arrival, except the page that is being written.
    order: VecDeque<PageNo>,
    /// Pages written since writeback was last started.
    dirty_pages: usize,
    /// The number of scanned pages that have been evicted from memory while the cache was full.
    scanned_pages: u64,
    /// Time of the last failed write, while the capacity is reduced.
    failed_at: Option<Instant>,
    counters: DiskStatus,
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
}

impl DiskStatus {
    /// Returns whether a further page would displace another one.
    pub fn is_full(&self) -> bool {
        self.used_bytes >= self.capacity_bytes
    }
}

/// A compute's page cache on local disk. Writes go through a bounded queue, which drops pages when the disk is too
/// slow.
pub struct DiskCache {
    pages: LocalCache<u64, Validity>,
    queue: Mutex<Queue>,
    configured_bytes: u64,
    queue_pages: usize,
    config: DiskCacheConfig,
    /// The index of the earlier compute, until it is adopted. The lock is also held during each write of a page, which must not
    /// overlap the adoption.
    earlier: Mutex<Option<SavedIndex>>,
    /// The lock that is held while the index is saved.
    saving: Mutex<()>,
}

impl DiskCache {
    /// An empty cache. It uses the file of an earlier compute if that has a saved index, for [`DiskCache::adopt`]. At most `queue_pages` wait in memory to be written.
    pub fn create(config: &DiskCacheConfig, queue_pages: usize) -> io::Result<DiskCache> {
        let configured_bytes = config.capacity_bytes / PAGE_BYTES * PAGE_BYTES;
        let (file, earlier) =
            match config.disk.reopen().and_then(|found| Some((found.file, SavedIndex::read(found.index)?))) {
                Some((file, index)) => (file, Some(index)),
                None => (config.disk.create()?, None),
            };
        Ok(DiskCache {
            pages: LocalCache::new(file, PAGE_SIZE_BYTES, configured_bytes),
            queue: Mutex::default(),
            configured_bytes,
            queue_pages,
            config: config.clone(),
            earlier: Mutex::new(earlier),
            saving: Mutex::default(),
        })
    }

    /// Saves the index of the entries that are current at `at`. `history` names the database and the branch.
    /// `last_change` returns an LSN after which a page has no record up to `at`. It blocks, and a failure is counted as an error.
    pub fn save(&self, history: &str, at: SavedAt, last_change: impl Fn(PageNo) -> Lsn) {
        let _saving = self.saving.lock();
        let name = index_name(history, at);
        let identity = IndexIdentity { name: &name, keys: self.config.index_keys.as_ref() };
        let saved_tag = |page: u64, validity: Validity| {
            let page = PageNo(page);
            let request =
                GetPage { page, at: at.lsn, not_modified_since: last_change(page), priority: Priority::Background };
            validity.answers(&request).then_some(validity.page_lsn.0)
        };
        let saved = self.config.disk.save_index(&mut |out| {
            out.write_all(at.numbers().map(u64::to_le_bytes).as_flattened())?;
            out.write_all(&crc32fast::hash(name.as_bytes()).to_le_bytes())?;
            self.pages.save(identity, out, saved_tag)
        });
        self.check("save the index of", saved);
    }

    /// Returns the moment of the earlier compute's index, if that seems to belong to `history` and has not been adopted yet.
    pub fn saved_at(&self, history: &str) -> Option<SavedAt> {
        let earlier = self.earlier.lock();
        let index = earlier.as_ref()?;
        (crc32fast::hash(index_name(history, index.at).as_bytes()) == index.name_crc).then_some(index.at)
    }

    /// Gives up the index of the earlier compute, and frees the space of its entries. It blocks.
    pub fn discard_earlier(&self) {
        let mut earlier = self.earlier.lock();
        if earlier.take().is_some() {
            self.check("resize", self.pages.resize(self.pages.usage().1));
        }
    }

    /// Adopts the entries of the earlier compute whose pages have not changed since it saved them, and returns their number. They
    /// become valid through the durable LSN `through`. `last_change` returns an LSN after which a page has no record up to `through`.
    /// The space of all other entries is freed. It blocks, and only the first call has an effect.
    pub fn adopt(&self, history: &str, through: Lsn, last_change: impl Fn(PageNo) -> Lsn) -> usize {
        let mut earlier = self.earlier.lock();
        let Some(SavedIndex { at, mut entries, .. }) = earlier.take() else { return 0 };
        let name = index_name(history, at);
        let identity = IndexIdentity { name: &name, keys: self.config.index_keys.as_ref() };
        let validity = |page: u64, page_lsn: u64| {
            (last_change(PageNo(page)) <= at.lsn)
                .then_some(Validity { page_lsn: Lsn(page_lsn), valid_through: through })
        };
        // An index from beyond `through` may list versions that the caller must not see yet.
        let adopted = if at.lsn <= through { self.pages.adopt(identity, &mut entries, validity) } else { 0 };
        self.check("resize", self.pages.resize(self.pages.usage().1));
        adopted
    }

    /// Returns the cache entry that satisfies `request` and marks it as used. Returns `None` on a miss.
    pub fn find(&self, request: &GetPage) -> Option<Found> {
        let queued = self.queue.lock().unwritten.get(&request.page).cloned();
        let written = self.pages.find(&request.page.0, true).map(|(at, validity)| (validity, Content::Written(at)));
        let (validity, content) = queued.map(|(validity, bytes)| (validity, Content::Queued(bytes))).or(written)?;
        validity.answers(request).then_some(Found { page: request.page, page_lsn: validity.page_lsn, content })
    }

    /// Reads a cached page into `bytes`, blocking for one read of the file. Returns false on a miss, and `bytes` are
    /// then unspecified.
    pub fn read(&self, found: &Found, bytes: &mut [u8; PAGE_SIZE_BYTES]) -> bool {
        match &found.content {
            Content::Queued(queued) => bytes.copy_from_slice(queued),
            Content::Written(at) => return self.check("read", self.pages.read(&[(found.page.0, *at)], bytes)),
        }
        true
    }

    /// Reads several cached pages into `bytes`, with one read of the file for those in adjacent slots. Returns false if any of them is
    /// a miss, and `bytes` are then unspecified.
    pub fn read_many(&self, entries: &[Found], bytes: &mut [[u8; PAGE_SIZE_BYTES]]) -> bool {
        let place =
            |found: &Found| if let Content::Written(at) = found.content { Some((found.page.0, at)) } else { None };
        match entries.iter().map(place).collect::<Option<Vec<_>>>() {
            Some(places) => self.check("read", self.pages.read(&places, bytes.as_flattened_mut())),
            None => entries.iter().zip(bytes).all(|(found, bytes)| self.read(found, bytes)),
        }
    }

    /// Lets the device read several entries in parallel, through [`LocalCache::read_ahead`]. Returns false and does
    /// nothing for a single entry, or while reads do not wait for the device.
    pub fn read_ahead(&self, entries: &[Found]) -> bool {
        let written = |found: &Found| if let Content::Written(at) = found.content { Some(at) } else { None };
        let is_useful = entries.len() > 1 && self.pages.disk.is_cold();
        is_useful.then(|| self.pages.read_ahead(entries.iter().filter_map(written))).is_some()
    }

    /// Returns whether a cache entry satisfies `request`, without marking it as used.
    pub fn holds(&self, request: &GetPage) -> bool {
        self.newest(&mut self.queue.lock(), request.page, |known| known.answers(request)) == Some(true)
    }

    /// Returns whether the cache has a version of the page, which may be outdated.
    pub fn has_some_version(&self, page: PageNo) -> bool {
        self.newest(&mut self.queue.lock(), page, |_| true).is_some()
    }

    fn newest(&self, queue: &mut Queue, page: PageNo, visit: impl FnOnce(&mut Validity) -> bool) -> Option<bool> {
        match queue.unwritten.get_mut(&page) {
            Some((validity, _)) => Some(visit(validity)),
            None => self.pages.with_tag(&page.0, visit),
        }
    }

    /// Returns whether an evicted page should be [offered](DiskCache::offer).
    ///
    /// A full cache would drop most pages of a long scan unread, so it takes only some runs of them. A table that is scanned again and
    /// again still arrives over time. This is bimodal insertion (Qureshi et al., ISCA 2007).
    pub fn admits(&self, demand: Demand) -> bool {
        if demand == Demand::Lookup {
            return true;
        }
        let (used_bytes, capacity_bytes) = self.pages.usage();
        if used_bytes + PAGE_BYTES <= capacity_bytes {
            return true;
        }
        let mut queue = self.queue.lock();
        queue.scanned_pages += 1;
        (queue.scanned_pages / SCANNED_RUN_PAGES).is_multiple_of(SCANNED_SHARE)
    }

    /// Offers a version of a page, without waiting for the disk. `copy` is called only if its bytes are needed.
    pub fn offer(&self, page: PageNo, validity: Validity, copy: impl FnOnce() -> Bytes) {
        let is_wanted = |queue: &mut Queue| {
            let is_new = self.newest(queue, page, |known| known.merge(validity)) != Some(false);
            let is_full = queue.unwritten.len() >= self.queue_pages;
            queue.counters.drops += u64::from(is_new && is_full);
            is_new && !is_full
        };
        if is_wanted(&mut self.queue.lock()) {
            let bytes = copy();
            let mut queue = self.queue.lock();
            assert_eq!(bytes.len(), PAGE_SIZE_BYTES, "page {page} would not fit its slot");
            if is_wanted(&mut queue) && queue.unwritten.insert(page, (validity, bytes)).is_none() {
                queue.order.push_back(page);
            }
        }
    }

    /// Pages that the queue would still take.
    pub fn queue_room(&self) -> usize {
        self.queue_pages.saturating_sub(self.queue.lock().unwritten.len())
    }

    /// Writes the oldest page of the queue; false if there is none. Only one thread may call this.
    pub fn write_next(&self, now: Instant) -> bool {
        let no_adoption = self.earlier.lock();
        let has_written = self.write_oldest(now);
        // The writer returns at once while its queue has pages, so a waiting adoption must get the lock first.
        MutexGuard::unlock_fair(no_adoption);
        has_written
    }

    fn write_oldest(&self, now: Instant) -> bool {
        if self.queue.lock().failed_at.take_if(|failed_at| now >= *failed_at + GROW_AGAIN_AFTER).is_some() {
            self.check("resize", self.pages.resize(self.configured_bytes));
        }
        let mut queue = self.queue.lock();
        let Some(page) = queue.order.pop_front() else {
            // Only when the queue is empty: a busy device can block this call, and a full queue drops pages.
            if queue.dirty_pages >= WRITEBACK_PAGES {
                queue.dirty_pages = 0;
                drop(queue);
                self.pages.disk.start_writeback();
            }
            return false;
        };
        let (validity, bytes) = queue.unwritten[&page].clone();
        let written = MutexGuard::unlocked(&mut queue, || self.pages.write(page.0, validity, &bytes, true));
        // The version may have been extended or replaced meanwhile.
        if self.pages.with_tag(&page.0, |known| known.merge(queue.unwritten[&page].0)) == Some(true) {
            queue.order.push_back(page);
        } else {
            queue.unwritten.remove(&page);
        }
        queue.dirty_pages += 1;
        queue.counters.writes += u64::from(matches!(written, Ok(Some(_))));
        if written.is_err() {
            queue.failed_at = Some(now);
            drop(queue);
            // Sorts and large transactions may need the same disk, and for them a full disk is an error.
            self.check("resize", self.pages.resize(self.pages.usage().0 / PAGE_BYTES * 3 / 4 * PAGE_BYTES));
            self.check("write", written.map(drop));
        }
        true
    }

    /// Whether an operation has succeeded. The 1st, 2nd, 4th error and so on are logged: a damaged file has one for every page.
    fn check(&self, operation: &str, outcome: io::Result<()>) -> bool {
        let Err(error) = outcome else { return true };
        if error.kind() != io::ErrorKind::NotFound {
            let errors = &mut self.queue.lock().counters.errors;
            *errors += 1;
            if errors.is_power_of_two() {
                tracing::warn!(%error, errors = *errors, "could not {operation} the disk cache");
            }
        }
        false
    }

    /// Returns at most `limit` of the cached pages, the most valuable first.
    pub fn pages(&self, limit: usize) -> Vec<PageNo> {
        self.pages.keys(limit).into_iter().map(PageNo).collect()
    }

    /// Returns the cache's counters.
    pub fn status(&self) -> DiskStatus {
        let queue = self.queue.lock();
        let (written_bytes, capacity_bytes) = self.pages.usage();
        let used_bytes = capacity_bytes.min(written_bytes + queue.unwritten.len() as u64 * PAGE_BYTES);
        DiskStatus { used_bytes, capacity_bytes, ..queue.counters }
    }
}
