//! Variance, standard deviation, and the two-argument statistics.

use alluvium_base::error::Result;

use super::super::operators::mistyped;
use super::super::{AggregateFunction, AggregateState, ValueContext};
use super::aggregate;
use super::basic::check_overflow;
use crate::numeric::squares::SquareSums;
use crate::{DataType, Datum, Numeric};

/// The statistic to compute from the sums of squares.
#[derive(Clone, Copy)]
struct Wanted {
    sample: bool,
    root: bool,
}

/// The exact sums from which the variance is computed for integers and numeric.
struct ExactSquares {
    wanted: Wanted,
    count: i64,
    sums: SquareSums,
}

impl AggregateState for ExactSquares {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Ok(());
        }
        let value = args[0].as_numeric().ok_or_else(|| mistyped("variance", args))?;
        self.count += 1;
        self.sums.add(&value)
    }

    fn restore(&mut self, sums: &[Datum]) -> Result<()> {
        let [Datum::Int8(count), Datum::Numeric(sum), Datum::Numeric(squares)] = sums else {
            return Err(mistyped("variance", sums));
        };
        self.count = *count;
        self.sums = SquareSums::new(sum.clone(), squares.clone());
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        let least = if self.wanted.sample { 2 } else { 1 };
        if self.count < least {
            return Ok(Datum::Null);
        }
        let count = Numeric::from(self.count);
        let spread = self.sums.spread(self.count)?;
        if spread.is_finite() && spread.signum() <= 0 {
            return Ok(Datum::Numeric(Numeric::from(0i64)));
        }
        let divisor = count.mul(&Numeric::from(if self.wanted.sample { self.count - 1 } else { self.count }))?;
        let variance = spread.div(&divisor)?;
        let places = variance.scale().unwrap_or(16);
        Ok(Datum::Numeric(if self.wanted.root { variance.sqrt_to_scale(places)? } else { variance }))
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, _: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.count += later.count;
        self.sums.merge(&later.sums)
    }
}

/// The running sums from which the variance of floats is computed, by the Youngs-Cramer algorithm.
struct FloatSquares {
    wanted: Wanted,
    count: f64,
    sum: f64,
    spread: f64,
}

impl AggregateState for FloatSquares {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Ok(());
        }
        let value = args[0].as_f64().ok_or_else(|| mistyped("variance", args))?;
        let was_finite = self.sum.is_finite() && value.is_finite();
        self.count += 1.0;
        self.sum += value;
        if self.count > 1.0 {
            let difference = value * self.count - self.sum;
            self.spread += difference * difference / (self.count * (self.count - 1.0));
            check_overflow(was_finite, self.sum.is_infinite() || self.spread.is_infinite())?;
        } else if !value.is_finite() {
            self.spread = f64::NAN;
        }
        Ok(())
    }

    fn restore(&mut self, sums: &[Datum]) -> Result<()> {
        [self.count, self.sum, self.spread] = floats(sums)?;
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        let divisor = if self.wanted.sample { self.count - 1.0 } else { self.count };
        if divisor <= 0.0 {
            return Ok(Datum::Null);
        }
        let variance = self.spread / divisor;
        Ok(Datum::Float8(if self.wanted.root { variance.sqrt() } else { variance }))
    }

    fn resumable(&self) -> bool {
        true
    }
}

/// Sums over pairs (Y, X), for corr, covar and regr. Rows with a NULL do not count.
struct Pairs {
    finish: fn(&Pairs) -> Option<f64>,
    count: f64,
    sum_x: f64,
    spread_x: f64,
    sum_y: f64,
    spread_y: f64,
    spread_xy: f64,
}

impl AggregateState for Pairs {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() || args[1].is_null() {
            return Ok(());
        }
        let (Some(y), Some(x)) = (args[0].as_f64(), args[1].as_f64()) else {
            return Err(mistyped("a regression aggregate", args));
        };
        let was_finite = [self.sum_x, self.sum_y, x, y].into_iter().all(f64::is_finite);
        self.count += 1.0;
        self.sum_x += x;
        self.sum_y += y;
        if self.count > 1.0 {
            let from_x = x * self.count - self.sum_x;
            let from_y = y * self.count - self.sum_y;
            let scale = 1.0 / (self.count * (self.count - 1.0));
            self.spread_x += from_x * from_x * scale;
            self.spread_y += from_y * from_y * scale;
            self.spread_xy += from_x * from_y * scale;
            let sums = [self.sum_x, self.sum_y, self.spread_x, self.spread_y, self.spread_xy];
            check_overflow(was_finite, sums.into_iter().any(f64::is_infinite))?;
        } else {
            let spread = |finite: bool| if finite { 0.0 } else { f64::NAN };
            self.spread_x = spread(x.is_finite());
            self.spread_y = spread(y.is_finite());
            self.spread_xy = spread(x.is_finite() && y.is_finite());
        }
        Ok(())
    }

    fn restore(&mut self, sums: &[Datum]) -> Result<()> {
        [self.count, self.sum_y, self.spread_y, self.sum_x, self.spread_x, self.spread_xy] = floats(sums)?;
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok((self.finish)(self).map_or(Datum::Null, Datum::Float8))
    }

    fn resumable(&self) -> bool {
        true
    }
}

