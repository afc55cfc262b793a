//! Deadlock detection: the search for a cycle in the graph of waiting transactions.
//!
//! A request waits for the holders that it conflicts with, and for conflicting requests before it in the queue. A cycle with an edge of
//! the second kind needs no victim: a request in it that no holder keeps out is granted ahead of its turn.
//!
//! A waiter searches once. Every new edge begins or ends at a new waiter, or ends at a session that runs, so the waiter that
//! closes a cycle finds it. Most searches end after a look at the holders, whatever the length of the queue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{SqlError, SqlState};
use hashbrown::{HashMap, HashSet};

use super::table::{Lock, LockTable, Search, WaitKind, Waiter, Waits};
use super::{LockModes, LockName, OwnerId};

/// One edge of the graph: `waiter` wants `name` in `modes`, and `blocker` is in the way.
#[derive(Clone, Copy)]
struct Edge {
    waiter: OwnerId,
    name: LockName,
    modes: LockModes,
    blocker: OwnerId,
}

/// The edges that a search follows.
#[derive(Clone, Copy, PartialEq)]
enum Edges {
    Holders,
    HoldersAndQueues,
}

impl LockTable {
    /// Checks whether the owner of `start` transitively waits for itself. A victim no longer counts as waiting. Other
    /// members of the cycle may search before the victim has left, and one victim is enough.
    pub(super) fn find_deadlock(&self, name: LockName, start: &Arc<Waiter>) -> Search {
        if !self.holders_lead_back_to(name) {
            return Search::NoCycle;
        }
        // All shards at once: an edge seen early could be gone when the last one is seen.
        let mut shards = self.lock_all();
        let mut waits = self.waits.lock();
        let session = start.owner.session();
        let lock_of = |name: LockName| shards[self.shard_index(name)].get(&name);
        let Some(mut path) = cycle(session, &waits, &lock_of, Edges::Holders) else {
            let Some(path) = cycle(session, &waits, &lock_of, Edges::HoldersAndQueues) else { return Search::NoCycle };
            let mut requests = path.into_iter().rev().filter_map(|edge| waits.get(&edge.waiter));
            let is_admitted = |(name, waiter): &&(LockName, Arc<Waiter>)| {
                matches!(waiter.kind, WaitKind::Queued)
                    && lock_of(*name).is_some_and(|lock| lock.blocking_holders(waiter).is_empty())
            };
            let admitted = requests.find(is_admitted).cloned();
            drop(waits);
            if let Some((name, waiter)) = admitted
                && let Some(lock) = shards[self.shard_index(name)].get_mut(&name)
            {
                lock.grant_first(name, &waiter, &self.waits);
            }
            return Search::Again;
        };
        let loses = |edge: &Edge| waits.get(&edge.waiter).is_some_and(|(_, waiter)| waiter.loses_deadlocks);
        // The path begins at the searching session, which is the victim unless another one has volunteered.
        // A client's schema change volunteers too, but background work goes first, because no client sees it fail.
        let background = path.iter().position(|edge| loses(edge) && edge.waiter.is_background());
        let place = background.or_else(|| path.iter().position(loses)).unwrap_or(0);
        path.rotate_left(place);
        let victim = waits.remove(&path[0].waiter);
        drop(waits);
        self.deadlocks.fetch_add(1, Ordering::Relaxed);
        let detail: Vec<String> = path.iter().map(Edge::describe).collect();
        let error = SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
            .with_detail(detail.join("\n"))
            .with_hint("See server log for query details.");
        let Some((_, other)) = victim.filter(|_| place > 0) else { return Search::Deadlock(error) };
        other.defeat(error);
        Search::Again
    }

    /// Returns whether `goal` is reachable from itself by following edges from a lock to the locks that its holders
    /// wait for. Every deadlock has this form, because a session waits for only one lock. Locking one shard at a time
    /// is enough, because the edges of a cycle persist until it is broken.
    fn holders_lead_back_to(&self, goal: LockName) -> bool {
        let mut seen = HashSet::new();
        let mut pending = vec![goal];
        while let Some(name) = pending.pop() {
            let shard = self.shard(name).lock();
            let waits = self.waits.lock();
            for (holder, _) in shard.get(&name).iter().flat_map(|lock| &lock.holders) {
                match waits.get(&holder.session()) {
                    Some((awaited, _)) if *awaited == goal => return true,
                    Some((awaited, _)) if seen.insert(*awaited) => pending.push(*awaited),
                    _ => {}
                }
            }
        }
        false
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

/// A shortest cycle through `goal`, breadth first. Requests for one lock in the same modes share their edges, which are
/// followed once: the time is linear in the holders and waiters.
fn cycle<'t>(
    goal: OwnerId,
    waits: &Waits,
    lock_of: &impl Fn(LockName) -> Option<&'t Lock>,
    edges: Edges,
) -> Option<Vec<Edge>> {
    let mut reached_by = HashMap::<OwnerId, Edge>::new();
    let mut pending = VecDeque::from([goal]);
    let mut followed_holders = HashSet::new();
    let mut followed_places = HashMap::new();
    let mut places = HashMap::<*const Waiter, usize>::new();
    while let Some(from) = pending.pop_front() {
        let Some((name, waiter)) = waits.get(&from) else { continue };
        let Some(lock) = lock_of(*name) else { continue };
        let request = (*name, waiter.modes);
        let mut blockers = match waiter.kind {
            WaitKind::Bounded(_) => continue,
            // A request has no edge to its own session, and the one to the goal must not be lost.
            WaitKind::Queued if from != goal && !followed_holders.insert(request) => Vec::new(),
            _ => lock.blocking_holders(waiter),
        };
        // A row lock is granted whatever is queued before.
        if edges == Edges::HoldersAndQueues
            && !name.is_row()
            && let (WaitKind::Queued, Some(queue)) = (&waiter.kind, &lock.queue)
        {
            if !places.contains_key(&Arc::as_ptr(waiter)) {
                places.extend(queue.iter().map(Arc::as_ptr).zip(0..));
            }
            let followed = followed_places.entry(request).or_insert(0);
            let place = places.get(&Arc::as_ptr(waiter)).map_or(*followed, |place| (*place).max(*followed));
            let earlier = queue.range(std::mem::replace(followed, place)..place);
            blockers
                .extend(earlier.filter(|queued| queued.holds_up(waiter.modes)).map(|queued| queued.owner.session()));
        }
        for blocker in blockers {
            let edge = Edge { waiter: from, name: *name, modes: waiter.modes, blocker };
            if blocker == goal {
                let back = std::iter::successors(Some(edge), |later| reached_by.get(&later.waiter).copied());
                return Some(back.collect::<Vec<_>>().into_iter().rev().collect());
            }
            if reached_by.try_insert(blocker, edge).is_ok() {
                pending.push_back(blocker);
            }
        }
    }
    None
}
