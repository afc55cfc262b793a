//! `sum` and `avg` of dense vectors, and the steps of `avg` as functions, for user-defined aggregates.

use alluvium_base::error::Result;

use super::dense::{Dense, Precision};
use super::errors::{check_expected, invalid_data, result_out_of_range};
use super::{HALF, SINGLE, functions};
use crate::functions::framework::define::{array, float8};
use crate::functions::{AggregateFunction, AggregateState, ValueContext};
use crate::{DataType, Datum, Parts};

pub(super) static AGGREGATES: &[AggregateFunction] = &[
    AggregateFunction { name: "sum", args: &[SINGLE], result: SINGLE, state: || Box::new(Sum(Datum::Null)) },
    AggregateFunction { name: "sum", args: &[HALF], result: HALF, state: || Box::new(Sum(Datum::Null)) },
    AggregateFunction {
        name: "avg",
        args: &[SINGLE],
        result: SINGLE,
        state: || Box::new(Mean::new(Precision::Single)),
    },
    AggregateFunction { name: "avg", args: &[HALF], result: HALF, state: || Box::new(Mean::new(Precision::Half)) },
];

/// The aggregate state of `sum` over vectors: the running sum, in the precision of the vector type.
struct Sum(Datum);

impl AggregateState for Sum {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        match (&self.0, &args[0]) {
            (_, Datum::Null) => {}
            (Datum::Null, first) => self.0 = first.clone(),
            (sum, next) => self.0 = functions::elementwise(sum, next, |a, b| a + b)?,
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.0.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + if let Datum::Extension(sum) = &self.0 { sum.bytes.len() } else { 0 }
    }
}

/// The aggregate state of `avg` over vectors: the number of values and their sums in double precision. As an array, it
/// is the number followed by the sums.
pub(super) struct Mean {
    precision: Precision,
    count: f64,
    /// The sum for each dimension. Empty before the first value.
    sums: Vec<f64>,
}

impl Mean {
    fn new(precision: Precision) -> Self {
        Self { precision, count: 0.0, sums: Vec::new() }
    }

    /// Reads the state from its array form. Fails with 22000 for any other array. `caller` is the name of the calling
    /// SQL function.
    pub fn of_array(precision: Precision, state: &Datum, caller: &str) -> Result<Self> {
        let state = array(state)?;
        match state.elements.split_first() {
            Some((count, sums)) if state.dimensions.len() == 1 && !state.elements.iter().any(Datum::is_null) => {
                Ok(Self { precision, count: float8(count)?, sums: sums.iter().map(float8).collect::<Result<_>>()? })
            }
            _ => Err(invalid_data(format!("{caller}: expected state array"))),
        }
    }

    pub fn to_array(&self) -> Result<Datum> {
        let elements = std::iter::once(&self.count).chain(&self.sums).copied().map(Datum::Float8);
        Ok(Parts::collect(elements.map(Ok))?.into_list(DataType::FLOAT8))
    }

    /// Adds a vector to the state. Can fail with 22000 or 22003.
    pub fn add(&mut self, value: &Datum) -> Result<()> {
        let value = Dense::of(value)?;
        self.add_sums(1.0, value.dimensions(), value.elements().map(f64::from))
    }

    /// Adds the values of another state. Can fail with 22000, 22003 or 54000.
    pub fn merge(&mut self, other: Self) -> Result<()> {
        for dimensions in [self.sums.len(), other.sums.len()].into_iter().filter(|dimensions| *dimensions > 0) {
            self.precision.check_dimensions(dimensions as i64)?;
        }
        self.add_sums(other.count, other.sums.len(), other.sums.into_iter())
    }

    fn add_sums(&mut self, count: f64, dimensions: usize, sums: impl Iterator<Item = f64>) -> Result<()> {
        self.count += count;
        if self.sums.is_empty() || dimensions == 0 {
            self.sums.extend(sums);
            return Ok(());
        }
        check_expected(self.sums.len() as i64, dimensions)?;
        self.sums.iter_mut().zip(sums).for_each(|(sum, more)| *sum += more);
        if self.sums.iter().any(|sum| sum.is_infinite()) { Err(result_out_of_range("overflow")) } else { Ok(()) }
    }

    /// Returns the mean, or NULL if there are no values.
    pub fn result(&self) -> Result<Datum> {
        if self.count == 0.0 {
            return Ok(Datum::Null);
        }
        self.precision.datum(&self.sums.iter().map(|sum| (sum / self.count) as f32).collect::<Vec<_>>())
    }
}

impl AggregateState for Mean {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() { Ok(()) } else { self.add(&args[0]) }
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        self.result()
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + 8 * self.sums.len()
    }
}
