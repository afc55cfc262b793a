//! Small files beside the cached layers, with which a process can use those layers while the object store is away.
//!
//! Like the layers, they are checksummed, never synced, and may be gone at any time. The files of an encrypted store are sealed with
//! its data key. The copy of the key ring is the exception, because a master key seals it already.

use std::path::Path;

use alluvium_objects::ObjectStore;
use alluvium_storage::encryption::{DataKeys, Purpose};
use alluvium_storage::local_cache::FileCache;
use bytes::Bytes;

const SUFFIX: &str = ".record";
const RING_SUFFIX: &str = ".ring";
/// The space for the copy of a key ring. A full ring takes half of it.
const RING_BYTES: u64 = 1 << 20;

/// Named records in a directory, below a limit of bytes. All calls block, and writes of one name must not overlap.
#[derive(Debug)]
pub struct DiskRecords {
    records: FileCache,
    /// The files of key rings. They have their own space, so that records cannot evict them.
    rings: FileCache,
    keys: Option<DataKeys>,
}

impl DiskRecords {
    /// Opens the records that belong to `store` in a directory.
    pub fn open(directory: &Path, limit_bytes: u64, store: &ObjectStore) -> std::io::Result<DiskRecords> {
        let records = FileCache::open(directory, SUFFIX, limit_bytes)?;
        let rings = FileCache::open(directory, RING_SUFFIX, RING_BYTES)?;
        Ok(DiskRecords { records, rings, keys: store.data_keys().cloned() })
    }

    /// The content of a record; `None` if it is missing or damaged, or if its data key is not known.
    pub fn read(&self, name: &str) -> Option<Vec<u8>> {
        let stored = self.records.read(name)?;
        match &self.keys {
            Some(keys) => keys.unseal(Purpose::LayerCache, name.as_bytes(), &stored).ok(),
            None => Some(stored),
        }
    }

    /// Adds or replaces a record. The key ring of an encrypted store must have been read.
    pub fn write(&self, name: &str, content: &[u8]) -> std::io::Result<()> {
        let sealed = self.keys.as_ref().map(|keys| keys.seal(Purpose::LayerCache, name.as_bytes(), &[content]));
        self.records.write(name, sealed.as_deref().unwrap_or(content))
    }

    /// The copy of a key ring in its stored form; `None` if it is missing or damaged.
    pub fn read_ring(&self, name: &str) -> Option<Bytes> {
        self.rings.read(name).map(Bytes::from)
    }

    /// Adds or replaces the copy of a key ring.
    pub fn write_ring(&self, name: &str, sealed: &[u8]) -> std::io::Result<()> {
        self.rings.write(name, sealed)
    }

    /// Removes the records and rings whose names are not wanted.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        self.records.retain(&is_wanted);
        self.rings.retain(&is_wanted);
    }
}
