//! [`LockTable`]: acquire, wait, release.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, WaitPolicy};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use parking_lot::{Condvar, Mutex, MutexGuard};
use smallvec::SmallVec;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::commit_lsns::CommitLsns;
use super::fast_path::FastPath;
use super::spill::Published;
use super::{LockModes, LockName, OwnerId, status};
use crate::blocking::blocking;
use crate::threads;

/// The number of lock table partitions, a power of two. More partitions help only while many threads lock at once, and
/// deadlock detection locks them all.
pub(super) const SHARDS: usize = 64;
/// Slots of the fast path. A strong table lock visits all of them.
const FAST_PATH_SLOTS: usize = 256;
/// Counters of strong table locks.
const FAST_PATH_COUNTERS: usize = 1024;
/// The time until a waiter searches again after it has found a cycle through a queue.
const NEXT_DEADLOCK_CHECK: Duration = Duration::from_millis(100);
/// The number of blocking processes that `log_lock_waits` names for one wait.
const LOGGED_BLOCKERS: usize = 10;
/// The longest sleep of a waiter that has nothing to do until it is woken.
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);

/// The outcome of a deadlock check.
#[derive(Debug)]
pub(super) enum Search {
    /// The waiter is in no cycle, and need not search again.
    NoCycle,
    /// The deadlock search must be repeated. It found a cycle through a wait queue or with another victim, and a
    /// cycle may remain.
    Again,
    /// The waiter is the victim.
    Deadlock(SqlError),
}

/// All locks of one compute.
pub(crate) struct LockTable {
    pub(super) shards: Box<[Mutex<Shard>]>,
    hasher: foldhash::fast::FixedState,
    /// Which session waits for which lock. Locked after a shard, never before one.
    pub(super) waits: Mutex<Waits>,
    /// The weak table locks. The fast path's slots are locked after a shard of the lock table, never before.
    pub(super) fast_path: FastPath<(OwnerId, LockModes)>,
    pub(super) spilled: Published,
    waited: AtomicU64,
    pub(super) deadlocks: AtomicU64,
    pub(super) commit_lsns: CommitLsns,
}

/// The request of each waiting session.
pub(super) type Waits = HashMap<OwnerId, (LockName, Arc<Waiter>)>;

pub(super) type Shard = HashMap<LockName, Lock, foldhash::fast::FixedState>;

/// One lock. It always has a holder, and the waiter at the front of its queue is never grantable.
#[derive(Clone, Default)]
pub(super) struct Lock {
    pub(super) holders: SmallVec<(OwnerId, LockModes), 1>,
    /// The wait queue. It is boxed because almost no row lock ever has a waiter.
    #[allow(clippy::box_collection)]
    pub(super) queue: Option<Box<VecDeque<Arc<Waiter>>>>,
    /// Set while a table's lock is held or awaited in a mode that conflicts with a weak one.
    closes_fast_path: bool,
}

/// One blocked request.
pub(super) struct Waiter {
    pub(super) owner: OwnerId,
    pub(super) modes: LockModes,
    pub(super) kind: WaitKind,
    pub(super) granted: Mutex<bool>,
    wake: Condvar,
    /// The counterpart of `wake` for a request that has no thread.
    pub(super) task: Notify,
    /// The event that triggers the waiter's [`Recheck`], if it has one.
    recheck_after: Option<RecheckAfter>,
    is_recheck_due: AtomicBool,
    /// Whether this waiter is the victim of any cycle through it.
    pub(super) loses_deadlocks: bool,
    /// The error of a deadlock that another waiter has found, and of which this one is the victim.
    defeat: OnceLock<SqlError>,
}

/// The times at which a waiter has something to do.
pub(super) struct Deadlines {
    gives_up: Option<Instant>,
    next_check: Option<Instant>,
    began: Instant,
    /// Whether the wait has been logged for `log_lock_waits`.
    is_logged: bool,
}

