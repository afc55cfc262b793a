//! The cache on local disk, for pages, columns and copies of manifests: entries below a limit of bytes, with an index in memory.
//!
//! Nothing is synced, and no lock is held during I/O. Every read verifies a checksum, so damage, a lost write and a slot that is
//! being reused are all misses. An entry that cannot be read or written is dropped.

mod disk;
mod encrypted;
mod headroom;
mod policy;
mod saved;

use std::hash::Hash;
use std::io::{Error, ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use disk::{CHECKSUM_BYTES, Directory};
pub use disk::{Disk, LocalFile};
use encrypted::{EncryptedSlots, Seals};
pub use headroom::Headroom;
pub use policy::Replacement;
pub use saved::IndexIdentity;

use crate::encryption::local::FileKey;

/// The maximum distance between slots that one read-ahead request covers, together with the slots between them.
const NEAR_SLOTS: u32 = 2;

/// The key of an entry.
pub trait Key: Clone + Eq + Hash {
    /// The name of the entry's file, if it has one of its own. The checksum covers it.
    fn name(&self) -> &str {
        ""
    }
}

impl Key for u64 {}

impl Key for Arc<str> {
    fn name(&self) -> &str {
        self
    }
}

/// The place of an entry's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    slot: u32,
    checksum: u32,
    /// The entry's length in bytes.
    pub length: u32,
    /// Whether an earlier process wrote the entry. It may have overwritten the slot after it saved its index.
    is_adopted: bool,
}

/// A size-limited cache on local disk, with an index in memory. Each entry has a tag `T`, which stays in memory.
#[derive(Debug)]
pub struct LocalCache<K, T = ()> {
    /// The storage for the contents of entries.
    pub disk: Box<dyn Disk>,
    /// The size of a slot. Zero if every entry has its own file.
    slot_bytes: u64,
    index: Mutex<Index<K, T>>,
    /// The keys and seals with which `disk` encrypts, if it does.
    seals: Option<Arc<Seals>>,
}

#[derive(Debug)]
struct Index<K, T> {
    /// The location and tag of each entry. A removed entry remains as `None` until it is evicted or swept, so that its
    /// replacement inherits its place in the eviction order.
    entries: Replacement<K, Option<(Location, T)>>,
    /// Every slot below this has an entry, is being written, or is free.
    slots: u32,
    free: Vec<u32>,
    used_bytes: u64,
    capacity_bytes: u64,
}

fn checksum(key: &impl Key, bytes: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key.name().as_bytes());
    crc.update(bytes);
    crc.finalize()
}

impl LocalCache<Arc<str>> {
    /// A cache that survives restarts, with a file for each entry. Keys are file names that end with `suffix`.
    pub fn open(directory: &Path, suffix: &str, capacity_bytes: u64) -> Result<Self> {
        let cache = Self::new(Box::new(Directory(directory.to_owned())), 0, capacity_bytes);
        std::fs::create_dir_all(directory)?;
        let mut files = std::fs::read_dir(directory)?.collect::<Result<Vec<_>>>()?;
        files.sort_by_cached_key(|file| file.file_name());
        for file in files {
            let name: Arc<str> = file.file_name().to_string_lossy().into();
            let length = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES as u64) as u32;
            if let Some(slot) = name.ends_with(suffix).then(|| cache.reserve(&name, length, false)).flatten() {
                cache
                    .index
                    .lock()
                    .entries
                    .insert(name, Some((Location { slot, checksum: 0, length, is_adopted: false }, ())));
            } else if name.ends_with(suffix) || name.ends_with(".staged") {
                cache.disk.remove(&name);
            }
        }
        Ok(cache)
    }
}

impl<K: Key, T: Copy> LocalCache<K, T> {
    /// An empty cache in the slots of one file. An entry has at most `slot_bytes`. The file is encrypted if the process encrypts its
    /// [local files](crate::encryption::local).
    pub fn new(disk: Box<dyn Disk>, slot_bytes: usize, capacity_bytes: u64) -> Self {
        Self::with_key(disk, slot_bytes, capacity_bytes, FileKey::new().filter(|_| slot_bytes > 0))
    }

