//! A second region: a regional standby that reads the backups as they arrive, and the promotion of their store.
//!
//! ```text
//!   catalog ──► newest descriptor ──┬─► manifests ──► pages: read-only shards ──┐
//!                (follower)         ├─► stream ends ─► log: the pieces ─────────┼──► a read replica
//!                                   └─► metadata ────► a read-only map ─────────┘
//! ```
//!
//! Rules:
//! 1. A regional standby writes nothing to the store, and asks nothing of the first region.
//! 2. It shows no state beyond a complete backup, so a promotion keeps all that it has shown.
//! 3. Its replica reads no log that the shards lack. When they cannot go on, it falls behind and its reads do not wait.
//! 4. A promotion fences the first region before it changes the store of backups.
//! 5. A switchover can be revoked until its stop of writes is final, and can only be completed from then on.
//! 6. `alluvium.max_lag` relies only on a lag that was measured without wall clocks (`lag.rs`).

mod follower;
pub(crate) mod handover;
mod lag;
mod log;
mod metadata;
mod promotion;
mod switchover;
#[cfg(test)]
mod tests;

pub use follower::{Follower, FollowerState, FollowerStatus};
pub use lag::LagMeter;
pub use promotion::{Fencing, Promotion};
pub use switchover::Switchover;
