//! Out-of-line storage of long values, the counterpart of PostgreSQL's TOAST.
//!
//! A value of more than [`LONG_BYTES`] makes its row long, and every change of the row would write it again. So the row
//! keeps the value compressed, if it is short then; otherwise the value goes to the table's *tree of long values* under
//! a number, and the row keeps that number. A query that does not ask for the column reads nothing of it.
//!
//! A B-tree gives whole pages to a value that is too long for a leaf. So a value of a few pages at most is cut into *pieces* with
//! consecutive numbers, which share leaves. For the same reason, shorter values leave a row that would not fit a leaf.
//!
//! A value of more than [`MIN_BLOCKS`] *blocks* is cut first, and each block is compressed alone. A slice then costs only its blocks.
//!
//! ```text
//! row, column marked as long   form u8 · bytes of the value u32 · number u64 · pieces u8, if several   (form 0; form 1: as LZ4 block)
//!                                                               · LZ4 block                            (form 2)
//!                                                               · number of the first block u64        (form 3)
//! tree of long values          key    number, u64 big-endian
//!                              value  the value's bytes in a row (`alluvium_types::codec`), or their LZ4 block; or a piece of either;
//!                                     or a block, which is an LZ4 block if it is shorter than the bytes that it stands for
//! ```
//!
//! A value belongs to one version of one row: it is written with it, and deleted in the transaction that deletes the row
//! or gives the column another value. Both trees change in one commit, and page versions are the only versions, so a
//! snapshot that has the row has the value. A number is not used again while this process lives: what a number stands
//! for never changes, whichever version of the tree is read.

use std::cmp::Reverse;
use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{BulkLoader, BulkPush, KeyBatch, LeafHint, Statement};
use alluvium_catalog::LONG_BYTES;
use alluvium_storage::TreeId;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::row::{Field, RowReader};
use alluvium_types::Datum;
use bytes::Bytes;

use super::write_context::WriteContext;

/// The size of a long value's header, which holds its form and its length.
const HEAD_BYTES: usize = 5;
/// The maximum in-row size of a value that is stored out of line. The row keeps the header, the value's number and the
/// count of pieces.
const STORED_BYTES: usize = HEAD_BYTES + 9;
/// The size of one piece of a long value. A leaf page holds eight pieces, so less than an eighth of it stays empty.
const PIECE_BYTES: usize = 1000;
/// The maximum number of pieces of a value. A longer value is stored whole, and leaves at most a third of its pages
/// empty.
const MAX_PIECES: usize = 16;
/// The size of a block before compression. It is a part of the stored format. A block gets whole pages, so a smaller one would waste more.
const BLOCK_BYTES: usize = 128 << 10;
/// The number of blocks beyond which a value is stored in blocks.
const MIN_BLOCKS: usize = 2;
/// The number of blocks whose pages are fetched together.
const LOADED_BLOCKS: usize = 8;
/// The minimum size of a value that is moved out of line. For a shorter value, the extra read would cost more than the
/// space is worth.
const MIN_MOVED_BYTES: usize = 256;

/// The placeholder for a long value that the statement does not read. It is not NULL, and nothing else about it is
/// meaningful.
pub(crate) const UNREAD: Datum = Datum::Bool(true);

/// How a row keeps a long value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Apart = 0,
    ApartCompressed = 1,
    Compressed = 2,
    Blocks = 3,
}

/// The in-row form of a long value.
struct Stored<'a> {
    form: Form,
    bytes: usize,
    /// The number of the first out-of-line chunk and the chunk count, or the LZ4 block of an inline value.
    rest: &'a [u8],
}

impl<'a> Stored<'a> {
    fn parse(stored: &'a [u8]) -> Result<Self> {
        let (head, rest) = stored.split_first_chunk::<HEAD_BYTES>().ok_or_else(|| damaged("ends early"))?;
        let form = match head[0] {
            0 => Form::Apart,
            1 => Form::ApartCompressed,
            2 => Form::Compressed,
            3 => Form::Blocks,
            _ => return Err(damaged("has an unknown form")),
        };
        let bytes = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
        Ok(Self { form, bytes, rest })
    }

