//! Health of the cluster: its processes, and the problems that follow from their states. Pure functions; [`crate::health::monitor`] feeds them.

pub mod actor;
pub(crate) mod advice;
pub mod clocks;
pub mod damage;
pub mod events;
mod metadata_use;
pub mod monitor;
pub(crate) mod probes;
mod problem;
pub mod processes;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::events::Severity;
pub use self::problem::{Problem, ProblemKind};
use crate::instances::record::{InstanceType, NodeState};
use crate::instances::view::{InstanceStatus, NodeStatus};

/// The lag beyond which a replica is reported as a problem.
const MAX_LAG_SECONDS: f64 = 10.0;
/// The state of a process that is expected but does not report.
pub const MISSING: &str = "MISSING";

/// The tier of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Tier {
    Compute,
    Cache,
    Pages,
    Compactor,
    Log,
}

impl Tier {
    /// All tiers, from the clients down.
    pub const ALL: [Tier; 5] = [Tier::Compute, Tier::Cache, Tier::Pages, Tier::Compactor, Tier::Log];

    /// Returns the tier's name in the API and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Tier::Compute => "compute",
            Tier::Cache => "cache",
            Tier::Pages => "pages",
            Tier::Compactor => "compactor",
            Tier::Log => "log",
        }
    }
}

/// One process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pub tier: Tier,
    /// The name of the process within its tier.
    pub id: String,
    /// The address at which the process listens, or empty if it is unknown.
    pub address: String,
    /// The role of the process in capitals, or [`MISSING`].
    pub state: String,
    /// A human-readable remark, such as the instance or the lag of the process.
    pub detail: String,
}

/// One page server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageServerStatus {
    pub id: String,
    /// The `host:port` at which the page server serves computes.
    pub address: String,
    /// The number of shards of all branches that are assigned to the page server, excluding dormant shards.
    pub shards: usize,
    /// The page server's zone, or empty if it has none.
    pub zone: String,
    /// The number of shards of other zones for which the page server has a secondary.
    pub secondary_shards: usize,
    /// Whether the page server has sent a heartbeat recently. This is known only after it has been observed for a few
    /// seconds.
    pub is_present: bool,
}

/// The result of one inspection. The cluster is healthy if there is no problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The problems, the most severe first.
    pub problems: Vec<Problem>,
    /// The processes, by tier and name.
    pub processes: Vec<Process>,
    /// The branch `main` has a primary that runs and is not suspended.
    pub main_is_running: bool,
    /// The names of the computes that run with `--transient`.
    pub transient_computes: BTreeSet<String>,
}

/// The processes that have run and have not been forgotten by an operator, by tier and name.
///
/// Log nodes are not in it, because Raft's membership lists them. Compactors are interchangeable and change their names, so one entry
/// stands for all: at least one is expected.
pub(crate) type Roster = BTreeSet<(Tier, String)>;

/// The name of the entry that stands for all compactors.
const ANY_COMPACTOR: &str = "compactors";

impl Health {
    /// Adds the computes, and the problems of their instances.
    pub(crate) fn add_computes(&mut self, instances: &[InstanceStatus], unassigned: &[NodeStatus]) {
        let writes =
            |node: &NodeStatus| node.is_present && matches!(node.node.state, NodeState::Primary | NodeState::Suspended);
        let is_primary = |found: &InstanceStatus| found.instance.instance_type == InstanceType::Primary;
        let of_main = instances.iter().filter(|found| is_primary(found) && found.branch_name == "main");
        let mut nodes = of_main.flat_map(|found| &found.nodes).chain(unassigned);
        self.main_is_running = nodes.any(|node| node.is_present && node.node.state == NodeState::Primary);
        let mut no_primary = Vec::new();
        // A compute with a fixed role belongs to no instance.
        if !instances.iter().any(|found| is_primary(found) && found.branch_name == "main")
            && !unassigned.iter().any(writes)
        {
            no_primary.push("main");
        }
        for found in instances {
            let id = &found.id;
            let ready = found.ready();
            let wanted = found.instance.wanted_nodes();
            // A suspended instance that resumes has a starting node and is still marked as suspended.
            let is_resuming = found.instance.is_suspended && found.nodes.iter().any(|node| node.is_present);
            if is_primary(found) && !is_resuming && !found.nodes.iter().any(writes) {
                no_primary.push(found.branch_name.as_str());
            } else if ready < wanted && !is_resuming {
                let message = format!("instance {id} has {ready} of {wanted} nodes ready");
                self.problems.push(Problem::new(Severity::Warning, ProblemKind::InstanceDegraded, id, message));
            }
            found.nodes.iter().for_each(|node| self.add_compute(node, format!("instance {id}")));
        }
        unassigned.iter().for_each(|node| self.add_compute(node, String::new()));
        for branch in no_primary {
            let message = format!("branch {branch} has no primary");
            self.problems.push(Problem::new(Severity::Error, ProblemKind::PrimaryMissing, branch, message));
        }
    }

