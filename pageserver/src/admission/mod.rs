//! Admission control: how many page requests run and wait at once, the urgent ones first.
//!
//! A page server that takes every request on answers none in time. So each request names its [`Priority`], and the process
//! keeps, for each of them, at most so many *in work* and so many *waiting*; beyond that it says at once that it is overloaded,
//! and the client backs off. Waiting for the log counts as waiting: it costs memory, but no place in work.
//!
//! Rules:
//! 1. A request begins only while no more urgent one waits and a place is free, its own priority's and one of all.
//! 2. Except that each priority may always have one in work: nothing starves.
//! 3. A request that its caller gives up leaves its place at once.
//! 4. The requests of long scans are larger than others, so they also share a number of pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_pageserver_api::client::Priority;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use crate::metrics as names;

#[cfg(test)]
mod tests;

/// Number of priorities.
const PRIORITIES: usize = Priority::ALL.len();
/// The most pages that are made for long scans at a time (32 MiB).
const MAX_SCAN_PAGES: u32 = 4096;
/// The fraction (1/n) of a server's memory that those pages may take.
const SCAN_SHARE: u64 = 4;

/// Limits of requests, for each priority in the order of [`Priority::ALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdmissionSettings {
    /// The maximum number of running requests, over all priorities.
    pub most_working: usize,
    /// The maximum number of running requests of each priority.
    pub working: [usize; PRIORITIES],
    /// The maximum number of requests of each priority that wait for the log or for an execution slot.
    pub waiting: [usize; PRIORITIES],
    /// The maximum number of pages that are made for long scans at a time. A larger request runs alone.
    pub scan_pages: u32,
}

impl AdmissionSettings {
    /// Returns the default limits for a server with this much memory.
    pub fn within(memory_bytes: u64) -> AdmissionSettings {
        let scan_pages = (memory_bytes / SCAN_SHARE / PAGE_SIZE_BYTES as u64).clamp(1, MAX_SCAN_PAGES.into()) as u32;
        AdmissionSettings { scan_pages, ..AdmissionSettings::default() }
    }
}

impl Default for AdmissionSettings {
    fn default() -> AdmissionSettings {
        // Work is mostly waiting for an object store, else computation: more places than cores, few enough that a page
        // that begins is made soon.
        AdmissionSettings {
            most_working: 64,
            working: [64, 32, 8],
            waiting: [4096, 1024, 256],
            scan_pages: MAX_SCAN_PAGES,
        }
    }
}

/// The error for a request that is rejected because too many requests are waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{waiting} requests of {} priority are already queued", priority.name())]
pub struct Overloaded {
    /// The priority of the rejected request.
    pub priority: Priority,
    /// The number of waiting requests, which has reached its limit.
    pub waiting: usize,
}

#[derive(Debug, Default)]
struct Class {
    working: usize,
    /// The number of requests that are admitted but not running.
    waiting: usize,
    /// The requests that are ready to run, by ticket number, oldest first.
    queue: BTreeMap<u64, oneshot::Sender<()>>,
}

#[derive(Debug, Default)]
struct State {
    classes: [Class; PRIORITIES],
    next_ticket: u64,
}

struct Meters {
    waiting: metrics::Gauge,
    working: metrics::Gauge,
    refused: metrics::Counter,
}

struct Shared {
    settings: AdmissionSettings,
    state: Mutex<State>,
    scan_pages: Semaphore,
    meters: [Meters; PRIORITIES],
}

/// The admission control for the page requests of one process. Cheap to clone.
#[derive(Clone)]
pub struct Admission {
    shared: Arc<Shared>,
}

impl std::fmt::Debug for Admission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admission").field("state", &self.shared.state.lock()).finish_non_exhaustive()
    }
}

impl State {
    fn may_begin(&self, settings: &AdmissionSettings, class: usize) -> bool {
        let own = self.classes[class].working;
        let all: usize = self.classes.iter().map(|class| class.working).sum();
        let nobody_before = self.classes[..class].iter().all(|class| class.queue.is_empty());
        own == 0 || (own < settings.working[class] && all < settings.most_working && nobody_before)
    }

