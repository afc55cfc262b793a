//! The stored form of an index: its keys and values. `docs/internals/formats.md` draws them.
//!
//! Decoders return `None` for damaged input, and their callers name the index and the part.

pub(crate) mod keys;
pub(crate) mod posting;
mod reader;
mod records;

pub(crate) use self::keys::Prefix;
pub(crate) use self::records::{Header, Loose, Pending, Place, Slot, Spot, State, Totals};

#[cfg(test)]
mod tests;
