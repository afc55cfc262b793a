//! [`Participants`]: the computes of each branch, as they show themselves when they ask for its status. In memory of the
//! leader only, so that signs of life cost the log nothing.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use alluvium_logstore_api::client::{BranchStatus, ReplicaReport, ReplicaStatus, StatusCaller};
use alluvium_logstore_api::liveness::HAS_LEFT;
use alluvium_storage::{BranchId, Epoch};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time without requests after which a node assumes that it was not the leader, and so cannot know what the writer
/// did meanwhile.
const UNOBSERVED_AFTER: Duration = Duration::from_millis(500);
/// The time without a report after which a replica counts as gone.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// The maximum number of replicas that are tracked for a branch.
const MAX_REPLICAS: usize = 1000;
/// Longest name of a replica.
const MAX_NAME_BYTES: usize = 256;

struct Seen {
    epoch: Epoch,
    /// Last heartbeat of the epoch's holder.
    heard: Instant,
    /// Whether the primary has announced its shutdown.
    has_left: bool,
    /// Last status request of any caller.
    asked: Instant,
    /// The last report of each replica and its time, by replica name.
    replicas: BTreeMap<String, (ReplicaReport, Instant)>,
}

/// The computes of each branch, as known from their status requests.
#[derive(Default)]
pub(crate) struct Participants(Mutex<HashMap<BranchId, Seen>>);

impl Participants {
    /// Records the arrival of a status request. A heartbeat ends the writer's silence at once, because a busy log may answer it after
    /// a standby's request that arrived later.
    pub(crate) fn arrived(&self, branch: BranchId, by: &StatusCaller) {
        if let StatusCaller::Writer(epoch) = by
            && let Some(seen) = self.0.lock().get_mut(&branch).filter(|seen| seen.epoch == *epoch)
        {
            seen.heard = Instant::now();
        }
    }