impl Deadlines {
    /// Returns the deadlines of a wait that begins now.
    fn new(waiter: &Waiter, interrupt: &Interrupt) -> Self {
        let began = Instant::now();
        let gives_up = match (&waiter.kind, interrupt.lock_timeout_ms()) {
            (WaitKind::Bounded(patience), _) => Some(began + *patience),
            (_, 0) => None,
            (_, timeout_ms) => Some(began + Duration::from_millis(timeout_ms)),
        };
        let next_check = Some(began + Duration::from_millis(interrupt.deadlock_timeout_ms()));
        Self { gives_up, next_check, began, is_logged: false }
    }

    /// Writes the state of the wait, its lock and its duration to the server log. `blockers` are the processes that it waits for.
    fn log(&self, interrupt: &Interrupt, state: &str, name: LockName, waiter: &Waiter, blockers: &[u32]) {
        let pid = interrupt.process();
        let waited_ms = Instant::now().saturating_duration_since(self.began).as_secs_f64() * 1e3;
        let lock = format!("{} on {}", waiter.modes.name(), name.describe());
        let blockers: String = blockers.iter().map(|blocker| format!("; blocked by process {blocker}")).collect();
        tracing::info!(target: "statements", pid, "process {pid} {state} {lock} after {waited_ms:.3} ms{blockers}");
    }

    /// Returns the time until the earliest deadline.
    pub(super) fn time_left(&self) -> Duration {
        let until = self.gives_up.into_iter().chain(self.next_check).min();
        until.map_or(LONGEST_SLEEP, |until| until.saturating_duration_since(Instant::now()))
    }
}

/// A test that may end a wait. The waiter keeps its place while it makes the test.
#[derive(Clone, Copy)]
pub(crate) struct Recheck<'a> {
    pub(crate) after: RecheckAfter,
    /// An error ends the wait with that error, and false ends it with [`Acquired::Skipped`].
    pub(crate) is_wanted: &'a dyn Fn() -> Result<bool>,
}

/// The way in which a request waits.
#[derive(Clone, Copy)]
pub(crate) struct WaitOptions<'a> {
    pub(crate) policy: WaitPolicy,
    pub(crate) recheck: Option<Recheck<'a>>,
}

/// A request in a lock's queue.
pub(super) struct Request {
    pub(super) name: LockName,
    pub(super) waiter: Arc<Waiter>,
    /// The modes that the owner held when it made the request.
    pub(super) held_before: LockModes,
    pub(super) deadlines: Deadlines,
}

impl Request {
    /// Returns the outcome of the request once it has been granted.
    pub(super) fn granted(&self) -> Acquired {
        if self.held_before == LockModes::NONE { Acquired::New } else { Acquired::Raised(self.held_before) }
    }
}

/// The outcome of [`LockTable::enqueue`].
pub(super) enum Enqueued {
    Answered(Acquired),
    Waiting(Request),
}

/// The events after which a lock waiter runs its [`Recheck`] to decide whether to keep waiting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecheckAfter {
    /// The lock has passed to another waiter.
    Handover,
    /// A holder that may have stored a different row at the key has released the lock. Plain updates of a hot row do
    /// not trigger this.
    Replacement,
}

/// The ways to wait for a lock.
pub(super) enum WaitKind {
    /// The request waits in the lock's queue until it is granted.
    Queued,
    /// The request waits in the lock's queue for at most this long. Such a wait never counts as part of a deadlock.
    Bounded(Duration),
    /// The request waits outside the queue until these holders have released the lock. No lock is granted.
    ForHolders(Mutex<Vec<OwnerId>>),
}

impl Waiter {
    fn new(owner: OwnerId, modes: LockModes, kind: WaitKind) -> Arc<Self> {
        Arc::new(Self::without_recheck(owner, modes, kind))
    }

    fn without_recheck(owner: OwnerId, modes: LockModes, kind: WaitKind) -> Self {
        let is_recheck_due = AtomicBool::new(false);
        Self {
            owner,
            modes,
            kind,
            granted: Mutex::new(false),
            wake: Condvar::new(),
            task: Notify::new(),
            recheck_after: None,
            is_recheck_due,
            loses_deadlocks: false,
            defeat: OnceLock::new(),
        }
    }

