//! Out-of-line storage of long values, the counterpart of PostgreSQL's TOAST.
//!
//! A value of more than [`LONG_BYTES`] makes its row long, and every change of the row would write it again. So the row
//! keeps the value compressed, if it is short then; otherwise the value goes to the table's *tree of long values* under
//! a number, and the row keeps that number. A query that does not ask for the column reads nothing of it.
//!
//! ```text
//! row, column marked as long   form u8 · bytes of the value u32 · number u64   (form 0; form 1: as LZ4 block)
//!                                                               · LZ4 block    (form 2)
//! tree of long values          key    number, u64 big-endian
//!                              value  the value's bytes in a row (`alluvium_types::codec`), or their LZ4 block
//! ```
//!
//! A value belongs to one version of one row: it is written with it, and deleted in the transaction that deletes the row
//! or gives the column another value. Both trees change in one commit, and page versions are the only versions, so a
//! snapshot that has the row has the value. A number is not used again while this process lives: what a number stands
//! for never changes, whichever version of the tree is read.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{BulkLoader, BulkPush, Statement};
use alluvium_catalog::LONG_BYTES;
use alluvium_storage::TreeId;
use alluvium_storage::row::RowReader;
use alluvium_types::Datum;

use super::write_context::WriteContext;

/// Form, length and number.
const STORED_BYTES: usize = 13;

/// Stands in a row for a long value that the statement does not ask for. It is not NULL, and nothing else may be asked
/// of it.
pub(crate) const UNREAD: Datum = Datum::Bool(true);

/// How a row keeps a long value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Apart = 0,
    ApartCompressed = 1,
    Compressed = 2,
}

/// The in-row form of a long value.
struct Stored<'a> {
    form: Form,
    bytes: usize,
    /// The number, or the LZ4 block.
    rest: &'a [u8],
}

impl<'a> Stored<'a> {
    fn parse(stored: &'a [u8]) -> Result<Self> {
        let (head, rest) = stored.split_first_chunk::<5>().ok_or_else(|| damaged("ends early"))?;
        let form = match head[0] {
            0 => Form::Apart,
            1 => Form::ApartCompressed,
            2 => Form::Compressed,
            _ => return Err(damaged("has an unknown form")),
        };
        let bytes = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
        Ok(Self { form, bytes, rest })
    }

    /// Its number in the tree; none when it is in the row.
    fn number(&self) -> Result<Option<u64>> {
        if self.form == Form::Compressed {
            return Ok(None);
        }
        let number = self.rest.try_into().map_err(|_| damaged("has a malformed number"))?;
        Ok(Some(u64::from_le_bytes(number)))
    }
}

#[cold]
fn damaged(what: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("an out-of-line value {what}"))
}

/// The bytes of the value that `stored` stands for.
pub(super) fn read(tree: Option<TreeId>, stored: &[u8], statement: &Statement) -> Result<Vec<u8>> {
    let stored = Stored::parse(stored)?;
    let found;
    let block = match stored.number()? {
        None => stored.rest,
        Some(number) => {
            let tree = tree.ok_or_else(|| damaged("belongs to a table that has none"))?;
            let key = number.to_be_bytes();
            // The statement's snapshot does not have the value of a row that was changed since, or by the statement.
            found = match statement.get(tree, &key)? {
                Some(value) => value,
                None => statement.get_latest(tree, &key)?.ok_or_else(|| damaged("is missing"))?,
            };
            &found
        }
    };
    let value = match stored.form {
        Form::Apart => block.to_vec(),
        Form::ApartCompressed | Form::Compressed => lz4_flex::block::decompress(block, stored.bytes)
            .map_err(|error| damaged(&format!("cannot be decompressed: {error}")))?,
    };
    if value.len() == stored.bytes { Ok(value) } else { Err(damaged("does not have the length recorded in its row")) }
}

/// The key of a value in the tree of long values, and its pages at most; `None` if it is kept in its row.
pub(super) fn place(stored: &[u8]) -> Option<([u8; 8], usize)> {
    let stored = Stored::parse(stored).ok()?;
    Some((stored.number().ok()??.to_be_bytes(), 1 + stored.bytes / alluvium_storage::page::PAGE_SIZE_BYTES))
}

