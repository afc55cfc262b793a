//! Intrinsics for a volatile operand that is written once and used several times, as in `CASE random() WHEN …` or NULLIF.
//!
//! The executor implements them, and no call by name reaches them. Both are volatile, so the planner neither copies nor folds
//! them. Their first argument is a literal: the number of a slot that is unique in the statement.
//!
//! [`PRECHECKED_OPERAND`] marks an operand that is shared through a security barrier. Only the planner sees it.

use alluvium_base::error::{Result, SqlError};

use super::define::scalar;
use crate::functions::{ANY, FunctionRef, ScalarFunction, ValueContext};
use crate::{DataType, Datum};

/// An internal function with the arguments `(slot, value, body)`. It stores `value` in the slot and then evaluates
/// `body`.
pub static WITH_OPERAND: ScalarFunction =
    scalar("with operand", &[DataType::INT4, ANY, ANY], ANY, uncompiled).volatile().nullable();

/// An internal function with the argument `(slot)`. It returns the value that was last stored in the slot.
pub static OPERAND: ScalarFunction = scalar("operand", &[DataType::INT4], ANY, uncompiled).volatile().nullable();

/// An internal function with the arguments `(column, value)` that stands for `value`. The precheck, which evaluates
/// fallible operands before rows behind a security barrier are read, also has that value in one of its columns.
pub static PRECHECKED_OPERAND: ScalarFunction =
    scalar("prechecked operand", &[DataType::INT8, ANY], ANY, |_, args| Ok(args[1].clone()));

/// Returns whether a function is one of the intrinsics that share an operand between several uses: [`WITH_OPERAND`] or
/// [`OPERAND`].
pub fn takes_slot(function: &FunctionRef) -> bool {
    function.is(&WITH_OPERAND) || function.is(&OPERAND)
}

fn uncompiled(_: &ValueContext, _: &[Datum]) -> Result<Datum> {
    Err(SqlError::internal("a shared operand is evaluated outside the executor"))
}
