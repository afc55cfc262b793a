//! The bound on the size of a decoded change.
//!
//! A slot cannot pass a change that it fails to decode, so one such row would withhold all later changes of all tables from its
//! consumer. The row is therefore refused when it is written. Its text can be far longer than its stored form: JSON escapes a control
//! character in six bytes, and each level of nested rows doubles the quotes. Most rows are admitted by an estimate, without being formatted.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, stack};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::{ColumnDescription, Description, RowChangeEncoder};

/// The ratio of the maximum value size to the maximum size of a decoded change. Decoding holds up to eight copies of a
/// change, which then fit in the memory that is guaranteed to sessions.
const VALUE_SHARE: usize = 4;
/// The length of the longest escape of one byte in JSON.
const ESCAPE_BYTES: usize = 6;
/// An upper bound on the length of the text of a value with a fixed size, and of the punctuation and the keys around
/// any value.
const SMALL_BYTES: usize = 256;
/// An upper bound on the length of the text of a `numeric`.
const NUMERIC_BYTES: usize = 150_000;
/// An upper bound on the length of the text for one byte of a type with a format of its own. A few bytes of a `jsonb`
/// can hold the longest `numeric`.
const MAX_EXPANSION: usize = NUMERIC_BYTES / 4;

impl RowChangeEncoder<'_> {
    /// Fails with 54000 if the change is so large that an output plugin might be unable to decode it.
    pub fn require_decodable(&self, description: &Description, eval: &EvalContext) -> Result<()> {
        let limit_bytes = memory::max_value_bytes() / VALUE_SHARE;
        let estimates = self.values(description).map(|(column, value)| {
            let labels = labels_of(column).map(str::len).sum::<usize>();
            estimated_bytes(value).saturating_add(SMALL_BYTES + ESCAPE_BYTES * labels)
        });
        if estimates.fold(0, usize::saturating_add) <= limit_bytes {
            return Ok(());
        }
        self.measure(description, eval, limit_bytes)
    }

    #[cold]
    fn measure(&self, description: &Description, eval: &EvalContext, limit_bytes: usize) -> Result<()> {
        let too_large = || {
            let message = format!("row of table \"{}\" is too large for logical replication", description.table.name);
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_detail(format!(
                "The old and the new row of a change may take at most {limit_bytes} bytes as JSON, or in memory."
            ))
        };
        // The writer's settings must not make a text look shorter than consumers get it.
        let mut formats = eval.formats.now().into_owned();
        formats.escapes_bytea = false;
        formats.extra_float_digits = 1;
        let eval = eval.with_formats(formats);
        let mut total_bytes = 0;
        let mut text = String::new();
        for (column, value) in self.values(description) {
            text.clear();
            column.text(value, &eval, &mut text).map_err(|error| match error.state() {
                SqlState::PROGRAM_LIMIT_EXCEEDED => too_large(),
                _ => error,
            })?;
            total_bytes += SMALL_BYTES + labels_of(column).map(escaped_bytes).sum::<usize>();
            total_bytes += escaped_bytes(&text).max(value.heap_bytes());
            if total_bytes > limit_bytes {
                return Err(too_large());
            }
        }
        Ok(())
    }

    /// Returns the values that an output plugin may show. `pgoutput` shows an unchanged one if the old row has it.
    fn values<'a>(&'a self, description: &'a Description) -> impl Iterator<Item = (&'a ColumnDescription, &'a Datum)> {
        description.table.columns.iter().flat_map(move |column| {
            let position = usize::from(column.number) - 1;
            let old = self.old.filter(|_| column.is_identity).map(|row| &row[position]);
            let new = if self.unchanged.contains(&position) { old } else { self.new.map(|row| &row[position]) };
            old.into_iter().chain(new).map(move |value| (column, value))
        })
    }
}

/// Returns the texts that an output plugin may show beside a value of a column.
fn labels_of(column: &ColumnDescription) -> impl Iterator<Item = &str> {
    [column.name.as_str(), column.type_name.as_str()].into_iter().chain(column.default.as_deref())
}

/// Returns an upper bound on the length of a text in JSON, and in the quotes of `test_decoding`.
fn escaped_bytes(text: &str) -> usize {
    let width = |byte: u8| match byte {
        b'"' | b'\'' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..b' ' => ESCAPE_BYTES,
        _ => 1,
    };
    text.bytes().map(width).sum()
}

/// Returns an upper bound on both the [`escaped_bytes`] of a value's text and the value's memory. Returns `usize::MAX`
/// if no bound is known without producing the text.
fn estimated_bytes(value: &Datum) -> usize {
    // Quoting at most doubles the text of a part.
    let of_parts = |parts: &[Datum]| match stack::check() {
        Ok(()) => parts.iter().map(estimated_bytes).fold(0, usize::saturating_add).saturating_mul(2),
        Err(_) => usize::MAX,
    };
    let variable_bytes = match value {
        Datum::Null | Datum::Bool(_) | Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Money(_) => 0,
        Datum::Float4(_) | Datum::Float8(_) | Datum::Uuid(_) | Datum::Inet(_) | Datum::PgLsn(_) => 0,
        Datum::Date(_) | Datum::Time(_) | Datum::Timetz(..) | Datum::Timestamp(_) | Datum::Timestamptz(_) => 0,
        Datum::Interval(_) => 0,
        Datum::Enum(_) => ESCAPE_BYTES * alluvium_types::text::MAX_NAME_BYTES,
        // The longest name is that of a function with its arguments.
        Datum::Numeric(_) | Datum::Oid(_) => NUMERIC_BYTES,
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => ESCAPE_BYTES * text.len(),
        Datum::Bytea(bytes) => ESCAPE_BYTES * bytes.len(),
        Datum::Bits(_) | Datum::Jsonb(_) | Datum::Extension(_) => MAX_EXPANSION * value.heap_bytes(),
        Datum::Array(array) => of_parts(&array.elements),
        Datum::Record(record) => of_parts(&record.values),
        Datum::Range(_) | Datum::Collated(_) | Datum::Deferred(_) => usize::MAX,
    };
    variable_bytes.saturating_add(SMALL_BYTES)
}