    /// Creates a waiter for a lock's queue. With `RecheckAfter::Handover` the first recheck is due immediately, because
    /// the lock may have changed holders just before the request.
    fn queued(
        owner: OwnerId,
        modes: LockModes,
        recheck_after: Option<RecheckAfter>,
        loses_deadlocks: bool,
    ) -> Arc<Self> {
        let is_recheck_due = AtomicBool::new(recheck_after == Some(RecheckAfter::Handover));
        Arc::new(Self {
            recheck_after,
            is_recheck_due,
            loses_deadlocks,
            ..Self::without_recheck(owner, modes, WaitKind::Queued)
        })
    }

    /// Returns whether a later request for `modes` must wait behind this waiter.
    pub(super) fn holds_up(&self, modes: LockModes) -> bool {
        self.modes.conflicts_with(modes) && !matches!(self.kind, WaitKind::ForHolders(_))
    }

    /// Wakes the waiter for its recheck, if `occasion` triggers that recheck.
    fn tell_of(&self, occasion: RecheckAfter) {
        if self.recheck_after == Some(occasion) {
            self.is_recheck_due.store(true, Ordering::Release);
            // The mutex orders the notification after the waiter's look at the flag.
            let _ordered = self.granted.lock();
            self.notify();
        }
    }

    pub(super) fn is_recheck_due(&self) -> bool {
        self.is_recheck_due.load(Ordering::Acquire)
    }

    fn notify(&self) {
        self.wake.notify_one();
        self.task.notify_one();
    }

    /// Makes the wait end with the error of a deadlock.
    pub(super) fn defeat(&self, error: SqlError) {
        self.defeat.get_or_init(|| error);
        // The mutex orders the notification after the waiter's look at the error.
        let _ordered = self.granted.lock();
        self.notify();
    }

    fn grant(&self) {
        *self.granted.lock() = true;
        self.notify();
    }
}

impl Lock {
    pub(super) fn held_by(&self, owner: OwnerId) -> LockModes {
        self.holders.iter().find(|(holder, _)| *holder == owner).map_or(LockModes::NONE, |(_, modes)| *modes)
    }

    fn holders_admit(&self, owner: OwnerId, modes: LockModes) -> bool {
        self.holders.iter().all(|(holder, held)| holder.is_same_session(owner) || !held.conflicts_with(modes))
    }

    fn is_held_by_session_of(&self, owner: OwnerId) -> bool {
        self.holders.iter().any(|(holder, _)| holder.is_same_session(owner))
    }

    /// The sessions that a waiter waits for because they hold the lock.
    pub(super) fn blocking_holders(&self, waiter: &Arc<Waiter>) -> Vec<OwnerId> {
        match &waiter.kind {
            WaitKind::ForHolders(holders) => holders.lock().iter().map(|holder| holder.session()).collect(),
            _ => self.conflicting_holders(waiter.owner, waiter.modes).map(OwnerId::session).collect(),
        }
    }

    /// All sessions that a waiter waits for.
    pub(super) fn blockers(&self, waiter: &Arc<Waiter>) -> Vec<OwnerId> {
        let mut blockers = self.blocking_holders(waiter);
        if !matches!(waiter.kind, WaitKind::ForHolders(_)) {
            let earlier = self.queue.iter().flat_map(|queue| queue.iter());
            let earlier = earlier.take_while(|queued| !Arc::ptr_eq(queued, waiter));
            blockers
                .extend(earlier.filter(|queued| queued.holds_up(waiter.modes)).map(|queued| queued.owner.session()));
        }
        blockers
    }

    /// Moves a waiter to the front of the queue, where only holders keep it out.
    pub(super) fn grant_first(&mut self, name: LockName, waiter: &Arc<Waiter>, waits: &Mutex<Waits>) {
        self.remove_waiter(waiter);
        self.queue.get_or_insert_with(Box::default).push_front(waiter.clone());
        self.grant_waiters(name, waits);
    }

    fn conflicting_holders(&self, owner: OwnerId, modes: LockModes) -> impl Iterator<Item = OwnerId> {
        let others = self.holders.iter().filter(move |(holder, _)| !holder.is_same_session(owner));
        others.filter(move |(_, held)| held.conflicts_with(modes)).map(|(holder, _)| *holder)
    }

