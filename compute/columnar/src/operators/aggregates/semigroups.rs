//! The operations of sums, extremes and statistics.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_types::functions::add_intervals;
use alluvium_types::{Datum, Numeric, compare_floats};
use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, FixedSizeBinaryArray, Float64Array, Int64Array};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type};
use datafusion_common::Result;

use super::fold::Semigroup;
use crate::columns::numeric_bytes::ViewBuilder;
use crate::columns::values::{Builder, datum};
use crate::expressions::function::cast::cast;
use crate::expressions::function::no_result;
use crate::expressions::function::number::Numbers;

/// Calls `each` for the rows that are not NULL.
#[inline]
fn valid_rows(array: &dyn Array, each: impl FnMut(usize) -> Result<()>) -> Result<()> {
    match array.nulls() {
        Some(nulls) => nulls.valid_indices().try_for_each(each),
        None => (0..array.len()).try_for_each(each),
    }
}

/// `count`.
pub(super) struct Count;

impl Semigroup for Count {
    type Value = i64;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, i64) -> Result<()>) -> Result<()> {
        valid_rows(&arrays[0], |row| each(row, 1))
    }

    fn combine(&self, earlier: &mut i64, later: &i64) -> Result<()> {
        *earlier += later;
        Ok(())
    }

    fn write(&self, values: Vec<Option<i64>>) -> Result<ArrayRef> {
        Ok(Arc::new(Int64Array::from_iter_values(values.into_iter().map(Option::unwrap_or_default))))
    }
}

/// The sum of integers, or of decimals, as decimals of this type.
pub(super) struct DecimalSum(pub(super) DataType);

impl Semigroup for DecimalSum {
    type Value = i128;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, i128) -> Result<()>) -> Result<()> {
        let array = if arrays[0].data_type().is_integer() { cast(&arrays[0], &self.0)? } else { arrays[0].clone() };
        let values = array.as_primitive::<Decimal128Type>().values();
        valid_rows(&array, |row| each(row, values[row]))
    }

    fn combine(&self, earlier: &mut i128, later: &i128) -> Result<()> {
        *earlier = earlier.checked_add(*later).ok_or_else(no_result)?;
        Ok(())
    }

    fn write(&self, values: Vec<Option<i128>>) -> Result<ArrayRef> {
        Ok(Arc::new(Decimal128Array::from(values).with_data_type(self.0.clone())))
    }
}

/// The `min`, `max` or `sum` operation over `numeric` values whose scales may differ.
pub(super) struct Numerics {
    pub(super) extreme: Option<Ordering>,
}

impl Semigroup for Numerics {
    type Value = Numeric;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, Numeric) -> Result<()>) -> Result<()> {
        let numbers = Numbers::of(&arrays[0])?;
        valid_rows(&arrays[0], |row| each(row, numbers.at(row)))
    }

    #[inline]
    fn combine(&self, earlier: &mut Numeric, later: &Numeric) -> Result<()> {
        match self.extreme {
            Some(wanted) if Numeric::cmp(earlier, later) == wanted => {}
            Some(_) => *earlier = later.clone(),
            None => *earlier = earlier.add(later).map_err(|_| no_result())?,
        }
        Ok(())
    }

    fn write(&self, values: Vec<Option<Numeric>>) -> Result<ArrayRef> {
        let mut array = ViewBuilder::with_capacity(values.len());
        for value in values {
            match value {
                Some(value) => array.push_number(&value),
                None => array.push_null(),
            }
        }
        Ok(array.finish())
    }
}

/// The `min`, `max` or `sum` operation over floats of type `of`.
pub(super) struct Floats {
    pub(super) extreme: Option<Ordering>,
    pub(super) of: DataType,
}

impl Semigroup for Floats {
    type Value = f64;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, f64) -> Result<()>) -> Result<()> {
        let array = cast(&arrays[0], &DataType::Float64)?;
        let values = array.as_primitive::<Float64Type>().values();
        valid_rows(&array, |row| each(row, values[row]))
    }

    #[inline]
    fn combine(&self, earlier: &mut f64, later: &f64) -> Result<()> {
        match self.extreme {
            Some(wanted) if compare_floats(*earlier, *later) == wanted => {}
            Some(_) => *earlier = *later,
            None => {
                let sum = *earlier + later;
                let sum = if matches!(self.of, DataType::Float32) { f64::from(sum as f32) } else { sum };
                if sum.is_infinite() && earlier.is_finite() && later.is_finite() {
                    return Err(no_result().into());
                }
                *earlier = sum;
            }
        }
        Ok(())
    }

    fn write(&self, values: Vec<Option<f64>>) -> Result<ArrayRef> {
        Ok(cast(&Float64Array::from(values), &self.of)?)
    }
}

