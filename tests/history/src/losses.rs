//! Histories in which failovers have lost commits that were already read or acknowledged.
//!
//! The lists at the end tell which commits were lost. Such a history is a tree: the lost commits of a primary, and their readers, branch
//! off where the next primary begins. No dependency may lead from a branch back to the trunk, and the trunk and the path to the end of each
//! branch must be free of anomalies.

use std::collections::{BTreeMap, BTreeSet};

use crate::guarded::find_lost_updates;
use crate::lists::{appends, finding};
use crate::{Anomaly, Answer, Finding, History, Operation, Outcome, Transaction};

/// The result of [`History::check_losses`]. Transactions are named by their place in the history.
#[derive(Debug, Default)]
pub struct Losses {
    /// The anomalies.
    pub findings: Vec<Finding>,
    /// The lost commits that had been acknowledged or read.
    pub commits: BTreeSet<usize>,
    /// The transactions that read them.
    pub readers: BTreeSet<usize>,
}

impl History {
    /// [`History::check`] for a history with asynchronous commits. `last` has the lists at the end. The primaries must all be named
    /// in [`History::primaries`], and have taken their epochs in that order.
    pub fn check_losses(&self, last: &BTreeMap<u64, Vec<u64>>) -> Losses {
        let mut losses = Losses::default();
        let survivors = self.survivors(last, &mut losses);
        self.find_readers(&survivors, &mut losses);
        let Losses { findings, commits, readers } = &mut losses;
        let is_on_trunk = |number: usize| !commits.contains(&number) && !readers.contains(&number);
        findings.extend(find_lost_updates(self));
        findings.extend(self.part(is_on_trunk, &survivors).check_order());
        let applied: BTreeSet<usize> = survivors.union(commits).copied().collect();
        let primary_of = |number: usize| self.transactions[number].primary;
        let losers: BTreeSet<u64> = commits.iter().map(|number| primary_of(*number)).collect();
        for primary in losers {
            let is_earlier = |number: usize| self.primaries[&primary_of(number)] < self.primaries[&primary];
            let is_on_path =
                |number: usize| primary_of(number) == primary || survivors.contains(&number) && is_earlier(number);
            findings.extend(self.part(is_on_path, &applied).check_order());
        }
        findings.sort();
        findings.dedup();
        losses
    }

    /// The transactions whose appends are in `last`. Notes the acknowledged ones that are not.
    fn survivors(&self, last: &BTreeMap<u64, Vec<u64>>, losses: &mut Losses) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut missing = BTreeSet::new();
        for ((key, value), append) in appends(self).into_iter().filter(|(_, append)| !append.undone) {
            let is_found = last.get(&key).is_some_and(|list| list.contains(&value));
            let writers = if is_found { &mut found } else { &mut missing };
            writers.insert(append.transaction);
        }
        for number in missing {
            let transaction = &self.transactions[number];
            if found.contains(&number) {
                losses.findings.push(finding(Anomaly::PartialCommit, [number], "only some of its appends have lasted"));
            } else if matches!(transaction.outcome, Outcome::Committed(_)) {
                losses.commits.insert(number);
                if !transaction.is_asynchronous {
                    losses.findings.push(finding(Anomaly::LostAppend, [number], "a synchronous commit was lost"));
                }
            }
        }
        found
    }

    /// Notes the reads of lost commits, and reports the forbidden ones.
    fn find_readers(&self, survivors: &BTreeSet<usize>, losses: &mut Losses) {
        let appended = appends(self);
        let is_lost =
            |writer: usize| !survivors.contains(&writer) && self.transactions[writer].outcome != Outcome::Aborted;
        for (number, reader) in self.transactions.iter().enumerate() {
            let is_acknowledged = matches!(reader.outcome, Outcome::Committed(_));
            for (place, statement) in reader.statements.iter().enumerate() {
                for operation in &statement.operations {
                    let (key, list, is_locked) = match operation {
                        Operation::Append { .. } | Operation::Lock => continue,
                        Operation::Read { key, list }
                        | Operation::ReadGuarded { key, list }
                        | Operation::Check { key, list } => (*key, list, false),
                        Operation::ReadNewest { key, list } => (*key, list, true),
                    };
                    let may_be_undurable =
                        matches!(operation, Operation::Check { .. }) || reader.may_read_undurable(place);
                    let writers = list.iter().filter_map(|value| Some(appended.get(&(key, *value))?.transaction));
                    for lost in writers.filter(|writer| *writer != number && is_lost(*writer)) {
                        losses.commits.insert(lost);
                        losses.readers.insert(number);
                        let writer = &self.transactions[lost];
                        // Any query may see an asynchronous commit, but a synchronous COMMIT vouches for its locked rows.
                        let may_read = if writer.is_asynchronous {
                            !is_acknowledged || reader.is_asynchronous || !is_locked
                        } else {
                            !is_acknowledged && may_be_undurable
                        };
                        let is_forbidden = !may_read || reader.primary != writer.primary || survivors.contains(&number);
                        let anomaly = match statement.confirmed {
                            _ if is_forbidden => Anomaly::LostDependency,
                            // An answer waits until a commit is visible, and an asynchronous one is visible before it is durable.
                            _ if writer.is_asynchronous => continue,
                            Some((Answer::Error, _)) => Anomaly::ErrorFromLostCommit,
                            Some((Answer::Result, _)) => Anomaly::ResultFromLostCommit,
                            None => continue,
                        };
                        let text = format!("key {key} was read as {list:?}");
                        losses.findings.push(finding(anomaly, [lost, number], text));
                    }
                }
            }
        }
    }

    /// Some transactions, in their places. The `applied` ones count as committed, although that may never have been told.
    fn part(&self, is_kept: impl Fn(usize) -> bool, applied: &BTreeSet<usize>) -> History {
        let transactions = self.transactions.iter().enumerate().map(|(number, transaction)| {
            if !is_kept(number) {
                Transaction::begun(transaction.primary, transaction.isolation)
            } else if transaction.outcome == Outcome::Unknown && applied.contains(&number) {
                Transaction { outcome: Outcome::Committed(u64::MAX), ..transaction.clone() }
            } else {
                transaction.clone()
            }
        });
        History { transactions: transactions.collect(), primaries: self.primaries.clone() }
    }
}
