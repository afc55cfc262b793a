//! Values in memory: their equality, order, hashes and limits.

pub mod arena;
pub(crate) mod borrowed;
pub(crate) mod datum;
pub mod hash;
pub(crate) mod identity;
pub mod in_place;
pub(crate) mod limit;
pub(crate) mod order;
pub(crate) mod parts;
#[cfg(test)]
mod parts_tests;
pub(crate) mod search_key;
pub(crate) mod set;
pub(crate) mod string;
#[cfg(test)]
mod string_tests;
