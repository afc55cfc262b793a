//! The built-in functions that need a session. `sql/session/src/callbacks/session_functions.rs` dispatches to the
//! scalar ones, and [`sets`] to the others.

pub(crate) mod administration;
pub(crate) mod amcheck;
pub(crate) mod check;
mod direct_read;
pub(crate) mod extensions;
pub(crate) mod large_objects;
pub(crate) mod locked_rows;
pub(crate) mod locks;
mod records;
pub(crate) mod sequences;
pub(crate) mod sets;
pub(crate) mod signals;
pub(crate) mod transaction_numbers;
