//! Measuring shards: whether each one's owner answers a read, and whether it goes on reading the log.
//!
//! Every round asks the shards of `main`, those that failed before, and those of a few other branches in turn. Dormant shards are not asked.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_directory::Snapshot;
use alluvium_directory::record::BranchRecord;
use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_storage::{BranchId, Lsn, ShardId};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::health::events::Severity;
use crate::health::{Problem, ProblemKind};
use crate::instances::operation::Refusal;
use crate::storage::Storage;

/// The longest wait for one answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The time for which a shard's probes must fail before that is a problem. A shorter failure means that the shard is
/// being moved or attached.
const FAILS_AFTER: Duration = Duration::from_secs(2);
/// A shard that is behind the log and has read nothing for so long is stalled.
const STALLS_AFTER: Duration = Duration::from_secs(10);
/// The number of branches besides `main` that one round probes, in round-robin order. The round also probes up to as
/// many branches with suspect shards.
const BRANCHES_IN_ROUND: usize = 8;

/// The outcome of the probes of a shard that is not known to be healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Doubt {
    Fails(String),
    /// The shard has read the log only up to this LSN, which is not the end.
    Behind(Lsn),
}

#[derive(Default)]
struct State {
    /// The suspect shards, each with its probe outcome and the time since which that has been unchanged.
    doubts: BTreeMap<(BranchId, ShardId), (Doubt, Instant)>,
    /// The last branch that was probed in round-robin order.
    turn: BranchId,
}

/// The state that one monitor keeps between its probes of shards.
#[derive(Default)]
pub(crate) struct ShardProbes(Mutex<State>);

impl State {
    fn choose<'a>(&mut self, found: &'a Snapshot) -> Vec<&'a BranchRecord> {
        self.doubts.retain(|key, _| {
            found.dormancy(*key).is_none() && found.active.get(&key.0).is_some_and(|record| record.is_live())
        });
        let all: Vec<_> = found.active.values().filter(|record| record.is_live()).collect();
        let (before, after) = all.split_at(all.partition_point(|record| record.branch <= self.turn));
        let in_turn = || after.iter().chain(before).copied();
        let mut chosen: Vec<_> = in_turn().take(BRANCHES_IN_ROUND).collect();
        self.turn = chosen.last().map_or(self.turn, |record| record.branch);
        let is_in_doubt =
            |record: &&BranchRecord| record.layout.ids().any(|id| self.doubts.contains_key(&(record.branch, id)));
        chosen.extend(in_turn().filter(is_in_doubt).take(BRANCHES_IN_ROUND));
        chosen.extend(found.branches.get(&found.main_branch()));
        chosen.sort_by_key(|record| record.branch);
        chosen.dedup_by_key(|record| record.branch);
        chosen
    }

    fn note(&mut self, key: (BranchId, ShardId), doubt: Option<Doubt>, now: Instant) {
        let Some(doubt) = doubt else { return drop(self.doubts.remove(&key)) };
        let since = match (self.doubts.get(&key), &doubt) {
            (Some((Doubt::Fails(_), since)), Doubt::Fails(_)) => *since,
            (Some((known, since)), _) if *known == doubt => *since,
            _ => now,
        };
        self.doubts.insert(key, (doubt, since));
    }
}

fn problem(name: &str, shard: ShardId, doubt: &Doubt, lasted: Duration) -> Option<Problem> {
    let (kind, message) = match doubt {
        Doubt::Fails(reason) if lasted >= FAILS_AFTER => {
            (ProblemKind::ShardUnserved, format!("is not serving reads: {reason}"))
        }
        Doubt::Behind(lsn) if lasted >= STALLS_AFTER => {
            (ProblemKind::ShardStalled, format!("has not replayed the WAL past {lsn} for {} s", lasted.as_secs()))
        }
        _ => return None,
    };
    let message = format!("shard {shard} of branch {name} {message}");
    Some(Problem::new(Severity::Error, kind, &format!("{name}/{shard}"), message))
}

