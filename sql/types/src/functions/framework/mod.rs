//! Signatures of functions, their registry, and the resolution of calls.

pub mod define;
pub(crate) mod detached;
mod effect_free;
pub(crate) mod format_settings;
pub(crate) mod intrinsic;
pub mod oids;
pub mod operand;
pub(crate) mod overloads;
pub(crate) mod polymorphic;
pub(crate) mod reference;
pub(crate) mod refusals;
pub mod registry;
pub(crate) mod resolve;
pub(crate) mod routine;
pub(crate) mod value_test;
pub mod variadic;
