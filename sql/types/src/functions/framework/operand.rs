//! Intrinsics for a volatile operand that is written once and used several times, as in `CASE random() WHEN …` or NULLIF.
//!
//! The executor implements them, and no call by name reaches them. Both are volatile, so the planner neither copies nor folds
//! them. Their first argument is a literal: the number of a slot that is unique in the statement.

use alluvium_base::error::{Result, SqlError};

use super::define::scalar;
use crate::functions::{ANY, EvalContext, FunctionRef, ScalarFunction};
use crate::{DataType, Datum};

/// `(slot, value, body)`: stores `value` in the slot, then evaluates `body`.
pub static WITH_OPERAND: ScalarFunction =
    scalar("with operand", &[DataType::INT4, ANY, ANY], ANY, uncompiled).volatile().nullable();

/// `(slot)`: the value last stored in the slot.
pub static OPERAND: ScalarFunction = scalar("operand", &[DataType::INT4], ANY, uncompiled).volatile().nullable();

/// Whether a function is one of the two.
pub fn takes_slot(function: &FunctionRef) -> bool {
    function.is(&WITH_OPERAND) || function.is(&OPERAND)
}

fn uncompiled(_: &EvalContext, _: &[Datum]) -> Result<Datum> {
    Err(SqlError::internal("a shared operand is evaluated outside the executor"))
}
