//! [`KeyColumn`]: the encoding of one column of a primary key or an index.

use std::ffi::CStr;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::key::{KeyOrder, KeyReader};
use alluvium_types::codec::{decode_key, encode_key, skip_key};
use alluvium_types::collation::{Collator, key_type};
use alluvium_types::{DataType, Datum};

use super::Ranges;
use crate::{Index, OperatorClass, Table};

/// A column or an expression in the key of an index.
#[derive(Clone, Debug)]
pub struct KeyColumn {
    /// The position of the table column or the expression, encoded as in [`crate::IndexColumn::column`].
    pub column: usize,
    pub data_type: DataType,
    pub order: KeyOrder,
    /// The collator, if the key stores the value's sort key.
    pub collator: Option<Collator>,
    /// The operator class, in a method whose classes differ in their entries.
    pub class: Option<&'static OperatorClass>,
    /// See [`Index::lists_empty_values`].
    pub lists_empty_values: bool,
    /// See [`Index::has_ascii_trigrams`].
    pub has_ascii_trigrams: bool,
}

impl KeyColumn {
    /// Appends a value to an index key. If the column has a collator, appends the value's sort key.
    #[inline]
    pub fn encode(&self, value: &Datum, out: &mut Vec<u8>) -> Result<()> {
        match &self.collator {
            None => encode_key(value, self.data_type, self.order, out),
            Some(collator) => encode_key(&collator.index_key(value)?, key_type(self.data_type), self.order, out),
        }
    }

    /// Reads a value from a key. With a collator, this is possible only if
    /// [`alluvium_types::collation::key_holds_value`] is true.
    #[inline]
    pub fn decode(&self, reader: &mut KeyReader<'_>) -> Result<Datum> {
        if self.collator.is_none() {
            return decode_key(reader, self.data_type, self.order);
        }
        if !self.order.descending
            && let Some((text, rest)) = borrowed_text(reader.rest(), self.order)
        {
            *reader = KeyReader::new(rest);
            return Ok(Datum::text(text));
        }
        let Datum::Bytea(key) = decode_key(reader, DataType::BYTEA, self.order)? else { return Ok(Datum::Null) };
        let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "a sort key in an index has no text");
        Collator::text_of_key(&key).map(Datum::text).ok_or_else(damaged)
    }

    /// Skips this column's value in an index key.
    #[inline]
    pub fn skip(&self, reader: &mut KeyReader<'_>) -> Result<()> {
        skip_key(reader, if self.collator.is_some() { key_type(self.data_type) } else { self.data_type }, self.order)
    }
}

/// Returns the text in the ascending sort key at the start of `key`, and the bytes after that column. Returns `None` for NULL and for a
/// damaged key. Neither ICU's key nor the text has a zero byte, so only the byte between them is escaped and nothing must be copied.
#[inline]
fn borrowed_text(key: &[u8], order: KeyOrder) -> Option<(&str, &[u8])> {
    let mut reader = KeyReader::new(key);
    let value = reader.begin(order).ok()?.then(|| reader.rest())?;
    let weights = CStr::from_bytes_until_nul(value).ok()?;
    let rest = value[weights.count_bytes()..].strip_prefix(&[0x00, 0xFF])?;
    let text = CStr::from_bytes_until_nul(rest).ok()?.to_str().ok()?;
    Some((text, rest[text.len()..].strip_prefix(&[0x00, 0x00])?))
}

impl Table {
    /// Returns the key columns of an index, or of the primary key if `index` is `None`. A table that is keyed by row
    /// ids has no primary key columns.
    pub fn key_columns(&self, index: Option<&Index>) -> Vec<KeyColumn> {
        let Some(index) = index else { return self.row_key_columns().collect() };
        let columns = index.columns.iter().enumerate().map(|(at, column)| KeyColumn {
            column: column.column,
            data_type: index.data_type(self, column),
            order: KeyOrder { descending: column.descending, nulls_first: column.nulls_first },
            collator: index.collator(at).cloned(),
            class: OperatorClass::of_column(index, self, at),
            lists_empty_values: index.lists_empty_values,
            has_ascii_trigrams: index.has_ascii_trigrams,
        });
        columns.collect()
    }

    /// Returns the [`Table::key_columns`] and, for an ordered secondary index, the primary key columns, which order
    /// entries with equal values. A unique index cannot be searched by the primary key columns, because most of its
    /// entries store them in the value.
    pub fn entry_columns(&self, index: Option<&Index>) -> Vec<KeyColumn> {
        let mut columns = self.key_columns(index);
        if index.is_some() && super::of(index).ranges() == Ranges::Ordered {
            columns.extend(self.row_key_columns());
        }
        columns
    }

    /// Whether the primary key has a column of variable length. Stored keys may then be abbreviated, and out of order.
    pub fn may_have_long_keys(&self) -> bool {
        let mut columns = self.primary_key.iter().flat_map(|key| &key.columns);
        columns.any(|column| self.columns[*column].data_type.length() < 0)
    }

    fn row_key_columns(&self) -> impl Iterator<Item = KeyColumn> + '_ {
        self.primary_key.iter().flat_map(|key| &key.columns).map(|column| KeyColumn {
            column: *column,
            data_type: self.columns[*column].data_type,
            order: KeyOrder::ASCENDING,
            collator: None,
            class: None,
            lists_empty_values: false,
            has_ascii_trigrams: false,
        })
    }
}
