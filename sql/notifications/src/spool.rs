//! [`Spool`]: a sequence of notifications, the newest in memory and the rest in temporary files.
//!
//! ```text
//!   entry   process u32 · channel length u16 · payload length u16 · channel · payload     (little-endian)
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::spill::{BlockFile, BlockPlace, SpillSpace};
use parking_lot::Mutex;

use super::Limits;

/// The memory limit of a queue of notifications. Beyond it, the entries are written to disk as a block.
const BLOCK_BYTES: usize = 64 << 10;
const HEADER_BYTES: usize = 8;

/// One notification in a spool, which is a queue that spills to disk.
#[derive(Clone, Copy, Hash)]
pub(super) struct Entry<'a> {
    pub process: u32,
    pub channel: &'a str,
    pub payload: &'a str,
}

/// Decodes the notifications in the bytes of a block.
fn entries(mut bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let (&[a, b, c, d, e, f, g, h], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let (channel, rest) = rest.split_at(u16::from_le_bytes([e, f]).into());
        let (payload, rest) = rest.split_at(u16::from_le_bytes([g, h]).into());
        bytes = rest;
        let [channel, payload] = [channel, payload].map(|text| str::from_utf8(text).expect("it was written as text"));
        Some(Entry { process: u32::from_le_bytes([a, b, c, d]), channel, payload })
    })
}

/// A block of notifications on disk. Several queues may share it.
#[derive(Clone)]
struct Block {
    file: Arc<BlockFile>,
    place: BlockPlace,
    /// The number of valid bytes. A rollback may have truncated the block.
    bytes: usize,
    /// The channels whose entries are included, or `None` for all channels.
    channels: Option<Arc<BTreeSet<String>>>,
}

/// The file to which spools append their blocks, and the number of blocks in it. The file exists as long as a spool
/// holds one of its blocks.
#[derive(Clone)]
pub(super) struct CurrentFile {
    state: Arc<Mutex<(Weak<BlockFile>, usize)>>,
    /// The number of blocks after which a new file begins.
    file_blocks: usize,
}

impl Default for CurrentFile {
    fn default() -> Self {
        Self::new(Limits::default().file_blocks)
    }
}

impl CurrentFile {
    pub fn new(file_blocks: usize) -> Self {
        Self { state: Arc::default(), file_blocks }
    }

    /// Returns a temporary file that has room for one more block of notifications.
    fn with_room(&self, space: impl FnOnce() -> Arc<SpillSpace>) -> Result<Arc<BlockFile>> {
        let (current, blocks) = &mut *self.state.lock();
        let file = match current.upgrade().filter(|_| *blocks < self.file_blocks) {
            Some(file) => file,
            None => {
                let file = BlockFile::new(&space()).map_err(SqlError::of_spill)?;
                *current = Arc::downgrade(&file);
                *blocks = 0;
                file
            }
        };
        *blocks += 1;
        Ok(file)
    }
}

/// A sequence of notifications. The newest are in memory, and the rest are in temporary files.
#[derive(Default)]
pub(super) struct Spool {
    blocks: VecDeque<Block>,
    /// The number of the spool's blocks in each file, by the file's address.
    files: BTreeMap<usize, usize>,
    /// The total size of the spool's blocks.
    block_bytes: usize,
    tail: Vec<u8>,
    /// The file for new blocks, or `None` until a file is needed.
    file: Option<CurrentFile>,
}

impl Spool {
    /// Creates an empty queue of notifications that shares its temporary files with other queues.
    pub fn writing_to(file: &CurrentFile) -> Self {
        Self { file: Some(file.clone()), ..Self::default() }
    }

    /// Returns the size of the spool's entries, in memory and on disk.
    pub fn bytes(&self) -> usize {
        self.block_bytes + self.tail.len()
    }

    pub fn has_spilled(&self) -> bool {
        !self.blocks.is_empty()
    }