    fn queue_admits(&self, modes: LockModes) -> bool {
        self.queue.iter().flat_map(|queue| queue.iter()).all(|waiter| !waiter.holds_up(modes))
    }

    /// Grants a request if it need not wait. `is_free_on_disk` says that no spilled lock conflicts with it.
    #[inline]
    pub(super) fn try_grant(
        &mut self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        is_free_on_disk: bool,
    ) -> Option<Acquired> {
        let held = self.held_by(owner);
        if held != LockModes::NONE && (held.contains(modes) || name.is_row() && held.covers_row(modes)) {
            return Some(Acquired::Already);
        }
        let goes_first = name.is_row() || self.is_held_by_session_of(owner);
        let is_granted =
            is_free_on_disk && self.holders_admit(owner, modes) && (goes_first || self.queue_admits(modes));
        is_granted.then(|| if self.hold(owner, modes) { Acquired::New } else { Acquired::Raised(held) })
    }

    /// Adds modes to a holder. Returns true if the owner did not hold the lock before.
    pub(super) fn hold(&mut self, owner: OwnerId, modes: LockModes) -> bool {
        match self.holders.iter_mut().find(|(holder, _)| *holder == owner) {
            Some((_, held)) => {
                *held = held.union(modes);
                false
            }
            None => {
                self.holders.push((owner, modes));
                true
            }
        }
    }

    /// Reduces a holder's modes to at most `to`.
    #[inline]
    pub(super) fn weaken(&mut self, owner: OwnerId, to: LockModes) {
        let Some(at) = self.holders.iter().position(|(holder, _)| *holder == owner) else { return };
        let kept = self.holders[at].1.intersection(to);
        if kept == LockModes::NONE {
            self.holders.remove(at);
        } else {
            self.holders[at].1 = kept;
        }
    }

    /// Tells the waiters that a holder may have put another row at the key.
    pub(super) fn tell_of_replacement(&self) {
        self.queue.iter().flat_map(|queue| queue.iter()).for_each(|waiter| waiter.tell_of(RecheckAfter::Replacement));
    }

    /// Returns whether the lock is held or awaited in a mode that conflicts with a weak mode.
    fn is_strong(&self) -> bool {
        let awaited = self.queue.iter().flat_map(|queue| queue.iter()).map(|waiter| waiter.modes);
        awaited.chain(self.holders.iter().map(|(_, held)| *held)).any(LockModes::keeps_writers_out)
    }

    /// Grants every waiter that neither a holder nor an earlier waiter keeps out.
    fn grant_waiters(&mut self, name: LockName, waits: &Mutex<Waits>) {
        let Some(mut queue) = self.queue.take() else { return };
        // The modes that earlier requests still wait for, and those of the last one that was refused.
        let mut awaited = LockModes::NONE;
        let mut refused = LockModes::NONE;
        let waiters_before = queue.len();
        queue.retain(|waiter| {
            let is_over = if let WaitKind::ForHolders(holders) = &waiter.kind {
                let mut holders = holders.lock();
                holders.retain(|holder| self.held_by(*holder).conflicts_with(waiter.modes));
                holders.is_empty()
            } else {
                // The common case of a long queue: the same request again, which is refused for the same reason.
                if waiter.modes == refused && !self.is_held_by_session_of(waiter.owner) {
                    return true;
                }
                let overtakes = !name.is_row() && awaited.conflicts_with(waiter.modes);
                let is_granted = !overtakes && self.holders_admit(waiter.owner, waiter.modes);
                if is_granted {
                    self.hold(waiter.owner, waiter.modes);
                } else {
                    awaited = awaited.union(waiter.modes);
                    refused = waiter.modes;
                }
                is_granted
            };
            if is_over {
                waits.lock().remove(&waiter.owner.session());
                waiter.grant();
            }
            !is_over
        });
        if queue.len() < waiters_before {
            queue.iter().for_each(|waiter| waiter.tell_of(RecheckAfter::Handover));
        }
        if queue.is_empty() {
            self.holders.retain(|(holder, _)| !holder.is_stand_in());
        } else {
            self.queue = Some(queue);
        }
    }

