//! [`EncryptedSlots`]: a file of slots that holds only ciphertext. Tags stay in memory, so slots keep their size and alignment.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};

use super::Disk;
use crate::encryption::local::FileKey;
use crate::encryption::{Cipher, FILLER, TAG_BYTES};

/// The bits of [`Seal::write`] that count the writes. The byte above them is the position of the key.
const COUNT_BITS: u32 = 56;
/// The maximum number of keys of one file. Each process that has written a slot which is still in use takes one.
const MAX_KEYS: usize = 1 << (u64::BITS - COUNT_BITS);

/// The means to decrypt one slot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seal {
    /// The position of the key in [`Seals::keys`], and the number of the write under that key.
    pub write: u64,
    pub tag: [u8; TAG_BYTES],
}

/// The keys of a file, and the seal of each slot.
#[derive(Debug)]
pub(super) struct Seals {
    /// The key of this process, followed by those of earlier processes. Only the first one encrypts, so no write is numbered twice.
    keys: RwLock<Vec<FileKey>>,
    slots: Mutex<Vec<Seal>>,
}

impl Seals {
    pub fn new(key: FileKey) -> Seals {
        Seals { keys: RwLock::new(vec![key]), slots: Mutex::default() }
    }

    /// Returns the seal of a slot's last write. That of a slot which was never written opens nothing.
    pub fn get(&self, slot: usize) -> Seal {
        self.slots.lock().get(slot).copied().unwrap_or_default()
    }

    fn set(&self, slot: usize, seal: Seal) {
        let mut slots = self.slots.lock();
        if slots.len() <= slot {
            slots.resize(slot + 1, Seal::default());
        }
        slots[slot] = seal;
    }

    /// Returns the concatenated keys, in the clear.
    pub fn key_bytes(&self) -> Vec<u8> {
        self.keys.read().iter().flat_map(FileKey::bytes).copied().collect()
    }

    fn cipher(&self, write: u64) -> Cipher {
        self.keys.read()[(write >> COUNT_BITS) as usize].cipher(write % (1 << COUNT_BITS))
    }
}

/// The transfer of seals from a saved index. A key is taken over with the first slot that needs it, so unused keys are forgotten.
pub(super) struct Inheritance<'a> {
    seals: &'a Seals,
    /// The saved keys, each with its position in `seals` once it has one.
    keys: Vec<(FileKey, Option<u64>)>,
}

impl Inheritance<'_> {
    /// Begins a transfer. `key_bytes` are the [`Seals::key_bytes`] of the earlier process.
    pub fn new<'a>(seals: &'a Seals, key_bytes: &[u8]) -> Inheritance<'a> {
        Inheritance { seals, keys: FileKey::all_of(key_bytes).into_iter().map(|key| (key, None)).collect() }
    }

    /// Gives a slot its saved seal. Returns false if the seal's key is unknown, or if there is no room for another key.
    pub fn take_over(&mut self, slot: usize, seal: Seal) -> bool {
        let Some((key, position)) = self.keys.get_mut((seal.write >> COUNT_BITS) as usize) else { return false };
        if position.is_none() {
            let mut keys = self.seals.keys.write();
            if keys.len() < MAX_KEYS {
                *position = Some(keys.len() as u64);
                keys.push(key.clone());
            }
        }
        let Some(position) = *position else { return false };
        self.seals.set(slot, Seal { write: (position << COUNT_BITS) | (seal.write % (1 << COUNT_BITS)), ..seal });
        true
    }
}

/// A cache file whose slots hold only ciphertext. A slot that fails authentication reads as filler bytes, and then
/// fails its entry's checksum.
#[derive(Debug)]
pub(super) struct EncryptedSlots {
    disk: Box<dyn Disk>,
    slot_bytes: usize,
    writes: AtomicU64,
    seals: Arc<Seals>,
}

impl EncryptedSlots {
    pub fn new(disk: Box<dyn Disk>, slot_bytes: usize, seals: Arc<Seals>) -> EncryptedSlots {
        EncryptedSlots { disk, slot_bytes, writes: AtomicU64::new(0), seals }
    }

    fn slot(&self, offset: u64) -> usize {
        (offset / self.slot_bytes as u64) as usize
    }
}

impl Disk for EncryptedSlots {
    fn read(&self, name: &str, offset: u64, bytes: &mut [u8]) -> io::Result<Option<u32>> {
        let checksum = self.disk.read(name, offset, bytes)?;
        for (slot, content) in (self.slot(offset)..).zip(bytes.chunks_mut(self.slot_bytes)) {
            let seal = self.seals.get(slot);
            if !self.seals.cipher(seal.write).open(0, &[], content, &seal.tag) {
                content.fill(FILLER);
            }
        }
        Ok(checksum)
    }

    fn write(&self, name: &str, offset: u64, bytes: &[u8], checksum: u32) -> io::Result<()> {
        let write = self.writes.fetch_add(1, Ordering::Relaxed);
        assert!(write < 1 << COUNT_BITS, "write {write} would use the key of an earlier process");
        let mut sealed = bytes.to_vec();
        let tag = self.seals.cipher(write).seal(0, &[], &mut sealed);
        self.disk.write(name, offset, &sealed, checksum)?;
        self.seals.set(self.slot(offset), Seal { write, tag });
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
        let cache = LocalCache::<u64>::with_key(disk, 64, 128, Some(FileKey::generate(insecure_random)));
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
