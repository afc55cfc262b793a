//! A disk together with the keys of its log. The segments encrypt their records themselves (`segment/format.rs`).

use std::io;
use std::sync::Arc;

use alluvium_storage::encryption::DataKeys;

use super::{Disk, DiskFile};

struct WithKeys {
    disk: Arc<dyn Disk>,
    keys: DataKeys,
}

/// Attaches the keys of an encrypted log, if any, to a disk. Their key ring must have been read.
pub fn with_keys(disk: Arc<dyn Disk>, keys: Option<DataKeys>) -> Arc<dyn Disk> {
    match keys {
        Some(keys) => Arc::new(WithKeys { disk, keys }),
        None => disk,
    }
}

impl Disk for WithKeys {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(name)
    }

    fn create(&self, name: &str, length_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(name, length_bytes)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk.sync_directory()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.disk.free_bytes()
    }

    fn close(&self) {
        self.disk.close();
    }

    fn location(&self) -> String {
        self.disk.location()
    }

    fn keys(&self) -> Option<&DataKeys> {
        Some(&self.keys)
    }
}
