//! [`MessageSizes`]: the expected length of the messages that output plugins make of changes.
//!
//! The feed keeps that distance between the changes of a transaction and its commit, and pads the log where it has to. So an estimate
//! that is too high costs log, and the worst cases of `decodable.rs` cannot be used. The estimates hold for ordinary values. They
//! are too low for a few, such as the `numeric` 1e1000, whose message also exceeds its record in the log of PostgreSQL.

use alluvium_base::error::Result;
use alluvium_types::text::MAX_NAME_BYTES;
use alluvium_types::{BaseType, DataType};

use super::codec::for_each_length;
use super::{ColumnDescription, Description};

/// The length of a message of `pgoutput` without values. It covers Begin and Commit.
const BINARY_MESSAGE_BYTES: usize = 32;
/// The tag and the length that `pgoutput` puts before a value.
const BINARY_VALUE_BYTES: usize = 5;
/// The length of a document of `wal2json` without names and values. The lines of `test_decoding` are shorter.
const JSON_MESSAGE_BYTES: usize = 192;
/// The keys and the punctuation that `wal2json` puts around a value.
const JSON_VALUE_BYTES: usize = 48;

/// The estimated sizes of the output plugin messages for the changes of one table.
pub struct MessageSizes {
    /// The length of a message without values.
    empty_bytes: usize,
    columns: Vec<ColumnSize>,
}

struct ColumnSize {
    /// The length of the text that surrounds the column's value in a message.
    label_bytes: usize,
    /// The part of a value's text that does not depend on its stored length.
    fixed_bytes: usize,
    /// The length of the text for each stored byte.
    expansion: usize,
}

impl MessageSizes {
    /// Creates the message size estimates for `pgoutput`, or for all output plugins if `has_text_plugin` is true.
    pub fn new(description: &Description, has_text_plugin: bool) -> Self {
        let table = &description.table;
        let size = |column: &ColumnDescription| {
            let (fixed_bytes, expansion) = text_size(column.data_type);
            if !has_text_plugin {
                return ColumnSize { label_bytes: BINARY_VALUE_BYTES, fixed_bytes, expansion };
            }
            let label_bytes = JSON_VALUE_BYTES + column.name.len() + column.type_name.len();
            // These plugins escape quotes.
            ColumnSize { label_bytes, fixed_bytes, expansion: expansion + usize::from(expansion > 0) }
        };
        let empty_bytes = match has_text_plugin {
            true => JSON_MESSAGE_BYTES + table.schema.len() + table.name.len(),
            // An old key has a byte for each column outside it.
            false => BINARY_MESSAGE_BYTES + table.columns.len(),
        };
        Self { empty_bytes, columns: table.columns.iter().map(size).collect() }
    }

    /// Estimates the size of the output plugin's message for a row change in its stored form. `description` is the one
    /// from which the estimates were made.
    pub fn of_row(&self, change: &[u8], description: &Description) -> Result<usize> {
        let mut bytes = self.empty_bytes;
        for_each_length(change, description, |at, length| {
            let column = &self.columns[at];
            bytes += column.label_bytes + length.map_or(0, |length| column.fixed_bytes + column.expansion * length);
        })?;
        Ok(bytes)
    }

    /// Estimates the size of the output plugin's message for the table's part of a TRUNCATE.
    pub fn of_truncate(&self) -> usize {
        self.empty_bytes
    }

    /// Estimates the size of the output plugin's message for a message of `pg_logical_emit_message` in its stored form.
    pub fn of_message(change: &[u8]) -> usize {
        JSON_MESSAGE_BYTES + 2 * change.len()
    }
}

/// Returns the estimated text size of a type's values, as a fixed part ([`ColumnSize::fixed_bytes`]) and a factor for
/// each stored byte ([`ColumnSize::expansion`]).
fn text_size(data_type: DataType) -> (usize, usize) {
    use BaseType as B;
    match data_type.base {
        _ if data_type.array => (32, 3),
        B::Bool | B::Int2 => (6, 0),
        B::Int4 => (11, 0),
        B::Date | B::Float4 | B::Time => (16, 0),
        B::Int8 | B::Float8 => (24, 0),
        B::Timestamp | B::Timestamptz | B::Uuid => (36, 0),
        B::Enum => (MAX_NAME_BYTES, 0),
        B::Text | B::Varchar | B::Bpchar | B::Name | B::Citext | B::Json | B::Xml => (0, 1),
        B::Bytea | B::Jsonb => (8, 2),
        B::Bit | B::Varbit => (0, 8),
        _ => (32, 4),
    }
}
