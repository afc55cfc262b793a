//! The space that branches take in the object store, as the owners of their shards tell it.

use std::time::Duration;

use alluvium_directory::Snapshot;
use alluvium_directory::record::{BranchRecord, Placement};
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::ShardId;
use futures::{StreamExt, stream};
use tokio::time::timeout;

use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::Storage;

/// The longest wait for one shard.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Shards that are asked at a time.
const SHARDS_AT_ONCE: usize = 64;

/// One shard of a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardState {
    /// The name of the shard's branch.
    pub branch: String,
    /// The number of the shard.
    pub shard: u64,
    /// The page server to which the shard is assigned, or empty if there is none.
    pub owner: String,
    /// The page server to which the shard is moving, or empty if there is none.
    pub moving_to: String,
    /// The usage that the shard's owner has reported, or the reason why there is no report.
    pub usage: Result<ShardUsage, Refusal>,
}

impl Storage {
    /// All shards of the branches that are served, in the order of their numbers.
    pub async fn shard_states(&self) -> Result<Vec<ShardState>, Refusal> {
        let found = self.directory.load().await?;
        let mut asked = Vec::new();
        for record in found.branches.values().filter(|record| record.is_served()) {
            asked.extend(record.shards().map(|(shard, placement)| self.shard_state(&found, record, shard, placement)));
        }
        Ok(stream::iter(asked).buffered(SHARDS_AT_ONCE).collect().await)
    }

    async fn shard_state(
        &self,
        found: &Snapshot,
        record: &BranchRecord,
        shard: ShardId,
        placement: &Placement,
    ) -> ShardState {
        let usage = async {
            match found.dormancy((record.branch, shard)) {
                Some(dormant) => Ok(dormant.usage),
                None => self.pages.usage(record.branch, shard).await,
            }
        };
        let unavailable = |reason| Refusal::new(RefusalKind::Unavailable, reason);
        let usage = match timeout(ANSWER_WITHIN, usage).await {
            Ok(answer) => answer.map_err(|error| unavailable(error.to_string())),
            Err(_) => Err(unavailable(format!("the page server did not respond within {} s", ANSWER_WITHIN.as_secs()))),
        };
        let Placement { owner, moving_to } = placement.clone();
        ShardState { branch: record.name.clone(), shard: shard.0, owner, moving_to, usage }
    }
}
