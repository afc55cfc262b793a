//! [`Standing`]: confirms a primary's epoch while the threads that write the log are busy.
//!
//! A linearizable read needs a round of Raft messages. These wait behind the appends of a load, on the connections and on the threads
//! of a majority, and the primary's statements would wait with them. So each node publishes its term and its epochs in memory, and
//! the leader asks the voters for their terms over connections that carry no log.
//!
//! If a majority reports no later term after a heartbeat has arrived, no later leader existed at its arrival. Every epoch that
//! had been granted by then is therefore among those that this leader has published. The node keeps three rules for that:
//!
//! 1. It publishes a term, and its voters, before it sends any further message. A vote is thus never ahead of the published term.
//! 2. It publishes an epoch before it answers the request for it.
//! 3. It counts as the leader only once it has applied an entry of its own term, and so all grants of earlier leaders.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use alluvium_storage::{BranchId, Epoch};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;

/// Another voting member of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Voter {
    pub raft_id: u64,
    /// Its address. It is `None` if the member is about to be removed, and then the voter counts as silent.
    pub address: Option<String>,
}

/// The way to ask other nodes for their published terms.
pub(crate) trait TermSource: Send + Sync {
    /// Returns the Raft id and the [`Standing::term`] of the node at an address, or `None` if it does not answer.
    fn ask(&self, address: &str) -> BoxFuture<'static, Option<(u64, u64)>>;
}

/// The outcome of [`Standing::confirm`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The epoch was the newest at some time during the call.
    Confirmed,
    /// A voter has a later term, so the caller should look for another leader.
    Deposed,
    /// Only a linearizable read can tell.
    Unknown,
}

#[derive(Default)]
struct Published {
    term: u64,
    /// The other voters, while this node leads and has applied an entry of its term.
    followers: Option<Arc<[Voter]>>,
    epochs: HashMap<BranchId, Epoch>,
}

/// The part of a node's state that other threads read in order to confirm an epoch.
#[derive(Default)]
pub(crate) struct Standing {
    published: Mutex<Published>,
    source: OnceLock<Box<dyn TermSource>>,
}

impl Standing {
    /// Sets the way to the other nodes. Only the first call has an effect.
    pub(crate) fn ask_through(&self, source: Box<dyn TermSource>) {
        let _ = self.source.set(source);
    }

    /// Returns whether [`Standing::confirm`] can reach other nodes.
    pub(crate) fn has_source(&self) -> bool {
        self.source.get().is_some()
    }

    /// Returns the highest term in which this node may have voted.
    pub(crate) fn term(&self) -> u64 {
        self.published.lock().term
    }

    /// Publishes the node's term. `followers` is `None` unless the node leads and has applied an entry of that term.
    pub(crate) fn set_role(&self, term: u64, followers: Option<Arc<[Voter]>>) {
        let mut published = self.published.lock();
        published.term = term;
        published.followers = followers;
    }

    /// Publishes the epoch of a branch, or that it has none.
    pub(crate) fn set_epoch(&self, branch: BranchId, epoch: Option<Epoch>) {
        let epochs = &mut self.published.lock().epochs;
        match epoch {
            Some(epoch) => epochs.insert(branch, epoch),
            None => epochs.remove(&branch),
        };
    }

    /// Replaces the epochs of all branches.
    pub(crate) fn set_epochs(&self, epochs: HashMap<BranchId, Epoch>) {
        self.published.lock().epochs = epochs;
    }

    /// Returns the term and the other voters, if this node leads and `epoch` is the newest that it has granted.
    fn lead_for(&self, branch: BranchId, epoch: Epoch) -> Option<(u64, Arc<[Voter]>)> {
        let published = self.published.lock();
        let followers = published.followers.clone().filter(|_| published.epochs.get(&branch) == Some(&epoch))?;
        Some((published.term, followers))
    }

    /// Finds out whether `epoch` is the newest of a branch, without the log's thread.
    pub(crate) async fn confirm(&self, branch: BranchId, epoch: Epoch) -> Verdict {
        let Some((source, (term, followers))) = self.source.get().zip(self.lead_for(branch, epoch)) else {
            return Verdict::Unknown;
        };
        let mut answers = FuturesUnordered::new();
        for Voter { raft_id, address } in followers.iter().cloned() {
            let Some(answer) = address.map(|address| source.ask(&address)) else { continue };
            // Another incarnation of the node does not know the votes of this one.
            answers.push(async move { answer.await.filter(|(found, _)| *found == raft_id) });
        }
        // This node is the remaining member of the majority.
        let mut missing = followers.len().div_ceil(2);
        while missing > 0 {
            match answers.next().await {
                Some(Some((_, theirs))) if theirs > term => return Verdict::Deposed,
                Some(Some(_)) => missing -= 1,
                Some(None) => {}
                None => return Verdict::Unknown,
            }
        }
        Verdict::Confirmed
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const BRANCH: BranchId = BranchId(1);
    const TERM: u64 = 5;

    /// Answers with the Raft id and the term that an address spells.
    struct Spelled;

    impl TermSource for Spelled {
        fn ask(&self, address: &str) -> BoxFuture<'static, Option<(u64, u64)>> {
            let answer = address.split_once(' ').map(|(id, term)| (id.parse().unwrap(), term.parse().unwrap()));
            std::future::ready(answer).boxed()
        }
    }

    /// A leader whose followers have the Raft ids from 2 on.
    fn leader(answers: &[&str]) -> Standing {
        let standing = Standing::default();
        standing.ask_through(Box::new(Spelled));
        let voter = |(raft_id, address): (u64, &&str)| Voter { raft_id, address: Some((*address).to_owned()) };
        standing.set_role(TERM, Some((2..).zip(answers).map(voter).collect()));
        standing.set_epoch(BRANCH, Some(Epoch(3)));
        standing
    }

    fn verdict(standing: &Standing, epoch: u64) -> Verdict {
        standing.confirm(BRANCH, Epoch(epoch)).now_or_never().expect("every answer is at hand")
    }

    #[test]
    fn a_majority_without_a_later_term_confirms() {
        let cases: [(&[&str], Verdict); 10] = [
            (&[], Verdict::Confirmed),
            (&["silent"], Verdict::Unknown),
            (&["silent", "3 5"], Verdict::Confirmed),
            (&["silent", "3 4"], Verdict::Confirmed),
            (&["silent", "3 6"], Verdict::Deposed),
            (&["silent", "9 5"], Verdict::Unknown),
            (&["2 5", "silent", "silent"], Verdict::Unknown),
            (&["2 5", "silent", "4 5"], Verdict::Confirmed),
            (&["2 5", "silent", "silent", "silent"], Verdict::Unknown),
            (&["2 5", "silent", "silent", "5 5"], Verdict::Confirmed),
        ];
        for (answers, expected) in cases {
            assert_eq!(verdict(&leader(answers), 3), expected, "{answers:?}");
        }
    }

    #[test]
    fn only_a_leader_confirms_and_only_its_newest_epoch() {
        let standing = leader(&["2 5", "3 5"]);
        assert_eq!([2, 4].map(|epoch| verdict(&standing, epoch)), [Verdict::Unknown; 2]);
        standing.set_epoch(BRANCH, None);
        assert_eq!(verdict(&standing, 3), Verdict::Unknown);
        standing.set_epoch(BRANCH, Some(Epoch(3)));
        standing.set_role(TERM, None);
        assert_eq!(verdict(&standing, 3), Verdict::Unknown);
    }
}
