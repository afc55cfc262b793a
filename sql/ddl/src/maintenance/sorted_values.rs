//! The values of a sampled column in order. One sort gives ANALYZE both their frequencies and their histogram.
//!
//! The sort compares abbreviated keys, as PostgreSQL's does: reading a value itself is a miss of the processor's cache.

use alluvium_storage::key::KeyOrder;
use alluvium_types::codec::encode_key;
use alluvium_types::{BaseType, DataType, Datum};

use super::analyze::MAX_KEPT_BYTES;

/// The approximate memory that the sort keys of a column of documents may take.
const MAX_DOCUMENT_KEYS_BYTES: usize = 7 << 20;

/// A value of a sample that is not NULL.
pub(super) struct SampledValue<'a> {
    key: u128,
    /// Whether the sort key identifies the value exactly, so that no different value has the same key.
    is_exact: bool,
    pub value: &'a Datum,
    /// The number of the value's row in the sample.
    pub row: u32,
    /// Whether the value is narrow enough to be stored in statistics.
    pub may_be_kept: bool,
}

impl<'a> SampledValue<'a> {
    pub fn new(row: u32, value: &'a Datum) -> Self {
        let (key, is_exact) = abbreviate(value);
        Self { key, is_exact, value, row, may_be_kept: value.heap_bytes() <= MAX_KEPT_BYTES }
    }
}

/// Sorts values of one type, and returns the groups of equal ones. Each keeps the order of its rows.
pub(super) fn group<'v, 'a>(values: &'v mut [SampledValue<'a>]) -> Vec<&'v [SampledValue<'a>]> {
    if let Some(keys) = numeric_keys(values).or_else(|| document_ranks(values)) {
        for (sampled, key) in values.iter_mut().zip(keys) {
            sampled.key = key;
            sampled.is_exact = true;
        }
    }
    values.sort_by_key(|value| value.key);
    for tied in values.chunk_by_mut(|a, b| a.key == b.key).filter(|tied| !tied[0].is_exact) {
        tied.sort_by_key(|sampled| sampled.value);
    }
    values.chunk_by(|a, b| a.key == b.key && (a.is_exact || a.value == b.value)).collect()
}

