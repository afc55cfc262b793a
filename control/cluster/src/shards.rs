//! Operations on shards: their placement, splits, moves and checks.

use alluvium_directory::DirectoryError;
use alluvium_directory::handover::across_handover;
use alluvium_directory::record::BranchRecord;
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_storage::ShardId;

use crate::storage::live;
use crate::{Refusal, RefusalKind, Storage};

/// The page servers of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardPlacement {
    /// The name of the shard's branch.
    pub branch: String,
    /// The number of the shard.
    pub shard: u64,
    /// The page server to which the shard is assigned, or empty if there is none.
    pub owner: String,
    /// The page server to which the shard is moving, or empty if there is none.
    pub moving_to: String,
    /// The page servers with a read-only copy.
    pub secondaries: Vec<String>,
    /// Whether the shard's branch is unused, and no page server has the shard attached.
    pub is_dormant: bool,
}

fn no_shard(branch: &str, shard: u64) -> String {
    format!("branch {branch} has no shard {shard}")
}

impl Storage {
    /// All shards, and the reason why page servers refuse to serve this log, if they do. Asks no page server.
    pub async fn placements(&self) -> Result<(Vec<ShardPlacement>, Option<String>), Refusal> {
        let found = self.directory.load().await?;
        let mut shards = Vec::new();
        for record in found.branches.values().filter(|record| !record.retired) {
            for (shard, placement) in record.shards() {
                let secondaries = found.secondaries_of((record.branch, shard)).map(|id| id.to_string());
                shards.push(ShardPlacement {
                    branch: record.name.clone(),
                    shard: shard.0,
                    owner: placement.owner.clone(),
                    moving_to: placement.moving_to.clone(),
                    secondaries: secondaries.filter(|id| *id != placement.owner).collect(),
                    is_dormant: found.dormancy((record.branch, shard)).is_some(),
                });
            }
        }
        Ok((shards, found.refusal))
    }

    /// Splits each shard of a branch and of its descendants in two. Returns the branch's new number of shards.
    pub async fn split(&self, branch: &str) -> Result<u32, Refusal> {
        Ok(self.branches.split(branch).await?)
    }

    /// Begins to move a shard to another page server.
    pub async fn move_shard(&self, branch: &str, shard: u64, to: &str) -> Result<(), Refusal> {
        let found = self.directory.load().await?;
        let record = live(&found, branch)?;
        if !found.servers.contains_key(to) {
            return Err(Refusal::new(RefusalKind::NotFound, format!("there is no page server {to:?}")));
        }
        let refuse = |reason: String| Err(DirectoryError::Refused(reason));
        let change = |found: Option<BranchRecord>| {
            let Some(mut found) = found else { return refuse(format!("branch {branch} has been deleted")) };
            match found.placement_mut(ShardId(shard)) {
                None => return refuse(no_shard(branch, shard)),
                Some(placement) if !placement.moving_to.is_empty() => {
                    return refuse(format!("shard {shard} is already moving to {}", placement.moving_to));
                }
                Some(placement) if placement.owner == to => return refuse(format!("shard {shard} is already on {to}")),
                Some(placement) => to.clone_into(&mut placement.moving_to),
            }
            Ok(Some(found))
        };
        Ok(self.directory.change_branch(record.branch, &change).await?)
    }

    /// Checks one shard of a branch, or all of them in turn, reading at most `pace` bytes a second.
    pub async fn scrub(&self, branch: &str, only: Option<u64>, pace: u64) -> Result<Vec<(u64, ScrubReport)>, Refusal> {
        let found = self.directory.load().await?;
        let mut reports = Vec::new();
        let record = live(&found, branch)?;
        for shard in record.layout.ids().filter(|shard| only.is_none_or(|only| shard.0 == only)) {
            let report = across_handover(|| self.pages.scrub(record.branch, shard, pace)).await;
            reports.push((shard.0, report.map_err(|error| Refusal::new(RefusalKind::Unavailable, error.to_string()))?));
        }
        match only.filter(|_| reports.is_empty()) {
            Some(shard) => Err(Refusal::new(RefusalKind::NotFound, no_shard(branch, shard))),
            None => Ok(reports),
        }
    }
}