    /// Records a status request as a heartbeat, and adds what is known of the branch's computes to the answer. The writer's silence
    /// counts until the request `arrived`: while the log was slow to answer it, the writer's heartbeats waited as well.
    pub(crate) fn asked(&self, branch: BranchId, by: &StatusCaller, arrived: Instant, status: &mut BranchStatus) {
        let now = Instant::now();
        let mut branches = self.0.lock();
        if !branches.contains_key(&branch) {
            // Those of deleted branches. After so long, an entry says no more than a new one.
            branches.retain(|_, seen| now.duration_since(seen.asked) <= UNOBSERVED_AFTER.max(GONE_AFTER));
        }
        let new = || Seen { epoch: status.epoch, heard: now, has_left: false, asked: now, replicas: BTreeMap::new() };
        let seen = branches.entry(branch).or_insert_with(new);
        let is_writer = matches!(by, StatusCaller::Writer(epoch) if *epoch == status.epoch);
        // Only the next epoch undoes a departure: a heartbeat that was sent before it may arrive after it.
        seen.has_left &= seen.epoch == status.epoch;
        if is_writer || seen.epoch != status.epoch || now.duration_since(seen.asked) > UNOBSERVED_AFTER {
            seen.epoch = status.epoch;
            seen.heard = now;
        }
        seen.has_left |= matches!(by, StatusCaller::Leaving(epoch) if *epoch == status.epoch);
        seen.asked = now;
        seen.replicas.retain(|_, (_, heard)| now.duration_since(*heard) < GONE_AFTER);
        if let StatusCaller::ReplicaLeaving(name) = by {
            seen.replicas.remove(name);
        }
        if let StatusCaller::Replica(report) = by
            && report.name.len() <= MAX_NAME_BYTES
            && (seen.replicas.len() < MAX_REPLICAS || seen.replicas.contains_key(&report.name))
        {
            seen.replicas.insert(report.name.clone(), (report.clone(), now));
        }
        status.writer_silence =
            Some(if seen.has_left { HAS_LEFT } else { arrived.saturating_duration_since(seen.heard) });
        let known = seen.replicas.values();
        status.replicas = known
            .map(|(report, heard)| ReplicaStatus { report: report.clone(), silence: now.duration_since(*heard) })
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::Lsn;

    use super::*;

    fn ask(participants: &Participants, current: u64, by: &StatusCaller) -> BranchStatus {
        let mut status = BranchStatus { epoch: Epoch(current), ..BranchStatus::default() };
        participants.asked(BranchId(1), by, Instant::now(), &mut status);
        status
    }

    #[tokio::test(start_paused = true)]
    async fn the_logs_own_delay_is_not_the_writers_silence() {
        let participants = Participants::default();
        let pause = Duration::from_millis(100);
        let mut status = ask(&participants, 1, &StatusCaller::Writer(Epoch(1)));
        tokio::time::advance(pause).await;
        let arrived = Instant::now();
        tokio::time::advance(3 * pause).await;
        participants.asked(BranchId(1), &StatusCaller::Other, arrived, &mut status);
        assert_eq!(status.writer_silence, Some(pause));
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_counts_before_it_is_answered() {
        let participants = Participants::default();
        let pause = Duration::from_millis(200);
        ask(&participants, 2, &StatusCaller::Writer(Epoch(2)));
        for (epoch, expected) in [(1, pause), (2, Duration::ZERO)] {
            tokio::time::advance(pause).await;
            participants.arrived(BranchId(1), &StatusCaller::Writer(Epoch(epoch)));
            assert_eq!(ask(&participants, 2, &StatusCaller::Other).writer_silence, Some(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_while_it_can_be_observed() {
        let participants = Participants::default();
        let pause = Duration::from_millis(300);
        let asked = |current, by: Option<u64>| {
            let by = by.map_or(StatusCaller::Other, |epoch| StatusCaller::Writer(Epoch(epoch)));
            ask(&participants, current, &by).writer_silence.expect("it is observed")
        };
        assert_eq!(asked(0, None), Duration::ZERO);
        tokio::time::advance(pause).await;
        assert_eq!(asked(0, None), pause, "there has been no writer yet");
        assert_eq!(asked(1, Some(1)), Duration::ZERO);
        tokio::time::advance(pause).await;
        assert_eq!(asked(1, None), pause);
        tokio::time::advance(pause).await;
        assert_eq!(asked(1, None), 2 * pause);
        assert_eq!(asked(2, Some(1)), Duration::ZERO, "a new writer begins, whatever the old one says");
        tokio::time::advance(pause).await;
        assert_eq!(asked(2, Some(1)), pause);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(asked(2, None), Duration::ZERO, "this node was not the leader meanwhile");
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_that_has_left_is_silent_at_once() {
        let participants = Participants::default();
        let silence = |current, by| ask(&participants, current, &by).writer_silence.expect("it is observed");
        assert_eq!(silence(2, StatusCaller::Writer(Epoch(2))), Duration::ZERO);
        assert_eq!(silence(2, StatusCaller::Leaving(Epoch(1))), Duration::ZERO, "that one has long been replaced");
        assert_eq!(silence(2, StatusCaller::Leaving(Epoch(2))), HAS_LEFT);
        assert_eq!(silence(2, StatusCaller::Other), HAS_LEFT);
        assert_eq!(silence(2, StatusCaller::Writer(Epoch(2))), HAS_LEFT, "a late heartbeat");
        tokio::time::advance(2 * UNOBSERVED_AFTER).await;
        assert_eq!(silence(2, StatusCaller::Other), HAS_LEFT, "a standby that polls late");
        assert_eq!(silence(3, StatusCaller::Other), Duration::ZERO, "the next one begins");
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_are_known_as_long_as_they_report() {
        let participants = Participants::default();
        let replica = |name: &str, lsn| {
            let report = ReplicaReport { name: name.to_owned(), applied_lsn: Lsn(lsn), lag: Duration::ZERO };
            StatusCaller::Replica(report)
        };
        ask(&participants, 1, &replica("a", 10));
        tokio::time::advance(Duration::from_secs(6)).await;
        ask(&participants, 1, &replica("b", 20));
        ask(&participants, 1, &replica("b", 30));
        let names = |status: BranchStatus| {
            let one = |replica: ReplicaStatus| (replica.report.name, replica.report.applied_lsn.0, replica.silence);
            status.replicas.into_iter().map(one).collect::<Vec<_>>()
        };
        let six = Duration::from_secs(6);
        let none = Duration::ZERO;
        let known = names(ask(&participants, 1, &StatusCaller::Other));
        assert_eq!(known, [("a".to_owned(), 10, six), ("b".to_owned(), 30, none)]);
        tokio::time::advance(Duration::from_secs(6)).await;
        assert_eq!(names(ask(&participants, 1, &StatusCaller::Other)), [("b".to_owned(), 30, six)]);
        ask(&participants, 1, &StatusCaller::ReplicaLeaving("b".to_owned()));
        assert_eq!(names(ask(&participants, 1, &StatusCaller::Other)), []);
        ask(&participants, 1, &replica("b", 30));
        ask(&participants, 1, &replica(&"x".repeat(MAX_NAME_BYTES + 1), 1));
        assert_eq!(ask(&participants, 1, &StatusCaller::Other).replicas.len(), 1);
    }
}
