//! Column compression: frame-of-reference encoding for numbers, dictionary encoding for other low-cardinality values. A
//! scan unpacks only the rows that it needs.
//!
//! (Frame of reference and dictionary encoding: Goldstein, Ramakrishnan and Shaft, *Compressing relations and indexes*, 1998.)

mod arrays;
mod compare;

use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray, UInt8Array, UInt16Array, UInt32Array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{filter, take};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use datafusion_common::Result;
use hashbrown::HashMap;

use crate::columns::values::compacted;
use crate::operators::key_set::folded;

/// The maximum number of distinct values in a dictionary-encoded column.
const MAX_CODES: usize = 4096;
/// The minimum number of rows per distinct number for a column to be dictionary-encoded.
const ROWS_PER_CODE: usize = 4;

/// An immutable column, compressed where possible. Numbers use frame-of-reference encoding, and low-cardinality values
/// use dictionary encoding.
pub(crate) enum Column {
    /// An uncompressed Arrow array.
    Plain(ArrayRef),
    Numbers(Numbers),
    /// Dictionary encoding: indexes into an array of values, one of which may be NULL.
    Codes(Codes, ArrayRef),
}

pub(crate) enum Codes {
    One(Vec<u8>),
    Two(Vec<u16>),
}

pub(crate) struct Numbers {
    of: DataType,
    least: i64,
    distances: Distances,
    nulls: Option<NullBuffer>,
}

enum Distances {
    One(Vec<u8>),
    Two(Vec<u16>),
    Four(Vec<u32>),
    /// Eight-byte values, whose base is 0.
    Eight(Vec<i64>),
}

/// A selection of the rows of a column.
#[derive(Clone, Copy)]
pub(crate) struct Rows<'r> {
    pub(crate) from: usize,
    pub(crate) length: usize,
    /// A mask that selects rows within the range. `None` selects all of them.
    pub(crate) passing: Option<&'r BooleanBuffer>,
}

impl Rows<'_> {
    /// Returns the number of selected rows.
    pub(crate) fn count(&self) -> usize {
        self.passing.map_or(self.length, BooleanBuffer::count_set_bits)
    }

    fn range(&self) -> Range<usize> {
        self.from..self.from + self.length
    }

    /// Which of these rows are not NULL.
    fn valid(&self, nulls: &NullBuffer) -> BooleanBuffer {
        match self.passing {
            None => nulls.inner().slice(self.from, self.length),
            Some(passing) => passing.set_indices().map(|at| nulls.is_valid(self.from + at)).collect(),
        }
    }

    /// Applies `convert` to the values of the selected rows.
    fn each<D: Copy, T>(&self, values: &[D], convert: impl Fn(D) -> T) -> Vec<T> {
        let values = &values[self.range()];
        match self.passing {
            None => values.iter().map(|value| convert(*value)).collect(),
            Some(passing) => {
                let mut found = Vec::with_capacity(passing.count_set_bits());
                for (mut word, values) in passing.bit_chunks().iter_padded().zip(values.chunks(64)) {
                    if word == u64::MAX {
                        found.extend(values.iter().map(|value| convert(*value)));
                        continue;
                    }
                    found.extend((0..word.count_ones()).map(|_| {
                        let at = word.trailing_zeros() as usize;
                        word &= word - 1;
                        convert(values[at])
                    }));
                }
                found
            }
        }
    }
}

/// Packs booleans into a bitmap. Arrow's own conversion branches on each value.
pub(crate) fn bits(values: &[bool]) -> BooleanBuffer {
    // The product has the lowest bit of each of eight bytes in its highest byte.
    let byte =
        |eight: &[bool; 8]| (u64::from_le_bytes(eight.map(u8::from)).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
    let (whole, rest) = values.as_chunks();
    let last = std::array::from_fn(|at| rest.get(at) == Some(&true));
    let bytes: Vec<u8> = whole.iter().chain([&last]).map(byte).collect();
    BooleanBuffer::new(bytes.into(), 0, values.len())
}

fn values_of<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    convert: impl Fn(T::Native) -> Option<i64>,
) -> Option<Vec<Option<i64>>> {
    let values = array.as_primitive::<T>().iter();
    // The outer option: whether all fit.
    values.map(|value| value.map_or(Some(None), |value| convert(value).map(Some))).collect()
}

