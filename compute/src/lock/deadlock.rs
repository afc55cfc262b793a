//! Deadlock detection: the search for a cycle in the graph of waiting transactions.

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

impl LockTable {
    /// The error for `start`'s owner when it waits, by way of others, for itself. From then on it counts as waiting no more: the
    /// others of the cycle may look before it has left, and one victim is enough.
    pub(super) fn find_deadlock(&self, start: &Arc<Waiter>) -> Option<SqlError> {
        // All shards at once: an edge seen early could be gone when the last one is seen.
        let shards = self.lock_all();
        let mut waits = self.waits.lock();
        let lock_of = |name: LockName| shards[self.shard_index(name)].get(&name);

        let mut path = Vec::new();
        let mut seen = HashSet::new();
        let session = start.owner.session();
        if !search(session, session, &waits, &lock_of, &mut seen, &mut path) {
            return None;
        }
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
    seen: &mut HashSet<OwnerId>,
    path: &mut Vec<Edge>,
) -> bool {
    let Some((name, waiter)) = waits.get(&from) else { return false };
    let Some(lock) = lock_of(*name) else { return false };
    if matches!(waiter.kind, WaitKind::Bounded(_)) {
        return false;
    }
    for blocker in lock.blockers(waiter) {
        path.push(Edge { waiter: from, name: *name, modes: waiter.modes, blocker });
        if blocker == goal {
            return true;
        }
        if seen.insert(blocker) && search(blocker, goal, waits, lock_of, seen, path) {
            return true;
        }
        path.pop();
    }
    false
}
