//! Subscriptions, slots, jobs and imports: over HTTP, as metrics and as problems.
//!
//! A token that can only read sees them, so they hold no connection string, command or error message.

use std::time::Duration;

use alluvium_cluster::health::events::Severity;
use alluvium_cluster::health::{Problem, ProblemKind};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use metrics::Gauge;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;

use super::{Answer, Console, Question, Shared};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// The maximum number of subscriptions, slots, jobs or imports that are shown for each kind and branch. It also bounds
/// the number of metric series.
const MAX_FLOWS: usize = 100;
/// The lag beyond which a subscription is reported as a problem.
const MAX_LAG_SECONDS: f64 = 60.0;
/// The time after which a slot counts as stopped, if it has had changes and no consumer has read any.
const SLOT_STOPS_AFTER: Duration = Duration::from_secs(60 * 60);

/// The kind of a [`Flow`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum FlowKind {
    #[default]
    Subscription,
    Slot,
    Job,
    Import,
}

impl FlowKind {
    /// Returns the kind's name in the API and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            FlowKind::Subscription => "subscription",
            FlowKind::Slot => "slot",
            FlowKind::Job => "job",
            FlowKind::Import => "import",
        }
    }
}

/// A subscription, replication slot, scheduled job or import.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Flow {
    /// `subscription`, `slot`, `job` or `import`.
    #[schema(value_type = String)]
    pub kind: FlowKind,
    /// The branch.
    pub branch: String,
    /// The database.
    pub database: String,
    /// The name.
    pub name: String,
    /// The state, such as `streaming`, `inactive` or the step of an import.
    pub state: String,
    /// Additional information, such as the progress of a copy or a schedule.
    pub detail: String,
    /// For a subscription, the age of the oldest transaction that has arrived and is not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// For a slot, the size of the changes that its consumer has not confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_bytes: Option<u64>,
    /// For a slot, the further size at which it is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub safe_bytes: Option<u64>,
    /// A summary of the present error. Its message may quote rows, so only SQL shows that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The reason why the flow has stopped, if it is enabled and has no error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// For a slot, since when this process has seen it with changes that no consumer takes.
    #[serde(skip)]
    pub unread_since: Option<Instant>,
}

/// The flows of data into and out of a branch. A branch whose primary is not running shows none.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct Flows {
    /// Up to 100 of each kind, those with an error first.
    pub flows: Vec<Flow>,
    /// Computes that did not answer.
    pub unreachable: Vec<String>,
}

impl Flow {
    /// The flows that are shown, out of those of one kind and branch.
    pub fn shown(flows: impl Iterator<Item = Flow>) -> Vec<Flow> {
        let mut flows: Vec<Flow> = flows.collect();
        flows.sort_by_cached_key(|flow| (flow.error.is_none(), flow.problem().is_none()));
        flows.truncate(MAX_FLOWS);
        flows
    }

    fn subject(&self) -> [&str; 4] {
        [&self.branch, self.kind.name(), &self.database, &self.name]
    }

    fn problem(&self) -> Option<Problem> {
        let (failed, stopped) = match self.kind {
            FlowKind::Subscription => (ProblemKind::SubscriptionFailed, ProblemKind::SubscriptionStopped),
            FlowKind::Slot => (ProblemKind::SlotFailed, ProblemKind::SlotStopped),
            FlowKind::Job => (ProblemKind::JobFailed, ProblemKind::JobStopped),
            // An import stops only by failing.
            FlowKind::Import => (ProblemKind::ImportFailed, ProblemKind::ImportFailed),
        };
        let (class, what) = match (&self.error, self.lag_seconds) {
            (Some(error), _) => (failed, format!("has failed: {error}")),
            _ if let Some(reason) = &self.stopped => (stopped, format!("has stopped: {reason}")),
            (_, Some(lag)) if lag > MAX_LAG_SECONDS => {
                (ProblemKind::SubscriptionBehind, format!("is {lag:.0} s behind"))
            }
            _ if self.retained_bytes > self.safe_bytes => {
                (ProblemKind::SlotBehind, "retains more than half of its limit".to_owned())
            }
            _ => return None,
        };
        let Flow { kind, name, database, branch, .. } = self;
        let kind = kind.name();
        let message = format!("{kind} {name} of database {database} in branch {branch} {what}");
        Some(Problem::new(Severity::Warning, class, &self.subject().join("/"), message))
    }

    /// Records how long a slot has been left unread. `earlier` is the same slot at the previous poll.
    fn note_reading(&mut self, earlier: Option<&Flow>, now: Instant) {
        let has_advanced = earlier.is_some_and(|earlier| self.retained_bytes < earlier.retained_bytes);
        if self.state != "inactive" || self.retained_bytes.unwrap_or(0) == 0 || has_advanced {
            return;
        }
        let since = *self.unread_since.insert(earlier.and_then(|earlier| earlier.unread_since).unwrap_or(now));
        if now.duration_since(since) >= SLOT_STOPS_AFTER {
            self.stopped = Some("no consumer has taken its changes for an hour".to_owned());
        }
    }

