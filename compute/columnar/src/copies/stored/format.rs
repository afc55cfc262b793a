//! The stored format: Arrow IPC with a checksum. Columns on local disk have the same form, uncompressed.
//!
//! ```text
//!   crc u32 of the key and what follows · version u8 · header length u32 · header (JSON) · Arrow IPC streams, each after its length u32
//! ```

use std::collections::HashMap;
use std::io::Cursor;
use std::sync::Arc;

use alluvium_base::store::Leaf;
use alluvium_objects::stored_columns::{VERSION, crc_of};
use alluvium_storage::{Lsn, PageNo};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, RecordBatch, RecordBatchOptions, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, UInt64Type};
use arrow::error::ArrowError;
use arrow::ipc::CompressionType;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use bytes::{Buf, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::columns::packed::Column;
use crate::columns::values::copied;
use crate::copies::layout::Layout;
use crate::copies::segment::Segment;
use crate::execution::supervised::reserve_copy;

/// The key in a field's metadata that holds the base from which the values are offsets.
const LEAST: &str = "least";

/// The reason why a stored object of a columnar copy cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatError {
    #[error("the stored columnar copy of a table is damaged")]
    Damaged,
    #[error("the stored columnar copy of a table has unsupported format version {0}")]
    Version(u8),
    #[error(transparent)]
    Header(#[from] serde_json::Error),
    #[error(transparent)]
    Arrow(#[from] ArrowError),
    #[error(transparent)]
    Column(#[from] datafusion_common::DataFusionError),
    #[error(transparent)]
    Cache(#[from] alluvium_base::error::SqlError),
}

/// A buffer in which columnar data is serialized for the object store.
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn new(header: &impl Serialize) -> Result<Writer, FormatError> {
        let header = serde_json::to_vec(header)?;
        let mut writer = Writer(vec![0; 4]);
        writer.0.push(VERSION);
        writer.append(&header);
        Ok(writer)
    }

    fn append(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(&u32::try_from(bytes.len()).expect("parts are smaller than 4 GiB").to_le_bytes());
        self.0.extend_from_slice(bytes);
    }

    fn batch(&mut self, columns: Vec<(ArrayRef, Option<i64>)>) -> Result<(), FormatError> {
        self.batch_with(columns, Some(CompressionType::LZ4_FRAME))
    }

    fn batch_with(
        &mut self,
        columns: Vec<(ArrayRef, Option<i64>)>,
        compression: Option<CompressionType>,
    ) -> Result<(), FormatError> {
        let field = |(array, least): &(ArrayRef, Option<i64>)| {
            let metadata = least.map(|least| (LEAST.to_owned(), least.to_string()));
            Field::new("", array.data_type().clone(), true).with_metadata(HashMap::from_iter(metadata))
        };
        let schema = Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()));
        let options =
            RecordBatchOptions::new().with_row_count(columns.first().map(|(array, _)| array.len()).or(Some(0)));
        let arrays = columns.into_iter().map(|(array, _)| array).collect();
        let batch = RecordBatch::try_new_with_options(schema.clone(), arrays, &options)?;
        let options = IpcWriteOptions::default().try_with_compression(compression)?;
        let mut stream = StreamWriter::try_new_with_options(Vec::new(), &schema, options)?;
        stream.write(&batch)?;
        self.append(&stream.into_inner()?);
        Ok(())
    }

    /// Returns the object's bytes, which are valid only under this key.
    pub(super) fn finish(mut self, key: &str) -> Bytes {
        let crc = crc_of(key, &self.0[4..]);
        self.0[..4].copy_from_slice(&crc.to_le_bytes());
        Bytes::from(self.0)
    }
}

/// A sequential reader of serialized columnar data from the object store.
pub(super) struct Reader(Bytes);

impl Reader {
    /// Verifies an object, and reads its header.
    pub(super) fn open<H: DeserializeOwned>(key: &str, mut bytes: Bytes) -> Result<(H, Reader), FormatError> {
        if bytes.len() < 5 || bytes.get_u32_le() != crc_of(key, &bytes) {
            return Err(FormatError::Damaged);
        }
        match bytes.get_u8() {
            VERSION => {}
            other => return Err(FormatError::Version(other)),
        }
        let mut reader = Reader(bytes);
        let header = serde_json::from_slice(&reader.part()?)?;
        Ok((header, reader))
    }

    fn part(&mut self) -> Result<Bytes, FormatError> {
        let length = self.0.try_get_u32_le().map_err(|_| FormatError::Damaged)? as usize;
        if length > self.0.len() {
            return Err(FormatError::Damaged);
        }
        Ok(self.0.split_to(length))
    }

    fn batch(&mut self) -> Result<RecordBatch, FormatError> {
        let mut stream = StreamReader::try_new(Cursor::new(self.part()?), None)?;
        stream.next().ok_or(FormatError::Damaged)?.map_err(FormatError::from)
    }
}

fn binary_of<'k>(keys: impl Iterator<Item = &'k [u8]>) -> ArrayRef {
    Arc::new(BinaryArray::from_iter_values(keys))
}

