//! [`Run`]: one sorted run, and its writer.

use std::sync::Arc;

use parking_lot::Mutex;

use super::bloom::Bloom;
use super::cursor::LoadedBlock;
use super::{BLOCK_BYTES, BlockFile, BlockPlace, RunCursor, SpillError, SpillSpace};

/// The value length that marks a deleted key.
pub(super) const DELETED: u32 = u32::MAX;

/// A block's position in the file, and the offset of its first key in the buffer of first keys.
#[derive(Clone, Copy, Debug)]
struct Block {
    place: BlockPlace,
    key_start: usize,
}

/// A sorted run on disk. The first key of each block is kept in memory, optionally with a Bloom filter of one byte per
/// key.
#[derive(Debug)]
pub struct Run {
    file: Arc<BlockFile>,
    blocks: Vec<Block>,
    first_keys: Vec<u8>,
    last_key: Vec<u8>,
    bloom: Option<Bloom>,
    /// The number of blocks that the Bloom filter covers. Blocks appended later are not covered, so that a bulk load
    /// needs no memory for each key.
    filtered_blocks: usize,
    entries: u64,
    /// The block that a lookup read last: the next one often falls into it.
    recent: Mutex<Option<(usize, Vec<u8>)>>,
    /// The block at which a cursor's search began last. The next search often begins there too.
    sought: Mutex<Option<(usize, Arc<LoadedBlock>)>>,
}

impl Run {
    /// Returns the number of entries in the run, including deleted keys.
    pub fn entries(&self) -> u64 {
        self.entries
    }

    /// Returns the run's approximate size on disk. A long value counts as one block.
    pub fn disk_bytes(&self) -> usize {
        self.blocks.len() * BLOCK_BYTES
    }

    /// Returns the run's size in memory.
    pub fn memory_bytes(&self) -> usize {
        self.blocks.len() * size_of::<Block>()
            + self.first_keys.len()
            + self.bloom.as_ref().map_or(0, Bloom::bytes)
            + 2 * BLOCK_BYTES
    }

    pub(super) fn block_count(&self) -> usize {
        self.blocks.len()
    }

    fn first_key(&self, block: usize) -> &[u8] {
        let end = self.blocks.get(block + 1).map_or(self.first_keys.len(), |next| next.key_start);
        &self.first_keys[self.blocks[block].key_start..end]
    }

    /// The block that holds `key` if any does; none when the key lies before the first.
    pub(super) fn block_of(&self, key: &[u8]) -> Option<usize> {
        let mut low = 0;
        let mut high = self.blocks.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.first_key(middle) <= key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low.checked_sub(1)
    }

    /// Replaces `payload` by a block's entries.
    pub(super) fn read_block(&self, block: usize, payload: &mut Vec<u8>) -> Result<(), SpillError> {
        self.file.read(self.blocks[block].place, payload)
    }

    /// Returns a block, if the last search has left it in memory.
    pub(super) fn sought_block(&self, block: usize) -> Option<Arc<LoadedBlock>> {
        self.sought.lock().as_ref().filter(|(kept, _)| *kept == block).map(|(_, loaded)| Arc::clone(loaded))
    }

    /// Keeps a block for the next search, unless it holds a very long value.
    pub(super) fn keep_sought_block(&self, block: usize, loaded: &Arc<LoadedBlock>) {
        if loaded.payload.capacity() <= 2 * BLOCK_BYTES {
            *self.sought.lock() = Some((block, Arc::clone(loaded)));
        }
    }

    fn is_filtered_out(&self, key: &[u8]) -> bool {
        self.bloom.as_ref().is_some_and(|bloom| !bloom.may_hold(key))
            && (self.filtered_blocks == self.blocks.len() || key < self.first_key(self.filtered_blocks))
    }

    /// Extends a run that was written for lookups. `write` pushes keys above those of the run. After an error the run has its
    /// former entries.
    pub fn append(&mut self, write: impl FnOnce(&mut RunWriter) -> Result<(), SpillError>) -> Result<(), SpillError> {
        assert!(self.bloom.is_some(), "the run was not written for lookups");
        let mut writer = RunWriter { is_indexed: true, ..RunWriter::sequential(&self.file) };
        write(&mut writer)?;
        let tail = writer.finish()?;
        if tail.entries == 0 {
            return Ok(());
        }
        assert!(self.entries == 0 || tail.first_key(0) > self.last_key.as_slice(), "keys of a run must ascend");
        let key_bytes = self.first_keys.len();
        self.blocks.extend(tail.blocks.iter().map(|block| Block { key_start: key_bytes + block.key_start, ..*block }));
        self.first_keys.extend(tail.first_keys);
        self.last_key = tail.last_key;
        self.entries += tail.entries;
        Ok(())
    }