/// Takes values that go to a table's tree of long values.
pub trait OutOfLineSink {
    /// Writes a value; answers its number.
    fn write(&mut self, tree: TreeId, value: Vec<u8>) -> Result<u64>;
}

impl OutOfLineSink for WriteContext<'_> {
    fn write(&mut self, tree: TreeId, value: Vec<u8>) -> Result<u64> {
        let number = self.row_ids.allocate(self.store, tree)?;
        self.statement.put(tree, &number.to_be_bytes(), value.into())?;
        Ok(number)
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
    /// After the last row.
    pub fn finish(self) -> Result<()> {
        self.loader.map_or(Ok(()), |loader| loader.finish())
    }
}

impl OutOfLineSink for LoadingOutOfLine<'_> {
    fn write(&mut self, tree: TreeId, value: Vec<u8>) -> Result<u64> {
        if !self.loader.begun {
            self.loader.begun = true;
            // The store refuses a tree that has been written to.
            self.loader.loader = self.context.statement.bulk_load(tree).ok();
        }
        let Some(loader) = &mut self.loader.loader else { return self.context.write(tree, value) };
        let number = self.context.row_ids.allocate(self.context.store, tree)?;
        match loader.push(&number.to_be_bytes(), &value)? {
            BulkPush::Added => Ok(number),
            BulkPush::OutOfOrder => Err(SqlError::internal("out-of-line value IDs are out of order")),
        }
    }
}

/// Puts a value away if it is long: answers what stands for it in the row.
pub(super) fn put_away(value: Vec<u8>, tree: TreeId, sink: &mut dyn OutOfLineSink) -> Result<Vec<u8>> {
    let bytes = value.len();
    let compressed = lz4_flex::block::compress(&value);
    let mut stored = Vec::with_capacity(STORED_BYTES);
    let mut begin = |form: Form| {
        stored.push(form as u8);
        stored.extend_from_slice(&(bytes as u32).to_le_bytes());
    };
    if compressed.len() <= LONG_BYTES {
        begin(Form::Compressed);
        stored.extend_from_slice(&compressed);
        return Ok(stored);
    }
    // Reading costs less where compressing has gained next to nothing.
    let (form, value) =
        if compressed.len() <= bytes - bytes / 8 { (Form::ApartCompressed, compressed) } else { (Form::Apart, value) };
    begin(form);
    stored.extend_from_slice(&sink.write(tree, value)?.to_le_bytes());
    Ok(stored)
}

/// Whether a column's value of so many bytes is put away.
pub(super) fn is_long(bytes: usize) -> bool {
    bytes > LONG_BYTES
}

/// The long values of one stored row: columns, and what stands for them. A change of the row keeps some and releases
/// the others.
#[derive(Debug, Default)]
pub struct OutOfLineValues {
    columns: Vec<(usize, Vec<u8>)>,
}

impl OutOfLineValues {
    /// Those of a row.
    pub(super) fn of(row: &RowReader<'_>) -> Self {
        Self { columns: row.long_fields().map(|(column, stored)| (column, stored.to_vec())).collect() }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// The in-row form of a column's value.
    pub(super) fn get(&self, column: usize) -> Option<&[u8]> {
        self.columns.iter().find(|(other, _)| *other == column).map(|(_, stored)| &**stored)
    }

    /// Columns with what stands for their values.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.columns.iter().map(|(column, stored)| (*column, &**stored))
    }

    /// The columns, each with whether its value is in the tree of long values.
    pub(crate) fn places(&self) -> impl Iterator<Item = (usize, bool)> {
        self.iter().map(|(column, stored)| (column, place(stored).is_some()))
    }

    /// Numbers in the tree of long values.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.columns.iter().filter_map(|(_, stored)| Stored::parse(stored).and_then(|stored| stored.number()).ok()?)
    }

    /// Deletes the values of the columns that `gone` names.
    pub(super) fn release(
        &mut self,
        tree: Option<TreeId>,
        statement: &Statement,
        gone: impl Fn(usize) -> bool,
    ) -> Result<()> {
        let (released, kept) = std::mem::take(&mut self.columns).into_iter().partition(|(column, _)| gone(*column));
        self.columns = kept;
        let Some(tree) = tree else { return Ok(()) };
        Self { columns: released }.numbers().try_for_each(|number| statement.delete(tree, &number.to_be_bytes()))
    }
}