    /// Returns the numbers of the value's pieces in the tree. The range is empty if the value is stored in the row.
    fn numbers(&self) -> Result<Range<u64>> {
        if self.form == Form::Compressed {
            return Ok(0..0);
        }
        let (first, pieces) = match self.rest.split_first_chunk() {
            Some((first, [])) if self.form == Form::Blocks => {
                (u64::from_le_bytes(*first), self.bytes.div_ceil(BLOCK_BYTES) as u64)
            }
            Some((first, [])) => (u64::from_le_bytes(*first), 1),
            Some((first, &[pieces @ 2..=u8::MAX])) if self.form != Form::Blocks => {
                (u64::from_le_bytes(*first), pieces.into())
            }
            _ => return Err(damaged("has a malformed number")),
        };
        Ok(first..first.checked_add(pieces).ok_or_else(|| damaged("has a malformed number"))?)
    }
}

#[cold]
fn damaged(what: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("an out-of-line value {what}"))
}

/// The bytes of the value that `stored` stands for.
pub(super) fn read(tree: Option<TreeId>, stored: &[u8], statement: &Statement) -> Result<Vec<u8>> {
    let stored = Stored::parse(stored)?;
    let pieces = |numbers: Range<u64>| {
        let mut value = Vec::with_capacity((numbers.end - numbers.start) as usize * PIECE_BYTES);
        let mut reader = PieceReader::new(tree, statement)?;
        numbers.into_iter().try_for_each(|number| reader.append(number, &mut value)).map(|()| value)
    };
    let value = match stored.form {
        Form::Apart => pieces(stored.numbers()?)?,
        Form::ApartCompressed => decompress(&pieces(stored.numbers()?)?, stored.bytes)?,
        Form::Compressed => decompress(stored.rest, stored.bytes)?,
        Form::Blocks => read_blocks(tree, &stored, 0..stored.bytes, statement)?,
    };
    if value.len() == stored.bytes { Ok(value) } else { Err(wrong_length()) }
}

/// Returns a range of the bytes of the value that `stored` stands for. The range may reach beyond their end.
pub(super) fn read_part(
    tree: Option<TreeId>,
    stored: &[u8],
    part: Range<usize>,
    statement: &Statement,
) -> Result<Vec<u8>> {
    let parsed = Stored::parse(stored)?;
    let end = part.end.min(parsed.bytes);
    match parsed.form {
        _ if part.start >= end => Ok(Vec::new()),
        Form::Blocks => read_blocks(tree, &parsed, part.start..end, statement),
        _ => Ok(read(tree, stored, statement)?[part.start..end].to_vec()),
    }
}

/// Returns whether a part of the value that `stored` stands for costs less than all of it.
pub(super) fn has_blocks(stored: &[u8]) -> bool {
    stored.first() == Some(&(Form::Blocks as u8))
}

fn read_blocks(
    tree: Option<TreeId>,
    stored: &Stored<'_>,
    part: Range<usize>,
    statement: &Statement,
) -> Result<Vec<u8>> {
    let first = stored.numbers()?.start;
    let mut reader = PieceReader::new(tree, statement)?;
    let mut value = Vec::with_capacity(part.len());
    let mut block = Vec::new();
    let positions = part.start / BLOCK_BYTES..part.end.div_ceil(BLOCK_BYTES);
    for (done, position) in positions.clone().enumerate() {
        statement.interrupt().check()?;
        if done.is_multiple_of(LOADED_BLOCKS) && position + 1 < positions.end {
            let mut keys = KeyBatch::default();
            let coming = (position..positions.end).take(LOADED_BLOCKS);
            coming.for_each(|position| keys.push(reader.tree, &(first + position as u64).to_be_bytes()));
            statement.load(&keys)?;
        }
        let start = position * BLOCK_BYTES;
        let block_bytes = BLOCK_BYTES.min(stored.bytes - start);
        block.clear();
        reader.append(first + position as u64, &mut block)?;
        if block.len() < block_bytes {
            block = decompress(&block, block_bytes)?;
        }
        if block.len() != block_bytes {
            return Err(wrong_length());
        }
        value.extend_from_slice(&block[part.start.saturating_sub(start)..block_bytes.min(part.end - start)]);
    }
    Ok(value)
}

