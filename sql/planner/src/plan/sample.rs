//! The arguments of TABLESAMPLE.

use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::framework::define::scalar;
use alluvium_types::functions::{ScalarFunction, ValueContext, Volatility};
use alluvium_types::{DataType, Datum};

/// The seed of a sample without REPEATABLE. Its argument is a constant that identifies the TABLESAMPLE clause. The function is stable,
/// because the executor calls it only once for each clause in an execution.
pub static SAMPLE_SEED: ScalarFunction = ScalarFunction {
    volatility: Volatility::Stable,
    ..scalar("sample_seed", &[DataType::INT8], DataType::FLOAT8, new_seed)
};

/// Returns a number that has not been a seed before. It need not be random, because it is hashed with the table's secret.
fn new_seed(context: &ValueContext, _: &[Datum]) -> Result<Datum> {
    // All queries of a routine have the same timestamp.
    static DRAWN: AtomicI64 = AtomicI64::new(0);
    Ok(Datum::Float8((context.statement_timestamp_us + DRAWN.fetch_add(1, Ordering::Relaxed)) as f64))
}

/// The arguments of TABLESAMPLE SYSTEM. They read no column of the sampled table.
#[derive(Clone, Debug)]
pub struct Sample<V> {
    /// The size of the sample in percent, of type `real`.
    pub percent: V,
    /// The argument of REPEATABLE, of type `double precision`, or else a call of [`SAMPLE_SEED`].
    pub seed: V,
}

impl<V> Sample<V> {
    /// Returns a copy with each argument converted by `map`.
    pub fn try_map<W>(&self, mut map: impl FnMut(&V) -> Result<W>) -> Result<Sample<W>> {
        Ok(Sample { percent: map(&self.percent)?, seed: map(&self.seed)? })
    }
}

/// Converts the percentage of a sample to a fraction. Fails with 2202H unless it is between 0 and 100.
pub fn sample_share(percent: &Datum) -> Result<f64> {
    let message = match percent {
        Datum::Float4(percent) if (0.0..=100.0).contains(percent) => return Ok(f64::from(*percent) / 100.0),
        Datum::Null => "TABLESAMPLE parameter cannot be null",
        _ => "sample percentage must be between 0 and 100",
    };
    Err(SqlError::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message))
}

/// Returns the error for `REPEATABLE (NULL)`.
pub fn null_sample_seed() -> SqlError {
    SqlError::new(SqlState::INVALID_TABLESAMPLE_REPEAT, "TABLESAMPLE REPEATABLE parameter cannot be null")
}

/// Returns whether a row or a block belongs to a sample of the fraction `share`, given its uniformly distributed hash.
pub fn is_in_sample(hash: u64, share: f64) -> bool {
    // A float holds 53 bits.
    ((hash >> 11) as f64 / (1u64 << 53) as f64) < share
}
