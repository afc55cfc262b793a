//! Ordered-set aggregates: percentile_cont, percentile_disc, mode. The executor sorts; the value of WITHIN GROUP is the
//! last argument, so the fraction stands before it.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::operators::mistyped;
use super::super::{AggregateFunction, AggregateState, ValueContext, add_intervals, scale_interval};
use super::aggregate;
use crate::{BaseType, DataType, Datum, Parts};

/// Names of the functions that need WITHIN GROUP.
pub const ORDERED_SET: [&str; 3] = ["mode", "percentile_cont", "percentile_disc"];

/// The state of a percentile over sorted input. If the number of values is announced in advance, only the values that
/// the result needs are kept.
struct Percentile {
    /// Whether this is `percentile_cont`, which interpolates between two values. Otherwise the result is the first
    /// value whose cumulative share of the input reaches the fraction.
    is_continuous: bool,
    element: DataType,
    fraction: Datum,
    expected: Option<usize>,
    /// The ranks of the input values that are still to be kept, in descending order.
    wanted: Vec<usize>,
    count: usize,
    /// The kept values with their ranks, counted from 0.
    values: Vec<(usize, Datum)>,
    bytes: usize,
}

impl Percentile {
    fn boxed(is_continuous: bool) -> Box<dyn AggregateState> {
        let element = DataType::FLOAT8;
        let fraction = Datum::Null;
        let wanted = Vec::new();
        let values = Vec::new();
        Box::new(Self { is_continuous, element, fraction, expected: None, wanted, count: 0, values, bytes: 0 })
    }

    /// The ranks of the two values around a fraction of `count` values, and the fraction's place between them.
    fn ranks(&self, fraction: f64, count: usize) -> ([usize; 2], f64) {
        let last = count.saturating_sub(1);
        if !self.is_continuous {
            return ([((fraction * count as f64).ceil() as usize).saturating_sub(1).min(last); 2], 0.0);
        }
        let place = fraction * last as f64;
        ([place.floor() as usize, (place.ceil() as usize).min(last)], place - place.floor())
    }

    fn wanted_ranks(&self, count: usize) -> Vec<usize> {
        let fractions = match &self.fraction {
            Datum::Array(fractions) => fractions.elements.as_slice(),
            fraction => std::slice::from_ref(fraction),
        };
        let fractions = fractions.iter().filter_map(Datum::as_f64);
        let mut ranks: Vec<usize> = fractions.flat_map(|fraction| self.ranks(fraction, count).0).collect();
        ranks.sort_unstable_by(|a, b| b.cmp(a));
        ranks.dedup();
        ranks
    }

    fn value(&self, rank: usize) -> Result<&Datum> {
        match self.values.binary_search_by_key(&rank, |(rank, _)| *rank) {
            Ok(at) => Ok(&self.values[at].1),
            Err(_) => Err(SqlError::internal("a percentile received an unexpected number of values")),
        }
    }

    /// Returns the percentile for one fraction.
    fn at(&self, fraction: &Datum) -> Result<Datum> {
        let fraction = match fraction {
            Datum::Null => return Ok(Datum::Null),
            Datum::Float8(fraction) => *fraction,
            other => return Err(mistyped("percentile", std::slice::from_ref(other))),
        };
        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        let ([low, high], between) = self.ranks(fraction, self.count);
        match (self.value(low)?, self.value(high)?) {
            (Datum::Float8(below), Datum::Float8(above)) if low != high => {
                Ok(Datum::Float8(below + between * (above - below)))
            }
            (Datum::Interval(below), Datum::Interval(above)) if low != high => {
                let part = scale_interval(&add_intervals(above, &below.negated()?)?, between)?;
                Ok(Datum::Interval(add_intervals(&part, below)?))
            }
            (value, _) => Ok(value.clone()),
        }
    }
}

impl AggregateState for Percentile {
    fn declare(&mut self, types: &[DataType]) {
        self.element = types.last().map_or(DataType::FLOAT8, |data_type| data_type.bare());
    }

    fn expect_values(&mut self, count: usize) {
        self.expected = Some(count);
    }

    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let [fraction, value] = args else { return Err(mistyped("percentile", args)) };
        if value.is_null() {
            return Ok(());
        }
        if self.count == 0 {
            self.fraction = fraction.clone();
            self.wanted = self.expected.map_or_else(Vec::new, |count| self.wanted_ranks(count));
        }
        let rank = self.count;
        self.count += 1;
        if self.expected.is_none() || self.wanted.pop_if(|wanted| *wanted == rank).is_some() {
            self.bytes += size_of::<(usize, Datum)>() + value.heap_bytes();
            self.values.push((rank, value.clone()));
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        if self.count == 0 {
            return Ok(Datum::Null);
        }
        let Datum::Array(fractions) = &self.fraction else { return self.at(&self.fraction) };
        let elements = Parts::collect(fractions.elements.iter().map(|fraction| self.at(fraction)))?;
        elements.into_array(self.element, fractions.dimensions.clone())
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

/// The state of `mode`, which finds the most frequent value in sorted input. The first value wins a tie.
#[derive(Default)]
struct Mode {
    /// The most frequent value so far, and its number of occurrences.
    best: (Datum, usize),
    last: (Datum, usize),
}

impl AggregateState for Mode {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let [value] = args else { return Err(mistyped("mode", args)) };
        if value.is_null() {
            return Ok(());
        }
        if *value != self.last.0 {
            self.last = (value.clone(), 0);
        }
        self.last.1 += 1;
        if self.last.1 > self.best.1 {
            self.best = self.last.clone();
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(std::mem::take(&mut self.best.0))
    }
}

const ELEMENT: DataType = DataType::new(BaseType::AnyElement);
const ARRAY: DataType = DataType::new(BaseType::AnyArray);
const FLOATS: DataType = DataType::array_of(BaseType::Float8);

/// The aggregates of this file.
pub const AGGREGATES: &[AggregateFunction] = &[
    aggregate("percentile_cont", &[DataType::FLOAT8, DataType::FLOAT8], DataType::FLOAT8, || Percentile::boxed(true)),
    aggregate("percentile_cont", &[FLOATS, DataType::FLOAT8], FLOATS, || Percentile::boxed(true)),
    aggregate("percentile_cont", &[DataType::FLOAT8, DataType::INTERVAL], DataType::INTERVAL, || {
        Percentile::boxed(true)
    }),
    aggregate("percentile_cont", &[FLOATS, DataType::INTERVAL], DataType::array_of(BaseType::Interval), || {
        Percentile::boxed(true)
    }),
    aggregate("percentile_disc", &[DataType::FLOAT8, ELEMENT], ELEMENT, || Percentile::boxed(false)),
    aggregate("percentile_disc", &[FLOATS, ELEMENT], ARRAY, || Percentile::boxed(false)),
    aggregate("mode", &[ELEMENT], ELEMENT, || Box::<Mode>::default()),
];
