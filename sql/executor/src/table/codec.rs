//! Row codec: encodes the rows of a table, and decodes single columns.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyBatch, Statement};
use alluvium_base::{memory, supervision};
use alluvium_catalog::{LONG_BYTES, Table};
use alluvium_storage::TreeId;
use alluvium_storage::page::MAX_INLINE_VALUE_BYTES;
use alluvium_storage::row::{Field, MalformedRow, RowEncoder, RowLayout, RowReader, RowVersion};
use alluvium_types::codec::{Shape, column_width, decode_shaped, encode_shaped};
use alluvium_types::{DataType, Datum, MAX_ROW_BYTES, Row, ValueKind};

use super::deferred::Reference;
use super::out_of_line::{self, OutOfLineSink, OutOfLineValues, UNREAD};
use crate::Context;

/// How one column is read.
#[derive(Clone, Debug)]
pub struct ColumnDecoder {
    /// Position in the table.
    pub column: usize,
    data_type: DataType,
    shape: Option<Arc<Shape>>,
    /// The stored form of the values, if they can be borrowed.
    pub(super) kind: Option<ValueKind>,
    pub(super) missing: Datum,
    dropped: bool,
    /// The B+tree that holds the table's out-of-line values, like a TOAST table.
    pub(super) out_of_line: Option<TreeId>,
    long_values: LongValues,
}

/// The result of decoding a long value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LongValues {
    /// The value itself.
    Read,
    /// [`UNREAD`], because the row writer keeps the stored value.
    Unread,
    /// A [`Reference`] with this number of its source.
    Deferred(u32),
    /// Such a reference if a part of the value can be read alone, and otherwise the value itself.
    DeferredIfInBlocks(u32),
}

/// Encodes and decodes the rows of one version of a table.
#[derive(Debug)]
pub struct RowCodec {
    pub(super) layout: Arc<RowLayout>,
    columns: Vec<ColumnDecoder>,
    /// For each column, whether its long values are stored out of line. This is false for key and index columns, which
    /// every change of the row reads.
    apart: Vec<bool>,
    out_of_line: Option<TreeId>,
}

impl RowCodec {
    /// The codec of a table's rows.
    pub fn new(table: &Table) -> Self {
        let widths = table.columns.iter().map(|column| column_width(column.data_type));
        let columns = table.columns.iter().enumerate().map(|(position, column)| ColumnDecoder {
            column: position,
            data_type: column.data_type,
            shape: column.shape.clone(),
            kind: ValueKind::of(column.data_type),
            missing: column.missing.clone(),
            dropped: column.dropped,
            out_of_line: table.out_of_line,
            long_values: if column.dropped { LongValues::Unread } else { LongValues::Read },
        });
        let apart = table.columns.iter().enumerate().map(|(position, column)| {
            table.out_of_line.is_some() && column.may_be_long() && !table.is_indexed(position)
        });
        Self {
            layout: Arc::new(RowLayout::new(widths)),
            columns: columns.collect(),
            apart: apart.collect(),
            out_of_line: table.out_of_line,
        }
    }

    /// Appends the bytes of a row of all columns (dropped ones are stored as NULL). `kept` are long values that stay as
    /// they are, whatever `row` has in their columns; new ones go to `sink`.
    pub fn encode(
        &self,
        row: &[Datum],
        version: RowVersion,
        kept: &OutOfLineValues,
        sink: &mut dyn OutOfLineSink,
        encoder: &mut RowEncoder,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        assert_eq!(row.len(), self.columns.len(), "a row must have every column of its table");
        let start = out.len();
        self.encode_columns(row, kept, sink, encoder, out)?;
        let excess_bytes = (out.len() - start + RowVersion::BYTES).saturating_sub(MAX_INLINE_VALUE_BYTES);
        if excess_bytes > 0
            && let Some(tree) = self.out_of_line
            && let reader = RowReader::new(&self.layout, &out[start..]).map_err(damaged)?
            && let Some(long) = OutOfLineValues::of_shortened(&reader, excess_bytes, &self.apart, tree, sink)?
        {
            out.truncate(start);
            self.encode_columns(row, &long, sink, encoder, out)?;
        }
        version.encode(out);
        Ok(())
    }

