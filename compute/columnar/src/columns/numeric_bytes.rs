//! Numerics of any scale and size, as [`BYTES`](crate::columns::values::BYTES).
//!
//! A value has the bytes that it has in a row: its scale, and as few bytes of its mantissa as hold it. Up to 26 digits these lie within
//! the array's 16-byte view, and are read and written without touching a buffer.

use std::sync::Arc;

use alluvium_types::codec::{decode_value, encode_value};
use alluvium_types::{DataType, Datum, Numeric};
use arrow::array::{Array, ArrayRef, BinaryViewArray, Decimal128Array, NullBufferBuilder, make_view};
use arrow::buffer::{BooleanBuffer, Buffer};
use arrow::datatypes::DataType as Form;

/// The maximum number of bytes that an Arrow view stores inline.
const INLINE_BYTES: u32 = 12;
/// The largest scale that the first byte holds directly. Greater values of that byte mark long scales, NaN and the
/// infinities.
pub(super) const MAX_SHORT_SCALE: u8 = 250;
/// The size at which a buffer for non-inline values is closed.
const BUFFER_BYTES: usize = 1 << 20;

/// Returns the mantissa and the scale of a finite number that is stored inline in its Arrow view.
#[inline]
pub(crate) fn short_number(view: u128) -> Option<(i128, u8)> {
    let length = view as u32;
    let scale = (view >> 32) as u8;
    if !(1..=INLINE_BYTES).contains(&length) || scale > MAX_SHORT_SCALE {
        return None;
    }
    // The shifts extend the sign. Zero has no bytes.
    let spare_bits = 128 - 8 * (length - 1).max(1);
    Some((((view >> 40) as i128) << spare_bits >> spare_bits, scale))
}

/// Returns the Arrow view of a number, if the number fits inline.
#[inline]
fn short_view(mantissa: i128, scale: u16) -> Option<u128> {
    let sign_bits = (mantissa ^ (mantissa >> 127)).leading_zeros();
    let length = if mantissa == 0 { 0 } else { 16 - (sign_bits - 1) / 8 };
    (length < INLINE_BYTES && scale <= MAX_SHORT_SCALE.into()).then(|| {
        let bytes = mantissa as u128 & ((1 << (8 * length)) - 1);
        u128::from(length + 1) | (u128::from(scale) << 32) | (bytes << 40)
    })
}

/// The number in a row that is not NULL. Panics if the array holds values of another type.
#[inline]
pub(crate) fn number_at(array: &BinaryViewArray, row: usize) -> Numeric {
    match short_number(array.views()[row]) {
        Some((mantissa, scale)) => Numeric::new(mantissa, scale.into()),
        None => odd_number(array.value(row)),
    }
}

#[cold]
fn odd_number(bytes: &[u8]) -> Numeric {
    match decode_value(DataType::NUMERIC, bytes) {
        Ok(Datum::Numeric(number)) => number,
        _ => unreachable!("an array of numerics holds other bytes"),
    }
}

/// Returns a function that extracts the mantissa from the Arrow binary view of a `numeric`, if the number fits this
/// precision and scale.
fn mantissa_in(precision: u8, scale: i8) -> impl Fn(u128) -> Option<i128> {
    let limit = 10u128.pow(precision.into());
    move |view| {
        let (mantissa, found) = short_number(view)?;
        (i16::from(found) == i16::from(scale) && mantissa.unsigned_abs() < limit).then_some(mantissa)
    }
}

/// Returns the rows whose numbers fit a decimal type of this precision and scale. The result for NULL is arbitrary.
pub(crate) fn are_decimals(numbers: &BinaryViewArray, precision: u8, scale: i8) -> BooleanBuffer {
    let views = numbers.views();
    let mantissa = mantissa_in(precision, scale);
    BooleanBuffer::collect_bool(views.len(), |row| mantissa(views[row]).is_some())
}

/// Converts encoded numerics to an Arrow decimal array. Numbers that do not fit (see [`are_decimals`]) become zero.
pub(crate) fn decimals_or_zeros(numbers: &BinaryViewArray, precision: u8, scale: i8) -> ArrayRef {
    let mantissa = mantissa_in(precision, scale);
    let mantissas: Vec<i128> = numbers.views().iter().map(|view| mantissa(*view).unwrap_or(0)).collect();
    let decimals = Decimal128Array::new(mantissas.into(), numbers.nulls().cloned());
    Arc::new(decimals.with_data_type(Form::Decimal128(precision, scale)))
}

/// Builder of an array of [`BYTES`](crate::columns::values::BYTES) that, unlike Arrow's, takes a short value as a ready view.
pub(crate) struct ViewBuilder {
    views: Vec<u128>,
    nulls: NullBufferBuilder,
    /// The buffers for values that are too long to be inline.
    buffers: Vec<Buffer>,
    filling: Vec<u8>,
}

impl ViewBuilder {
    pub(crate) fn with_capacity(rows: usize) -> ViewBuilder {
        let views = Vec::with_capacity(rows);
        let nulls = NullBufferBuilder::new(rows);
        ViewBuilder { views, nulls, buffers: Vec::new(), filling: Vec::new() }
    }

    /// Appends an inline value. `view` consists of a length of at most 12, that many bytes, and zero padding.
    #[inline]
    pub(crate) fn push_view(&mut self, view: u128) {
        self.views.push(view);
        self.nulls.append_non_null();
    }

    /// Appends the value that `write` adds to a buffer.
    pub(crate) fn push_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let offset = self.filling.len();
        write(&mut self.filling);
        self.push_view(make_view(&self.filling[offset..], self.buffers.len() as u32, offset as u32));
        if self.filling.len() - offset <= INLINE_BYTES as usize {
            self.filling.truncate(offset);
        } else if self.filling.len() >= BUFFER_BYTES {
            self.end_buffer();
        }
    }

    #[inline]
    pub(crate) fn push_number(&mut self, number: &Numeric) {
        match number.small().and_then(|(mantissa, scale)| short_view(mantissa, scale)) {
            Some(view) => self.push_view(view),
            None => self.push_with(|bytes| encode_value(&Datum::Numeric(number.clone()), bytes)),
        }
    }

    pub(crate) fn push_null(&mut self) {
        self.views.push(0);
        self.nulls.append_null();
    }

    fn end_buffer(&mut self) {
        self.filling.shrink_to_fit();
        self.buffers.push(Buffer::from_vec(std::mem::take(&mut self.filling)));
    }

    pub(crate) fn finish(mut self) -> ArrayRef {
        if !self.filling.is_empty() {
            self.end_buffer();
        }
        Arc::new(BinaryViewArray::new(self.views.into(), self.buffers, self.nulls.finish()))
    }
}
