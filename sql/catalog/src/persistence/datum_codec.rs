//! Values inside catalog rows (missing values of added columns, statistics): the row codec's bytes, in
//! hexadecimal.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::codec::{Shape, decode_shaped, encode_shaped};
use alluvium_types::{DataType, Datum};

/// The value as text for a catalog row; `None` is NULL.
pub(crate) fn encode_datum(datum: &Datum, shape: Option<&Shape>) -> Option<String> {
    if datum.is_null() {
        return None;
    }
    let mut bytes = Vec::new();
    encode_shaped(datum, shape, &mut bytes);
    Some(encode_bytes(&bytes))
}

/// The inverse of [`encode_datum`].
pub(crate) fn decode_datum(text: Option<&str>, data_type: DataType, shape: Option<&Shape>) -> Result<Datum> {
    let Some(text) = text else { return Ok(Datum::Null) };
    decode_shaped(data_type, shape, &decode_bytes(text)?)
}

/// Bytes in hexadecimal.
pub(crate) fn encode_bytes(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// The inverse of [`encode_bytes`].
pub(crate) fn decode_bytes(text: &str) -> Result<Vec<u8>> {
    let byte = |at: usize| text.get(at..at + 2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
    let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
    bytes.ok_or_else(|| SqlError::new(SqlState::DATA_CORRUPTED, format!("stored value {text:?} is not hexadecimal")))
}