impl Column {
    pub(crate) fn new(mut array: ArrayRef) -> Column {
        let packed = match array.data_type() {
            DataType::Utf8View => codes(&array, array.as_string_view(), MAX_CODES),
            DataType::BinaryView => codes(&array, array.as_binary_view(), MAX_CODES),
            // The positions of an enum's labels lie far apart, and so do uuids.
            of => Numbers::new(&array).map(Column::Numbers).or_else(|| {
                let most = MAX_CODES.min(array.len() / ROWS_PER_CODE);
                match of {
                    DataType::Int64 => codes(&array, array.as_primitive::<Int64Type>(), most),
                    DataType::Decimal128(..) => codes(&array, array.as_primitive::<Decimal128Type>(), most),
                    _ => None,
                }
            }),
        };
        packed.unwrap_or_else(|| {
            array.shrink_to_fit();
            Column::Plain(array)
        })
    }

    pub(crate) fn read(&self, rows: Rows<'_>) -> Result<ArrayRef> {
        let plain = |array: &ArrayRef| {
            let array = array.slice(rows.from, rows.length);
            match rows.passing {
                None => Ok(array),
                Some(passing) => filter(&array, &BooleanArray::new(passing.clone(), None)),
            }
        };
        Ok(match self {
            Column::Plain(array) => plain(array)?,
            Column::Numbers(numbers) => numbers.read(rows),
            Column::Codes(Codes::One(codes), values) => {
                take(values, &UInt8Array::from(rows.each(codes, |code| code)), None)?
            }
            Column::Codes(Codes::Two(codes), values) => {
                take(values, &UInt16Array::from(rows.each(codes, |code| code)), None)?
            }
        })
    }

    /// Returns a mask of the rows whose number passes `test`. NULLs never pass. 128-bit numbers are first reduced to 64
    /// bits by [`folded`]. Returns `None` if the column holds no numbers.
    pub(crate) fn numbers_passing(&self, rows: Rows<'_>, test: &impl Fn(i64) -> bool) -> Option<BooleanBuffer> {
        let (passing, nulls): (Vec<bool>, _) = match self {
            Column::Numbers(Numbers { least, distances, nulls, .. }) => {
                let passing = match distances {
                    Distances::One(of) => rows.each(of, |distance| test(least.wrapping_add(distance.into()))),
                    Distances::Two(of) => rows.each(of, |distance| test(least.wrapping_add(distance.into()))),
                    Distances::Four(of) => rows.each(of, |distance| test(least.wrapping_add(distance.into()))),
                    Distances::Eight(of) => rows.each(of, test),
                };
                (passing, nulls.as_ref())
            }
            Column::Plain(array) => {
                let passing = match array.data_type() {
                    DataType::Int16 => {
                        rows.each(array.as_primitive::<Int16Type>().values(), |value| test(value.into()))
                    }
                    DataType::Int32 => {
                        rows.each(array.as_primitive::<Int32Type>().values(), |value| test(value.into()))
                    }
                    DataType::Int64 => rows.each(array.as_primitive::<Int64Type>().values(), test),
                    DataType::Date32 => {
                        rows.each(array.as_primitive::<Date32Type>().values(), |value| test(value.into()))
                    }
                    DataType::Decimal128(..) => {
                        rows.each(array.as_primitive::<Decimal128Type>().values(), |value| test(folded(value)))
                    }
                    _ => return None,
                };
                (passing, array.nulls())
            }
            Column::Codes(codes, values) => {
                let all = Rows { from: 0, length: values.len(), passing: None };
                return Some(codes.passing(rows, &Column::Plain(values.clone()).numbers_passing(all, test)?));
            }
        };
        let passing = bits(&passing);
        Some(match nulls {
            None => passing,
            Some(nulls) => &passing & &rows.valid(nulls),
        })
    }

    /// Returns the rows' dictionary codes and the dictionary, if the column is dictionary-encoded.
    pub(crate) fn codes(&self) -> Option<(&Codes, &ArrayRef)> {
        if let Column::Codes(codes, values) = self { Some((codes, values)) } else { None }
    }

