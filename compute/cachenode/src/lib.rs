//! Cache nodes as a part of a cluster. The cache itself, and the pool through which a compute reads it, are in `compute/pagecache`.
//!
//! - [`agent`]: publishes a node in the directory of memory, and sizes it.
//! - [`discovery`]: gives a compute's pool the nodes of that directory.
//! - [`grpc`]: the service of a node, and its client.
//!
//! # Invariants
//!
//! - Nothing here is needed for correctness: a request to the wrong node, or to none, is a miss.

pub mod agent;
pub mod discovery;
pub mod grpc;
