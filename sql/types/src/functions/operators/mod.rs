//! Operators, grouped by operand type. Each table has one entry per signature, as `pg_operator` has.

pub(super) mod arithmetic;
pub(super) mod comparison;
pub(super) mod datetime;
pub(super) mod other;
pub(super) mod text;
pub(super) mod widening;

use alluvium_base::error::SqlError;

use super::ScalarFunction;
use super::framework::define::{Eval, scalar};
use crate::{DataType, Datum};

/// Defines a strict, immutable operator.
pub(super) const fn operator(
    name: &'static str,
    args: &'static [DataType],
    result: DataType,
    eval: Eval,
) -> ScalarFunction {
    ScalarFunction { operator: true, ..scalar(name, args, result, eval) }
}

/// Creates the error for arguments that do not have the signature's types. This means that the binder has coerced them
/// wrongly.
#[cold]
pub(super) fn mistyped(name: &str, args: &[Datum]) -> SqlError {
    SqlError::internal(format!("{name} was called with {args:?}"))
}
