//! Placement of shards on servers, kept and decided in the log's metadata map.
//!
//! Every server runs an [`agent`] that reads the directory, decides by [`plan`] (pure, the same for all who see the same) and claims
//! by compare-and-swap what falls to itself. Computes read the directory to find their pages ([`routes`]).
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