    fn with_key(mut disk: Box<dyn Disk>, slot_bytes: usize, capacity_bytes: u64, key: Option<FileKey>) -> Self {
        let seals = key.map(|key| Arc::new(Seals::new(key)));
        if let Some(seals) = &seals {
            disk = Box::new(EncryptedSlots::new(disk, slot_bytes, seals.clone()));
        }
        let index =
            Index { entries: Replacement::default(), slots: 0, free: Vec::new(), used_bytes: 0, capacity_bytes };
        LocalCache { disk, slot_bytes: slot_bytes as u64, index: Mutex::new(index), seals }
    }

    /// The bytes in use, and their limit.
    pub fn usage(&self) -> (u64, u64) {
        let index = self.index.lock();
        (index.used_bytes, index.capacity_bytes)
    }

    /// Looks up an entry. If `counts_use` is set, the lookup counts as a use, which delays the entry's eviction.
    pub fn find(&self, key: &K, counts_use: bool) -> Option<(Location, T)> {
        let entries = &mut self.index.lock().entries;
        if counts_use { *entries.read(key)? } else { *entries.peek(key)? }
    }

    /// Reads or changes the tag of an entry, without marking the entry as used.
    pub fn with_tag<R>(&self, key: &K, visit: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.index.lock().entries.peek(key)?.as_mut().map(|(_, tag)| visit(tag))
    }

    /// Returns at most `limit` keys, the most valuable first. Keys of removed entries may be included, because checking
    /// millions of keys would block readers.
    pub fn keys(&self, limit: usize) -> Vec<K> {
        self.index.lock().entries.keys().take(limit).cloned().collect()
    }

    /// Fills `bytes` with the content of entries, by one read for those that are adjacent. `NotFound` if one has been evicted or
    /// deleted, was overwritten by an earlier process, or cannot be opened for now; any other error is a fault of the disk.
    pub fn read(&self, entries: &[(K, Location)], mut bytes: &mut [u8]) -> Result<()> {
        for run in entries
            .chunk_by(|(_, one), (_, next)| self.offset(one.slot) + u64::from(one.length) == self.offset(next.slot))
        {
            let fail = |(key, at): &(K, Location), error| {
                if self.discard(key, Some(*at)) && !at.is_adopted { error } else { ErrorKind::NotFound.into() }
            };
            let length: usize = run.iter().map(|(_, at)| at.length as usize).sum();
            let stored = self.disk.read(run[0].0.name(), self.offset(run[0].1.slot), &mut bytes[..length]);
            let stored = stored.map_err(|error| match error.raw_os_error() {
                // The entry is sound, and may be the only copy within reach.
                Some(libc::EMFILE | libc::ENFILE) => ErrorKind::NotFound.into(),
                _ => fail(&run[0], error),
            })?;
            for entry @ (key, at) in run {
                let content = bytes.split_off_mut(..at.length as usize).expect("it has been read");
                if checksum(key, content) != stored.unwrap_or(at.checksum) {
                    return Err(fail(entry, Error::other("wrong checksum in the disk cache")));
                }
            }
        }
        Ok(())
    }

    /// Lets the device read entries in parallel, before [`Self::read`] takes them one at a time.
    pub fn read_ahead(&self, entries: impl Iterator<Item = Location>) {
        let mut slots: Vec<u32> = entries.map(|at| at.slot).collect();
        slots.sort_unstable();
        for run in slots.chunk_by(|slot, next| next - slot <= NEAR_SLOTS) {
            self.disk.read_ahead(self.offset(run[0])..self.offset(run[run.len() - 1] + 1));
        }
    }