/// The `min` or `max` operation over any type, or `sum` over intervals, computed with the row engine's operations.
pub(super) struct Datums {
    pub(super) extreme: Option<Ordering>,
    pub(super) of: alluvium_types::DataType,
    pub(super) form: DataType,
}

impl Semigroup for Datums {
    type Value = Datum;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, Datum) -> Result<()>) -> Result<()> {
        valid_rows(&arrays[0], |row| each(row, datum(&arrays[0], row, self.of).ok_or_else(no_result)?))
    }

    fn combine(&self, earlier: &mut Datum, later: &Datum) -> Result<()> {
        match (self.extreme, &*earlier, later) {
            (Some(wanted), ..) if earlier.compare(later) == wanted => {}
            // Of equal values PostgreSQL keeps the last, but the first of type char(n).
            (Some(_), Datum::Bpchar(_), _) if earlier.compare(later).is_eq() => {}
            (Some(_), ..) => *earlier = later.clone(),
            (None, Datum::Interval(left), Datum::Interval(right)) => {
                *earlier = Datum::Interval(add_intervals(left, right).map_err(|_| no_result())?);
            }
            _ => return Err(no_result().into()),
        }
        Ok(())
    }

    fn write(&self, values: Vec<Option<Datum>>) -> Result<ArrayRef> {
        let mut array = Builder::new(&self.form);
        for value in values {
            crate::execution::supervised::poll()?;
            array.push(&value.unwrap_or(Datum::Null)).map_err(|_| no_result())?;
        }
        Ok(array.finish())
    }

    fn heap_bytes(value: &Datum) -> usize {
        value.heap_bytes()
    }
}

/// The count and the sums of one or two `double precision` arguments, in the order of [`alluvium_types::functions::AggregateState::restore`].
pub(super) type Sums = [f64; 6];
/// The Arrow type of [`Sums`].
pub(super) const SUMS: DataType = DataType::FixedSizeBinary(size_of::<Sums>() as i32);

/// The sums in a row of an array of type [`SUMS`].
pub(super) fn sums_at(array: &FixedSizeBinaryArray, row: usize) -> Sums {
    let (floats, _) = array.value(row).as_chunks();
    std::array::from_fn(|at| f64::from_le_bytes(floats[at]))
}

/// The sums for variances and regressions. A row is added by the Youngs-Cramer algorithm, and a set of rows by the
/// algorithm of Chan, Golub and LeVeque.
pub(super) struct Moments {
    pub(super) has_pairs: bool,
}

impl Semigroup for Moments {
    type Value = Sums;

    fn read(&self, arrays: &[ArrayRef], mut each: impl FnMut(usize, Sums) -> Result<()>) -> Result<()> {
        if let Some(states) = arrays[0].as_fixed_size_binary_opt() {
            return valid_rows(states, |row| each(row, sums_at(states, row)));
        }
        let [ys, xs] = [0, arrays.len() - 1].map(|at| arrays[at].as_primitive::<Float64Type>());
        let spread = |is_finite: bool| if is_finite { 0.0 } else { f64::NAN };
        valid_rows(ys, |row| {
            let y = ys.value(row);
            let x = xs.value(row);
            let of_y = spread(y.is_finite());
            let of_x = spread(x.is_finite());
            if xs.is_valid(row) { each(row, [1.0, y, of_y, x, of_x, of_y + of_x]) } else { Ok(()) }
        })
    }

    #[inline]
    fn combine(&self, earlier: &mut Sums, later: &Sums) -> Result<()> {
        let [n, y, _, x, ..] = *earlier;
        let [m, other_y, _, other_x, ..] = *later;
        let count = n + m;
        let (from_y, from_x, scale) = match m == 1.0 {
            true => (other_y * count - (y + other_y), other_x * count - (x + other_x), 1.0 / (count * n)),
            false => (y / n - other_y / m, x / n - other_x / m, n * m / count),
        };
        // The last digit depends on whether it is divided or multiplied.
        let of_y = if m == 1.0 && !self.has_pairs { from_y * from_y / (count * n) } else { from_y * from_y * scale };
        let growth = [0.0, 0.0, of_y, 0.0, from_x * from_x * scale, from_x * from_y * scale];
        for ((sum, other), growth) in earlier.iter_mut().zip(later).zip(growth) {
            *sum += other + growth;
        }
        Ok(())
    }

    fn write(&self, values: Vec<Option<Sums>>) -> Result<ArrayRef> {
        let nulls = values.iter().map(Option::is_some).collect();
        let bytes: Vec<u8> =
            values.into_iter().flat_map(Option::unwrap_or_default).flat_map(f64::to_le_bytes).collect();
        Ok(Arc::new(FixedSizeBinaryArray::try_new(size_of::<Sums>() as i32, bytes.into(), Some(nulls))?))
    }
}
