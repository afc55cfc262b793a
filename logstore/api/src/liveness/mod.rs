//! The signs of life of processes, as clients see them. The log keeps them in memory only.

pub mod group;

use std::time::Duration;

use alluvium_storage::Epoch;
use futures::stream::BoxStream;

/// The time since the last heartbeat that is reported for a primary that has shut down.
pub const HAS_LEFT: Duration = Duration::from_secs(3600);

/// A primary, as it describes itself to the log nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    /// The epoch that the primary holds.
    pub epoch: Epoch,
    /// The time after a heartbeat during which the primary may start statements.
    pub lease: Duration,
    /// An address (`host:port`) that stays open for as long as the primary's process runs.
    pub address: String,
}

/// A stream that yields the primary whose connection is lost, or `None`. It yields the current state, and then every
/// change.
pub type Losses = BoxStream<'static, Option<Primary>>;
