//! Values inside catalog rows (missing values of added columns, statistics): the row codec's bytes, in
//! hexadecimal.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::codec::{Shape, decode_shaped, encode_shaped};
use alluvium_types::{DataType, Datum};

const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// The value as text for a catalog row; `None` is NULL.
pub(crate) fn encode_datum(datum: &Datum, shape: Option<&Shape>) -> Option<String> {
    if datum.is_null() {
        return None;
    }
    let mut bytes = Vec::new();
    encode_shaped(datum, shape, &mut bytes);
    Some(encode_bytes(&bytes))
}

/// Decodes a value that [`encode_datum`] has written into a catalog row.
pub(crate) fn decode_datum(text: Option<&str>, data_type: DataType, shape: Option<&Shape>) -> Result<Datum> {
    let Some(text) = text else { return Ok(Datum::Null) };
    decode_shaped(data_type, shape, &decode_bytes(text)?)
}

/// Bytes in hexadecimal.
pub(crate) fn encode_bytes(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(DIGITS[usize::from(digit)])).collect()
}

/// Decodes the hexadecimal text that [`encode_bytes`] produces.
pub(crate) fn decode_bytes(text: &str) -> Result<Vec<u8>> {
    // The catalog is read without polls, and a padded default has megabytes. So the digits are looked up, and checked together.
    const INVALID: u8 = 0xff;
    const VALUES: [u8; 256] = {
        let mut values = [INVALID; 256];
        let mut value = 0;
        while value < 16 {
            values[DIGITS[value as usize] as usize] = value;
            value += 1;
        }
        values
    };
    let (pairs, rest) = text.as_bytes().as_chunks();
    let mut all_bits = 0;
    let byte = |&[high, low]: &[u8; 2]| {
        let high = VALUES[usize::from(high)];
        let low = VALUES[usize::from(low)];
        all_bits |= high | low;
        high << 4 | low
    };
    let bytes = pairs.iter().map(byte).collect();
    if all_bits == INVALID || !rest.is_empty() {
        return Err(SqlError::new(SqlState::DATA_CORRUPTED, format!("stored value {text:?} is not hexadecimal")));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_comes_back_and_other_text_is_refused() {
        let bytes = Vec::from_iter(0..=255);
        assert_eq!(decode_bytes(&encode_bytes(&bytes)).unwrap(), bytes);
        for text in ["0", "0g", "g0ff", "+1", "é"] {
            assert_eq!(decode_bytes(text).unwrap_err().code(), "XX001", "{text}");
        }
    }
}