    #[inline]
    fn encode_columns(
        &self,
        row: &[Datum],
        kept: &OutOfLineValues,
        sink: &mut dyn OutOfLineSink,
        encoder: &mut RowEncoder,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        encoder.begin();
        let mut bytes = 0;
        // The part of `bytes` that stays in the row. The row is one value in memory, and is copied in one step.
        let mut inline_bytes = 0;
        for (datum, column) in row.iter().zip(&self.columns) {
            if !kept.is_empty()
                && let Some(stored) = kept.get(column.column)
            {
                encoder.push_long(&self.layout, stored);
                continue;
            }
            let value_bytes = variable_bytes(datum);
            bytes += value_bytes;
            if bytes > MAX_ROW_BYTES {
                let message = format!("row is too big: its size exceeds the maximum of {MAX_ROW_BYTES} bytes");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            if datum.is_null() || column.dropped {
                encoder.push_null(&self.layout);
            } else {
                let shape = column.shape.as_deref();
                if shape.is_some_and(|shape| !shape.fits(datum)) {
                    return Err(stale_value());
                }
                if out_of_line::is_long(value_bytes) {
                    // Columns can share one value, so nothing has charged for their sum yet.
                    memory::check_value_bytes(inline_bytes)?;
                    supervision::poll()?;
                }
                encoder.push(&self.layout, |out| encode_shaped(datum, shape, out));
                if self.apart[column.column]
                    && out_of_line::is_long(encoder.last_variable_bytes(&self.layout))
                    && let Some(tree) = self.out_of_line
                {
                    let stored = out_of_line::put_away(encoder.take_last(), LONG_BYTES, tree, sink)?;
                    encoder.push_long(&self.layout, &stored);
                } else {
                    inline_bytes += value_bytes;
                }
            }
        }
        encoder.finish(out);
        Ok(())
    }

    /// An encoder for a single row.
    pub(super) fn encoder(&self) -> RowEncoder {
        RowEncoder::for_layout(&self.layout)
    }

    /// Decoders of the columns at these positions. Those also in `unread` give `UNREAD` for long values.
    pub fn decoders(&self, columns: &[usize], unread: &[usize]) -> Vec<ColumnDecoder> {
        let decoder = |column: &usize| {
            let decoder = self.columns[*column].clone();
            if unread.contains(column) { ColumnDecoder { long_values: LongValues::Unread, ..decoder } } else { decoder }
        };
        columns.iter().map(decoder).collect()
    }

    /// Decoders of all columns. Those in `unread` give `UNREAD` for long values.
    pub fn all_decoders(&self, unread: &[usize]) -> Vec<ColumnDecoder> {
        self.decoders(&(0..self.columns.len()).collect::<Vec<_>>(), unread)
    }

    /// Returns the compressed or out-of-line values of a stored row.
    pub fn out_of_line(&self, bytes: &[u8]) -> Result<OutOfLineValues> {
        Ok(OutOfLineValues::of(&self.reader(bytes)?))
    }

    /// Adds the keys of a row's long values in `columns` to a batch. Returns an upper bound on the number of their
    /// pages.
    pub(crate) fn add_out_of_line(&self, bytes: &[u8], columns: &[usize], keys: &mut KeyBatch) -> usize {
        let (Some(tree), Ok(reader)) = (self.out_of_line, self.reader(bytes)) else { return 0 };
        // The reader of a value in blocks fetches those that it needs.
        let wanted = reader
            .long_fields()
            .filter(|(column, stored)| columns.contains(column) && !out_of_line::has_blocks(stored));
        let mut pages = 0;
        for (numbers, value_pages) in wanted.filter_map(|(_, stored)| out_of_line::place(stored)) {
            numbers.for_each(|number| keys.push(tree, &number.to_be_bytes()));
            pages += value_pages;
        }
        pages
    }

    /// Whether a decoder may have to read the tree of long values.
    pub(crate) fn reads_out_of_line(&self, decoder: &ColumnDecoder) -> bool {
        self.apart[decoder.column]
            && matches!(decoder.long_values, LongValues::Read | LongValues::DeferredIfInBlocks(_))
    }

    /// Opens a row's bytes.
    #[inline(always)]
    pub fn reader<'a>(&'a self, bytes: &'a [u8]) -> Result<RowReader<'a>> {
        let (columns, _) = RowVersion::split(bytes).map_err(damaged)?;
        RowReader::new(&self.layout, columns).map_err(damaged)
    }

    /// Appends the columns at `columns` to `out`.
    pub fn decode(&self, bytes: &[u8], columns: &[usize], statement: &Statement, out: &mut Row) -> Result<()> {
        let reader = self.reader(bytes)?;
        for column in columns {
            out.push(self.columns[*column].read(&reader, statement)?);
        }
        Ok(())
    }

    /// Appends all columns to `out`, by position.
    pub fn decode_all(&self, bytes: &[u8], statement: &Statement, out: &mut Row) -> Result<()> {
        decode_columns(&self.reader(bytes)?, &self.columns, statement, out)
    }

    /// One of the long values of a stored row.
    pub(crate) fn read_long_column(
        &self,
        values: &OutOfLineValues,
        column: usize,
        statement: &Statement,
    ) -> Result<Datum> {
        let stored = values.get(column).ok_or_else(|| SqlError::internal("a column has no long value"))?;
        self.columns[column].read_stored(stored, statement)
    }

    /// Replaces the [`UNREAD`] placeholders in `row` with the long values of the stored row.
    pub(crate) fn read_long(&self, values: &OutOfLineValues, statement: &Statement, row: &mut [Datum]) -> Result<()> {
        for (column, stored) in values.iter() {
            row[column] = self.columns[column].read_stored(stored, statement)?;
        }
        Ok(())
    }
}

impl ColumnDecoder {
    /// Makes the decoder return references in place of long values. They carry the number `source`.
    pub(crate) fn defer(&mut self, source: u32) {
        self.long_values = LongValues::Deferred(source);
    }

