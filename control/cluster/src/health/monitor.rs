//! [`Monitor`]: inspects the cluster, remembers which processes are expected, and turns changes into events.
//!
//! Its state is one value of the metadata map. Any number of monitors may run: the one whose compare-and-swap changes the state
//! records the events of that change. While nothing changes, nothing is written.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore_api::client::{MetadataClient, SwapOutcome};
use alluvium_pageserver_api::clock::WallClock;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::health::damage::{record_reports, reported_problems};
use crate::health::events::{Event, Severity};
use crate::health::metadata_use::MetadataUse;
use crate::health::probes::ShardProbes;
use crate::health::{Health, Problem, ProblemKind, Roster, Tier, clocks, events};
use crate::instances::operation::{Operation, Refusal, RefusalKind, Verb};
use crate::metadata::{change, decode, encode};
use crate::{Computes, NodeState, Storage, key_hosts};

/// The metadata key of the monitor's state. A restored cluster has other processes, so the state is not archived.
const STATE: &str = "volatile/monitor";
/// A problem begins or ends only if that has been observed for this long. A failover takes less.
const SETTLES_AFTER: Duration = Duration::from_secs(3);
/// The longest wait for the log service in one step.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of expected processes in the monitor's stored state.
const MAX_EXPECTED: usize = 1000;
const MAX_OPEN_PROBLEMS: usize = 100;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct State {
    expected: Roster,
    /// The problems whose beginning has been recorded, and whose end has not.
    open: Vec<Problem>,
    /// The operations whose end has been recorded, by id. It has only those that the cluster remembers.
    recorded_operations: BTreeSet<String>,
}

/// The state that one monitor keeps between its rounds.
#[derive(Default)]
struct Observations {
    /// The problems that have appeared or disappeared without that being recorded yet, each with the time of the
    /// change.
    changing: Vec<(Problem, Instant)>,
    /// Wall clock when the log service stopped answering.
    outage_since_us: Option<u64>,
}

/// Inspects the cluster, tracks which processes are expected, and turns changes into events.
pub struct Monitor {
    metadata: Arc<dyn MetadataClient>,
    computes: Arc<Computes>,
    storage: Arc<Storage>,
    clock: WallClock,
    /// All tiers run in this process, so none can be missing.
    is_one_process: bool,
    observations: Mutex<Observations>,
    probes: ShardProbes,
    metadata_use: MetadataUse,
}

async fn in_time<T>(step: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
    let late = || Refusal::new(RefusalKind::Unavailable, "the log service does not answer");
    timeout(LOG_TIMEOUT, step).await.unwrap_or_else(|_| Err(late()))
}

impl Monitor {
    /// Creates the monitor of a cluster.
    pub fn new(
        metadata: Arc<dyn MetadataClient>,
        computes: Arc<Computes>,
        storage: Arc<Storage>,
        clock: WallClock,
        is_one_process: bool,
    ) -> Monitor {
        Monitor {
            metadata,
            computes,
            storage,
            clock,
            is_one_process,
            observations: Mutex::default(),
            probes: ShardProbes::default(),
            metadata_use: MetadataUse::default(),
        }
    }

    /// Returns the wall clock in microseconds since 1970 UTC, for the times of events and charts. No deletion depends
    /// on this clock.
    pub fn now_us(&self) -> u64 {
        self.clock.now().to_unix_us()
    }

    /// All events that are kept, the newest first.
    pub async fn events(&self) -> Result<Vec<Event>, Refusal> {
        events::list(&*self.metadata).await
    }

    /// Records an event, unless one of this time, kind and subject is there already.
    pub async fn record_once(&self, time_us: u64, event: Event) {
        let is_same =
            |known: &Event| (known.time_us, &known.kind, &known.subject) == (time_us, &event.kind, &event.subject);
        if !in_time(self.events()).await.is_ok_and(|known| known.iter().any(is_same)) {
            events::record(&*self.metadata, time_us, event).await;
        }
    }

    async fn state(&self) -> Result<(State, Option<u64>), Refusal> {
        match self.metadata.get(STATE).await? {
            Some(value) => Ok((decode(STATE, &value)?, Some(value.version))),
            None => Ok((State::default(), None)),
        }
    }

