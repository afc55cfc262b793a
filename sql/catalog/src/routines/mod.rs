//! User-defined routines, operators, casts and event triggers.

pub(crate) mod event_trigger;
pub(crate) mod function;
pub(crate) mod operator;
pub(crate) mod routine;
pub(crate) mod routine_definition;
pub(crate) mod routine_names;