    pub(super) fn remove_waiter(&mut self, waiter: &Arc<Waiter>) {
        if let Some(queue) = &mut self.queue {
            queue.retain(|queued| !Arc::ptr_eq(queued, waiter));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acquired {
    /// The owner did not hold this lock in any mode before: it must release it once.
    New,
    /// The owner already held the lock.
    Already,
    /// The owner already held the lock, but only in these modes.
    Raised(LockModes),
    /// Another owner holds the lock, and [`WaitPolicy::Skip`] or a [`Recheck`] has ended the request.
    Skipped,
}

impl Acquired {
    /// The modes that the owner had before the request. `None` if the request has given it nothing.
    pub(crate) fn modes_before(self) -> Option<LockModes> {
        match self {
            Self::New => Some(LockModes::NONE),
            Self::Raised(before) => Some(before),
            Self::Already | Self::Skipped => None,
        }
    }
}

impl LockTable {
    pub(crate) fn new() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::new(Shard::default())).collect(),
            hasher: foldhash::fast::FixedState::default(),
            waits: Mutex::new(HashMap::new()),
            fast_path: FastPath::new(FAST_PATH_SLOTS, FAST_PATH_COUNTERS),
            spilled: Published::default(),
            waited: AtomicU64::new(0),
            deadlocks: AtomicU64::new(0),
            commit_lsns: CommitLsns::new(),
        }
    }

    /// Requests that had to wait, since the start.
    pub(crate) fn waited(&self) -> u64 {
        self.waited.load(Ordering::Relaxed)
    }

    /// Deadlocks found, since the start.
    pub(crate) fn deadlocks(&self) -> u64 {
        self.deadlocks.load(Ordering::Relaxed)
    }

    /// The modes that an owner has of a lock, unless they have moved to disk.
    pub(crate) fn modes_of(&self, owner: OwnerId, name: LockName) -> LockModes {
        self.shard(name).lock().get(&name).map_or(LockModes::NONE, |lock| lock.held_by(owner))
    }

    pub(super) fn shard(&self, name: LockName) -> &Mutex<Shard> {
        &self.shards[self.shard_index(name)]
    }

    /// Takes a lock like [`LockTable::lock`], but does not return the commit of its last holder.
    pub(super) fn acquire(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        policy: WaitPolicy,
        interrupt: &Interrupt,
    ) -> Result<Acquired> {
        self.acquire_rechecking(owner, name, modes, WaitOptions { policy, recheck: None }, interrupt)
    }

    /// Takes a lock for a request that may become unnecessary while it waits.
    pub(super) fn acquire_rechecking(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        options: WaitOptions<'_>,
        interrupt: &Interrupt,
    ) -> Result<Acquired> {
        let mut request = match self.enqueue(owner, name, modes, options, interrupt)? {
            Enqueued::Answered(acquired) => return Ok(acquired),
            Enqueued::Waiting(request) => request,
        };
        while !blocking(|| self.wait(name, &request.waiter, interrupt, &mut request.deadlines))? {
            if !self.recheck(&request, options)? {
                return Ok(Acquired::Skipped);
            }
        }
        Ok(request.granted())
    }

    /// Answers a request if it need not wait or may not, and otherwise puts it into the lock's queue.
    #[inline]
    pub(super) fn enqueue(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        WaitOptions { policy, recheck }: WaitOptions<'_>,
        interrupt: &Interrupt,
    ) -> Result<Enqueued> {
        let (waiter, held_before) = {
            let mut shard = self.shard(name).lock();
            let spilled = self.spilled.blockers(owner, name, modes)?;
            let lock = self.enter(&mut shard, name, modes);
            if let Some(acquired) = lock.try_grant(owner, name, modes, spilled.is_empty()) {
                return Ok(Enqueued::Answered(acquired));
            }
            let held = lock.held_by(owner);
            if policy != WaitPolicy::Block {
                self.change(&mut shard, name, |_| ());
                let skipped = (policy == WaitPolicy::Skip).then_some(Enqueued::Answered(Acquired::Skipped));
                return skipped.ok_or_else(|| not_available(name));
            }
            for (stand_in, held) in spilled {
                lock.hold(stand_in, held);
            }
            let waiter =
                Waiter::queued(owner, modes, recheck.map(|recheck| recheck.after), interrupt.loses_deadlocks());
            let queue = lock.queue.get_or_insert_with(Box::default);
            if lock.holders.iter().any(|(holder, _)| holder.is_same_session(owner)) {
                queue.push_front(waiter.clone());
            } else {
                queue.push_back(waiter.clone());
            }
            self.waits.lock().insert(owner.session(), (name, waiter.clone()));
            (waiter, held)
        };
        self.waited.fetch_add(1, Ordering::Relaxed);
        let deadlines = Deadlines::new(&waiter, interrupt);
        Ok(Enqueued::Waiting(Request { name, waiter, held_before, deadlines }))
    }

