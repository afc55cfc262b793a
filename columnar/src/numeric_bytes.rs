//! Numerics of any scale and size, as [`BYTES`](crate::values::BYTES).
//!
//! A value has the bytes that it has in a row: its scale, and as few bytes of its mantissa as hold it. Up to 26 digits these lie within
//! the array's 16-byte view, and are read and written without touching a buffer.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryViewArray, BinaryViewBuilder};
use sql::types::codec::{decode_value, encode_value};
use sql::types::{DataType, Datum, Numeric};

/// Bytes that lie within a view.
const INLINE_BYTES: u32 = 12;
/// Greater first bytes mark long scales, NaN and the infinities.
const MOST_SHORT_SCALE: u8 = 250;

/// The number in a row that is not NULL. Panics if the array holds values of another type.
#[inline]
pub(crate) fn number_at(array: &BinaryViewArray, row: usize) -> Numeric {
    let view = array.views()[row];
    let (length, scale) = (view as u32, (view >> 32) as u8);
    if !(1..=INLINE_BYTES).contains(&length) || scale > MOST_SHORT_SCALE {
        return odd_number(array.value(row));
    }
    // The shifts extend the sign. Zero has no bytes.
    let spare_bits = 128 - 8 * (length - 1).max(1);
    Numeric::new(((view >> 40) as i128) << spare_bits >> spare_bits, scale.into())
}

#[cold]
fn odd_number(bytes: &[u8]) -> Numeric {
    match decode_value(DataType::NUMERIC, bytes) {
        Ok(Datum::Numeric(number)) => number,
        _ => unreachable!("an array of numerics holds other bytes"),
    }
}

/// Builder of an array of numerics.
pub(crate) struct NumberBuilder {
    array: BinaryViewBuilder,
    scratch: Vec<u8>,
}

impl NumberBuilder {
    pub(crate) fn with_capacity(rows: usize) -> NumberBuilder {
        NumberBuilder { array: BinaryViewBuilder::with_capacity(rows), scratch: Vec::new() }
    }

    #[inline]
    pub(crate) fn push(&mut self, number: &Numeric) {
        match number.small() {
            Some((mantissa, scale)) if scale <= MOST_SHORT_SCALE.into() => {
                let sign_bits = (mantissa ^ (mantissa >> 127)).leading_zeros();
                let length = if mantissa == 0 { 0 } else { 16 - (sign_bits as usize - 1) / 8 };
                let mut bytes = [scale as u8; 17];
                bytes[1..].copy_from_slice(&mantissa.to_le_bytes());
                self.array.append_value(&bytes[..=length]);
            }
            _ => {
                self.scratch.clear();
                encode_value(&Datum::Numeric(number.clone()), &mut self.scratch);
                self.array.append_value(&self.scratch);
            }
        }
    }

    pub(crate) fn push_null(&mut self) {
        self.array.append_null();
    }

    pub(crate) fn finish(mut self) -> ArrayRef {
        Arc::new(self.array.finish())
    }
}
