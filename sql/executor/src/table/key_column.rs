//! [`KeyColumn`]: the encoding of one column of a primary key or an index.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Table;
use alluvium_storage::key::{KeyOrder, KeyReader};
use alluvium_types::codec::{decode_key, encode_key, skip_key};
use alluvium_types::collation::{Collator, key_type};
use alluvium_types::{DataType, Datum};

#[derive(Clone, Debug)]
pub struct KeyColumn {
    /// Position in the table.
    pub column: usize,
    pub(crate) data_type: DataType,
    pub(crate) order: KeyOrder,
    /// Set where the key holds the sort key of the value.
    pub(crate) collator: Option<Collator>,
}

impl KeyColumn {
    /// Appends a value, or its sort key.
    #[inline]
    pub(crate) fn encode(&self, value: &Datum, out: &mut Vec<u8>) -> Result<()> {
        match &self.collator {
            None => encode_key(value, self.data_type, self.order, out),
            Some(collator) => encode_key(&collator.index_key(value), key_type(self.data_type), self.order, out),
        }
    }

    /// Reads a value. With a collator, only where [`alluvium_types::collation::key_holds_value`].
    #[inline]
    pub(crate) fn decode(&self, reader: &mut KeyReader<'_>) -> Result<Datum> {
        if self.collator.is_none() {
            return decode_key(reader, self.data_type, self.order);
        }
        let Datum::Bytea(key) = decode_key(reader, DataType::BYTEA, self.order)? else { return Ok(Datum::Null) };
        let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "a sort key in an index has no text");
        Collator::text_of_key(&key).map(Datum::text).ok_or_else(damaged)
    }

    #[inline]
    pub(crate) fn skip(&self, reader: &mut KeyReader<'_>) -> Result<()> {
        skip_key(reader, if self.collator.is_some() { key_type(self.data_type) } else { self.data_type }, self.order)
    }
}

/// The columns of a primary key, in order.
pub(super) fn primary_key_columns(table: &Table) -> Vec<KeyColumn> {
    let columns = table.primary_key.iter().flat_map(|key| &key.columns);
    columns
        .map(|column| KeyColumn {
            column: *column,
            data_type: table.columns[*column].data_type,
            order: KeyOrder::ASCENDING,
            collator: None,
        })
        .collect()
}