/// Appends a segment: its keys and columns, then the bounds of each column.
pub(super) fn write_segment(writer: &mut Writer, segment: &Segment) -> Result<(), FormatError> {
    let mut columns: Vec<(ArrayRef, Option<i64>)> = vec![(Arc::new(segment.keys()?), None)];
    for column in &segment.columns {
        columns.push(column.get()?.to_array()?);
    }
    writer.batch(columns)?;
    segment.bounds.iter().try_for_each(|bounds| writer.batch_with(vec![(bounds.clone(), None)], None))
}

/// Reads a segment into the cache.
pub(super) fn read_segment(reader: &mut Reader, layout: &Layout) -> Result<Arc<Segment>, FormatError> {
    let rows = unshared(&reader.batch()?)?;
    let bounds =
        layout.types.iter().map(|_| Ok(copied(reader.batch()?.columns().first().ok_or(FormatError::Damaged)?)?));
    let bounds = bounds.collect::<Result<Vec<_>, FormatError>>()?;
    let keys = rows.columns().first().and_then(|keys| keys.as_binary_opt::<i32>()).ok_or(FormatError::Damaged)?;
    if rows.num_columns() != layout.types.len() + 1 || keys.is_empty() {
        return Err(FormatError::Damaged);
    }
    let columns = bounds.iter().zip(1..).map(|(of, at)| column(&rows, at, of.data_type())).collect::<Result<_, _>>()?;
    Ok(Segment::new(&layout.cache, keys.clone(), columns, bounds)?)
}

/// A batch whose arrays own their buffers. A buffer that was stored uncompressed is a slice of the whole object, and would keep it in memory.
pub(crate) fn unshared(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let _reserved = reserve_copy(batch.columns())?;
    let arrays = batch.columns().iter().map(copied);
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), arrays.collect::<Result<_, ArrowError>>()?, &options)
}

fn column(batch: &RecordBatch, at: usize, of: &DataType) -> Result<Column, FormatError> {
    let least = batch.schema_ref().field(at).metadata().get(LEAST).map(|least| least.parse());
    Ok(Column::from_array(batch.column(at), least.transpose().map_err(|_| FormatError::Damaged)?, of)?)
}

/// Encodes one column for local disk.
pub(crate) fn encode_column(column: &Column) -> Result<Bytes, FormatError> {
    let mut writer = Writer::new(&())?;
    writer.batch_with(vec![column.to_array()?], None)?;
    Ok(writer.finish(""))
}

/// Reads what [`encode_column`] wrote. `of`: the type of the values.
pub(crate) fn decode_column(bytes: Bytes, of: &DataType) -> Result<Column, FormatError> {
    let ((), mut reader) = Reader::open("", bytes)?;
    column(&reader.batch()?, 0, of)
}

/// Appends the list of the table's B+tree leaf pages and the keys of its changed rows.
pub(super) fn write_changes<'k>(
    writer: &mut Writer,
    leaves: &[Leaf],
    keys: impl Iterator<Item = &'k [u8]>,
) -> Result<(), FormatError> {
    let pages = UInt64Array::from_iter_values(leaves.iter().map(|leaf| leaf.page.0));
    writer.batch(vec![(Arc::new(pages), None), (binary_of(leaves.iter().map(|leaf| &*leaf.lower)), None)])?;
    writer.batch(vec![(binary_of(keys), None)])
}

/// Reads the table's leaves as of `at`, and the keys of changed rows.
pub(super) fn read_changes(reader: &mut Reader, at: Lsn) -> Result<(Vec<Leaf>, Vec<Bytes>), FormatError> {
    let leaves = reader.batch()?;
    let keys = reader.batch()?;
    let [pages, lower] = leaves.columns() else { return Err(FormatError::Damaged) };
    let pages = pages.as_primitive_opt::<UInt64Type>().ok_or(FormatError::Damaged)?;
    let lower = lower.as_binary_opt::<i32>().ok_or(FormatError::Damaged)?;
    let leaf = |(page, lower): (&u64, Option<&[u8]>)| Leaf {
        page: PageNo(*page),
        lower: lower.unwrap_or_default().into(),
        last_change: at,
    };
    let leaves = pages.values().iter().zip(lower.iter()).map(leaf).collect();
    let keys = keys.columns().first().and_then(|keys| keys.as_binary_opt::<i32>()).ok_or(FormatError::Damaged)?;
    Ok((leaves, keys.iter().flatten().map(Bytes::copy_from_slice).collect()))
}