/// Returns exact sort keys if all values are of type `numeric`, and fit into 128 bits at the greatest scale among them.
fn numeric_keys(values: &[SampledValue<'_>]) -> Option<Vec<u128>> {
    let parts =
        values.iter().map(|sampled| if let Datum::Numeric(number) = sampled.value { number.small() } else { None });
    let parts: Vec<(i128, u16)> = parts.collect::<Option<_>>()?;
    let common_scale = parts.iter().map(|(_, scale)| *scale).max()?;
    let keys = parts.into_iter().map(|(mantissa, scale)| {
        let scaled = mantissa.checked_mul(10_i128.checked_pow((common_scale - scale).into())?)?;
        Some((scaled ^ i128::MIN).cast_unsigned())
    });
    keys.collect()
}

/// Returns the rank of each value if all are `jsonb` documents whose index keys take at most [`MAX_DOCUMENT_KEYS_BYTES`]. A document
/// is thus read once, instead of at each comparison.
fn document_ranks(values: &[SampledValue<'_>]) -> Option<Vec<u128>> {
    let mut bytes = Vec::new();
    let mut places = Vec::new();
    for sampled in values {
        let start = bytes.len();
        if !matches!(sampled.value, Datum::Jsonb(_)) || start + sampled.value.heap_bytes() > MAX_DOCUMENT_KEYS_BYTES {
            return None;
        }
        // A damaged document has no key, but it can still be compared.
        encode_key(sampled.value, DataType::new(BaseType::Jsonb), KeyOrder::ASCENDING, &mut bytes).ok()?;
        places.push(start..bytes.len());
    }
    let mut keys: Vec<(&[u8], usize)> = places.into_iter().map(|place| &bytes[place]).zip(0..).collect();
    keys.sort_unstable_by_key(|(key, _)| *key);
    let mut ranks = vec![0; values.len()];
    for (rank, equal) in (0..).zip(keys.chunk_by(|a, b| a.0 == b.0)) {
        equal.iter().for_each(|(_, position)| ranks[*position] = rank);
    }
    Some(ranks)
}

/// Returns an abbreviated sort key, which never decreases as the value increases. Also returns whether only equal
/// values share this key.
fn abbreviate(value: &Datum) -> (u128, bool) {
    let of_integer = |number: i64| (u128::from((number ^ i64::MIN).cast_unsigned()), true);
    match value {
        Datum::Bool(value) => of_integer(i64::from(*value)),
        Datum::Date(days) => of_integer(i64::from(*days)),
        Datum::Time(us) | Datum::Timestamp(us) | Datum::Timestamptz(us) => of_integer(*us),
        Datum::Float4(number) => of_integer(float_rank(f64::from(*number))),
        Datum::Float8(number) => of_integer(float_rank(*number)),
        Datum::Uuid(bytes) => (u128::from_be_bytes(*bytes), true),
        Datum::Text(text) => abbreviate_bytes(text.as_bytes()),
        Datum::Bpchar(text) => abbreviate_bytes(text.trim_end_matches(' ').as_bytes()),
        Datum::Bytea(bytes) => abbreviate_bytes(bytes),
        other => other.as_i64().map_or((0, false), of_integer),
    }
}

/// Maps a float to an integer with the same order. NaN is the greatest value, and -0 equals 0.
fn float_rank(number: f64) -> i64 {
    let magnitude = if number.is_nan() { i64::MAX } else { number.abs().to_bits().cast_signed() };
    if number < 0.0 { -magnitude } else { magnitude }
}

/// Returns an abbreviated sort key made of the first 15 bytes and the length, capped at 16.
fn abbreviate_bytes(bytes: &[u8]) -> (u128, bool) {
    let mut key = [0; 16];
    let length = bytes.len().min(16);
    key[..length].copy_from_slice(&bytes[..length]);
    key[15] = length as u8;
    (u128::from_be_bytes(key), length < 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_those_of_a_plain_sort() {
        let texts =
            ["b", "", "0123456789abcdeg", "0123456789abcdefg", "0123456789abcde", "b ", "b", "0123456789abcdeg"];
        let number = |text| Datum::Numeric(alluvium_types::Numeric::parse(text).unwrap());
        let document = |text: &str| Datum::Jsonb(alluvium_types::json::parse_jsonb(text).unwrap());
        let large = document(&format!("\"{}\"", "x".repeat(MAX_DOCUMENT_KEYS_BYTES / 7)));
        let beyond_limit: Vec<_> = (0..8).map(|row| SampledValue::new(row, &large)).collect();
        assert_eq!(document_ranks(&beyond_limit), None);
        let columns = [
            ["1.50", "-2", "1.5", "0", "-0.001", "10", "0.00", "9.999"].map(number),
            ["1e37", "-2", "1.5", "0", "-0.001", "-1e37", "0.00", "9.999"].map(number),
            ["NaN", "-2", "1.5", "0", "Infinity", "1e50", "0.00", "NaN"].map(number),
            [r#"{"a": 10}"#, "null", r#"{"a": 9}"#, "[]", r#"{"a": 9.0}"#, "[[]]", "true", r#""a""#].map(document),
            texts.map(|text| Datum::Text(text.into())),
            texts.map(|text| Datum::Bpchar(text.into())),
            texts.map(|text| Datum::Citext(text.into())),
            [0.0, f64::NAN, -1.5, -0.0, f64::INFINITY, -f64::NAN, -2.0, 1e-300].map(Datum::Float8),
            [0, i64::MAX, -1, i64::MIN, 1, 0, -1, 7].map(Datum::Int8),
        ];
        for column in &columns {
            let mut values: Vec<_> = (0..).zip(column).map(|(row, value)| SampledValue::new(row, value)).collect();
            let rows_of = |equal: &[SampledValue<'_>]| equal.iter().map(|value| value.row as usize).collect::<Vec<_>>();
            let found: Vec<Vec<usize>> = group(&mut values).into_iter().map(rows_of).collect();
            let mut rows: Vec<usize> = (0..column.len()).collect();
            rows.sort_by_key(|row| &column[*row]);
            assert_eq!(found, rows.chunk_by(|a, b| column[*a] == column[*b]).collect::<Vec<_>>(), "{column:?}");
        }
    }
}
