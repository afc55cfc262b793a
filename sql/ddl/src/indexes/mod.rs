//! DDL of indexes, and index builds.

pub(crate) mod build;
mod handover;
pub(crate) mod hypothetical;
pub(crate) mod index;
pub(crate) mod key_order;
pub(crate) mod order;
pub(crate) mod progress;
pub(crate) mod purge;
mod retirement;
mod string_classes;
pub(crate) mod vector_definition;
pub(crate) mod vector_steps;