/// The aggregate state of `regr_count`.
#[derive(Default)]
struct PairCount(i64);

impl AggregateState for PairCount {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        self.0 += i64::from(!args[0].is_null() && !args[1].is_null());
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(Datum::Int8(self.0))
    }

    fn resumable(&self) -> bool {
        true
    }

    fn is_mergeable(&self) -> bool {
        true
    }

    fn merge(&mut self, _: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.0 += later.0;
        Ok(())
    }
}

/// The first `N` values, as floats.
fn floats<const N: usize>(sums: &[Datum]) -> Result<[f64; N]> {
    let mut floats = [0.0; N];
    for (at, float) in floats.iter_mut().enumerate() {
        *float = sums.get(at).and_then(Datum::as_f64).ok_or_else(|| mistyped("a statistical aggregate", sums))?;
    }
    Ok(floats)
}

const fn when(condition: bool, value: f64) -> Option<f64> {
    if condition { Some(value) } else { None }
}

macro_rules! squares {
    ($($name:literal $sample:literal $root:literal;)*; pairs $($pair:literal = |$sums:ident| $result:expr;)*) => {
        /// The aggregates of this file.
        pub const AGGREGATES: &[AggregateFunction] = &[
            $(
                aggregate($name, &[DataType::INT2], DataType::NUMERIC, || exact($sample, $root)),
                aggregate($name, &[DataType::INT4], DataType::NUMERIC, || exact($sample, $root)),
                aggregate($name, &[DataType::INT8], DataType::NUMERIC, || exact($sample, $root)),
                aggregate($name, &[DataType::NUMERIC], DataType::NUMERIC, || exact($sample, $root)),
                aggregate($name, &[DataType::FLOAT4], DataType::FLOAT8, || float($sample, $root)),
                aggregate($name, &[DataType::FLOAT8], DataType::FLOAT8, || float($sample, $root)),
            )*
            $(
                aggregate($pair, &[DataType::FLOAT8, DataType::FLOAT8], DataType::FLOAT8, || pairs(|$sums| $result)),
            )*
            aggregate("regr_count", &[DataType::FLOAT8, DataType::FLOAT8], DataType::INT8, || {
                Box::new(PairCount::default())
            }),
        ];
    };
}

fn exact(sample: bool, root: bool) -> Box<dyn AggregateState> {
    let sums = SquareSums::new(Numeric::ZERO, Numeric::ZERO);
    Box::new(ExactSquares { wanted: Wanted { sample, root }, count: 0, sums })
}

fn float(sample: bool, root: bool) -> Box<dyn AggregateState> {
    Box::new(FloatSquares { wanted: Wanted { sample, root }, count: 0.0, sum: 0.0, spread: 0.0 })
}

fn pairs(finish: fn(&Pairs) -> Option<f64>) -> Box<dyn AggregateState> {
    Box::new(Pairs { finish, count: 0.0, sum_x: 0.0, spread_x: 0.0, sum_y: 0.0, spread_y: 0.0, spread_xy: 0.0 })
}

squares! {
    "variance" true false;
    "var_samp" true false;
    "var_pop" false false;
    "stddev" true true;
    "stddev_samp" true true;
    "stddev_pop" false true;
    ; pairs
    "covar_pop" = |sums| when(sums.count >= 1.0, sums.spread_xy / sums.count);
    "covar_samp" = |sums| when(sums.count >= 2.0, sums.spread_xy / (sums.count - 1.0));
    "corr" = |sums| when(
        sums.count >= 1.0 && sums.spread_x != 0.0 && sums.spread_y != 0.0,
        sums.spread_xy / (sums.spread_x * sums.spread_y).sqrt(),
    );
    "regr_avgx" = |sums| when(sums.count >= 1.0, sums.sum_x / sums.count);
    "regr_avgy" = |sums| when(sums.count >= 1.0, sums.sum_y / sums.count);
    "regr_sxx" = |sums| when(sums.count >= 1.0, sums.spread_x);
    "regr_syy" = |sums| when(sums.count >= 1.0, sums.spread_y);
    "regr_sxy" = |sums| when(sums.count >= 1.0, sums.spread_xy);
    "regr_slope" = |sums| when(sums.count >= 1.0 && sums.spread_x != 0.0, sums.spread_xy / sums.spread_x);
    "regr_intercept" = |sums| when(
        sums.count >= 1.0 && sums.spread_x != 0.0,
        (sums.sum_y - sums.sum_x * sums.spread_xy / sums.spread_x) / sums.count,
    );
    "regr_r2" = |sums| if sums.count < 1.0 || sums.spread_x == 0.0 {
        None
    } else if sums.spread_y == 0.0 {
        Some(1.0)
    } else {
        Some(sums.spread_xy * sums.spread_xy / (sums.spread_x * sums.spread_y))
    };
}
