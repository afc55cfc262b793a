//! Expressions over arrays.

pub(crate) mod decimal;
pub(crate) mod function;
pub(crate) mod memo;
pub(crate) mod row_function;
pub(crate) mod stoppable;
