//! Logical decoding: replication slots, output plugins, and the messages of a replication stream in both directions.
//!
//! ```text
//! change feed ─▶ Decoder ─▶ plugin ─▶ Sink: a replication connection, or the rows of a function
//!      ▲ trims                          │ confirms
//!      └───────────── Slots ◀───────────┘
//! ```
//!
//! # Invariants
//!
//! - The codec of [`protocol`] accepts only what it can produce, and answers anything else with 08P01. It borrows from its
//!   input, and allocates no more than a constant multiple of the input's length.
//! - [`Decoder::position`] is never above a commit that has not been written completely. Drivers confirm it unasked.
//! - The feed is trimmed only below a floor that is stored in one value with the slots (`sql/decoding/src/slots/table.rs`).
//!   No slot is below the floor unless it is lost.
//! - No change is lost if a compute is wrongly taken for dead: its consumers are disconnected, and their positions stay.

#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod command;
mod decoder;
mod plugins;
pub mod protocol;
pub mod slots;

pub use decoder::{Decoder, Record, Sink, Step};
pub use plugins::{OutputPlugin, PluginOption};
