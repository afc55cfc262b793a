//! The log service as operators see it: the state of its nodes, and its archive.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_directory::branches::log_of;
use alluvium_logstore_api::archive::{ARCHIVE_KEY, ArchiveId, RANGE_PREFIX, archived_ranges, give_up};
use alluvium_logstore_api::client::{BranchStatus, LogClient, LogError};
use alluvium_logstore_api::nodes::{ClusterStatus, LocalNode};
use alluvium_storage::{BranchId, Lsn};
use tokio::time::sleep;

use crate::health::events::{Event, Severity};
use crate::health::{Health, MISSING, Problem, ProblemKind, Process, Tier};
use crate::log_zones::LogZone;
use crate::{Refusal, RefusalKind, Storage, log_zones};

/// The delay before silent log nodes are checked again. It is longer than the log's leader takes to hear from all
/// nodes.
const SILENT_FOR: Duration = Duration::from_millis(250);
/// Interval at which a follower's commit index is read while it catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The part of a branch's log that is in the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedLog {
    pub branch: BranchId,
    /// The first archived LSN.
    pub begin: Lsn,
    /// The end of the archived log.
    pub end: Lsn,
    /// The end of the durable log.
    pub durable: Lsn,
}

/// Returns the status of a branch's log. A live log node occasionally appears silent for an instant, so a node is
/// reported as silent only if two checks agree.
pub async fn log_status(log: &dyn LogClient, branch: BranchId) -> Result<BranchStatus, LogError> {
    let first = log.status(branch).await?;
    if first.silent_nodes.is_empty() {
        return Ok(first);
    }
    sleep(SILENT_FOR).await;
    let mut second = log.status(branch).await?;
    second.silent_nodes.retain(|address| first.silent_nodes.contains(address));
    Ok(second)
}

/// Whether a rolling restart may go on to the next log node: this one votes, and holds everything that the leader had committed when
/// the check began. `ask` gets the view of the node at an address. The caller limits the time.
pub async fn check_ready<F: Future<Output = Result<ClusterStatus, LogError>>>(
    store: &dyn LocalNode,
    ask: impl FnOnce(String) -> F,
) -> Result<(), &'static str> {
    let mut view = store.local_status().await.map_err(|_| "stopped")?;
    if view.disk_is_full {
        return Err("the disk is full");
    }
    let leader = view.leader_address.clone().ok_or("no leader is known")?;
    // A follower's own commit index never exceeds its log, so only the leader knows how much is missing.
    let target = ask(leader).await.map_err(|_| "the leader does not answer")?.committed_index;
    while view.committed_index < target {
        sleep(POLL_INTERVAL).await;
        view = store.local_status().await.map_err(|_| "stopped")?;
    }
    if view.is_voter { Ok(()) } else { Err("not a voter yet") }
}

fn malformed(error: impl ToString) -> Refusal {
    Refusal::new(RefusalKind::Internal, error.to_string())
}

impl Storage {
    /// The status of the log of `main`, and the zones of the log nodes by their numbers.
    pub async fn log_state(&self) -> Result<(BranchStatus, BTreeMap<u64, LogZone>), Refusal> {
        let found = self.directory.load().await?;
        let main = found.main_branch();
        // No page server has registered the first branch yet.
        let log = if found.branches.is_empty() { self.log.clone() } else { log_of(&found, main, self.log.clone())? };
        Ok((log_status(&*log, main).await?, log_zones::load(&*self.metadata).await?))
    }

    /// The archive's id and its contents; none if the log is not archived.
    pub async fn archived_logs(&self) -> Result<Option<(String, Vec<ArchivedLog>)>, Refusal> {
        let Some(noted) = self.metadata.get(ARCHIVE_KEY).await? else { return Ok(None) };
        let id = ArchiveId::decode(noted.bytes).map_err(malformed)?;
        let mut logs = Vec::new();
        let ranges: Result<Vec<_>, _> = archived_ranges(&self.metadata.list(RANGE_PREFIX).await?).collect();
        for (branch, range, _) in ranges.map_err(malformed)? {
            let durable = self.log.status(branch).await?.durable_lsn;
            logs.push(ArchivedLog { branch, begin: range.begin, end: range.end, durable });
        }
        Ok(Some((id.to_string(), logs)))
    }

    /// Lets the log be trimmed without its archive. The archive's objects stay. Repeating it completes an interrupted call.
    pub async fn abandon_archive(&self) -> Result<(), Refusal> {
        give_up(&*self.log, &*self.metadata).await?;
        self.record(Event::warning("archive.abandoned", "archive", "the log archive was abandoned")).await;
        Ok(())
    }
}

impl Health {
    /// Adds the log nodes, and a problem for each that runs without a vote.
    pub fn add_log_nodes(&mut self, log: ClusterStatus) {
        for node in log.nodes {
            // A live log node is taken for silent for an instant now and then. The status has asked twice.
            let reports_silence =
                |problem: &Problem| problem.kind == ProblemKind::LogNodeSilent && problem.subject == node.address;
            let is_silent = !node.is_active && self.problems.iter().any(reports_silence);
            let id = node.node_id.to_string();
            if !is_silent && !matches!(node.role, "leader" | "voter") {
                let message = format!("log node {id} has no vote yet: it is {} Raft entries behind", node.lag_entries);
                self.problems.push(Problem::new(
                    Severity::Warning,
                    ProblemKind::LogNoVote,
                    &format!("log/{id}"),
                    message,
                ));
            }
            self.processes.push(Process {
                tier: Tier::Log,
                id,
                address: node.address,
                state: if is_silent { MISSING.to_owned() } else { node.role.to_uppercase() },
                detail: match node.role {
                    "leader" => format!("term {}", log.term),
                    _ => format!("{} entries behind", node.lag_entries),
                },
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use alluvium_logstore_api::nodes::NodeStatus;

    use super::*;

    #[test]
    fn a_log_node_without_a_vote_is_a_problem() {
        let node = |(node_id, role): (u64, &'static str)| NodeStatus {
            node_id,
            address: format!("log{node_id}:1"),
            role,
            incarnation: 1,
            lag_entries: 7,
            is_active: true,
        };
        let nodes = [(1, "leader"), (2, "voter"), (3, "learner")].map(node).into();
        let mut health = Health::default();
        health.add_log_nodes(ClusterStatus { term: 1, leader: 1, last_index: 9, committed_index: 9, nodes });
        let problems: Vec<_> =
            health.problems.iter().map(|problem| (problem.subject.as_str(), problem.kind.advice())).collect();
        assert!(matches!(problems[..], [("log/3", advice)] if advice.starts_with("Stop no other")), "{problems:?}");
    }
}