    /// Adds all other processes, including missing ones, to `health`, which initially holds the log nodes and the
    /// problems known to the caller. An unreadable directory is reported as a problem. No stored state is changed.
    pub async fn inspect(&self, mut health: Health) -> Health {
        let loaded = async {
            let computes = &self.computes;
            let storage = &self.storage;
            let damage = reported_problems(&*self.metadata);
            let directory = async {
                let directory = storage.directory.load().await?;
                Ok((storage.page_servers(&directory).await?, directory))
            };
            tokio::try_join!(computes.instances(), directory, storage.processes(), self.state(), damage)
        };
        let (loaded, of_shards) = tokio::join!(in_time(loaded), timeout(LOG_TIMEOUT, self.probes.round(&self.storage)));
        match loaded {
            Ok(((instances, mut unassigned), (servers, directory), reports, (state, _), damage)) => {
                health.problems.extend(damage);
                // The log has just answered. If it fails now, the next inspection reports that.
                health
                    .problems
                    .extend(in_time(key_hosts::problems(&*self.metadata, &reports)).await.unwrap_or_default());
                health.problems.extend(in_time(self.metadata_use.problem(&*self.metadata)).await.ok().flatten());
                health.problems.extend(of_shards.into_iter().flatten().flatten());
                // Only branches with an instance are asked, so that idle ones cause no requests.
                let is_served =
                    |name: &str| name == MAIN_NAME || instances.iter().any(|found| found.branch_name == name);
                for branch in directory.active.values() {
                    let is_attached = directory.dormant_records(branch.branch).next().is_none();
                    if branch.is_live() && is_attached && is_served(&branch.name) {
                        health.problems.extend(self.storage.clock_problem(branch).await);
                    }
                }
                unassigned.retain(|node| !self.is_one_process || node.node.state != NodeState::Idle);
                health.add_computes(&instances, &unassigned);
                if !self.is_one_process {
                    // An outage of the log service is a problem of its own.
                    health.problems.extend(in_time(self.storage.ignored_options(&servers)).await.into_iter().flatten());
                    health.problems.extend(clocks::problem(&reports));
                    health.add_page_servers(servers);
                    health.add_reported(reports);
                    health.add_missing(&state.expected);
                }
            }
            Err(refusal) => {
                let problem = match refusal.kind {
                    RefusalKind::Unavailable => Problem::log_unreachable(refusal.message),
                    // The log answers, but a record of its metadata map cannot be used.
                    _ => Problem::new(Severity::Error, ProblemKind::Other, "metadata", refusal.message),
                };
                if !health.problems.iter().any(|known| known.is_same(&problem)) {
                    health.problems.push(problem);
                }
            }
        }
        health.sort();
        health
    }

    /// Stores what has changed since the last call, with its events. To be called every few seconds with a fresh inspection.
    pub async fn note(&self, health: &Health) {
        let begun_us = self.now_us();
        let Ok(changes) = in_time(self.store(health)).await else {
            self.observations.lock().outage_since_us.get_or_insert(begun_us);
            return;
        };
        // Nothing can be recorded during an outage of the log.
        let outage = self.observations.lock().outage_since_us.take().map(|since_us| {
            let seconds = (begun_us.saturating_sub(since_us) / 1_000_000).max(1);
            let message = format!("the log service did not answer for about {seconds} s");
            (since_us, Event::error("log.outage", "log", message))
        });
        for (time_us, event) in outage.into_iter().chain(changes) {
            events::record(&*self.metadata, time_us, event).await;
        }
        // Without a timeout, which could come between the removal of a report and its event. The log has just answered.
        if let Err(error) = record_reports(&*self.metadata, begun_us).await {
            tracing::debug!(%error, "the health monitor cannot record corruption reports; retrying");
        }
    }

