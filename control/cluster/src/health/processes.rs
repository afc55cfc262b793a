//! The running processes of a cluster, with their versions and the cluster tokens that they accept. Upgrades and the rotation of
//! tokens are paced by this list.
//!
//! Each process reports to the log's leader, which keeps the reports in memory like the heartbeats of computes. They cost the log no
//! writes, and vanish with their process.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::liveness::group::{Group, Members};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::instances::operation::Refusal;
use crate::instances::presence;
use crate::memory::CACHE_HEARTBEAT;
use crate::storage::Storage;

/// Interval between two reports of a process.
pub const REPORT_EVERY: Duration = Duration::from_secs(1);
/// A process that has not reported for so long has ended.
const GONE_AFTER: Duration = Duration::from_millis(2_500);
/// The prefix of the versions that read only those heartbeats of page servers that are stored in the directory.
const OLD_VERSIONS: &str = "0.4.";
/// A report has 256 bytes at most, so longer names are cut.
const MAX_NAME_BYTES: usize = 100;

/// The tier of computes.
pub const COMPUTE: &str = "compute";
/// The tier of page servers.
pub const PAGES: &str = "pages";

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Process {
    /// `log`, `pages`, `compactor`, `cache`, `compute` or `control`.
    pub tier: String,
    /// The name of the process within its tier.
    pub name: String,
    /// The version of the program. It is empty until the process has first reported.
    pub version: String,
    /// The oldest and the newest version of the protocol between tiers that the process supports, such as `1-1`.
    pub protocol: String,
    /// The fingerprints of the cluster tokens that the process accepts. It presents the first token to others.
    pub tokens: Vec<String>,
    /// The seconds by which the process's clock is ahead of the log's clock. The value is negative if it is behind, and
    /// 0 within the tolerance.
    #[serde(skip_serializing_if = "is_zero")]
    pub clock_offset_s: i64,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

/// The part of a name that fits in a report.
pub(crate) fn reported_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

/// Returns the processes that have reported recently.
pub async fn reported(log: &dyn LogClient) -> Result<Vec<Process>, Refusal> {
    Ok(described_by(Group::Processes.members(log).await?).collect())
}

fn described_by(members: Members) -> impl Iterator<Item = Process> {
    members.heard_within(GONE_AFTER).filter_map(|name| serde_json::from_str(&name).ok())
}

/// Periodically publishes the process description that `describe` returns, and notes in `has_old_process` whether a process of
/// version 0.4.0 does so too. Never returns.
pub async fn report(log: &dyn LogClient, describe: impl Fn() -> Process, has_old_process: &AtomicBool) {
    let mut last: Option<String> = None;
    loop {
        let mut process = describe();
        process.name.truncate(process.name.floor_char_boundary(MAX_NAME_BYTES));
        let name = serde_json::to_string(&process).expect("texts are JSON");
        // Other callers report an outage of the log service. A report that is not withdrawn expires.
        if let Ok(members) = Group::Processes.show(log, &name).await {
            let is_found = described_by(members).any(|process| process.version.starts_with(OLD_VERSIONS));
            has_old_process.store(is_found, Ordering::Relaxed);
        }
        if let Some(outdated) = last.replace(name.clone()).filter(|last| *last != name) {
            let _ = Group::Processes.leave(log, &outdated).await;
        }
        sleep(REPORT_EVERY).await;
    }
}

impl Storage {
    /// Returns the processes that have reported recently, by tier and name. Computes and shard owners that have not
    /// reported yet are listed without a version.
    pub async fn processes(&self) -> Result<Vec<Process>, Refusal> {
        let mut found: BTreeSet<Process> = reported(&*self.log).await?.into_iter().collect();
        if !self.is_one_process {
            let nodes = presence::present(&*self.log).await?.into_iter();
            let computes = nodes.filter(|name| !name.starts_with(CACHE_HEARTBEAT)).map(|name| (COMPUTE, name));
            let servers = self.page_servers(&self.directory.load().await?).await?;
            let servers = servers.into_iter().filter(|server| server.shards > 0);
            for (tier, mut name) in computes.chain(servers.map(|server| (PAGES, server.id))) {
                name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
                if !found.iter().any(|process| process.tier == tier && process.name == name) {
                    found.insert(Process { tier: tier.to_owned(), name, ..Process::default() });
                }
            }
        }
        Ok(found.into_iter().collect())
    }
}