impl ShardProbes {
    /// Runs one round of probes. Returns the problems of all shards, including those that were probed in earlier
    /// rounds.
    pub(crate) async fn round(&self, storage: &Storage) -> Result<Vec<Problem>, Refusal> {
        let found = storage.directory.load().await?;
        let chosen = self.0.lock().choose(&found);
        let outcomes = join_all(chosen.into_iter().map(|record| probe_branch(storage, &found, record))).await;
        let mut state = self.0.lock();
        let now = Instant::now();
        outcomes.into_iter().flatten().for_each(|(key, doubt)| state.note(key, doubt, now));
        let problems = state.doubts.iter().filter_map(|((branch, shard), (doubt, since))| {
            problem(&found.branches.get(branch)?.name, *shard, doubt, now.duration_since(*since))
        });
        Ok(problems.collect())
    }
}

async fn probe_branch(
    storage: &Storage,
    found: &Snapshot,
    record: &BranchRecord,
) -> Vec<((BranchId, ShardId), Option<Doubt>)> {
    let branch = record.branch;
    let log_end = async {
        let log = ShiftedLog::new(storage.log.clone(), found.branch_history(branch)?.begins());
        // The outage of the log service is a problem of its own.
        Some(timeout(ANSWER_WITHIN, log.status(branch)).await.ok()?.ok()?.durable_lsn)
    };
    let shards: Vec<ShardId> = record.layout.ids().filter(|shard| found.dormancy((branch, *shard)).is_none()).collect();
    let probes = shards.clone().into_iter().map(|shard| timeout(ANSWER_WITHIN, storage.pages.probe(branch, shard)));
    let (log_end, answers) = futures::join!(log_end, join_all(probes));
    let doubts = answers.into_iter().map(|answer| match answer {
        Ok(Ok(read)) => log_end.is_some_and(|end| read < end).then_some(Doubt::Behind(read)),
        Ok(Err(error)) => Some(Doubt::Fails(error.to_string())),
        Err(_) => Some(Doubt::Fails(format!("timed out after {} s", ANSWER_WITHIN.as_secs()))),
    });
    shards.into_iter().map(|shard| (branch, shard)).zip(doubts).collect()
}

#[cfg(test)]
mod tests {
    use alluvium_storage::layout::ShardLayout;

    use super::*;

    #[test]
    fn a_shard_that_advances_is_not_stalled() {
        let mut state = State::default();
        let key = (BranchId(1), ShardId(0));
        let begin = Instant::now();
        let mut kind_after = |seconds: u64, doubt: Option<Doubt>| {
            let now = begin + Duration::from_secs(seconds);
            state.note(key, doubt, now);
            let (doubt, since) = state.doubts.get(&key)?;
            problem("main", key.1, doubt, now - *since).map(|problem| problem.kind)
        };
        assert_eq!(kind_after(0, Some(Doubt::Behind(Lsn(1)))), None);
        assert_eq!(kind_after(20, Some(Doubt::Behind(Lsn(2)))), None);
        assert_eq!(kind_after(30, Some(Doubt::Behind(Lsn(2)))), Some(ProblemKind::ShardStalled));
        assert_eq!(kind_after(31, Some(Doubt::Fails("one".into()))), None);
        assert_eq!(kind_after(33, Some(Doubt::Fails("another".into()))), Some(ProblemKind::ShardUnserved));
        assert_eq!(kind_after(34, None), None);
    }

    #[test]
    fn every_branch_has_its_turn_and_a_round_stays_small() {
        let record = |number| BranchRecord::new(BranchId(number), &format!("b{number}"), ShardLayout::SINGLE);
        let branches =
            std::sync::Arc::new(BTreeMap::from_iter((1..=100).map(|number| (BranchId(number), record(number)))));
        let found = Snapshot { active: branches.clone(), branches, ..Snapshot::default() };
        let mut state = State::default();
        let rounds: Vec<_> = (0..13).map(|_| state.choose(&found)).collect();
        assert!(rounds.iter().all(|round| round.len() <= BRANCHES_IN_ROUND + 1));
        assert!(found.branches.values().all(|record| rounds.iter().flatten().any(|asked| *asked == record)));
    }
}