    /// Brings the stored state up to date, and returns the events of the change with their times.
    async fn store(&self, health: &Health) -> Result<Vec<(u64, Event)>, Refusal> {
        let ((before, version), operations) = tokio::try_join!(self.state(), self.computes.operations())?;
        let mut state = before.clone();
        let mut changes = Vec::new();
        let now_us = self.now_us();
        if !self.is_one_process && state.expected.len() < MAX_EXPECTED {
            state.expected.extend(health.permanent());
        }
        for problem in self.settled(&before.open, &health.problems) {
            let Problem { severity, kind, subject, message } = &problem;
            let kind = kind.name();
            if let Some(at) = state.open.iter().position(|open| open.is_same(&problem)) {
                state.open.remove(at);
                changes
                    .push((now_us, Event::info(&format!("{kind}.resolved"), subject, format!("resolved: {message}"))));
            } else if state.open.len() < MAX_OPEN_PROBLEMS {
                let event = Event::new(*severity, kind, subject, message);
                state.open.push(Problem { message: event.message.clone(), ..problem.clone() });
                changes.push((now_us, event));
            }
        }
        state.recorded_operations.clear();
        for (operation, _) in operations.iter().rev() {
            let Some(ended_us) = operation.ended_us else { continue };
            state.recorded_operations.insert(operation.id.clone());
            if !before.recorded_operations.contains(&operation.id) {
                changes.push((ended_us, event_of(operation).by(operation.actor.clone())));
            }
        }
        if state == before {
            return Ok(Vec::new());
        }
        let swapped = self.metadata.compare_and_swap(STATE, version, Some(encode(&state))).await?;
        Ok(if matches!(swapped, SwapOutcome::Swapped { .. }) { changes } else { Vec::new() })
    }

    /// Returns the problems that have begun or ended, meaning that they have been in only one of `open` and `observed`
    /// for long enough.
    fn settled(&self, open: &[Problem], observed: &[Problem]) -> Vec<Problem> {
        let lacks = |list: &[Problem], problem: &Problem| !list.iter().any(|other| other.is_same(problem));
        let ended = open.iter().filter(|problem| lacks(observed, problem));
        let differing = observed.iter().filter(|problem| lacks(open, problem)).chain(ended);
        let mut observations = self.observations.lock();
        let now = Instant::now();
        let mut changing = Vec::new();
        let mut settled = Vec::new();
        for problem in differing {
            let known = observations.changing.iter().find(|(known, _)| known.is_same(problem));
            let since = known.map_or(now, |(_, since)| *since);
            // Damage is confirmed before it is reported.
            let is_certain = problem.kind == ProblemKind::StorageDamaged && lacks(open, problem);
            if now.duration_since(since) < SETTLES_AFTER && !is_certain {
                changing.push((problem.clone(), since));
            } else if lacks(&settled, problem) {
                settled.push(problem.clone());
            }
        }
        observations.changing = changing;
        settled
    }

    /// Stops expecting a process that was removed on purpose. It is expected again if it comes back.
    pub async fn forget(&self, tier: Tier, id: &str) -> Result<(), Refusal> {
        let entry = (tier, id.to_owned());
        let subject = format!("{}/{id}", tier.name());
        if !self.state().await?.0.expected.contains(&entry) {
            return Err(Refusal::new(RefusalKind::NotFound, format!("{subject} is not monitored")));
        }
        let without = |state: Option<State>| {
            let mut state = state?;
            state.expected.remove(&entry);
            state.open.retain(|problem| problem.subject != subject);
            Some(state)
        };
        change(&*self.metadata, STATE, without).await?;
        let event = Event::info("node.forgotten", &subject, format!("{subject} is no longer monitored"));
        events::record(&*self.metadata, self.now_us(), event).await;
        Ok(())
    }
}

fn event_of(operation: &Operation) -> Event {
    let id = &operation.instance;
    let (verb, action) = match operation.verb {
        Verb::Create => ("create", "creation of"),
        Verb::Update => ("update", "update of"),
        Verb::Delete => ("delete", "deletion of"),
        Verb::Switchover => ("switchover", "switchover of"),
        Verb::Failover => ("failover", "requested failover of"),
        Verb::Restart => ("restart", "restart of"),
        Verb::InjectFault => ("inject_fault", "fault injection into"),
    };
    let kind = format!("instance.{verb}");
    // An empty read pool wants no nodes, and a count of them would read like a failure.
    let nodes = operation.nodes.filter(|(_, wanted)| operation.wanted.is_some() && *wanted > 0);
    match (&operation.error, nodes) {
        (Some(error), _) => Event::error(&kind, id, format!("{action} instance {id} failed: {error}")),
        (None, Some((ready, wanted))) => {
            Event::info(&kind, id, format!("{action} instance {id} is done: {ready} of {wanted} nodes ready"))
        }
        (None, None) => Event::info(&kind, id, format!("{action} instance {id} is done")),
    }
}
