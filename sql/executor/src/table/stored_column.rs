//! [`StoredColumn`]: one column of a table, read in place from stored rows.

use std::sync::Arc;

use alluvium_storage::row::{ColumnReader, Field, RowVersion};
use alluvium_types::codec::encode_value;
use alluvium_types::{ValueKind, ValueRef};

use super::{ColumnDecoder, RowCodec};

/// The columns that the filter of a scan can read. In a join, the columns of the left row come first, and are already decoded.
#[derive(Clone, Copy)]
pub(crate) struct ScanColumns<'a> {
    /// The number of columns in the left row.
    pub(crate) start: usize,
    pub(crate) codec: &'a RowCodec,
    pub(crate) decoders: &'a [ColumnDecoder],
}

impl ScanColumns<'_> {
    /// Returns the stored column at a position of the filter's row, or `None` for the left row and the locator.
    pub(crate) fn stored(&self, index: usize) -> Option<StoredColumn> {
        let decoder = self.decoders.get(index.checked_sub(self.start)?)?;
        let missing = (!decoder.missing.is_null()).then(|| {
            let mut bytes = Vec::new();
            encode_value(&decoder.missing, &mut bytes);
            bytes.into()
        });
        let reader = ColumnReader::new(Arc::clone(&self.codec.layout), decoder.column);
        Some(StoredColumn { kind: decoder.kind, reader, missing })
    }
}

/// A reader of one column that decodes nothing.
pub(crate) struct StoredColumn {
    /// The stored form of the values, or `None` if they cannot be borrowed.
    pub(crate) kind: Option<ValueKind>,
    reader: ColumnReader,
    /// The value in rows that are older than the column, unless it is NULL.
    missing: Option<Box<[u8]>>,
}

impl StoredColumn {
    /// Returns the column's field in a stored row, or `None` if the row is malformed. The field is never [`Field::Absent`].
    #[inline(always)]
    pub(crate) fn field<'a>(&'a self, row: &'a [u8]) -> Option<Field<'a>> {
        let (columns, _) = row.split_last_chunk::<{ RowVersion::BYTES }>()?;
        Some(match self.reader.field(columns)? {
            Field::Absent => self.missing.as_deref().map_or(Field::Null, Field::Value),
            field => field,
        })
    }

    /// Borrows the column's value from a stored row, if that is possible.
    #[inline]
    pub(crate) fn value<'a>(&'a self, row: &'a [u8]) -> Option<ValueRef<'a>> {
        match self.field(row)? {
            Field::Value(bytes) => self.kind?.read(bytes),
            Field::Null => Some(ValueRef::Null),
            Field::Long(_) | Field::Absent => None,
        }
    }
}