    /// Sets the flow's gauges, and returns the handles that keep their series.
    fn publish(&self) -> Vec<Gauge> {
        let [branch, kind, database, name] = self.subject().map(str::to_owned);
        let labels = [("branch", branch), ("kind", kind), ("database", database), ("name", name)];
        let mut handles = Vec::new();
        for (metric, value) in [
            ("alluvium_replication_failed", Some(f64::from(u8::from(self.error.is_some())))),
            ("alluvium_replication_stopped", Some(f64::from(u8::from(self.stopped.is_some())))),
            ("alluvium_replication_lag_seconds", self.lag_seconds),
            ("alluvium_replication_retained_bytes", self.retained_bytes.map(|bytes| bytes as f64)),
            ("alluvium_replication_safe_bytes", self.safe_bytes.map(|bytes| bytes as f64)),
        ] {
            let Some(value) = value else { continue };
            let gauge = metrics::gauge!(metric, &labels);
            gauge.set(value);
            handles.push(gauge);
        }
        let labels = [&labels[..], &[("state", self.state.clone())][..]].concat();
        let state = metrics::gauge!("alluvium_replication_state", &labels);
        state.set(1.0);
        handles.push(state);
        handles
    }
}

impl Console {
    async fn ask_for_flows(&self, branch: Option<String>) -> Result<Flows, ErrorBody> {
        let processes = self.processes().await?;
        let question = Question::Flows { branch };
        let asked: Vec<_> = processes.iter().map(|process| self.ask::<Vec<Flow>>(process, &question)).collect();
        let answers = join_all(asked).await;
        let mut all = Flows::default();
        for (process, answer) in processes.into_iter().zip(answers) {
            match answer {
                Ok(flows) => all.flows.extend(flows),
                Err(_) => all.unreachable.push(process.name),
            }
        }
        Ok(all)
    }

    /// Reads the subscriptions, slots, jobs and imports of all branches, and publishes their metrics.
    pub(super) async fn watch_flows(&self) {
        let Ok(Flows { mut flows, unreachable }) = self.ask_for_flows(None).await else {
            // Inspections must not wait for the log service a second time.
            self.flows.lock().get_or_insert_default();
            return;
        };
        let mut known = self.flows.lock();
        let mut kept = Vec::new();
        for flow in flows.iter_mut().filter(|flow| flow.retained_bytes.is_some()) {
            let earlier = known.iter().flatten().find(|old| old.subject() == flow.subject());
            flow.note_reading(earlier, Instant::now());
        }
        for old in known.take().unwrap_or_default() {
            // A compute that does not answer has not solved its problems.
            if !unreachable.is_empty() && !flows.iter().any(|new| new.branch == old.branch) {
                kept.push(old);
            }
        }
        flows.append(&mut kept);
        *self.flow_gauges.lock() = flows.iter().flat_map(Flow::publish).collect();
        *known = Some(flows);
    }

    /// Returns the problems of the subscriptions, slots, jobs and imports, as they were last read.
    pub(super) async fn flow_problems(&self) -> Vec<Problem> {
        let is_unknown = self.flows.lock().is_none();
        if is_unknown {
            self.watch_flows().await;
        }
        self.flows.lock().iter().flatten().filter_map(Flow::problem).collect()
    }
}

/// Lists the subscriptions, replication slots, scheduled jobs and imports of a branch, with their lag and errors.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/replication",
    params(("cluster" = String, Path), ("branch" = String, Path)), responses((status = 200, body = Flows), Failures))]
pub(super) async fn list_flows(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    Ok(json(&console.ask_for_flows(Some(branch)).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_or_lagging_flow_is_among_those_that_are_shown() {
        let flow = |number| Flow { error: (number == MAX_FLOWS).then(String::new), ..Flow::default() };
        let shown = Flow::shown((0..=MAX_FLOWS).map(flow));
        assert!(shown.len() == MAX_FLOWS && shown[0].error.is_some());
        let slot = |bytes| Flow { retained_bytes: Some(bytes), safe_bytes: Some(199), ..Flow::default() };
        assert_eq!(Flow::shown((0..=200).map(slot))[0], slot(200));
    }

    #[test]
    fn a_slot_stops_when_nobody_has_taken_its_changes_for_long() {
        let begin = Instant::now();
        let mut earlier = None;
        let mut is_stopped = |minutes: u64, state: &str, bytes: u64| {
            let mut slot = Flow { state: state.to_owned(), retained_bytes: Some(bytes), ..Flow::default() };
            slot.note_reading(earlier.as_ref(), begin + Duration::from_secs(60 * minutes));
            earlier.insert(slot).stopped.is_some()
        };
        assert!(!is_stopped(0, "inactive", 0) && !is_stopped(100, "inactive", 5) && !is_stopped(159, "inactive", 9));
        assert!(is_stopped(160, "inactive", 9));
        // A consumer that polls by SQL is not seen as active.
        assert!(!is_stopped(161, "inactive", 3) && !is_stopped(162, "inactive", 3) && !is_stopped(300, "active", 9));
    }

    #[test]
    fn a_flow_that_is_far_behind_is_a_problem() {
        let slot = |bytes| Flow { retained_bytes: Some(bytes), safe_bytes: Some(100 - bytes), ..Flow::default() };
        let subscription = |lag| Flow { lag_seconds: Some(lag), ..Flow::default() };
        let flows = [slot(50), slot(51), subscription(60.0), subscription(61.0)];
        assert_eq!(flows.map(|flow| flow.problem().is_some()), [false, true, false, true]);
    }
}