fn decompress(block: &[u8], bytes: usize) -> Result<Vec<u8>> {
    lz4_flex::block::decompress(block, bytes).map_err(|error| damaged(&format!("cannot be decompressed: {error}")))
}

#[cold]
fn wrong_length() -> SqlError {
    damaged("does not have the length recorded in its row")
}

/// Returns the length of the value that `stored` stands for.
pub(super) fn length_bytes(stored: &[u8]) -> Result<usize> {
    Ok(Stored::parse(stored)?.bytes)
}

/// Reads the entries of a tree of long values.
struct PieceReader<'s> {
    tree: TreeId,
    statement: &'s Statement,
    hint: LeafHint,
}

impl<'s> PieceReader<'s> {
    fn new(tree: Option<TreeId>, statement: &'s Statement) -> Result<Self> {
        let tree = tree.ok_or_else(|| damaged("belongs to a table that has none"))?;
        // A piece that the snapshot lacks is read from the newest state, or else reported as missing.
        statement.assume_empty_if_younger(tree)?;
        Ok(Self { tree, statement, hint: LeafHint::default() })
    }

    fn append(&mut self, number: u64, out: &mut Vec<u8>) -> Result<()> {
        let key = number.to_be_bytes();
        // The statement's snapshot does not have the value of a row that was changed since, or by the statement.
        if !self.statement.get_near(self.tree, &key, &mut self.hint, out)? {
            out.extend_from_slice(&self.statement.get_latest(self.tree, &key)?.ok_or_else(|| damaged("is missing"))?);
        }
        Ok(())
    }
}

/// Returns the piece numbers of a value in the tree of long values, and an upper bound on its pages. Returns `None` if
/// the value is stored in its row.
pub(super) fn place(stored: &[u8]) -> Option<(Range<u64>, usize)> {
    let stored = Stored::parse(stored).ok()?;
    let numbers = stored.numbers().ok().filter(|numbers| !numbers.is_empty())?;
    Some((numbers, 2 + stored.bytes / PAGE_SIZE_BYTES + stored.bytes / BLOCK_BYTES))
}

/// Takes values that go to a table's tree of long values.
pub trait OutOfLineSink {
    /// Writes the pieces of a value under consecutive numbers, and returns the first.
    fn write(&mut self, tree: TreeId, pieces: Vec<Bytes>) -> Result<u64>;
}

impl OutOfLineSink for WriteContext<'_> {
    fn write(&mut self, tree: TreeId, pieces: Vec<Bytes>) -> Result<u64> {
        let first = self.row_ids.allocate_many(self.store, tree, pieces.len() as u64)?;
        for (number, piece) in (first..).zip(pieces) {
            self.statement.put(tree, &number.to_be_bytes(), piece)?;
        }
        Ok(first)
    }
}

/// Loads the long values of a table whose trees this transaction has made, bottom-up if they are empty.
#[derive(Default)]
pub struct OutOfLineLoader {
    loader: Option<Box<dyn BulkLoader>>,
    begun: bool,
}

/// An [`OutOfLineLoader`] with what it needs for a row.
pub struct LoadingOutOfLine<'a> {
    pub loader: &'a mut OutOfLineLoader,
    pub context: WriteContext<'a>,
}