    /// Returns the column's size in memory.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Column::Plain(array) => array.get_array_memory_size(),
            Column::Codes(Codes::One(codes), values) => codes.len() + values.get_array_memory_size(),
            Column::Codes(Codes::Two(codes), values) => 2 * codes.len() + values.get_array_memory_size(),
            Column::Numbers(Numbers { distances, nulls, .. }) => {
                let distances = match distances {
                    Distances::One(of) => of.len(),
                    Distances::Two(of) => 2 * of.len(),
                    Distances::Four(of) => 4 * of.len(),
                    Distances::Eight(of) => 8 * of.len(),
                };
                distances + nulls.as_ref().map_or(0, |nulls| nulls.len() / 8)
            }
        }
    }
}

impl Codes {
    /// Returns a mask of the rows whose dictionary code is set in `passing`.
    pub(crate) fn passing(&self, rows: Rows<'_>, passing: &BooleanBuffer) -> BooleanBuffer {
        let passes: Vec<bool> = passing.iter().collect();
        match self {
            Codes::One(codes) => bits(&rows.each(codes, |code| passes[usize::from(code)])),
            Codes::Two(codes) => bits(&rows.each(codes, |code| passes[usize::from(code)])),
        }
    }
}

impl Numbers {
    /// Packs an array of numbers with frame-of-reference encoding. Returns `None` if that is not possible or would save
    /// nothing.
    fn new(array: &ArrayRef) -> Option<Numbers> {
        let (width, values) = match array.data_type() {
            DataType::Int16 => (2, values_of::<Int16Type>(array, |value| Some(value.into()))),
            DataType::Int32 => (4, values_of::<Int32Type>(array, |value| Some(value.into()))),
            DataType::Int64 => (8, values_of::<Int64Type>(array, Some)),
            DataType::Date32 => (4, values_of::<Date32Type>(array, |value| Some(value.into()))),
            DataType::Timestamp(..) => (8, values_of::<TimestampMicrosecondType>(array, Some)),
            DataType::Decimal128(..) => (16, values_of::<Decimal128Type>(array, |value| value.try_into().ok())),
            _ => return None,
        };
        let values = values?;
        let known = || values.iter().flatten().copied();
        let least = known().min().unwrap_or_default();
        let range = i128::from(known().max().unwrap_or_default()) - i128::from(least);
        // NULL takes the place of the least value.
        let distances = || values.iter().map(|value| value.map_or(0, |value| value.wrapping_sub(least)));
        let (bytes, distances) = match range {
            0..=0xFF => (1, Distances::One(distances().map(|distance| distance as u8).collect())),
            0x100..=0xFFFF => (2, Distances::Two(distances().map(|distance| distance as u16).collect())),
            0x1_0000..=0xFFFF_FFFF => (4, Distances::Four(distances().map(|distance| distance as u32).collect())),
            _ => (8, Distances::Eight(values.iter().map(|value| value.unwrap_or_default()).collect())),
        };
        let least = if bytes == 8 { 0 } else { least };
        let nulls = array.nulls().cloned();
        (bytes < width).then(|| Numbers { of: array.data_type().clone(), least, distances, nulls })
    }

    fn read(&self, rows: Rows<'_>) -> ArrayRef {
        let nulls = self.nulls.as_ref().map(|nulls| NullBuffer::new(rows.valid(nulls)));
        match &self.of {
            DataType::Int16 => self.array::<Int16Type>(rows, nulls, |value| value as i16),
            DataType::Int32 => self.array::<Int32Type>(rows, nulls, |value| value as i32),
            DataType::Int64 => self.array::<Int64Type>(rows, nulls, |value| value),
            DataType::Date32 => self.array::<Date32Type>(rows, nulls, |value| value as i32),
            DataType::Timestamp(..) => self.array::<TimestampMicrosecondType>(rows, nulls, |value| value),
            _ => self.array::<Decimal128Type>(rows, nulls, i128::from),
        }
    }

    fn array<T: ArrowPrimitiveType>(
        &self,
        rows: Rows<'_>,
        nulls: Option<NullBuffer>,
        convert: impl Fn(i64) -> T::Native,
    ) -> ArrayRef {
        let least = self.least;
        let values: Vec<T::Native> = match &self.distances {
            Distances::One(of) => rows.each(of, |distance| convert(least.wrapping_add(distance.into()))),
            Distances::Two(of) => rows.each(of, |distance| convert(least.wrapping_add(distance.into()))),
            Distances::Four(of) => rows.each(of, |distance| convert(least.wrapping_add(distance.into()))),
            Distances::Eight(of) => rows.each(of, convert),
        };
        Arc::new(PrimitiveArray::<T>::new(values.into(), nulls).with_data_type(self.of.clone()))
    }
}