    /// Returns the number of the spool's blocks on disk.
    pub fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// Returns the disk space that the spool may keep from being freed. A single block pins its whole file.
    pub fn pinned_bytes(&self, limits: Limits) -> usize {
        self.files.len() * limits.file_blocks * BLOCK_BYTES
    }

    fn add_block(&mut self, block: Block) {
        *self.files.entry(Arc::as_ptr(&block.file).addr()).or_default() += 1;
        self.block_bytes += block.bytes;
        self.blocks.push_back(block);
    }

    fn forget_block(&mut self, block: &Block) {
        self.block_bytes -= block.bytes;
        let file = Arc::as_ptr(&block.file).addr();
        if let Some(others @ 1..) = self.files.remove(&file).map(|blocks| blocks - 1) {
            self.files.insert(file, others);
        }
    }

    /// Appends an entry. `space` is asked for when a file is needed.
    pub fn push(&mut self, entry: Entry<'_>, space: impl FnOnce() -> Arc<SpillSpace>) -> Result<()> {
        if self.tail.len() + HEADER_BYTES + entry.channel.len() + entry.payload.len() > BLOCK_BYTES {
            self.spill(space)?;
        }
        self.tail.extend(entry.process.to_le_bytes());
        for text in [entry.channel, entry.payload] {
            self.tail.extend(u16::try_from(text.len()).expect("NOTIFY limits its texts").to_le_bytes());
        }
        self.tail.extend_from_slice(entry.channel.as_bytes());
        self.tail.extend_from_slice(entry.payload.as_bytes());
        Ok(())
    }

    /// Writes the entries in memory to disk.
    pub fn spill(&mut self, space: impl FnOnce() -> Arc<SpillSpace>) -> Result<()> {
        if self.tail.is_empty() {
            return Ok(());
        }
        let file = self.file.get_or_insert_default().with_room(space)?;
        let place = file.append(&self.tail).map_err(SqlError::of_spill)?;
        let block = Block { file, place, bytes: self.tail.len(), channels: None };
        self.add_block(block);
        self.tail.clear();
        Ok(())
    }

    /// Appends the entries for `channels` from the given blocks of `other`, without copying them. This spool must have
    /// no entries in memory.
    pub fn share(&mut self, other: &Spool, blocks: &BTreeSet<usize>, channels: &Arc<BTreeSet<String>>) {
        assert!(self.tail.is_empty(), "entries in memory would lose their order");
        for number in blocks {
            self.add_block(Block { channels: Some(channels.clone()), ..other.blocks[*number].clone() });
        }
    }

    /// Truncates the queue of notifications to an earlier size.
    pub fn truncate(&mut self, bytes: usize) {
        self.tail.truncate(bytes.saturating_sub(self.block_bytes));
        while self.block_bytes > bytes
            && let Some(last) = self.blocks.back_mut()
        {
            let cut = last.bytes.min(self.block_bytes - bytes);
            last.bytes -= cut;
            self.block_bytes -= cut;
            if let Some(emptied) = self.blocks.pop_back_if(|last| last.bytes == 0) {
                self.forget_block(&emptied);
            }
        }
    }

    /// Removes the oldest entries, [`BLOCK_BYTES`] at most, and visits them. Returns false if there were none.
    pub fn pop(&mut self, visit: impl FnMut(Entry<'_>) -> Result<()>) -> Result<bool> {
        let Some(block) = self.blocks.pop_front() else {
            let tail = std::mem::take(self).tail;
            return entries(&tail).try_for_each(visit).map(|()| !tail.is_empty());
        };
        self.forget_block(&block);
        let mut bytes = Vec::new();
        block.file.read(block.place, &mut bytes).map_err(SqlError::of_spill)?;
        let counts =
            |entry: &Entry<'_>| block.channels.as_ref().is_none_or(|channels| channels.contains(entry.channel));
        entries(&bytes[..block.bytes]).filter(counts).try_for_each(visit).map(|()| true)
    }
}
