//! Aggregate functions. The executor applies DISTINCT, FILTER and ORDER BY before rows reach an aggregate's state.

pub(super) mod basic;
pub(super) mod collect;
pub(super) mod json;
pub mod ordered_set;
pub(super) mod ranges;
pub(super) mod statistics;
pub(crate) mod steps;
#[cfg(test)]
mod tests;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{AggregateFunction, AggregateState};
use crate::DataType;

/// The maximum size of an aggregate's result. It is one value and cannot spill. PostgreSQL has the same limit for the
/// stored size of a value.
const MAX_RESULT_BYTES: usize = if cfg!(test) { 1 << 20 } else { 1 << 30 };

/// Fails with 54000 for a result of more than `most_bytes`.
fn check_size(bytes: usize, most_bytes: usize) -> Result<()> {
    if bytes <= most_bytes {
        return alluvium_base::memory::check_value_bytes(bytes);
    }
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("aggregate result exceeds {most_bytes} bytes")))
}

pub(super) const fn aggregate(
    name: &'static str,
    args: &'static [DataType],
    result: DataType,
    state: fn() -> Box<dyn AggregateState>,
) -> AggregateFunction {
    AggregateFunction { name, args, result, state }
}
