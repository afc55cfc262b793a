//! Placement of shards on servers, kept and decided in the log's metadata map.
//!
//! Every server runs an [`agent`], which reads the directory and computes a [`plan`]. The plan is a pure function, so servers that
//! see the same directory agree. Each server claims its shards by compare-and-swap. Computes read the directory to find their pages
//! ([`routes`]).
//!
//! Placement is not needed for correctness: a shard's pages are safe because its manifest has one owner, by generation. A
//! server that is wrongly thought dead is disturbed, not contradicted.

pub mod agent;
pub mod descendants;
mod hedging;
pub mod plan;
pub mod routes;
pub mod store_identity;
mod zones;

#[cfg(test)]
mod tests;
