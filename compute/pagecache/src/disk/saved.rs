//! The saved index of a disk cache, from which the next compute adopts the entries.
//!
//! ```text
//!  head     LSN u64 · term id u64 · index u64 · crc32 of the index's name
//!  chunk*   length u32 · content, either sealed or followed by a crc32 over the index's name and the content
//!  first    the keys of the file (32 each), if it is encrypted
//!  others   entry*   page u64 · page LSN u64 · slot u64 · check (7) · [tag (16)]
//! ```
//!
//! Every entry is the version of its page at the LSN of the head. The cache goes on overwriting slots after a save, and nothing is
//! synced. An adopted entry is therefore only a hint until its first read, which verifies the slot as every read does.

use std::io::{self, Read, Write};
use std::sync::atomic::Ordering;

use alluvium_pageserver_api::client::{GetPage, Priority};
use alluvium_storage::encryption::local::FileKey;
use alluvium_storage::encryption::{DataKeys, Purpose, SEAL_BYTES, TAG_BYTES};
use alluvium_storage::{LogPosition, Lsn, PageNo};
use bytes::{Buf, BufMut};

use super::DiskCache;
use super::checks::{Check, Keys, MAX_KEYS};
use super::partition::{Entry, State};
use crate::entry::Validity;

/// The number of entries in a chunk.
const CHUNK_ENTRIES: usize = 1024;
const ENTRY_BYTES: usize = 3 * size_of::<u64>() + size_of::<Check>();
const MAX_CHUNK_BYTES: usize = CHUNK_ENTRIES * (ENTRY_BYTES + TAG_BYTES) + SEAL_BYTES;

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
pub(super) struct SavedIndex {
    at: SavedAt,
    /// The CRC-32 of [`index_name`]. It saves reading the log for an index of another history.
    name_crc: u32,
    entries: Box<dyn Read + Send>,
}

impl SavedIndex {
    pub fn read(mut entries: Box<dyn Read + Send>) -> Option<SavedIndex> {
        let mut numbers = [[0; 8]; 3];
        let mut name_crc = [0; 4];
        entries.read_exact(numbers.as_flattened_mut()).and_then(|()| entries.read_exact(&mut name_crc)).ok()?;
        let [lsn, term_id, index] = numbers.map(u64::from_le_bytes);
        let at = SavedAt { lsn: Lsn(lsn), position: (index > 0).then_some(LogPosition { term_id, index }) };
        Some(SavedIndex { at, name_crc: u32::from_le_bytes(name_crc), entries })
    }
}

/// Returns the name to which a saved index is bound. It includes the release and the size of an entry, because the file holds
/// pages as they are in memory.
fn index_name(history: &str, at: SavedAt) -> String {
    let [lsn, term_id, index] = at.numbers();
    format!("{} {ENTRY_BYTES} {history} {lsn} {term_id} {index}", env!("CARGO_PKG_VERSION"))
}

/// The conditions under which the chunks of an index can be read.
struct Identity<'a> {
    /// The [`index_name`], which is not stored.
    name: String,
    /// The keys that encrypt the index. An encrypted cache needs them, because its index contains the keys of its file.
    keys: Option<&'a DataKeys>,
}