    /// Makes the recheck that is due. Returns whether the request goes on. Otherwise, and after an error, it has left the queue.
    pub(super) fn recheck(&self, request: &Request, options: WaitOptions<'_>) -> Result<bool> {
        let recheck = options.recheck.expect("only a request with a recheck has one due");
        // This reads the flag, so that a handover which sets it now is either seen by the recheck or leaves it set.
        request.waiter.is_recheck_due.swap(false, Ordering::AcqRel);
        let is_wanted = (recheck.is_wanted)();
        if !matches!(is_wanted, Ok(true)) && self.leave_queue(request.name, &request.waiter) {
            is_wanted
        } else {
            Ok(true)
        }
    }

    /// Takes one mode of a table's lock on the fast path, until [`LockTable::release_table`]. False: [`LockTable::acquire`] must be called.
    #[inline]
    pub(super) fn acquire_weak(&self, owner: OwnerId, table: u64, mode: LockModes) -> bool {
        mode.is_weak() && self.fast_path.acquire(owner.0, table, (owner, mode))
    }

    /// Gives back modes of a table's lock, on whichever path they were taken.
    pub(super) fn release_table(&self, owner: OwnerId, table: u64, mut modes: LockModes) {
        self.fast_path.release(owner.0, table, |(holder, mode)| {
            let is_released = holder == owner && modes.contains(mode);
            if is_released {
                modes = modes.minus(mode);
            }
            is_released
        });
        if modes != LockModes::NONE {
            self.give_back(owner, LockName::table(table), modes);
        }
    }

