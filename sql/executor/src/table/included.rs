//! The value of an entry in an index that stores INCLUDE columns. Lengths are u32, little-endian.
//!
//! ```text
//! length · the row's key, or nothing if the entry's key ends with it
//! for each column: length, or FF FF FF FF for NULL · the value as in a row
//! ```

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use alluvium_types::codec::{Shape, encode_shaped};

const NULL: u32 = u32::MAX;
const LENGTH_BYTES: usize = size_of::<u32>();

/// Encodes the value of an index entry from the row's key and the INCLUDE columns.
pub(super) fn encode<'a>(row_key: &[u8], values: impl Iterator<Item = (&'a Datum, Option<&'a Shape>)>) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    out.extend_from_slice(&(row_key.len() as u32).to_le_bytes());
    out.extend_from_slice(row_key);
    for (value, shape) in values {
        out.extend_from_slice(&NULL.to_le_bytes());
        if !value.is_null() {
            let start = out.len();
            encode_shaped(value, shape, &mut out);
            let length = (out.len() - start) as u32;
            out[start - LENGTH_BYTES..start].copy_from_slice(&length.to_le_bytes());
        }
    }
    out
}

/// Takes the next field from the rest of a value: first the row's key, then the columns. `None` is NULL.
pub(crate) fn take_field<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "the included columns of an index entry are malformed");
    let bytes: &'a [u8] = rest;
    let (length, after) = bytes.split_first_chunk::<LENGTH_BYTES>().ok_or_else(damaged)?;
    let length = Some(u32::from_le_bytes(*length)).filter(|length| *length != NULL);
    let (field, after) = after.split_at_checked(length.unwrap_or(0) as usize).ok_or_else(damaged)?;
    *rest = after;
    Ok(length.map(|_| field))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(mut value: &[u8]) -> Result<Vec<Option<&[u8]>>> {
        (0..4).map(|_| take_field(&mut value)).collect()
    }

    #[test]
    fn a_value_is_read_back_unless_it_is_truncated() {
        let value = encode(b"key", [Datum::Null, Datum::text(""), Datum::Int2(7)].iter().map(|value| (value, None)));
        assert_eq!(fields(&value).unwrap(), [Some(&b"key"[..]), None, Some(&b""[..]), Some(&b"\x07\0"[..])]);
        for length in 0..value.len() {
            assert_eq!(fields(&value[..length]).unwrap_err().state(), SqlState::DATA_CORRUPTED, "{length}");
        }
    }
}