impl Identity<'_> {
    fn crc(&self, content: &[u8]) -> [u8; 4] {
        let mut crc = crc32fast::Hasher::new();
        crc.update(self.name.as_bytes());
        crc.update(content);
        crc.finalize().to_le_bytes()
    }

    fn write_chunk(&self, out: &mut dyn Write, content: &[u8]) -> io::Result<()> {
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

/// The keys of a saved index, each with its position among those of this process once it has one. A key is taken over with the first
/// slot that needs it, so unused keys are forgotten.
struct Inheritance(Vec<(FileKey, Option<u8>)>);

impl Inheritance {
    /// Returns the check that a saved one becomes. Returns `None` if its key is unknown, or if there is no room for another key.
    fn take_over(&mut self, own: &Keys, saved: Check) -> Option<Check> {
        let (key, position) = self.0.get_mut(saved.key_position())?;
        if position.is_none() {
            let mut own = own.0.write();
            if own.len() < MAX_KEYS {
                *position = Some(own.len() as u8);
                own.push(key.clone());
            }
        }
        position.map(|position| saved.with_key_position(position))
    }
}

impl DiskCache {
    fn identity(&self, history: &str, at: SavedAt) -> Identity<'_> {
        Identity { name: index_name(history, at), keys: self.config.index_keys.as_ref() }
    }

    /// Saves the index of the entries that are current at `at`. `history` names the database and the branch.
    /// `last_change` returns an LSN after which a page has no record up to `at`. It blocks, and a failure is counted as an error.
    pub fn save(&self, history: &str, at: SavedAt, last_change: impl Fn(PageNo) -> Lsn) {
        let _saving = self.saving.lock();
        let identity = self.identity(history, at);
        let is_current = |page: PageNo, validity: Validity| {
            let not_modified_since = last_change(page);
            validity.answers(&GetPage { page, at: at.lsn, not_modified_since, priority: Priority::Background })
        };
        let saved = self.config.disk.save_index(&mut |out| {
            out.write_all(at.numbers().map(u64::to_le_bytes).as_flattened())?;
            out.write_all(&crc32fast::hash(identity.name.as_bytes()).to_le_bytes())?;
            self.write_entries(&identity, out, &is_current)
        });
        self.check("save the index of", saved);
    }

    fn write_entries(
        &self,
        identity: &Identity<'_>,
        out: &mut dyn Write,
        is_current: &dyn Fn(PageNo, Validity) -> bool,
    ) -> io::Result<()> {
        let mut chunk = Vec::new();
        if let Some(keys) = &self.keys {
            identity.keys.ok_or_else(|| io::Error::other("the index of an encrypted cache needs a key"))?;
            chunk.extend(keys.0.read().iter().flat_map(FileKey::bytes));
        }
        identity.write_chunk(out, &chunk)?;
        for (number, partition) in self.partitions.iter().enumerate() {
            let pages: Vec<PageNo> = partition.lock().entries.keys().copied().collect();
            // The least valuable entries come first, because the next process evicts in the order of adoption.
            for pages in pages.rchunks(CHUNK_ENTRIES) {
                chunk.clear();
                for page in pages.iter().rev() {
                    let mut partition = partition.lock();
                    let Some((position, &mut entry)) = partition.written(*page, false) else { continue };
                    let tag = partition.tags.get(position as usize).copied();
                    drop(partition);
                    if is_current(*page, entry.validity) {
                        let numbers = [page.0, entry.validity.page_lsn.0, self.layout.slot(number, position)];
                        chunk.put_slice(numbers.map(u64::to_le_bytes).as_flattened());
                        chunk.put_slice(&entry.check.0);
                        chunk.extend(tag.iter().flatten());
                    }
                }
                identity.write_chunk(out, &chunk)?;
            }
        }
        Ok(())
    }

    /// Returns the moment of the earlier compute's index, if that seems to belong to `history` and has not been adopted yet.
    pub fn saved_at(&self, history: &str) -> Option<SavedAt> {
        let writer = self.writer.lock();
        let index = writer.earlier.as_ref()?;
        (crc32fast::hash(index_name(history, index.at).as_bytes()) == index.name_crc).then_some(index.at)
    }

    /// Gives up the index of the earlier compute, and frees the space of its entries. It blocks.
    pub fn discard_earlier(&self) {
        let mut writer = self.writer.lock();
        if writer.earlier.take().is_some() {
            self.resize(&mut writer, self.capacity_slots.load(Ordering::Relaxed));
        }
    }

    /// Adopts the entries of the earlier compute whose pages have not changed since it saved them, and returns their number. They
    /// become valid through the durable LSN `through`. `last_change` returns an LSN after which a page has no record up to `through`.
    /// The space of all other entries is freed. It blocks, and only the first call has an effect.
    pub fn adopt(&self, history: &str, through: Lsn, last_change: impl Fn(PageNo) -> Lsn) -> usize {
        let mut writer = self.writer.lock();
        let Some(SavedIndex { at, mut entries, .. }) = writer.earlier.take() else { return 0 };
        let is_unchanged = |page| last_change(page) <= at.lsn;
        // An index from beyond `through` may list versions that the caller must not see yet.
        let adopted = match at.lsn <= through {
            true => self.read_entries(&self.identity(history, at), &mut entries, through, &is_unchanged),
            false => 0,
        };
        self.resize(&mut writer, self.capacity_slots.load(Ordering::Relaxed));
        adopted
    }

    /// Enters the saved entries, except those whose page or slot this process has used. A save can also list a reused slot twice.
    fn read_entries(
        &self,
        identity: &Identity<'_>,
        input: &mut dyn Read,
        valid_through: Lsn,
        is_unchanged: &dyn Fn(PageNo) -> bool,
    ) -> usize {
        let saved_keys = identity.read_chunk(input).filter(|keys| keys.is_empty() == self.keys.is_none());
        let Some(saved_keys) = saved_keys else { return 0 };
        let mut inheritance = Inheritance(FileKey::all_of(&saved_keys).into_iter().map(|key| (key, None)).collect());
        let entry_bytes = ENTRY_BYTES + if self.keys.is_some() { TAG_BYTES } else { 0 };
        let mut adopt = |mut saved: &[u8]| {
            let page = PageNo(saved.get_u64_le());
            let validity = Validity { page_lsn: Lsn(saved.get_u64_le()), valid_through };
            let slot = saved.get_u64_le();
            let (check, tag) = saved.split_first_chunk().expect("the chunks are exact");
            let number = self.layout.partition_of(page.0);
            // The earlier compute may have had another number of partitions.
            if self.layout.partition_of(slot) != number || !is_unchanged(page) {
                return None;
            }
            let check =
                self.keys.as_ref().map_or(Some(Check(*check)), |own| inheritance.take_over(own, Check(*check)))?;
            let position = self.layout.positions_below(number, slot);
            let mut partition = self.partitions[number].lock();
            let entry = Entry { validity, check, state: State::Adopted };
            let is_entered = position < partition.capacity && partition.entries.insert_at(position, page, entry);
            is_entered.then(|| partition.set_tag(position, tag.try_into().ok()))
        };
        let chunks = std::iter::from_fn(|| identity.read_chunk(input));
        chunks.map(|chunk| chunk.chunks_exact(entry_bytes).filter_map(&mut adopt).count()).sum()
    }
}
