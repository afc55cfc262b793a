//! The order in which the fibers of one carrier run. The caller passes the time.
//!
//! It is fair queueing by virtual time (Demers, Keshav and Shenker, 1989). The fiber that has run least goes next. One that has waited
//! starts a little before the others, so that the new holder of a lock does not wait for a long statement's time slice.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use alluvium_base::fiber::Until;

/// The running fiber is preempted once it is this far ahead of another that is ready.
const GRANULARITY: Duration = Duration::from_millis(1);
/// The most that a fiber gains by waiting.
const WAKE_CREDIT: Duration = Duration::from_millis(2);

/// The number of a fiber on its carrier. None is used twice.
pub(crate) type FiberId = u64;

/// See the module. Times are durations since any fixed moment, and never decrease.
#[derive(Default)]
pub(crate) struct RunQueue {
    fibers: HashMap<FiberId, Entry>,
    last_id: FiberId,
    /// By virtual time, and then by arrival.
    ready: BTreeSet<(Duration, u64, FiberId)>,
    arrivals: u64,
    /// The deadlines of waiting fibers.
    timers: BTreeSet<(Duration, FiberId)>,
    /// The running fiber, and the time up to which it has been charged.
    running: Option<(FiberId, Duration)>,
    /// The virtual time of a fiber that has always been ready.
    clock: Duration,
    lock_waits: usize,
}

#[derive(Default)]
struct Entry {
    virtual_time: Duration,
    waiting: Option<Waiting>,
    /// A wake-up that came while the fiber was not waiting for one.
    is_woken: bool,
}

struct Waiting {
    deadline: Option<Duration>,
    ends_by_wake: bool,
    is_for_lock: bool,
}

impl RunQueue {
    /// The number of fibers.
    pub fn len(&self) -> usize {
        self.fibers.len()
    }

    /// The number of fibers that do not wait for a lock.
    pub fn active(&self) -> usize {
        self.fibers.len() - self.lock_waits
    }

    /// The fiber between [`RunQueue::start_next`] and its suspension or end.
    pub fn running(&self) -> Option<FiberId> {
        self.running.map(|(id, _)| id)
    }

    /// The earliest time at which a wait ends by itself.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.timers.first().map(|(deadline, _)| *deadline)
    }

    /// Adds a fiber that is ready.
    pub fn add(&mut self, now: Duration) -> FiberId {
        self.advance(now);
        self.last_id += 1;
        self.fibers.insert(self.last_id, Entry { virtual_time: self.clock, ..Entry::default() });
        self.make_ready(self.last_id);
        self.last_id
    }

    /// Removes a fiber that is ready.
    pub fn remove(&mut self, id: FiberId) {
        self.ready.retain(|(.., other)| *other != id);
        self.fibers.remove(&id);
    }

    /// Ends a fiber's present or next [`Until::Woken`]. The fiber may have ended.
    pub fn wake(&mut self, id: FiberId, now: Duration) {
        self.advance(now);
        match self.fibers.get_mut(&id) {
            Some(Entry { waiting: Some(Waiting { ends_by_wake: true, .. }), .. }) => self.make_ready(id),
            Some(entry) => entry.is_woken = true,
            None => {}
        }
    }

    /// Whether the running fiber is to give way.
    pub fn must_preempt(&mut self, now: Duration) -> bool {
        self.advance(now);
        let (Some(running), Some((earliest, ..))) = (self.running(), self.ready.first()) else { return false };
        self.fibers[&running].virtual_time >= *earliest + GRANULARITY
    }

    /// Chooses the fiber that runs now. None is running.
    pub fn start_next(&mut self, now: Duration) -> Option<FiberId> {
        assert_eq!(self.running(), None, "a carrier runs one fiber at a time");
        self.advance(now);
        let (virtual_time, _, id) = self.ready.pop_first()?;
        (self.clock, self.running) = (self.clock.max(virtual_time), Some((id, now)));
        Some(id)
    }

    /// Suspends the running fiber.
    pub fn suspend(&mut self, until: Until, is_for_lock: bool, now: Duration) {
        let id = self.stop(now);
        let entry = self.fibers.get_mut(&id).expect("the running fiber has an entry");
        let (longest, ends_by_wake) = match until {
            Until::NextTurn => return self.make_ready(id),
            Until::Woken(_) if std::mem::take(&mut entry.is_woken) => return self.make_ready(id),
            Until::Woken(longest) => (longest, true),
            Until::Elapsed(pause) => (Some(pause), false),
        };
        let deadline = longest.map(|longest| now.saturating_add(longest));
        entry.waiting = Some(Waiting { deadline, ends_by_wake, is_for_lock });
        self.timers.extend(deadline.map(|deadline| (deadline, id)));
        self.lock_waits += usize::from(is_for_lock);
    }

    /// Removes the running fiber.
    pub fn end(&mut self, now: Duration) {
        let id = self.stop(now);
        self.fibers.remove(&id);
    }

    fn stop(&mut self, now: Duration) -> FiberId {
        self.advance(now);
        self.running.take().expect("a fiber is running").0
    }

    /// Charges the running fiber, and ends the waits whose time is over.
    fn advance(&mut self, now: Duration) {
        if let Some((id, charged)) = &mut self.running {
            let spent = now.saturating_sub(std::mem::replace(charged, now));
            self.fibers.get_mut(id).expect("the running fiber has an entry").virtual_time += spent;
            self.clock += spent / (self.ready.len() as u32 + 1);
        }
        while let Some(&(_, id)) = self.timers.first().filter(|(deadline, _)| *deadline <= now) {
            self.make_ready(id);
        }
    }

    fn make_ready(&mut self, id: FiberId) {
        let entry = self.fibers.get_mut(&id).expect("only a fiber with an entry becomes ready");
        if let Some(waiting) = entry.waiting.take() {
            if let Some(deadline) = waiting.deadline {
                self.timers.remove(&(deadline, id));
            }
            self.lock_waits -= usize::from(waiting.is_for_lock);
            entry.virtual_time = entry.virtual_time.max(self.clock.saturating_sub(WAKE_CREDIT));
        }
        self.arrivals += 1;
        self.ready.insert((entry.virtual_time, self.arrivals, id));
    }
}
