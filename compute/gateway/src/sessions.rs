//! [`Sessions`]: all sessions of a gateway, with their census and their shared limit on memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::core::{Events, Machine, Stage};
use crate::directory::Directory;

/// The size up to which a session's state is always kept. The limit on connections bounds the sum of such states.
const SMALL_STATE_BYTES: usize = 4 << 10;

/// The limits of a gateway's sessions.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The longest time for which a request waits for a compute.
    pub hold_timeout: Duration,
    /// The memory for the state of all sessions. Beyond it, a large state that grows is dropped, which pins its session.
    pub state_bytes: usize,
}

/// The numbers of authenticated sessions by their state. Each session is in exactly one of the four groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The sessions that are on a compute, and can move.
    pub attached: usize,
    /// The sessions that have neither a compute nor a request.
    pub parked: usize,
    /// The sessions whose request waits for a compute.
    pub waiting: usize,
    /// The sessions that cannot move, by their reason.
    pub pinned: BTreeMap<String, usize>,
    /// The memory that the state of all sessions takes.
    pub state_bytes: usize,
}

#[derive(Clone, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Uncounted,
    Attached,
    Parked,
    Waiting,
    Pinned(String),
}

/// The part of a session that other tasks see.
#[derive(Default)]
struct Shared {
    standing: Mutex<Standing>,
    is_cancelled: AtomicBool,
    waker: AtomicWaker,
}

/// All sessions of a gateway.
pub struct Sessions {
    pub(crate) token: Arc<dyn Fn() -> Arc<str> + Send + Sync>,
    pub(crate) limits: Limits,
    pub(crate) directory: Directory,
    all: Mutex<BTreeMap<u64, Arc<Shared>>>,
    /// The sessions that wait for a compute, by their cancel keys.
    waiting: Mutex<std::collections::HashMap<Vec<u8>, Arc<Shared>>>,
    last_number: AtomicU64,
    state_bytes: AtomicUsize,
    is_stopping: AtomicBool,
}

impl Sessions {
    /// Creates a gateway without sessions. `token` gives the gateway token that is shown to computes.
    pub fn new(token: Arc<dyn Fn() -> Arc<str> + Send + Sync>, limits: Limits) -> Arc<Sessions> {
        Arc::new(Sessions {
            token,
            limits,
            directory: Directory::new(alluvium_protocol::random::random_id()),
            all: Mutex::default(),
            waiting: Mutex::default(),
            last_number: AtomicU64::new(0),
            state_bytes: AtomicUsize::new(0),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Cancels the request of a session that waits for a compute. The caller must also pass the request to the computes.
    pub fn cancel(&self, process: u32, secret: &[u8]) {
        if let Some(session) = self.waiting.lock().get(&[&process.to_be_bytes(), secret].concat()) {
            session.is_cancelled.store(true, Ordering::Release);
            session.waker.wake();
        }
    }

    /// Makes each session end at its next idle point.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.all.lock().values().for_each(|session| session.waker.wake());
    }

    /// Counts the sessions.
    pub fn census(&self) -> Census {
        let mut census = Census { state_bytes: self.state_bytes.load(Ordering::Relaxed), ..Census::default() };
        for session in self.all.lock().values() {
            match &*session.standing.lock() {
                Standing::Uncounted => {}
                Standing::Attached => census.attached += 1,
                Standing::Parked => census.parked += 1,
                Standing::Waiting => census.waiting += 1,
                Standing::Pinned(reason) => *census.pinned.entry(reason.clone()).or_default() += 1,
            }
        }
        census
    }

    pub(crate) fn enter(&self) -> Member<'_> {
        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        let shared = Arc::<Shared>::default();
        self.all.lock().insert(number, shared.clone());
        Member { sessions: self, number, shared, standing: Standing::Uncounted, waiting_key: None, state_bytes: 0 }
    }
}

/// The entry of one session in [`Sessions`].
pub(crate) struct Member<'a> {
    pub sessions: &'a Sessions,
    number: u64,
    shared: Arc<Shared>,
    /// The values that have been published last.
    standing: Standing,
    waiting_key: Option<Vec<u8>>,
    state_bytes: usize,
}

impl Member<'_> {
    /// Sets the task that a cancel request or a stop wakes.
    pub fn register(&self, waker: &std::task::Waker) {
        self.shared.waker.register(waker);
    }

    /// Applies the gateway's orders and limits to a session, and publishes the session's state.
    pub fn synchronize(&mut self, machine: &mut Machine) {
        if self.waiting_key.is_some() && self.shared.is_cancelled.swap(false, Ordering::AcqRel) {
            machine.cancel();
        }
        if self.sessions.is_stopping.load(Ordering::Acquire) {
            machine.stop_if_idle();
        }
        if machine.state_bytes() != self.state_bytes {
            let has_grown = machine.state_bytes() > self.state_bytes.max(SMALL_STATE_BYTES);
            if self.account(machine.state_bytes()) > self.sessions.limits.state_bytes && has_grown {
                machine.drop_state();
                self.account(machine.state_bytes());
            }
        }
        if machine.events != Events::default() {
            let Events { resumes, losses, recovered_answers } = std::mem::take(&mut machine.events);
            metrics::counter!("alluvium_gateway_resumes_total").increment(resumes);
            metrics::counter!("alluvium_gateway_losses_total").increment(losses);
            metrics::counter!("alluvium_gateway_recovered_answers_total").increment(recovered_answers);
        }
        let standing = match (machine.stage(), machine.pin()) {
            (Stage::Login | Stage::Ended, _) => Standing::Uncounted,
            (_, Some(reason)) if matches!(&self.standing, Standing::Pinned(known) if known == reason) => return,
            (_, Some(reason)) => Standing::Pinned(reason.to_owned()),
            (Stage::Attached, None) => Standing::Attached,
            _ if machine.needs_compute() => Standing::Waiting,
            _ => Standing::Parked,
        };
        if standing != self.standing {
            self.set_waiting((standing == Standing::Waiting).then(|| machine.cancel_key().to_vec()));
            *self.shared.standing.lock() = standing.clone();
            self.standing = standing;
        }
    }

    /// Records the size of this session's state, and returns the sum for all sessions.
    fn account(&mut self, bytes: usize) -> usize {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.state_bytes, bytes));
        self.sessions.state_bytes.fetch_add(change, Ordering::Relaxed).wrapping_add(change)
    }

    fn set_waiting(&mut self, key: Option<Vec<u8>>) {
        let mut waiting = self.sessions.waiting.lock();
        if let Some(earlier) = self.waiting_key.take() {
            waiting.remove(&earlier);
        }
        // A cancel request that came too late must not hit the next request.
        self.shared.is_cancelled.store(false, Ordering::Release);
        waiting.extend(key.clone().map(|key| (key, self.shared.clone())));
        self.waiting_key = key;
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        self.account(0);
        self.set_waiting(None);
        self.sessions.all.lock().remove(&self.number);
    }
}