impl OutOfLineLoader {
    /// Completes the load after the last row.
    pub fn finish(self) -> Result<()> {
        self.loader.map_or(Ok(()), |loader| loader.finish())
    }
}

impl OutOfLineSink for LoadingOutOfLine<'_> {
    fn write(&mut self, tree: TreeId, pieces: Vec<Bytes>) -> Result<u64> {
        if !self.loader.begun {
            self.loader.begun = true;
            // The store refuses a tree that has been written to.
            self.loader.loader = self.context.statement.bulk_load(tree).ok();
        }
        let Some(loader) = &mut self.loader.loader else { return self.context.write(tree, pieces) };
        let first = self.context.row_ids.allocate_many(self.context.store, tree, pieces.len() as u64)?;
        for (number, piece) in (first..).zip(pieces) {
            match loader.push(&number.to_be_bytes(), &piece)? {
                BulkPush::Added => {}
                BulkPush::OutOfOrder => return Err(SqlError::internal("out-of-line value IDs are out of order")),
            }
        }
        Ok(first)
    }
}

/// Compresses a value, and writes it to the tree unless it then has at most `room_bytes`. Returns its in-row form.
pub(super) fn put_away(
    value: Vec<u8>,
    room_bytes: usize,
    tree: TreeId,
    sink: &mut dyn OutOfLineSink,
) -> Result<Vec<u8>> {
    let bytes = value.len();
    if bytes > MIN_BLOCKS * BLOCK_BYTES {
        return write_blocks(value, tree, sink);
    }
    let compressed = lz4_flex::block::compress(&value);
    if compressed.len() <= room_bytes {
        let mut stored = head(Form::Compressed, bytes);
        stored.extend_from_slice(&compressed);
        Ok(stored)
    } else if is_worth_decompressing(&compressed, bytes) {
        write(head(Form::ApartCompressed, bytes), compressed, tree, sink)
    } else {
        write(head(Form::Apart, bytes), value, tree, sink)
    }
}

/// Reading costs less where compressing has gained next to nothing.
fn is_worth_decompressing(compressed: &[u8], bytes: usize) -> bool {
    compressed.len() < bytes - bytes / 8
}

fn write_blocks(value: Vec<u8>, tree: TreeId, sink: &mut dyn OutOfLineSink) -> Result<Vec<u8>> {
    let mut stored = head(Form::Blocks, value.len());
    let blocks = value.chunks(BLOCK_BYTES).map(|block| {
        alluvium_base::supervision::poll()?;
        let compressed = lz4_flex::block::compress(block);
        Ok(Bytes::copy_from_slice(if is_worth_decompressing(&compressed, block.len()) { &compressed } else { block }))
    });
    let blocks = blocks.collect::<Result<_>>()?;
    drop(value);
    stored.extend_from_slice(&sink.write(tree, blocks)?.to_le_bytes());
    Ok(stored)
}

fn head(form: Form, bytes: usize) -> Vec<u8> {
    let mut stored = Vec::with_capacity(STORED_BYTES);
    stored.push(form as u8);
    stored.extend_from_slice(&(bytes as u32).to_le_bytes());
    stored
}

/// Writes a value's data out of line, and appends its location to the in-row header `stored`.
fn write(mut stored: Vec<u8>, block: Vec<u8>, tree: TreeId, sink: &mut dyn OutOfLineSink) -> Result<Vec<u8>> {
    let pieces: Vec<Bytes> = if block.len() <= MAX_PIECES * PIECE_BYTES {
        block.chunks(PIECE_BYTES).map(Bytes::copy_from_slice).collect()
    } else {
        vec![block.into()]
    };
    let count = pieces.len() as u8;
    stored.extend_from_slice(&sink.write(tree, pieces)?.to_le_bytes());
    stored.extend((count > 1).then_some(count));
    Ok(stored)
}