    /// Makes the decoder return references in place of those values only whose parts can be read alone.
    pub(crate) fn defer_blocks(&mut self, source: u32) {
        self.long_values = LongValues::DeferredIfInBlocks(source);
    }

    /// The column's value in a row.
    #[inline]
    pub fn read(&self, reader: &RowReader<'_>, statement: &Statement) -> Result<Datum> {
        match reader.field(self.column).map_err(damaged)? {
            Field::Value(bytes) => decode_shaped(self.data_type, self.shape.as_deref(), bytes),
            Field::Null => Ok(Datum::Null),
            Field::Absent => Ok(self.missing.clone()),
            Field::Long(stored) => match self.long_values {
                LongValues::Read => self.read_stored(stored, statement),
                LongValues::DeferredIfInBlocks(_) if !out_of_line::has_blocks(stored) => {
                    self.read_stored(stored, statement)
                }
                LongValues::Unread => Ok(UNREAD),
                LongValues::Deferred(source) | LongValues::DeferredIfInBlocks(source) => {
                    Ok(Reference { source, stored }.to_datum())
                }
            },
        }
    }

    /// Writes the column's value to `out` like [`ColumnDecoder::read`], but reuses the execution's buffers for strings.
    #[inline(always)]
    pub(crate) fn read_into(&self, reader: &RowReader<'_>, cx: &Context, out: &mut Datum) -> Result<()> {
        if let Some(kind) = self.kind
            && let Ok(Field::Value(bytes)) = reader.field(self.column)
            && kind.decode_into(bytes, &cx.strings, out).is_some()
        {
            return Ok(());
        }
        self.read_any_into(reader, cx, out)
    }

    #[inline(never)]
    fn read_any_into(&self, reader: &RowReader<'_>, cx: &Context, out: &mut Datum) -> Result<()> {
        // The old value may be large, so it is freed first.
        *out = Datum::Null;
        *out = self.read(reader, cx.statement())?;
        Ok(())
    }

    /// Returns the column's type and raw bytes, if they are stored inline and uncompressed.
    #[inline]
    pub(crate) fn stored<'r>(&self, reader: &RowReader<'r>) -> Option<(DataType, &'r [u8])> {
        if let Ok(Field::Value(bytes)) = reader.field(self.column) { Some((self.data_type, bytes)) } else { None }
    }

    #[cold]
    pub(super) fn read_stored(&self, stored: &[u8], statement: &Statement) -> Result<Datum> {
        decode_shaped(self.data_type, self.shape.as_deref(), &out_of_line::read(self.out_of_line, stored, statement)?)
    }
}

/// The version of a stored row.
#[inline]
pub(crate) fn version_of(bytes: &[u8]) -> Result<RowVersion> {
    Ok(RowVersion::split(bytes).map_err(damaged)?.1)
}

/// Appends the decoders' columns to `out`.
#[inline]
pub fn decode_columns(
    reader: &RowReader<'_>,
    decoders: &[ColumnDecoder],
    statement: &Statement,
    out: &mut Row,
) -> Result<()> {
    out.reserve(decoders.len());
    for decoder in decoders {
        out.push(decoder.read(reader, statement)?);
    }
    Ok(())
}

#[cold]
fn stale_value() -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, "a value does not have the attributes of its column's type")
}

#[cold]
fn damaged(error: MalformedRow) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, error.to_string())
}

/// Returns the approximate stored size of a value, for the row size limit. Every kind of value is matched explicitly,
/// so that a new kind is not mistaken for a short one.
fn variable_bytes(datum: &Datum) -> usize {
    match datum {
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => text.len(),
        Datum::Bytea(bytes) | Datum::Deferred(bytes) => bytes.len(),
        Datum::Array(array) => array.elements.iter().map(|element| 4 + variable_bytes(element)).sum(),
        Datum::Record(record) => record.values.iter().map(|field| 4 + variable_bytes(field)).sum(),
        Datum::Jsonb(document) => document.bytes().len(),
        Datum::Numeric(_) | Datum::Bits(_) | Datum::Range(_) | Datum::Extension(_) | Datum::Collated(_) => {
            datum.heap_bytes()
        }
        Datum::Null | Datum::Bool(_) | Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Money(_) => 16,
        Datum::Float4(_) | Datum::Float8(_) | Datum::Uuid(_) | Datum::Inet(_) | Datum::PgLsn(_) => 16,
        Datum::Date(_) | Datum::Time(_) | Datum::Timetz(..) | Datum::Timestamp(_) | Datum::Timestamptz(_) => 16,
        Datum::Interval(_) | Datum::Enum(_) | Datum::Oid(_) => 16,
    }
}

/// 54000 for a key longer than the limit. `of` names what has the key.
pub(super) fn check_key_length(key: &[u8], limit_bytes: usize, of: &str) -> Result<()> {
    if key.len() <= limit_bytes {
        return Ok(());
    }
    let message = format!("index row size {} exceeds maximum {limit_bytes} for index \"{of}\"", key.len());
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Consider indexing a hash of the value."))
}
