//! Connections between the processes of a cluster: tokens, mutual TLS, protocol versions, frames, and the set-up of gRPC.
//!
//! # Invariants
//!
//! - A process with a certificate accepts only encrypted connections, from peers that the same authority has signed.
//! - Tokens and certificates can be replaced while in use. Open connections stay open.
//! - Callers without the token hold a bounded number of connections, and no message of theirs is read beyond its header or hello.
//! - **Absent:** the messages and the logic of any tier.

pub mod admission;
pub mod frames;
pub mod listener;
pub mod secret;
mod system;
pub mod tls;
pub mod versions;