/// Dictionary-encodes `array`, whose elements `values` yields. Returns `None` if there are more than `most` distinct
/// values.
fn codes<T: Hash + Eq>(array: &ArrayRef, values: impl IntoIterator<Item = T>, most: usize) -> Option<Column> {
    let mut known: HashMap<T, u16> = HashMap::new();
    let mut first_rows: Vec<u32> = Vec::new();
    let mut codes: Vec<u16> = Vec::with_capacity(array.len());
    for (value, row) in values.into_iter().zip(0..) {
        let code = *known.entry(value).or_insert_with(|| {
            first_rows.push(row);
            (first_rows.len() - 1) as u16
        });
        if first_rows.len() > most {
            return None;
        }
        codes.push(code);
    }
    let codes = match first_rows.len() {
        ..=256 => Codes::One(codes.into_iter().map(|code| code as u8).collect()),
        _ => Codes::Two(codes),
    };
    Some(Column::Codes(codes, compacted(take(array, &UInt32Array::from(first_rows), None).ok()?)))
}

#[cfg(test)]
mod tests {
    use arrow::array::{BinaryViewArray, Date32Array, Decimal128Array, Int32Array, Int64Array, StringViewArray};

    use super::*;

    fn check(array: ArrayRef, is_packed: bool) {
        let column = Column::new(array.clone());
        let length = array.len();
        assert_eq!(!matches!(column, Column::Plain(_)), is_packed, "{array:?}");
        let all = column.read(Rows { from: 0, length, passing: None }).expect("rows");
        assert_eq!(&all, &array);
        for (from, length) in [(0, length), (1, length - 1), (length / 2, length / 3)] {
            let part = column.read(Rows { from, length, passing: None }).expect("rows");
            assert_eq!(&part, &array.slice(from, length));
            let passing: BooleanBuffer = (0..length).map(|at| at % 3 != 1).collect();
            let few = column.read(Rows { from, length, passing: Some(&passing) }).expect("rows");
            let expected = filter(&array.slice(from, length), &BooleanArray::new(passing, None)).expect("rows");
            assert_eq!(&few, &expected);
        }
        let (stored, least) = column.to_array().expect("an array");
        let again = Column::from_array(&stored, least, array.data_type()).expect("a column");
        assert_eq!(&again.read(Rows { from: 0, length, passing: None }).expect("rows"), &array);
    }

    #[test]
    fn packed_columns_give_back_what_they_were_made_of() {
        let numbers = |step: i64| (0..1000).map(move |at| (at % 7 != 0).then_some(at * step - 5000));
        for step in [0, 1, 60, 1 << 20] {
            check(Arc::new(Int64Array::from_iter(numbers(step))), true);
            let decimals = Decimal128Array::from_iter(numbers(step).map(|value| value.map(i128::from)));
            check(Arc::new(decimals.with_precision_and_scale(18, 2).expect("a type")), true);
        }
        check(Arc::new(Int64Array::from_iter(numbers(1 << 50))), false);
        check(Arc::new(Int64Array::from(vec![i64::MIN, 0, i64::MAX])), false);
        check(Arc::new(Int32Array::from_iter_values((0..1000).map(|at| at * 100_000))), false);
        check(Arc::new(Int32Array::from(vec![None::<i32>; 9])), true);
        check(Arc::new(Date32Array::from_iter_values(9000..11_000)), true);
        let text = |count: usize| {
            StringViewArray::from_iter((0..9000).map(|at| (at % 5 != 0).then(|| format!("text {}", at % count))))
        };
        check(Arc::new(text(3)), true);
        check(Arc::new(text(1000)), true);
        check(Arc::new(text(8000)), false);
        check(Arc::new(BinaryViewArray::from_iter(text(1000).iter().map(|text| text.map(str::as_bytes)))), true);
        let few = || numbers(1).map(|value| value.map(|value| value % 5));
        check(Arc::new(Int64Array::from_iter(few().map(|value| value.map(|value| value << 40)))), true);
        check(
            Arc::new(Decimal128Array::from_iter(few().map(|value| value.map(|value| i128::from(value) << 90)))),
            true,
        );
    }
}