    /// Starts the requests that may begin.
    fn grant(&mut self, settings: &AdmissionSettings) {
        for class in 0..PRIORITIES {
            while !self.classes[class].queue.is_empty() && self.may_begin(settings, class) {
                let (_, begin) = self.classes[class].queue.pop_first().expect("not empty");
                // Else its caller gave up a moment ago.
                if begin.send(()).is_ok() {
                    self.classes[class].waiting -= 1;
                    self.classes[class].working += 1;
                }
            }
        }
    }
}

impl Admission {
    /// Creates an admission controller that has no requests yet.
    pub fn new(settings: AdmissionSettings) -> Admission {
        let meters = Priority::ALL.map(|priority| Meters {
            waiting: metrics::gauge!(names::REQUESTS_WAITING, "priority" => priority.name()),
            working: metrics::gauge!(names::REQUESTS_WORKING, "priority" => priority.name()),
            refused: metrics::counter!(names::REQUESTS_REFUSED, "priority" => priority.name()),
        });
        let scan_pages = Semaphore::new(settings.scan_pages as usize);
        Admission { shared: Arc::new(Shared { settings, state: Mutex::default(), scan_pages, meters }) }
    }

    /// Waits until so many pages may be made for a long scan. The caller keeps the permit while it makes them.
    pub async fn reserve_scan_pages(&self, pages: usize) -> SemaphorePermit<'_> {
        let pages = u32::try_from(pages).unwrap_or(u32::MAX).min(self.shared.settings.scan_pages);
        self.shared.scan_pages.acquire_many(pages).await.expect("the semaphore is never closed")
    }

    /// Admits or rejects a request.
    pub fn enter(&self, priority: Priority) -> Result<Waiting, Overloaded> {
        let class = priority.index();
        let mut state = self.shared.state.lock();
        if state.classes[class].waiting >= self.shared.settings.waiting[class] {
            self.shared.meters[class].refused.increment(1);
            return Err(Overloaded { priority, waiting: state.classes[class].waiting });
        }
        state.classes[class].waiting += 1;
        Ok(Waiting { shared: self.shared.clone(), class, began: false })
    }

    /// Publishes the current request counts as metrics.
    pub fn report(&self) {
        let state = self.shared.state.lock();
        for (class, meters) in state.classes.iter().zip(&self.shared.meters) {
            meters.waiting.set(class.waiting as f64);
            meters.working.set(class.working as f64);
        }
    }
}

/// An admitted request that is not running yet. Dropping it releases its place.
pub struct Waiting {
    shared: Arc<Shared>,
    class: usize,
    /// Whether the request counts as running. [`Working`] must then release its slot.
    began: bool,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if !self.began {
            self.shared.state.lock().classes[self.class].waiting -= 1;
        }
    }
}

/// A guard that removes a request from the queue when dropped.
struct Queued<'a> {
    waiting: &'a mut Waiting,
    ticket: u64,
    begin: oneshot::Receiver<()>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        if self.waiting.began {
            return;
        }
        let mut state = self.waiting.shared.state.lock();
        let class = self.waiting.class;
        // Told to begin at the moment of giving up: then it counts as in work.
        if state.classes[class].queue.remove(&self.ticket).is_none() && self.begin.try_recv().is_ok() {
            state.classes[class].working -= 1;
            state.classes[class].waiting += 1;
        }
        state.grant(&self.waiting.shared.settings);
    }
}

impl Waiting {
    /// Waits for an execution slot, and marks the request as running.
    pub async fn begin(mut self) -> Working {
        let shared = self.shared.clone();
        let class = self.class;
        let queued = {
            let mut state = shared.state.lock();
            if state.classes[class].queue.is_empty() && state.may_begin(&shared.settings, class) {
                state.classes[class].waiting -= 1;
                state.classes[class].working += 1;
                self.began = true;
                None
            } else {
                let ticket = state.next_ticket;
                state.next_ticket += 1;
                let (begin, told) = oneshot::channel();
                state.classes[class].queue.insert(ticket, begin);
                Some((ticket, told))
            }
        };
        if let Some((ticket, begin)) = queued {
            let mut queued = Queued { waiting: &mut self, ticket, begin };
            (&mut queued.begin).await.expect("whoever takes a ticket off the queue answers it");
            queued.waiting.began = true;
        }
        Working { shared, class }
    }
}

/// A running request. Dropping it frees its slot for the next request.
pub struct Working {
    shared: Arc<Shared>,
    class: usize,
}

impl Drop for Working {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.classes[self.class].working -= 1;
        state.grant(&self.shared.settings);
    }
}