    /// Returns the lock table entry for a request, after moving in any fast-path holders that can conflict with it. If
    /// the request is then neither granted nor queued, the caller must call [`LockTable::change`].
    #[inline]
    fn enter<'s>(&self, shard: &'s mut Shard, name: LockName, modes: LockModes) -> &'s mut Lock {
        let lock = shard.entry(name).or_default();
        if name.is_table() && modes.keeps_writers_out() && !lock.closes_fast_path {
            lock.closes_fast_path = true;
            for (holder, held) in self.fast_path.close(name.key) {
                lock.hold(holder, held);
            }
        }
        lock
    }

    /// Changes a lock if it exists. Then grants what can be granted, reopens the fast path, and forgets a lock without holders.
    #[inline]
    pub(super) fn change(&self, shard: &mut Shard, name: LockName, change: impl FnOnce(&mut Lock)) {
        let Entry::Occupied(mut entry) = shard.entry(name) else { return };
        let lock = entry.get_mut();
        change(lock);
        lock.grant_waiters(name, &self.waits);
        if lock.closes_fast_path && !lock.is_strong() {
            lock.closes_fast_path = false;
            self.fast_path.reopen(name.key);
        }
        if lock.holders.is_empty() {
            debug_assert!(lock.queue.is_none(), "lock {name:?} has waiters but no holder");
            entry.remove();
        }
    }

    /// Takes a table's lock if that is possible within `patience`.
    pub(super) fn acquire_within(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        patience: Duration,
        interrupt: &Interrupt,
    ) -> Result<bool> {
        let waited = self
            .enqueue_and_wait(name, modes, None, interrupt, |_| Waiter::new(owner, modes, WaitKind::Bounded(patience)));
        match waited {
            Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Waits until the present holders of a table's lock no longer conflict with `modes`. Errors as for [`LockTable::acquire`].
    /// A `limit` replaces `lock_timeout`.
    pub(super) fn wait_for_holders(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        limit: Option<Duration>,
        interrupt: &Interrupt,
    ) -> Result<()> {
        self.enqueue_and_wait(name, modes, limit, interrupt, |lock| {
            let holders = Mutex::new(lock.conflicting_holders(owner, modes).collect());
            let waiter = Waiter::without_recheck(owner, modes, WaitKind::ForHolders(holders));
            Arc::new(Waiter { loses_deadlocks: interrupt.loses_deadlocks(), ..waiter })
        })
    }

    /// Starts a wait like [`LockTable::wait_for_lockers`] without blocking a thread. The owner must do nothing else.
    /// Returns a function that reports whether the wait is over.
    pub(crate) fn watch_holders(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
    ) -> Box<dyn Fn() -> bool + Send> {
        let mut shard = self.shard(name).lock();
        let lock = self.enter(&mut shard, name, modes);
        let holders = Mutex::new(lock.conflicting_holders(owner, modes).collect());
        let waiter = Waiter::new(owner, modes, WaitKind::ForHolders(holders));
        lock.queue.get_or_insert_with(Box::default).push_back(waiter.clone());
        self.change(&mut shard, name, |_| ());
        Box::new(move || *waiter.granted.lock())
    }

    fn enqueue_and_wait(
        &self,
        name: LockName,
        modes: LockModes,
        limit: Option<Duration>,
        interrupt: &Interrupt,
        waiter: impl FnOnce(&Lock) -> Arc<Waiter>,
    ) -> Result<()> {
        let waiter = {
            let mut shard = self.shard(name).lock();
            let lock = self.enter(&mut shard, name, modes);
            let waiter = waiter(lock);
            let is_holder = lock.is_held_by_session_of(waiter.owner);
            let queue = lock.queue.get_or_insert_with(Box::default);
            queue.insert(if is_holder { 0 } else { queue.len() }, waiter.clone());
            self.waits.lock().insert(waiter.owner.session(), (name, waiter.clone()));
            self.change(&mut shard, name, |_| ());
            waiter
        };
        // Without a conflicting holder the request is granted as it enters the queue. The session then shows no wait.
        if *waiter.granted.lock() {
            return Ok(());
        }
        let mut deadlines = Deadlines::new(&waiter, interrupt);
        deadlines.gives_up = limit.map(|limit| deadlines.began + limit).or(deadlines.gives_up);
        blocking(|| self.wait(name, &waiter, interrupt, &mut deadlines)).map(drop)
    }

    /// Waits until the lock is granted, or returns false when a [`Recheck`] is due.
    fn wait(
        &self,
        name: LockName,
        waiter: &Arc<Waiter>,
        interrupt: &Interrupt,
        deadlines: &mut Deadlines,
    ) -> Result<bool> {
        let _wait = interrupt.waiting(alluvium_base::interrupt::Wait::Lock);
        let for_waker = waiter.clone();
        // The lock around `notify` orders it after the waiter's check of the flag.
        interrupt.set_waker(Some(Box::new(move || {
            let _ordered = for_waker.granted.lock();
            for_waker.wake.notify_one();
        })));
        let outcome = self.wait_with_waker(name, waiter, interrupt, deadlines);
        interrupt.set_waker(None);
        outcome
    }

    fn wait_with_waker(
        &self,
        name: LockName,
        waiter: &Arc<Waiter>,
        interrupt: &Interrupt,
        deadlines: &mut Deadlines,
    ) -> Result<bool> {
        while !self.poll(name, waiter, interrupt, deadlines)? {
            let mut granted = waiter.granted.lock();
            if waiter.is_recheck_due() {
                return Ok(*granted);
            }
            if !*granted && waiter.defeat.get().is_none() && interrupt.check().is_ok() {
                threads::wait_for(&waiter.wake, &mut granted, deadlines.time_left());
            }
        }
        Ok(true)
    }

    /// Whether a waiter has been granted its lock. After an error it has left the queue.
    pub(super) fn poll(
        &self,
        name: LockName,
        waiter: &Arc<Waiter>,
        interrupt: &Interrupt,
        deadlines: &mut Deadlines,
    ) -> Result<bool> {
        if *waiter.granted.lock() {
            if std::mem::take(&mut deadlines.is_logged) {
                deadlines.log(interrupt, "acquired", name, waiter, &[]);
            }
            return Ok(true);
        }
        let give_up = |error: SqlError| if self.leave_queue(name, waiter) { Err(error) } else { Ok(true) };
        if let Err(interrupted) = interrupt.check() {
            return give_up(interrupted);
        }
        if let Some(deadlock) = waiter.defeat.get() {
            return give_up(deadlock.clone()).inspect_err(|_| interrupt.usage.count_deadlock());
        }
        let now = Instant::now();
        if deadlines.gives_up.is_some_and(|at| now >= at) {
            return give_up(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"));
        }
        if deadlines.next_check.is_some_and(|at| now >= at) {
            deadlines.next_check = match self.find_deadlock(name, waiter) {
                Search::NoCycle => None,
                Search::Again => Some(now + NEXT_DEADLOCK_CHECK),
                Search::Deadlock(deadlock) => {
                    return give_up(deadlock).inspect_err(|_| interrupt.usage.count_deadlock());
                }
            };
            if interrupt.logs_lock_waits() && !std::mem::replace(&mut deadlines.is_logged, true) {
                let blockers = self.shard(name).lock().get(&name).map(|lock| status::blockers(lock, waiter));
                let blockers = blockers.unwrap_or_default();
                deadlines.log(
                    interrupt,
                    "still waiting for",
                    name,
                    waiter,
                    &blockers[..blockers.len().min(LOGGED_BLOCKERS)],
                );
            }
        }
        Ok(false)
    }

    /// Ends a wait. False: the lock was granted in the meantime.
    pub(super) fn leave_queue(&self, name: LockName, waiter: &Arc<Waiter>) -> bool {
        let mut shard = self.shard(name).lock();
        if *waiter.granted.lock() {
            return false;
        }
        self.waits.lock().remove(&waiter.owner.session());
        // Those behind may have waited for this one only.
        self.change(&mut shard, name, |lock| lock.remove_waiter(waiter));
        true
    }

    /// Releases locks of `owner` and wakes the waiters that can now be granted theirs.
    #[cfg(test)]
    pub(super) fn release(&self, owner: OwnerId, names: impl IntoIterator<Item = LockName>) {
        names.into_iter().for_each(|name| self.weaken(owner, name, LockModes::NONE));
    }

    /// Leaves `owner` only these modes of a lock, and wakes the waiters that can now be granted theirs.
    pub(super) fn weaken(&self, owner: OwnerId, name: LockName, to: LockModes) {
        self.weaken_in(&mut self.shard(name).lock(), owner, name, to);
    }

    /// Does the work of [`LockTable::weaken`] in the lock's shard.
    pub(super) fn weaken_in(&self, shard: &mut Shard, owner: OwnerId, name: LockName, to: LockModes) {
        self.change(shard, name, |lock| {
            // The old row was removed by a write, and the new one has claimed the key.
            if lock.queue.is_some() && lock.held_by(owner).contains(LockModes::OF_WRITERS) {
                lock.tell_of_replacement();
            }
            lock.weaken(owner, to);
        });
    }

    /// Gives back some modes of a lock.
    pub(super) fn give_back(&self, owner: OwnerId, name: LockName, modes: LockModes) {
        self.change(&mut self.shard(name).lock(), name, |lock| lock.weaken(owner, lock.held_by(owner).minus(modes)));
    }

    /// Every shard, locked in order.
    pub(super) fn lock_all(&self) -> Vec<MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.lock()).collect()
    }

    pub(super) fn shard_index(&self, name: LockName) -> usize {
        // A shard's map uses the lowest and the highest bits of the same hash, so these must differ among its locks.
        (self.hasher.hash_one(name) >> 32) as usize % SHARDS
    }

    /// Locks that are held or awaited now.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }
}

fn not_available(name: LockName) -> SqlError {
    let what = if name.is_table() { "relation" } else { "row" };
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, format!("could not obtain lock on {what}"))
}
