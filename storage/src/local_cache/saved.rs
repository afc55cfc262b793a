//! The saved index of a cache in one file, from which the next process adopts the entries.
//!
//! ```text
//!  chunk*   length u32 · content, either sealed or followed by a crc32 over the index's name and the content
//!  first    the keys of the file (32 each), if it is encrypted
//!  others   entry*   key u64 · tag u64 · slot u32 · checksum u32 · length u32 · [number of the write u64 · its tag (16)]
//! ```
//!
//! The cache goes on overwriting slots after a save, and nothing is synced. An adopted entry is therefore only a hint until its first
//! read, which verifies the checksum as every read does.

use std::io::{Error, ErrorKind, Read, Result, Write};

use bytes::{Buf, BufMut};

use super::encrypted::{Inheritance, Seal};
use super::{LocalCache, Location};
use crate::encryption::{DataKeys, Purpose, SEAL_BYTES, TAG_BYTES};

/// The number of entries in a chunk. The index is locked while one chunk is adopted.
const CHUNK_ENTRIES: usize = 1024;
const ENTRY_BYTES: usize = 28;
const SEAL_FIELD_BYTES: usize = 8 + TAG_BYTES;
const MAX_CHUNK_BYTES: usize = CHUNK_ENTRIES * (ENTRY_BYTES + SEAL_FIELD_BYTES) + SEAL_BYTES;

/// The conditions under which a saved index can be read.
#[derive(Clone, Copy, Debug)]
pub struct IndexIdentity<'a> {
    /// A text that states everything on which the meaning of the entries depends. It is not stored.
    pub name: &'a str,
    /// The keys that encrypt the index. An encrypted cache needs them, because its index contains the keys of its file.
    pub keys: Option<&'a DataKeys>,
}

impl IndexIdentity<'_> {
    fn crc(&self, content: &[u8]) -> [u8; 4] {
        let mut crc = crc32fast::Hasher::new();
        crc.update(self.name.as_bytes());
        crc.update(content);
        crc.finalize().to_le_bytes()
    }

    fn write_chunk(&self, out: &mut dyn Write, content: &[u8]) -> Result<()> {
        let stored = match self.keys {
            Some(keys) => keys.seal(Purpose::CacheIndex, self.name.as_bytes(), &[content]),
            None => [content, &self.crc(content)].concat(),
        };
        out.write_all(&(stored.len() as u32).to_le_bytes())?;
        out.write_all(&stored)
    }

    /// Returns the next chunk, or `None` at the end, at damage, and in an index of another identity.
    fn read_chunk(&self, input: &mut dyn Read) -> Option<Vec<u8>> {
        let mut length = [0; 4];
        input.read_exact(&mut length).ok()?;
        let mut stored = vec![0; Some(u32::from_le_bytes(length) as usize).filter(|bytes| *bytes <= MAX_CHUNK_BYTES)?];
        input.read_exact(&mut stored).ok()?;
        match self.keys {
            Some(keys) => keys.unseal(Purpose::CacheIndex, self.name.as_bytes(), &stored).ok(),
            None => {
                let (content, crc) = stored.split_last_chunk()?;
                (self.crc(content) == *crc).then(|| content.to_vec())
            }
        }
    }
}

impl<T: Copy> LocalCache<u64, T> {
    /// Writes the entries for which `saved_tag` returns a number, which stands for their tag. Readers and writers may go on.
    /// Fails if `out` does, or if the cache is encrypted and `identity` has no keys.
    pub fn save(
        &self,
        identity: IndexIdentity<'_>,
        out: &mut dyn Write,
        saved_tag: impl Fn(u64, T) -> Option<u64>,
    ) -> Result<()> {
        if self.seals.is_some() && identity.keys.is_none() {
            return Err(Error::new(ErrorKind::InvalidInput, "the index of an encrypted cache needs a key"));
        }
        identity.write_chunk(out, &self.seals.as_ref().map(|seals| seals.key_bytes()).unwrap_or_default())?;
        let mut chunk = Vec::new();
        // The least valuable entries come first, because the next process evicts in the order of adoption.
        for keys in self.keys(usize::MAX).rchunks(CHUNK_ENTRIES) {
            chunk.clear();
            for key in keys.iter().rev() {
                let Some((at, tag)) = self.find(key, false) else { continue };
                let Some(tag) = saved_tag(*key, tag) else { continue };
                chunk.put_u64_le(*key);
                chunk.put_u64_le(tag);
                [at.slot, at.checksum, at.length].into_iter().for_each(|number| chunk.put_u32_le(number));
                if let Some(seals) = &self.seals {
                    let seal = seals.get(at.slot as usize);
                    chunk.put_u64_le(seal.write);
                    chunk.put_slice(&seal.tag);
                }
            }
            identity.write_chunk(out, &chunk)?;
        }
        Ok(())
    }