/// Returns whether a value of this size is compressed or stored out of line.
pub(super) fn is_long(bytes: usize) -> bool {
    bytes > LONG_BYTES
}

/// The long values of one stored row, as columns with their in-row forms. A change of the row keeps some of the values
/// and releases the others.
#[derive(Debug, Default)]
pub struct OutOfLineValues {
    columns: Vec<(usize, Vec<u8>)>,
}

impl OutOfLineValues {
    /// Returns the long values of a stored row.
    pub(super) fn of(row: &RowReader<'_>) -> Self {
        Self { columns: row.long_fields().map(|(column, stored)| (column, stored.to_vec())).collect() }
    }

    /// Shortens `row` by `excess_bytes` and returns its long values. The longest values are moved out of line first,
    /// and only from columns marked in `apart`. Returns `None`, without writing anything, if those values are not
    /// enough.
    pub(super) fn of_shortened(
        row: &RowReader<'_>,
        mut excess_bytes: usize,
        apart: &[bool],
        tree: TreeId,
        sink: &mut dyn OutOfLineSink,
    ) -> Result<Option<Self>> {
        let mut movable = Vec::new();
        for column in (0..apart.len()).filter(|column| apart[*column]) {
            match row.field(column) {
                Ok(Field::Value(bytes)) => movable.push((column, bytes, false)),
                Ok(Field::Long(bytes)) => movable.push((column, bytes, true)),
                _ => {}
            }
        }
        movable.retain(|(_, bytes, _)| bytes.len() >= MIN_MOVED_BYTES);
        // The first long value adds a bitmap to the row.
        excess_bytes += apart.len().div_ceil(8);
        if movable.iter().map(|(_, bytes, _)| bytes.len() - STORED_BYTES).sum::<usize>() < excess_bytes {
            return Ok(None);
        }
        movable.sort_by_key(|(_, bytes, _)| Reverse(bytes.len()));
        let mut long = Self::of(row);
        for (column, bytes, is_compressed) in movable {
            if excess_bytes == 0 {
                break;
            }
            let stored = if is_compressed {
                let Stored { bytes, rest, .. } = Stored::parse(bytes)?;
                write(head(Form::ApartCompressed, bytes), rest.to_vec(), tree, sink)?
            } else {
                put_away(bytes.to_vec(), bytes.len().saturating_sub(excess_bytes + HEAD_BYTES), tree, sink)?
            };
            excess_bytes = excess_bytes.saturating_sub(bytes.len() - stored.len());
            long.columns.retain(|(other, _)| *other != column);
            long.columns.push((column, stored));
        }
        Ok(Some(long))
    }

    /// Returns whether the row has no long values.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// The in-row form of a column's value.
    pub(super) fn get(&self, column: usize) -> Option<&[u8]> {
        self.columns.iter().find(|(other, _)| *other == column).map(|(_, stored)| &**stored)
    }

    /// Returns each column that has a long value, with the value's in-row form.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.columns.iter().map(|(column, stored)| (*column, &**stored))
    }

    /// The columns, each with whether its value is in the tree of long values.
    pub(crate) fn places(&self) -> impl Iterator<Item = (usize, bool)> {
        self.iter().map(|(column, stored)| (column, place(stored).is_some()))
    }

    /// Returns the numbers under which the values are stored in the tree of long values.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.columns.iter().filter_map(|(_, stored)| place(stored)).flat_map(|(numbers, _)| numbers)
    }

    /// Deletes the values of the columns that `gone` names.
    pub fn release(&mut self, tree: Option<TreeId>, statement: &Statement, gone: impl Fn(usize) -> bool) -> Result<()> {
        let (released, kept) = std::mem::take(&mut self.columns).into_iter().partition(|(column, _)| gone(*column));
        self.columns = kept;
        let Some(tree) = tree else { return Ok(()) };
        Self { columns: released }.numbers().try_for_each(|number| statement.delete(tree, &number.to_be_bytes()))
    }
}
