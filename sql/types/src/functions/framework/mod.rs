//! Signatures of functions, their registry, and the resolution of calls.

pub(crate) mod context;
pub mod define;
pub(crate) mod format_settings;
pub(crate) mod intrinsic;
pub mod oids;
pub mod operand;
pub(crate) mod overloads;
pub(crate) mod polymorphic;
pub(crate) mod prepared;
pub(crate) mod reach;
pub(crate) mod reference;
pub mod registry;
pub(crate) mod resolve;
pub(crate) mod routine;
pub(crate) mod value_test;
pub mod variadic;