    /// Adds or replaces an entry. `None` if there is no room; `evicts` allows it to displace others.
    pub fn write(&self, key: K, tag: T, bytes: &[u8], evicts: bool) -> Result<Option<Location>> {
        let length = u32::try_from(bytes.len()).map_err(Error::other)?;
        assert!(u64::from(length) <= self.space(length), "{length} bytes do not fit a slot");
        let Some(slot) = self.reserve(&key, length, evicts) else { return Ok(None) };
        let at = Location { slot, checksum: checksum(&key, bytes), length, is_adopted: false };
        let written = self.disk.write(key.name(), self.offset(slot), bytes, at.checksum);
        let mut index = self.index.lock();
        written.inspect_err(|_| self.release(&mut index, at))?;
        // Another thread may have written the same key meanwhile.
        self.take(&mut index, &key, None);
        index.entries.insert(key, Some((at, tag)));
        Ok(Some(at))
    }

    /// Removes an entry.
    pub fn remove(&self, key: &K) {
        self.discard(key, None);
    }

    /// Changes the limit of a cache in one file, and drops the entries beyond it. No write may be in progress.
    pub fn resize(&self, capacity_bytes: u64) -> Result<()> {
        let mut index = self.index.lock();
        let slots = u64::from(index.slots).min(capacity_bytes / self.slot_bytes) as u32;
        index.entries.retain(|entry| entry.is_some_and(|(at, _)| at.slot < slots));
        index.free.retain(|slot| *slot < slots);
        index.used_bytes = index.entries.count() as u64 * self.slot_bytes;
        index.slots = slots;
        index.capacity_bytes = capacity_bytes;
        drop(index);
        self.disk.truncate(self.offset(slots))
    }

    fn offset(&self, slot: u32) -> u64 {
        u64::from(slot) * self.slot_bytes
    }

    fn space(&self, length: u32) -> u64 {
        if self.slot_bytes == 0 { u64::from(length) + CHECKSUM_BYTES as u64 } else { self.slot_bytes }
    }

    /// Takes a slot and its space, in place of the key's present entry.
    fn reserve(&self, key: &K, length: u32, evicts: bool) -> Option<u32> {
        self.remove(key);
        loop {
            let mut index = self.index.lock();
            if index.used_bytes <= index.capacity_bytes.checked_sub(self.space(length))? {
                let slot = index.free.pop().unwrap_or(index.slots);
                index.slots = index.slots.max(slot.checked_add(1)?);
                index.used_bytes += self.space(length);
                return Some(slot);
            }
            if let (victim, Some((at, _))) = evicts.then(|| index.entries.evict())?? {
                self.release(&mut index, at);
                drop(index);
                self.disk.remove(victim.name());
            }
        }
    }

    /// Removes an entry, unless its location differs from `expected`.
    fn discard(&self, key: &K, expected: Option<Location>) -> bool {
        let taken = self.take(&mut self.index.lock(), key, expected);
        taken.map(|()| self.disk.remove(key.name())).is_some()
    }

    fn take(&self, index: &mut Index<K, T>, key: &K, expected: Option<Location>) -> Option<()> {
        let (at, _) = index.entries.peek(key)?.take_if(|(at, _)| expected.is_none_or(|expected| expected == *at))?;
        self.release(index, at);
        if index.entries.count() > 2 * index.slots as usize {
            index.entries.retain(Option::is_some);
        }
        Some(())
    }

    fn release(&self, index: &mut Index<K, T>, at: Location) {
        index.used_bytes -= self.space(at.length);
        index.free.push(at.slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Unreadable(i32);

    impl Disk for Unreadable {
        fn read(&self, _: &str, _: u64, _: &mut [u8]) -> Result<Option<u32>> {
            Err(Error::from_raw_os_error(self.0))
        }

        fn write(&self, _: &str, _: u64, _: &[u8], _: u32) -> Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_shortage_of_file_descriptors_drops_no_entry() {
        for (code, stays) in [(libc::EMFILE, true), (libc::EIO, false)] {
            let cache = LocalCache::<u64>::new(Box::new(Unreadable(code)), 1, 1);
            let at = cache.write(1, (), &[7], false).unwrap().unwrap();
            assert!(cache.read(&[(1, at)], &mut [0]).is_err());
            assert_eq!(cache.find(&1, false).is_some(), stays);
        }
    }
}
