//! The runs of the log, as clients see them. `logstore/src/history.rs` explains runs.

use alluvium_storage::LogPosition;
use bytes::Bytes;

/// The run of a command: the upper half of its term's id.
pub fn run_id(position: LogPosition) -> u32 {
    (position.term_id >> 32) as u32
}

/// The value with which a witness accepts the run of a command. Its length is fixed, so that a full map still takes it.
pub fn witness_value(position: LogPosition) -> Bytes {
    format!("{:010}", run_id(position)).into()
}
