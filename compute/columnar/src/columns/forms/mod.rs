//! The form of a column: the type of the array that holds it. Each segment has its own.
//!
//! A segment has the narrowest form that holds its values, so one NaN or one more fractional digit makes [`BYTES`] of that segment alone.
//! A merge converts the segments that it reads to one form. A query reads the rows with odd values by a scan of their own, and all
//! others in the narrow form (`translate/branches`).

#[cfg(test)]
mod tests;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::{BaseType, Datum, Numeric};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Decimal128Array};
use arrow::datatypes::DataType;

use crate::columns::bounds::are_of_nulls;
use crate::columns::numeric_bytes::{number_at, short_number};
use crate::columns::values::{BYTES, Builder, MAX_PRECISION, Unrepresentable, arrow_type, convert};

/// Fractional digits that are assumed of a `numeric` column whose values are not known.
const USUAL_SCALE: i32 = 2;

/// Returns the Arrow type that holds the values of an SQL type, apart from exceptional values such as NaN.
fn declared_form(of: alluvium_types::DataType) -> DataType {
    match arrow_type(of) {
        // Without a length, the trailing blanks of each value count in its output.
        Some(DataType::Utf8View) if of.base == BaseType::Bpchar && of.modifier <= 4 => BYTES,
        form => form.unwrap_or(BYTES),
    }
}

/// Whether a type is `numeric`.
pub(crate) fn is_number(of: alluvium_types::DataType) -> bool {
    of.base == BaseType::Numeric && !of.array
}

/// Returns the Arrow type for a column whose values are unknown, or are all NULL.
pub(crate) fn usual_form(of: alluvium_types::DataType) -> DataType {
    match declared_form(of) {
        BYTES if is_number(of) => {
            let scale = Numeric::precision_and_scale(of.modifier).map_or(USUAL_SCALE, |(_, scale)| scale);
            DataType::Decimal128(MAX_PRECISION, scale.clamp(0, MAX_PRECISION.into()) as i8)
        }
        form => form,
    }
}

/// Returns the Arrow type that can hold the values of all segments with these bounds.
pub(crate) fn common_form<'b>(of: alluvium_types::DataType, bounds: impl Iterator<Item = &'b ArrayRef>) -> DataType {
    let mut forms = bounds.filter(|bounds| !are_of_nulls(bounds)).map(|bounds| bounds.data_type());
    match forms.next() {
        None => usual_form(of),
        Some(first) if forms.all(|form| form == first) => first.clone(),
        Some(_) => BYTES,
    }
}

/// The decimal type that holds at least seven in eight of these numbers.
pub(crate) fn form_of_most(numbers: &BinaryViewArray, of: alluvium_types::DataType) -> Option<DataType> {
    let mut counts = [0; MAX_PRECISION as usize + 1];
    let valid = (0..numbers.len()).filter(|row| numbers.is_valid(*row));
    for (mantissa, scale) in valid.filter_map(|row| short_number(numbers.views()[row])) {
        if scale <= MAX_PRECISION && mantissa.unsigned_abs() < 10u128.pow(MAX_PRECISION.into()) {
            counts[usize::from(scale)] += 1;
        }
    }
    let values = numbers.len() - numbers.null_count();
    let scale = counts.iter().position(|count| *count > 0 && 8 * count >= 7 * values)?;
    Some(match declared_form(of) {
        BYTES => DataType::Decimal128(MAX_PRECISION, scale as i8),
        declared => declared,
    })
}

/// Converts the values of a segment to `form`, the [`common_form`] of this segment and others.
pub(crate) fn converted(array: &ArrayRef, of: alluvium_types::DataType, form: &DataType) -> Result<ArrayRef> {
    convert(array, of, form).map_err(|Unrepresentable| SqlError::internal(format!("cannot convert a column to {form}")))
}

/// Converts values to the narrowest Arrow type that holds them.
pub(crate) fn narrowed(array: ArrayRef, of: alluvium_types::DataType) -> ArrayRef {
    match declared_form(of) {
        _ if *array.data_type() != BYTES => array,
        BYTES if is_number(of) => decimals(&array).unwrap_or(array),
        form => convert(&array, of, &form).unwrap_or(array),
    }
}

/// Converts numerics to a decimal array. Returns `None` unless all numbers fit in `MAX_PRECISION` digits and have the
/// same scale.
fn decimals(array: &ArrayRef) -> Option<ArrayRef> {
    let numbers = array.as_binary_view();
    let mut common = None;
    let mantissas = (0..numbers.len()).map(|row| {
        if numbers.is_null(row) {
            return Some(0);
        }
        let (mantissa, scale) = number_at(numbers, row).small()?;
        let fits = scale <= MAX_PRECISION.into() && mantissa.unsigned_abs() < 10u128.pow(MAX_PRECISION.into());
        (fits && *common.get_or_insert(scale) == scale).then_some(mantissa)
    });
    let decimals = Decimal128Array::new(mantissas.collect::<Option<Vec<_>>>()?.into(), numbers.nulls().cloned());
    Some(std::sync::Arc::new(decimals.with_data_type(DataType::Decimal128(MAX_PRECISION, common? as i8))))
}

/// A builder for a segment's column, which chooses the narrowest Arrow type that holds the values.
pub(crate) struct ColumnBuilder {
    of: alluvium_types::DataType,
    values: Builder,
}

impl ColumnBuilder {
    pub(crate) fn new(of: alluvium_types::DataType) -> ColumnBuilder {
        ColumnBuilder { of, values: Builder::new(&declared_form(of)) }
    }

    /// Appends a value. Returns the approximate number of bytes that it takes beyond a fixed width.
    pub(crate) fn push(&mut self, value: &Datum) -> Result<usize> {
        if self.values.push(value).is_err() {
            self.widen(value)?;
        }
        Ok(match &self.values {
            Builder::Text(_) => value.heap_bytes(),
            Builder::Bytes(_, last) if !value.is_null() => last.len(),
            _ => 0,
        })
    }

    #[cold]
    fn widen(&mut self, odd: &Datum) -> Result<()> {
        let before = std::mem::replace(&mut self.values, Builder::new(&BYTES)).finish();
        if let Builder::Bytes(bytes, _) = &mut self.values {
            bytes.append_array(converted(&before, self.of, &BYTES)?.as_binary_view());
        }
        self.values.push(odd).map_err(|Unrepresentable| SqlError::internal("cannot encode a value as bytes"))
    }

    pub(crate) fn finish(self) -> ArrayRef {
        narrowed(self.values.finish(), self.of)
    }
}
