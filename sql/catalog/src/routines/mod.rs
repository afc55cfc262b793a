//! User-defined routines, operators and casts.

pub(crate) mod function;
pub(crate) mod operator;
pub(crate) mod routine;
pub(crate) mod routine_definition;
pub(crate) mod routine_names;
