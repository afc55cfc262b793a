//! Placement of shards on servers, kept and decided in the log's metadata map.
//!
//! ```text
//! pages/servers/<id>       one for each server: its address, and a number that it raises every half second
//! pages/branches/<branch>  one for each branch: its layout, its parent, and the owner of each shard
//! pages/names              the names that restores in place have given to branches
//! pages/policy             how long history and deleted branches are kept
//! pages/zones/<id>         one for each server with a zone: the zone, and the shards of which it has a secondary
//! pages/damage/<branch>/<shard>  a shard's damage, and the position of its scrubber
//! pages/dormant/<branch>/<shard> an unused shard that no server has attached
//! pages/sharing/<branch>/<shard> whether a shard is taking layers from its parent, and when it had new ones to offer
//! pages/store              the identity of the object store that all of them use
//! pages/refusal            why a server found that this log and its store do not belong together
//! ```
//!
//! Every server runs an [`agent`] that reads these, decides by [`plan`] (pure, the same for all who see the same) and claims
//! by compare-and-swap what falls to itself. Computes read them to find their pages ([`routes`]).
//!
//! Placement is not needed for correctness: a shard's pages are safe because its manifest has one owner, by generation. A
//! server that is wrongly thought dead is disturbed, not contradicted.

pub mod agent;
pub mod branches;
pub mod descendants;
pub mod directory;
pub mod dormancy;
pub mod handover;
mod hedging;
mod mirror;
mod names;
pub mod plan;
pub mod policy;
pub mod record;
pub mod restored;
pub mod routes;
pub mod sharing;
pub(crate) mod store_identity;
pub mod terms;
pub mod times;
mod trash;
mod zones;

#[cfg(test)]
mod tests;
