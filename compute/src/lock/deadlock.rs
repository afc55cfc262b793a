//! Deadlock detection: the search for a cycle in the graph of waiting transactions.
//!
//! A request waits for the holders that it conflicts with, and for conflicting requests before it in the queue. A cycle with an edge of
//! the second kind needs no victim: a request in it that no holder keeps out is granted ahead of its turn.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::error::{SqlError, SqlState};
use hashbrown::{HashMap, HashSet};

use super::table::{Lock, LockTable, WaitKind, Waiter};
use super::{LockModes, LockName, OwnerId};

/// One edge of the graph: `waiter` wants `name` in `modes`, and `blocker` is in the way.
struct Edge {
    waiter: OwnerId,
    name: LockName,
    modes: LockModes,
    blocker: OwnerId,
}

/// The edges that a search follows.
type Blockers = fn(&Lock, &Arc<Waiter>) -> Vec<OwnerId>;

impl LockTable {
    /// The error for `start`'s owner when it waits, by way of others, for itself. From then on it counts as waiting no more: the
    /// others of the cycle may look before it has left, and one victim is enough.
    pub(super) fn find_deadlock(&self, start: &Arc<Waiter>) -> Option<SqlError> {
        // All shards at once: an edge seen early could be gone when the last one is seen.
        let mut shards = self.lock_all();
        let mut waits = self.waits.lock();
        let session = start.owner.session();
        let lock_of = |name: LockName| shards[self.shard_index(name)].get(&name);
        let cycle = |blockers: Blockers| {
            let mut path = Vec::new();
            search(session, session, &waits, &lock_of, blockers, &mut HashSet::new(), &mut path).then_some(path)
        };
        let Some(path) = cycle(Lock::blocking_holders) else {
            // If holders keep out all requests of the cycle, a later check finds it again.
            let mut requests = cycle(Lock::blockers)?.into_iter().rev().filter_map(|edge| waits.get(&edge.waiter));
            let is_admitted = |(name, waiter): &&(LockName, Arc<Waiter>)| {
                matches!(waiter.kind, WaitKind::Queued)
                    && lock_of(*name).is_some_and(|lock| lock.blocking_holders(waiter).is_empty())
            };
            let (name, waiter) = requests.find(is_admitted)?.clone();
            drop(waits);
            shards[self.shard_index(name)].get_mut(&name)?.grant_first(name, &waiter, &self.waits);
            return None;
        };
        waits.remove(&session);
        self.deadlocks.fetch_add(1, Ordering::Relaxed);
        let detail: Vec<String> = path.iter().map(Edge::describe).collect();
        Some(
            SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
                .with_detail(detail.join("\n"))
                .with_hint("See server log for query details."),
        )
    }
}

impl Edge {
    fn describe(&self) -> String {
        let Self { waiter, name, modes, blocker } = self;
        format!(
            "Process {} waits for {} on {}; blocked by process {}.",
            waiter.number(),
            modes.name(),
            name.describe(),
            blocker.number()
        )
    }
}

/// Depth first from `from`; true when `goal` was reached, with `path` the way there.
fn search<'t>(
    from: OwnerId,
    goal: OwnerId,
    waits: &HashMap<OwnerId, (LockName, Arc<Waiter>)>,
    lock_of: &impl Fn(LockName) -> Option<&'t Lock>,
    blockers: Blockers,
    seen: &mut HashSet<OwnerId>,
    path: &mut Vec<Edge>,
) -> bool {
    let Some((name, waiter)) = waits.get(&from) else { return false };
    let Some(lock) = lock_of(*name) else { return false };
    if matches!(waiter.kind, WaitKind::Bounded(_)) {
        return false;
    }
    for blocker in blockers(lock, waiter) {
        path.push(Edge { waiter: from, name: *name, modes: waiter.modes, blocker });
        if blocker == goal {
            return true;
        }
        if seen.insert(blocker) && search(blocker, goal, waits, lock_of, blockers, seen, path) {
            return true;
        }
        path.pop();
    }
    false
}