    fn add_compute(&mut self, node: &NodeStatus, detail: String) {
        let follows = node.is_present && matches!(node.node.state, NodeState::Standby | NodeState::Replica);
        if let Some(lag) = node.lag_seconds.filter(|lag| follows && *lag > MAX_LAG_SECONDS) {
            let message = format!("compute {} is {lag:.0} s behind the log", node.name);
            self.problems.push(Problem::new(Severity::Warning, ProblemKind::ReplicaBehind, &node.name, message));
        }
        let state = if node.is_present { format!("{:?}", node.node.state).to_uppercase() } else { MISSING.to_owned() };
        let id = node.name.clone();
        let address = node.node.address.clone();
        if node.node.is_transient {
            self.transient_computes.insert(id.clone());
        }
        self.processes.push(Process { tier: Tier::Compute, id, address, state, detail });
    }

    pub(crate) fn add_page_servers(&mut self, servers: Vec<PageServerStatus>) {
        self.processes.extend(servers.into_iter().map(|server| Process {
            tier: Tier::Pages,
            id: server.id,
            address: server.address,
            state: if server.is_present { "READY" } else { MISSING }.to_owned(),
            detail: format!("{} shard{}", server.shards, if server.shards == 1 { "" } else { "s" }),
        }));
    }

    /// Adds compactors and cache nodes, which are known by their reports.
    pub(crate) fn add_reported(&mut self, reports: Vec<crate::health::processes::Process>) {
        for report in reports {
            let tier = [Tier::Compactor, Tier::Cache].into_iter().find(|tier| tier.name() == report.tier);
            self.processes.extend(tier.map(|tier| Process {
                tier,
                id: report.name,
                address: String::new(),
                state: "READY".to_owned(),
                detail: format!("version {}", report.version),
            }));
        }
    }

    /// Returns the running processes as entries of the roster, the list of expected processes.
    fn present(&self) -> Roster {
        let running = self.processes.iter().filter(|process| process.state != MISSING && process.tier != Tier::Log);
        let name = |process: &Process| match process.tier {
            Tier::Compactor => ANY_COMPACTOR.to_owned(),
            _ => process.id.clone(),
        };
        running.map(|process| (process.tier, name(process))).collect()
    }

    /// The running processes that are expected from now on: all but transient computes.
    pub(crate) fn permanent(&self) -> Roster {
        let mut present = self.present();
        present.retain(|(tier, id)| *tier != Tier::Compute || !self.transient_computes.contains(id));
        present
    }

    /// Adds a problem for each expected process that does not run. A process that has been forgotten is not shown, though its
    /// record may remain.
    pub(crate) fn add_missing(&mut self, expected: &Roster) {
        let absent: Roster = expected.difference(&self.present()).cloned().collect();
        self.processes.retain(|process| {
            process.state != MISSING
                || process.tier == Tier::Log
                || absent.contains(&(process.tier, process.id.clone()))
        });
        for (tier, id) in absent {
            let message = match tier {
                Tier::Compactor => "no compactor is running".to_owned(),
                Tier::Pages => format!("page server {id} is missing"),
                Tier::Cache => format!("cache node {id} is missing"),
                Tier::Compute | Tier::Log => format!("{} {id} is missing", tier.name()),
            };
            self.problems.push(Problem::new(
                Severity::Warning,
                ProblemKind::NodeMissing,
                &format!("{}/{id}", tier.name()),
                message,
            ));
            if !self.processes.iter().any(|process| (process.tier, &process.id) == (tier, &id)) {
                let address = String::new();
                let detail = String::new();
                self.processes.push(Process { tier, id, address, state: MISSING.to_owned(), detail });
            }
        }
    }

    /// Puts the most severe problems first, and the processes in order.
    pub fn sort(&mut self) {
        self.problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        self.processes.sort_by(|one, other| (one.tier, &one.id).cmp(&(other.tier, &other.id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::record::Node;

    fn running(processes: &[(Tier, &str)]) -> Health {
        let process = |(tier, id): &(Tier, &str)| Process {
            tier: *tier,
            id: (*id).to_owned(),
            address: String::new(),
            state: "READY".to_owned(),
            detail: String::new(),
        };
        Health { processes: processes.iter().map(process).collect(), ..Health::default() }
    }

    #[test]
    fn a_process_that_has_run_is_expected() {
        let expected = running(&[(Tier::Pages, "a"), (Tier::Pages, "b"), (Tier::Compactor, "old")]).present();
        let mut health = running(&[(Tier::Pages, "a"), (Tier::Compactor, "new")]);
        health.add_missing(&expected);
        let messages: Vec<&str> = health.problems.iter().map(|problem| problem.message.as_str()).collect();
        assert_eq!(messages, ["page server b is missing"]);
    }

    #[test]
    fn a_transient_compute_is_not_missed() {
        let inspect = |is_present| {
            let mut health = Health::default();
            for (name, is_transient) in [("fixed", false), ("scaled", true)] {
                let node = Node { is_transient, ..Node::new(String::new(), NodeState::Replica) };
                let status = NodeStatus { name: name.to_owned(), node, is_present, lag_seconds: None };
                health.add_compute(&status, String::new());
            }
            health
        };
        let mut health = inspect(false);
        health.add_missing(&inspect(true).permanent());
        let messages: Vec<&str> = health.problems.iter().map(|problem| problem.message.as_str()).collect();
        assert_eq!((messages, health.processes.len()), (vec!["compute fixed is missing"], 1));
    }
}
