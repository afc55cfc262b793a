//! Representations of the smaller scalar types.

pub(crate) mod bits;
pub(crate) mod enum_label;
pub mod hstore;
pub mod ltree;
pub(crate) mod money;
pub(crate) mod network;
pub(crate) mod tid;
