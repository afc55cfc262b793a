//! The built-in trigger functions as the catalog lists them. Only triggers run them, and the session implements those calls.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::scalar;
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

pub(crate) fn not_a_trigger(_: &ValueContext, _: &[Datum]) -> Result<Datum> {
    Err(SqlError::new(SqlState::TRIGGER_PROTOCOL_VIOLATED, "trigger functions can only be called as triggers"))
}

pub(crate) static FUNCTIONS: &[ScalarFunction] = &[
    scalar("suppress_redundant_updates_trigger", &[], T::TRIGGER, not_a_trigger).volatile(),
    scalar("tsvector_update_trigger", &[], T::TRIGGER, not_a_trigger).volatile(),
    scalar("tsvector_update_trigger_column", &[], T::TRIGGER, not_a_trigger).volatile(),
];