    /// Looks a key up: `None` when the run does not know it, `Some(None)` when it is deleted.
    pub fn get(&self, key: &[u8]) -> Result<Option<Option<Vec<u8>>>, SpillError> {
        if key > self.last_key.as_slice() || self.is_filtered_out(key) {
            return Ok(None);
        }
        let Some(block) = self.block_of(key) else { return Ok(None) };
        let mut recent = self.recent.lock();
        if recent.as_ref().is_none_or(|(read, _)| *read != block) {
            let mut payload = recent.take().map(|(_, payload)| payload).unwrap_or_default();
            self.read_block(block, &mut payload)?;
            *recent = Some((block, payload));
        }
        let (_, payload) = recent.as_ref().expect("just read");
        let mut at = 0;
        while at < payload.len() {
            let entry = entry_at(payload, at)?;
            match entry.key.cmp(key) {
                std::cmp::Ordering::Less => at = entry.end,
                std::cmp::Ordering::Equal => return Ok(Some(entry.value.map(<[u8]>::to_vec))),
                std::cmp::Ordering::Greater => break,
            }
        }
        Ok(None)
    }

    /// Returns an unpositioned cursor over the run.
    pub fn cursor(self: &Arc<Self>) -> RunCursor {
        RunCursor::new(Arc::clone(self))
    }
}

/// An entry within its block.
pub(super) struct EntryAt<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: Option<&'a [u8]>,
    /// The offset at which the next entry begins.
    pub(super) end: usize,
}

pub(super) fn entry_at(payload: &[u8], at: usize) -> Result<EntryAt<'_>, SpillError> {
    let (header, rest) = payload.get(at..).and_then(|rest| rest.split_at_checked(8)).ok_or(SpillError::Damaged)?;
    let word = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
    let key_len = word(0) as usize;
    let value_len = word(4);
    let held = if value_len == DELETED { 0 } else { value_len as usize };
    let (key, rest) = rest.split_at_checked(key_len).ok_or(SpillError::Damaged)?;
    let value = rest.get(..held).ok_or(SpillError::Damaged)?;
    let end = at + 8 + key_len + held;
    Ok(EntryAt { key, value: (value_len != DELETED).then_some(value), end })
}

/// A writer of a sorted run. Keys must ascend. A key may repeat if the run's reader handles duplicates.
#[derive(Debug)]
pub struct RunWriter {
    file: Arc<BlockFile>,
    /// Whether the first key of each block is kept.
    is_indexed: bool,
    /// The block being filled, and the place of its first key in `first_keys`.
    block: Vec<u8>,
    key_start: usize,
    blocks: Vec<Block>,
    first_keys: Vec<u8>,
    last_key: Vec<u8>,
    bloom: Option<Bloom>,
    entries: u64,
}

impl RunWriter {
    /// Starts a run in a file of its own. If the run will serve point lookups, `lookups_of` gives its maximum number of
    /// keys.
    pub fn new(space: &Arc<SpillSpace>, lookups_of: Option<u64>) -> Result<Self, SpillError> {
        let bloom = lookups_of.map(|keys| Bloom::new(usize::try_from(keys).unwrap_or(usize::MAX)));
        Ok(Self { is_indexed: true, bloom, ..Self::sequential(&BlockFile::new(space)?) })
    }

    /// A run that is only read from its start. It keeps no keys in memory, and may share its file.
    pub(super) fn sequential(file: &Arc<BlockFile>) -> Self {
        Self {
            file: Arc::clone(file),
            is_indexed: false,
            block: Vec::new(),
            key_start: 0,
            blocks: Vec::new(),
            first_keys: Vec::new(),
            last_key: Vec::new(),
            bloom: None,
            entries: 0,
        }
    }

    /// Adds an entry; `None` marks the key as deleted. Values are shorter than 4 GiB.
    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), SpillError> {
        debug_assert!(self.entries == 0 || key >= self.last_key.as_slice(), "keys of a run must ascend");
        if self.is_indexed && self.block.is_empty() {
            self.key_start = self.first_keys.len();
            self.first_keys.extend_from_slice(key);
        }
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).ok().filter(|length| *length != DELETED);
        let key_len = length(key).expect("keys are shorter than 4 GiB");
        let value_len = value.map_or(DELETED, |value| length(value).expect("values are shorter than 4 GiB"));
        self.block.extend_from_slice(&key_len.to_le_bytes());
        self.block.extend_from_slice(&value_len.to_le_bytes());
        self.block.extend_from_slice(key);
        self.block.extend_from_slice(value.unwrap_or_default());
        if let Some(bloom) = &mut self.bloom {
            bloom.add(key);
        }
        if self.is_indexed {
            self.last_key.clear();
            self.last_key.extend_from_slice(key);
        }
        self.entries += 1;
        if self.block.len() >= BLOCK_BYTES { self.close_block() } else { Ok(()) }
    }

    fn close_block(&mut self) -> Result<(), SpillError> {
        if self.block.is_empty() {
            return Ok(());
        }
        self.blocks.push(Block { place: self.file.append(&self.block)?, key_start: self.key_start });
        self.block.clear();
        // A block of one very long value is not kept for the next.
        self.block.shrink_to(2 * BLOCK_BYTES);
        Ok(())
    }

    /// Completes the run and returns it.
    pub fn finish(mut self) -> Result<Run, SpillError> {
        self.close_block()?;
        Ok(Run {
            file: self.file,
            filtered_blocks: self.blocks.len(),
            blocks: self.blocks,
            first_keys: self.first_keys,
            last_key: self.last_key,
            bloom: self.bloom,
            entries: self.entries,
            recent: Mutex::new(None),
            sought: Mutex::new(None),
        })
    }
}
