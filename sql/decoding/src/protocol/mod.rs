//! PostgreSQL's logical replication protocol.
//!
//! ```text
//! CopyData ─▶ SenderFrame::Data ─▶ Message      from the publisher
//! CopyData ─▶ ReceiverFrame                     from the consumer
//! ```
//!
//! Integers are big-endian. Times are microseconds since 2000-01-01 00:00 UTC.

mod frame;
mod message;
mod reader;
#[cfg(test)]
mod tests;

pub use frame::{ReceiverFrame, SenderFrame, StatusUpdate};
pub use message::{Column, Message, OldRow, Relation, ReplicaIdentity, Tuple, Value};
