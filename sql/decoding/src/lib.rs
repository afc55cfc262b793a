//! Logical decoding: the messages of a replication stream, in both directions.
//!
//! # Invariants
//!
//! - A decoder accepts only what its encoder can produce, and answers anything else with 08P01. It borrows from its
//!   input, and allocates no more than a constant multiple of the input's length.

pub mod protocol;
