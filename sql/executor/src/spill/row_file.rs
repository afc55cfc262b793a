//! [`RowFile`]: numbered rows in the blocks of a temporary file. A block is a sequence of rows, each after its length as a `u32`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::spill::{BLOCK_BYTES, BlockFile, BlockPlace};
use alluvium_types::{Datum, Row};

use super::codec::{decode_row, encode_row};
use super::damaged;

const LENGTH_BYTES: usize = size_of::<u32>();

/// A block in memory.
#[derive(Default)]
struct Block {
    /// The number of the block's first row.
    first: usize,
    bytes: Vec<u8>,
    /// The offset of each row, behind its length.
    starts: Vec<usize>,
}

impl Block {
    fn end(&self) -> usize {
        self.first + self.starts.len()
    }

    fn decode(&self, number: usize, out: &mut Row) -> Result<()> {
        decode_row(&self.bytes[self.starts[number - self.first]..], out)
    }
}

/// Rows that may be read while more are appended. Memory: one block, and 24 bytes for each block on disk.
pub(crate) struct RowFile {
    file: Arc<BlockFile>,
    /// The written blocks, each with the number of its first row.
    blocks: Vec<(usize, BlockPlace)>,
    open: Block,
}

/// A reader's cache of one block and one row.
#[derive(Default)]
pub(crate) struct RowCursor {
    block: Block,
    /// The generation of the [`super::RowBuffer`] that the cache was filled from.
    pub(super) generation: u64,
    /// The number of `row`.
    decoded: Option<usize>,
    row: Row,
}

impl RowFile {
    pub(super) fn new(file: Arc<BlockFile>) -> Self {
        Self { file, blocks: Vec::new(), open: Block::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.open.end()
    }

    pub(super) fn push(&mut self, row: &[Datum]) -> Result<()> {
        let Block { bytes, starts, .. } = &mut self.open;
        bytes.extend_from_slice(&[0; LENGTH_BYTES]);
        let start = bytes.len();
        starts.push(start);
        encode_row(row, bytes);
        // A longer row makes a block that the file refuses.
        let length = u32::try_from(bytes.len() - start).unwrap_or(u32::MAX);
        bytes[start - LENGTH_BYTES..start].copy_from_slice(&length.to_le_bytes());
        if bytes.len() >= BLOCK_BYTES { self.write_block() } else { Ok(()) }
    }

    fn write_block(&mut self) -> Result<()> {
        self.blocks.push((self.open.first, self.file.append(&self.open.bytes).map_err(SqlError::of_spill)?));
        self.open.first = self.len();
        self.open.starts.clear();
        self.open.bytes.clear();
        self.open.bytes.shrink_to(2 * BLOCK_BYTES);
        Ok(())
    }

    /// Writes the last block and releases its memory.
    pub(super) fn seal(&mut self) -> Result<()> {
        if !self.open.starts.is_empty() {
            self.write_block()?;
        }
        self.open = Block { first: self.len(), ..Block::default() };
        Ok(())
    }

    /// Forgets all but the first rows. Their room in the file is not reused. Cursors must be replaced.
    pub(super) fn truncate(&mut self, rows: usize) {
        if rows < self.open.first {
            self.blocks.truncate(self.blocks.partition_point(|(first, _)| *first < rows));
            self.open = Block { first: rows, ..Block::default() };
        } else if let Some(start) = self.open.starts.get(rows - self.open.first) {
            self.open.bytes.truncate(start - LENGTH_BYTES);
            self.open.starts.truncate(rows - self.open.first);
        }
    }

    /// Replaces `out` by a row, which must exist.
    pub(super) fn read(&self, number: usize, cursor: &mut RowCursor, out: &mut Row) -> Result<()> {
        self.block_of(number, &mut cursor.block)?.decode(number, out)
    }

    /// A row, which must exist. It is decoded once for as long as the cursor stays on it.
    pub(super) fn row<'c>(&self, number: usize, cursor: &'c mut RowCursor) -> Result<&'c [Datum]> {
        if cursor.decoded.take() != Some(number) {
            self.block_of(number, &mut cursor.block)?.decode(number, &mut cursor.row)?;
        }
        cursor.decoded = Some(number);
        Ok(&cursor.row)
    }

    fn block_of<'b>(&'b self, number: usize, cached: &'b mut Block) -> Result<&'b Block> {
        if number >= self.open.first {
            return Ok(&self.open);
        }
        if (cached.first..cached.end()).contains(&number) {
            return Ok(cached);
        }
        let next = self.blocks.partition_point(|(first, _)| *first <= number);
        let (first, place) = self.blocks[next - 1];
        // A block that was cut by `truncate` holds more rows than count.
        let end = self.blocks.get(next).map_or(self.open.first, |(first, _)| *first);
        cached.first = first;
        cached.starts.clear();
        self.file.read(place, &mut cached.bytes).map_err(SqlError::of_spill)?;
        let mut at = 0;
        for _ in first..end {
            let length = cached.bytes.get(at..).and_then(|rest| rest.first_chunk()).ok_or_else(damaged)?;
            cached.starts.push(at + LENGTH_BYTES);
            at += LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
        }
        Ok(cached)
    }
}
