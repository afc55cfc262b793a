//! [`FileCache`]: a directory with a file for each entry, which holds its bytes and a CRC-32 of its name and those bytes.

use std::fs::File;
use std::io::{Error, Result, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use super::Replacement;
use crate::system::start_writeback;

const STAGED_SUFFIX: &str = ".staged";

/// Small files below a limit of bytes, which survive restarts. The directory may be deleted at any time. All calls block, and writes
/// of one name must not overlap.
#[derive(Debug)]
pub struct FileCache {
    directory: PathBuf,
    /// The ending of the cache's files. Caches with other endings may share the directory.
    suffix: &'static str,
    capacity_bytes: u64,
    index: Mutex<Index>,
}

#[derive(Debug, Default)]
struct Index {
    /// The size of each file, by its name without the suffix.
    sizes: Replacement<Arc<str>, u64>,
    used_bytes: u64,
}

impl FileCache {
    /// Opens a directory, and keeps as many of its files as fit.
    pub fn open(directory: &Path, suffix: &'static str, capacity_bytes: u64) -> Result<FileCache> {
        let cache = FileCache { directory: directory.to_owned(), suffix, capacity_bytes, index: Mutex::default() };
        std::fs::create_dir_all(directory)?;
        let mut files = std::fs::read_dir(directory)?.collect::<Result<Vec<_>>>()?;
        files.sort_by_cached_key(|file| file.file_name());
        for file in files {
            let file_name = file.file_name().to_string_lossy().into_owned();
            match file_name.strip_suffix(suffix) {
                Some(name) => cache.list(name, file.metadata()?.len()),
                None if file_name.ends_with(STAGED_SUFFIX) => _ = std::fs::remove_file(file.path()),
                None => {}
            }
        }
        Ok(cache)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}{}", self.suffix))
    }

    fn checksum(&self, name: &str, bytes: &[u8]) -> [u8; 4] {
        let mut crc = crc32fast::Hasher::new();
        [name.as_bytes(), self.suffix.as_bytes(), bytes].into_iter().for_each(|part| crc.update(part));
        crc.finalize().to_le_bytes()
    }

    /// Returns the content of an entry, or `None` if it is missing or damaged. A damaged entry is removed.
    pub fn read(&self, name: &str) -> Option<Vec<u8>> {
        self.index.lock().sizes.read(&name.into())?;
        match std::fs::read(self.path(name)) {
            Ok(mut bytes) if bytes.split_last_chunk().is_some_and(|(own, crc)| self.checksum(name, own) == *crc) => {
                bytes.truncate(bytes.len() - size_of::<u32>());
                return Some(bytes);
            }
            Err(error) if lacks_descriptors(&error) => {}
            _ => self.retain(|other| other != name),
        }
        None
    }

    /// Adds or replaces an entry, which may displace others. After a failure the entry is gone.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        static COUNTER: AtomicU32 = AtomicU32::new(0);
        let stored = [bytes, &self.checksum(name, bytes)].concat();
        let number = COUNTER.fetch_add(1, Ordering::Relaxed);
        let staged = self.directory.join(format!("{}-{number}{STAGED_SUFFIX}", std::process::id()));
        let write = || {
            if stored.len() as u64 > self.capacity_bytes {
                return Err(Error::other("the cache is too small"));
            }
            let mut file = File::create(&staged)?;
            file.write_all(&stored)?;
            start_writeback(&file);
            std::fs::rename(&staged, self.path(name))
        };
        write().map(|()| self.list(name, stored.len() as u64)).inspect_err(|_| {
            let _ = std::fs::remove_file(&staged);
            self.retain(|other| other != name);
        })
    }

    /// Enters a file into the index, and removes the files for which there is then no room.
    fn list(&self, name: &str, size_bytes: u64) {
        let name = Arc::from(name);
        let mut index = self.index.lock();
        let replaced_bytes = index.sizes.peek(&name).map_or(0, std::mem::take);
        index.used_bytes -= replaced_bytes;
        let mut evicted = Vec::new();
        while index.used_bytes + size_bytes > self.capacity_bytes
            && let Some((victim, victim_bytes)) = index.sizes.evict()
        {
            index.used_bytes -= victim_bytes;
            evicted.extend(Some(victim).filter(|victim| *victim != name));
        }
        if size_bytes <= self.capacity_bytes {
            index.used_bytes += size_bytes;
            index.sizes.insert(name, size_bytes);
        } else {
            evicted.push(name);
        }
        drop(index);
        self.remove_files(evicted);
    }

    /// Removes the entries whose names are not wanted.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        let mut removed = Vec::new();
        let mut index = self.index.lock();
        let Index { sizes, used_bytes } = &mut *index;
        sizes.retain(|_, name, size_bytes| {
            let stays = is_wanted(name);
            if !stays {
                *used_bytes -= size_bytes;
                removed.push(name.clone());
            }
            stays
        });
        drop(index);
        self.remove_files(removed);
    }

    fn remove_files(&self, names: Vec<Arc<str>>) {
        for name in names {
            let _ = std::fs::remove_file(self.path(&name));
        }
    }
}

/// Whether a file could not be opened for now. Its entry is sound then, and may be the only copy within reach.
fn lacks_descriptors(error: &Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_stay_within_the_limit_and_survive_a_restart_unless_they_are_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let open = |capacity_bytes| FileCache::open(directory.path(), ".entry", capacity_bytes).unwrap();
        let files = || std::fs::read_dir(directory.path()).unwrap().count();
        let cache = open(42);
        for name in ["a", "b", "c", "d", "d", "d"] {
            cache.write(name, &name.as_bytes().repeat(10)).unwrap();
        }
        assert!(cache.write("e", &[0; 39]).is_err());
        assert_eq!((files(), cache.read("a")), (3, None));
        std::fs::copy(cache.path("b"), cache.path("c")).unwrap();
        let cache = open(42);
        assert_eq!(["b", "c", "d"].map(|name| cache.read(name)), [Some(vec![b'b'; 10]), None, Some(vec![b'd'; 10])]);
        assert_eq!(files(), 2);
        open(13);
        assert_eq!(files(), 0);
    }

    #[test]
    fn only_a_shortage_of_file_descriptors_spares_an_unreadable_entry() {
        assert!(lacks_descriptors(&Error::from_raw_os_error(libc::EMFILE)));
        assert!(!lacks_descriptors(&Error::from_raw_os_error(libc::EIO)));
    }
}
