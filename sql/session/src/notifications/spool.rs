//! [`Spool`]: a sequence of notifications, the newest in memory and the rest in temporary files.
//!
//! ```text
//!   entry   process u32 · channel length u16 · payload length u16 · channel · payload     (little-endian)
//! ```

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use storage::spill::{BlockFile, BlockPlace, SpillSpace};

use crate::error::{Result, SqlError};

/// The memory of a spool. Beyond it, the entries become a block on disk.
const BLOCK_BYTES: usize = 64 << 10;
/// The blocks of one file. A file is removed when all of them have been read.
const FILE_BLOCKS: usize = 256;
const HEADER_BYTES: usize = 8;

/// One notification in a spool.
#[derive(Clone, Copy, Hash)]
pub(super) struct Entry<'a> {
    pub process: u32,
    pub channel: &'a str,
    pub payload: &'a str,
}

/// The entries in the bytes of a block.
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

/// Entries on disk. Several spools may share them.
#[derive(Clone)]
struct Block {
    file: Arc<BlockFile>,
    place: BlockPlace,
    /// The bytes that count; a rollback may have cut off others.
    bytes: usize,
    /// The channels whose entries count; `None`: all.
    channels: Option<Arc<BTreeSet<String>>>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Spool {
    blocks: VecDeque<Block>,
    /// The sum of their bytes.
    block_bytes: usize,
    tail: Vec<u8>,
    /// The file that is being written, and its blocks so far.
    file: Option<(Arc<BlockFile>, usize)>,
}

impl Spool {
    /// The size of its entries, in memory and on disk.
    pub fn bytes(&self) -> usize {
        self.block_bytes + self.tail.len()
    }

    pub fn has_spilled(&self) -> bool {
        !self.blocks.is_empty()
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
        let (file, blocks) = match &mut self.file {
            Some(open) if open.1 < FILE_BLOCKS => open,
            other => other.insert((BlockFile::new(&space()).map_err(SqlError::of_spill)?, 0)),
        };
        let place = file.append(&self.tail).map_err(SqlError::of_spill)?;
        *blocks += 1;
        self.blocks.push_back(Block { file: file.clone(), place, bytes: self.tail.len(), channels: None });
        self.block_bytes += self.tail.len();
        self.tail.clear();
        Ok(())
    }

    /// Appends the entries of `other` on some channels without copying them. Neither spool may have entries in memory.
    pub fn share(&mut self, other: &Spool, channels: &Arc<BTreeSet<String>>) {
        assert!(self.tail.is_empty() && other.tail.is_empty(), "entries in memory would lose their order");
        self.blocks
            .extend(other.blocks.iter().map(|block| Block { channels: Some(channels.clone()), ..block.clone() }));
        self.block_bytes += other.block_bytes;
    }

    /// Goes back to an earlier size.
    pub fn truncate(&mut self, bytes: usize) {
        self.tail.truncate(bytes.saturating_sub(self.block_bytes));
        while self.block_bytes > bytes
            && let Some(last) = self.blocks.back_mut()
        {
            let cut = last.bytes.min(self.block_bytes - bytes);
            last.bytes -= cut;
            self.block_bytes -= cut;
            if last.bytes == 0 {
                self.blocks.pop_back();
            }
        }
    }

    /// Removes the oldest entries, [`BLOCK_BYTES`] at most, and visits them. False if there were none.
    pub fn pop(&mut self, visit: impl FnMut(Entry<'_>) -> Result<()>) -> Result<bool> {
        let Some(block) = self.blocks.pop_front() else {
            let tail = std::mem::take(self).tail;
            return entries(&tail).try_for_each(visit).map(|()| !tail.is_empty());
        };
        self.block_bytes -= block.bytes;
        let mut bytes = Vec::new();
        block.file.read(block.place, &mut bytes).map_err(SqlError::of_spill)?;
        let counts =
            |entry: &Entry<'_>| block.channels.as_ref().is_none_or(|channels| channels.contains(entry.channel));
        entries(&bytes[..block.bytes]).filter(counts).try_for_each(visit).map(|()| true)
    }
}
