//! [`EncryptedSlots`]: a file of slots that holds only ciphertext. Tags stay in memory, so slots keep their size and alignment.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::Disk;
use crate::encryption::local::FileKey;
use crate::encryption::{FILLER, TAG_BYTES};

/// A cache file whose slots hold only ciphertext. A slot that fails authentication reads as filler bytes, and then
/// fails its entry's checksum.
#[derive(Debug)]
pub(super) struct EncryptedSlots {
    disk: Box<dyn Disk>,
    slot_bytes: usize,
    key: FileKey,
    writes: AtomicU64,
    /// For each slot, the number and the tag of its last write.
    seals: Mutex<Vec<(u64, [u8; TAG_BYTES])>>,
}

impl EncryptedSlots {
    pub fn new(disk: Box<dyn Disk>, slot_bytes: usize, key: FileKey) -> EncryptedSlots {
        EncryptedSlots { disk, slot_bytes, key, writes: AtomicU64::new(0), seals: Mutex::default() }
    }

    fn slot(&self, offset: u64) -> usize {
        (offset / self.slot_bytes as u64) as usize
    }
}

impl Disk for EncryptedSlots {
    fn read(&self, name: &str, offset: u64, bytes: &mut [u8]) -> io::Result<Option<u32>> {
        let checksum = self.disk.read(name, offset, bytes)?;
        for (slot, content) in (self.slot(offset)..).zip(bytes.chunks_mut(self.slot_bytes)) {
            let seal = self.seals.lock().get(slot).copied();
            if !seal.is_some_and(|(write, tag)| self.key.cipher(write).open(0, &[], content, &tag)) {
                content.fill(FILLER);
            }
        }
        Ok(checksum)
    }

    fn write(&self, name: &str, offset: u64, bytes: &[u8], checksum: u32) -> io::Result<()> {
        let write = self.writes.fetch_add(1, Ordering::Relaxed);
        let mut sealed = bytes.to_vec();
        let tag = self.key.cipher(write).seal(0, &[], &mut sealed);
        self.disk.write(name, offset, &sealed, checksum)?;
        let slot = self.slot(offset);
        let mut seals = self.seals.lock();
        if seals.len() <= slot {
            seals.resize(slot + 1, Default::default());
        }
        seals[slot] = (write, tag);
        Ok(())
    }

    fn remove(&self, name: &str) {
        self.disk.remove(name);
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.disk.truncate(length)
    }

    fn is_cold(&self) -> bool {
        self.disk.is_cold()
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        self.disk.read_ahead(bytes);
    }

    fn start_writeback(&self) {
        self.disk.start_writeback();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::local_cache::{LocalCache, LocalFile};
    use crate::testing::insecure_random;

    #[test]
    fn slots_hold_ciphertext_and_a_replayed_one_is_a_miss() {
        let file = tempfile::tempfile().unwrap();
        let disk = Box::new(LocalFile::new(file.try_clone().unwrap(), |read| read()));
        let disk = EncryptedSlots::new(disk, 64, FileKey::generate(insecure_random));
        let cache = LocalCache::<u64>::new(Box::new(disk), 64, 128);
        let write = |key: u64, bytes: &[u8]| (key, cache.write(key, (), bytes, false).unwrap().unwrap());
        let entries = [write(1, &[7; 64]), write(2, &[8; 10])];
        let mut read = [0; 74];
        let mut first = [0; 64];
        cache.read(&entries, &mut read).unwrap();
        assert_eq!(read[..], [&[7; 64][..], &[8; 10]].concat());
        file.read_exact_at(&mut first, 0).unwrap();
        assert!(!first.windows(4).any(|bytes| bytes == [7; 4]));

        // The same content in the same slot has another key.
        let again = write(1, &[7; 64]);
        file.write_all_at(&first, 0).unwrap();
        assert!(cache.read(&[again, entries[1]], &mut read).is_err());
        assert!(cache.find(&1, false).is_none() && cache.find(&2, false).is_some());
    }
}