    /// Adds the entries that an earlier process has saved for this file, and returns their number. `tag_of` gets the key and the saved
    /// number of each, and rejects an entry with `None`. It is called under the cache's lock. Entries are left out if this process has
    /// used their key or their slot. No write may be in progress.
    pub fn adopt(
        &self,
        identity: IndexIdentity<'_>,
        input: &mut dyn Read,
        tag_of: impl Fn(u64, u64) -> Option<T>,
    ) -> usize {
        let file_keys = identity.read_chunk(input).filter(|keys| keys.is_empty() == self.seals.is_none());
        let Some(file_keys) = file_keys else { return 0 };
        let mut inheritance = self.seals.as_deref().map(|seals| Inheritance::new(seals, &file_keys));
        let entry_bytes = ENTRY_BYTES + if inheritance.is_some() { SEAL_FIELD_BYTES } else { 0 };
        let first_unused = self.index.lock().slots;
        // For each slot from `first_unused` on, whether it has been given to an entry. A save can list a reused slot twice.
        let mut is_taken: Vec<bool> = Vec::new();
        while let Some(chunk) = identity.read_chunk(input) {
            let mut index = self.index.lock();
            for mut entry in chunk.chunks_exact(entry_bytes) {
                let key = entry.get_u64_le();
                let saved_tag = entry.get_u64_le();
                let [slot, checksum, length] = [(); 3].map(|()| entry.get_u32_le());
                let Some(position) = slot.checked_sub(first_unused).map(|position| position as usize) else { continue };
                let fits =
                    self.offset(slot) + self.slot_bytes <= index.capacity_bytes && u64::from(length) <= self.slot_bytes;
                if !fits || is_taken.get(position) == Some(&true) || index.entries.peek(&key).is_some() {
                    continue;
                }
                let Some(tag) = tag_of(key, saved_tag) else { continue };
                if let Some(inheritance) = &mut inheritance {
                    let seal = Seal { write: entry.get_u64_le(), tag: *entry.first_chunk().expect("a tag is left") };
                    if !inheritance.take_over(slot as usize, seal) {
                        continue;
                    }
                }
                is_taken.resize(is_taken.len().max(position + 1), false);
                is_taken[position] = true;
                index.slots = index.slots.max(slot + 1);
                index.used_bytes += self.slot_bytes;
                index.entries.insert(key, Some((Location { slot, checksum, length, is_adopted: true }, tag)));
            }
        }
        let unused = (first_unused..).zip(&is_taken).filter(|(_, is_taken)| !**is_taken);
        self.index.lock().free.extend(unused.map(|(slot, _)| slot));
        is_taken.iter().filter(|is_taken| **is_taken).count()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;
    use crate::encryption::local::FileKey;
    use crate::local_cache::LocalFile;
    use crate::testing::insecure_random;

    fn open(file: &File, is_encrypted: bool, slots: u64) -> LocalCache<u64, u64> {
        let disk = Box::new(LocalFile::new(file.try_clone().unwrap(), |read| read()));
        LocalCache::with_key(disk, 64, 64 * slots, is_encrypted.then(|| FileKey::generate(insecure_random)))
    }

    fn write(cache: &LocalCache<u64, u64>, key: u64) {
        cache.write(key, key * 10, &[key as u8; 64], true).unwrap().unwrap();
    }

    fn save(cache: &LocalCache<u64, u64>, identity: IndexIdentity<'_>) -> Vec<u8> {
        let mut saved = Vec::new();
        cache.save(identity, &mut saved, |_, tag| Some(tag)).unwrap();
        saved
    }

    /// Returns the keys that can be read, after a check of their bytes and tags.
    fn readable(cache: &LocalCache<u64, u64>) -> Vec<u64> {
        let is_read = |key: &u64| {
            let Some((at, tag)) = cache.find(key, false) else { return false };
            let mut bytes = [0; 64];
            match cache.read(&[(*key, at)], &mut bytes) {
                Ok(()) => assert_eq!((bytes, tag), ([*key as u8; 64], key * 10)),
                Err(error) => assert_eq!(error.kind(), ErrorKind::NotFound, "an outdated hint is no fault of the disk"),
            }
            cache.find(key, false).is_some()
        };
        (0..400).filter(is_read).collect()
    }

    #[test]
    fn entries_outlive_their_process_unless_their_slots_were_overwritten() {
        for is_encrypted in [false, true] {
            let keys = is_encrypted.then(|| DataKeys::ephemeral(insecure_random));
            let identity = IndexIdentity { name: "name", keys: keys.as_ref() };
            let file = tempfile::tempfile().unwrap();
            let first = open(&file, is_encrypted, 7);
            (1..=7).for_each(|key| write(&first, key));
            let saved = save(&first, identity);
            first.remove(&3);
            write(&first, 8);

            // Entry 1 loses its slot to entry 9, entry 4 is rejected, and entry 7 lies beyond the new limit.
            let second = open(&file, is_encrypted, 6);
            write(&second, 9);
            assert_eq!(second.adopt(identity, &mut &saved[..], |key, tag| (key != 4).then_some(tag)), 4);
            assert_eq!(readable(&second), [2, 5, 6, 9]);
            (10..=11).for_each(|key| write(&second, key));
            assert_eq!(second.usage(), (6 * 64, 6 * 64));

            let third = open(&file, is_encrypted, 6);
            third.adopt(identity, &mut &save(&second, identity)[..], |_, tag| Some(tag));
            assert_eq!(readable(&third), [2, 5, 6, 9, 10, 11]);
        }
    }

    #[test]
    fn a_foreign_or_damaged_index_gives_no_entry() {
        for is_encrypted in [false, true] {
            let keys = is_encrypted.then(|| DataKeys::ephemeral(insecure_random));
            let identity = IndexIdentity { name: "name", keys: keys.as_ref() };
            let file = tempfile::tempfile().unwrap();
            let first = open(&file, is_encrypted, 1);
            write(&first, 1);
            let saved = save(&first, identity);
            let adopt = |identity, mut saved: &[u8]| {
                open(&file, is_encrypted, 1).adopt(identity, &mut saved, |_, tag| Some(tag))
            };
            assert_eq!(adopt(identity, &saved), 1);
            assert_eq!(adopt(IndexIdentity { name: "other", ..identity }, &saved), 0);
            let other_keys = DataKeys::ephemeral(insecure_random);
            assert_eq!(adopt(IndexIdentity { keys: Some(&other_keys), ..identity }, &saved), 0);
            assert_eq!(open(&file, !is_encrypted, 1).adopt(identity, &mut &saved[..], |_, tag| Some(tag)), 0);
            for byte in 0..saved.len() {
                let mut damaged = saved.clone();
                damaged[byte] ^= 1 << (byte % 8);
                assert_eq!(adopt(identity, &damaged) + adopt(identity, &saved[..byte]), 0, "byte {byte}");
            }
            let without_keys =
                first.save(IndexIdentity { keys: None, ..identity }, &mut Vec::new(), |_, tag| Some(tag));
            assert_eq!(without_keys.is_err(), is_encrypted);
        }
    }

    #[test]
    fn the_keys_of_earlier_processes_are_bounded() {
        let keys = DataKeys::ephemeral(insecure_random);
        let identity = IndexIdentity { name: "name", keys: Some(&keys) };
        let file = tempfile::tempfile().unwrap();
        let mut saved = Vec::new();
        for key in 0..300 {
            let cache = open(&file, true, 400);
            assert_eq!(cache.adopt(identity, &mut &saved[..], |_, tag| Some(tag)), key.min(255) as usize);
            write(&cache, key);
            assert_eq!(readable(&cache).len(), key.min(255) as usize + 1);
            saved = save(&cache, identity);
        }
    }
}
