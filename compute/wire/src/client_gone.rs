//! Detection of a client that disconnects while its statement runs.
//!
//! A running statement does not read its socket, so the end of the stream would be found only when it has ended: until
//! then it would use a processor and hold its locks to no purpose. One task looks at the sockets of those sessions that
//! are running something, four times a second. One system call examines all of them, and
//! unread input before the end of the stream does not hide it.
//!
//! A client that closes only its sending side while it awaits an answer counts as gone. `departure.rs` decides whether the
//! statement of such a client is cancelled.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use alluvium_base::interrupt::Wait;
use alluvium_base::store::{Interrupt, InterruptReason};
use alluvium_protocol::socket::Socket;
use alluvium_protocol::stream::Link;
use parking_lot::Mutex;

/// The interval between checks for disconnected clients. A disconnect is noticed within two checks: within a second, or
/// 1.4 s with thousands of sessions.
const PERIOD: Duration = Duration::from_millis(250);

/// Returns the pause before the next check of this many sessions. It grows beyond a thousand sessions, to keep the
/// checks cheap.
pub(super) fn pause(usual: Duration, sessions: usize) -> Duration {
    (Duration::from_micros(200) * sessions as u32).clamp(usual, Duration::from_millis(700))
}

/// The state of a session that is monitored for client disconnects.
pub(super) struct Watched {
    pub(super) link: Link,
    pub(super) interrupt: Arc<Interrupt>,
    /// Tells whether the statement is to be cancelled now that its client has gone. The connection sets it.
    pub(super) is_abandoned: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// [`IDLE`], or the kind of thread on which the session is running work. A running session does not read its
    /// socket.
    state: AtomicU8,
}

const IDLE: u8 = 0;
const OFF_WORKER: u8 = 1;
const ON_WORKER: u8 = 2;
/// The state of a session that has been [`ON_WORKER`] at least since the last call of [`Watched::stays_on_worker`].
const SEEN_ON_WORKER: u8 = 3;

impl Watched {
    pub(super) fn is_running(&self) -> bool {
        self.state.load(Ordering::Relaxed) != IDLE
    }

    /// Whether one piece of work has been computing or sleeping on a worker of the runtime since the last call.
    pub(super) fn stays_on_worker(&self) -> bool {
        let (from, to) = match self.interrupt.wait() {
            None | Some(Wait::Budget | Wait::Sleep) => (ON_WORKER, SEEN_ON_WORKER),
            // The engine waits in a blocking section, which has no worker.
            Some(_) => (SEEN_ON_WORKER, ON_WORKER),
        };
        self.state.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed) == Err(SEEN_ON_WORKER)
    }
}

/// A guard that marks a session as running a statement.
pub(super) struct Running<'w>(Option<&'w Watched>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(watched) = self.0 {
            watched.state.store(IDLE, Ordering::Relaxed);
        }
    }
}

/// Marks a session as running, if it is watched at all.
pub(super) fn running(watched: Option<&Arc<Watched>>, is_on_worker: bool) -> Running<'_> {
    if let Some(watched) = watched {
        watched.state.store(if is_on_worker { ON_WORKER } else { OFF_WORKER }, Ordering::Relaxed);
    }
    Running(watched.map(|watched| &**watched))
}

/// All sessions that are watched for a disconnect. The connection limit bounds their number.
#[derive(Default)]
pub(super) struct Watchers {
    sessions: Mutex<Vec<Weak<Watched>>>,
}

impl Watchers {
    /// Watches a session until the returned value is dropped.
    pub(super) fn add(&self, link: Link, interrupt: Arc<Interrupt>) -> Arc<Watched> {
        let watched = Arc::new(Watched { link, interrupt, is_abandoned: OnceLock::new(), state: AtomicU8::new(IDLE) });
        self.sessions.lock().push(Arc::downgrade(&watched));
        watched
    }

    /// The sessions that are connected.
    pub(super) fn sessions(&self) -> Vec<Arc<Watched>> {
        self.sessions.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Checks for disconnected clients periodically, and never returns.
    pub(super) async fn watch(&self) {
        loop {
            let sessions = self.sessions.lock().len();
            tokio::time::sleep(pause(PERIOD, sessions)).await;
            self.sessions.lock().retain(|session| session.strong_count() > 0);
            let mut running = self.sessions();
            running.retain(|session| session.is_running());
            let are_closed = Socket::are_closed(running.iter().map(|session| session.link.socket()));
            for (session, is_closed) in running.iter().zip(are_closed) {
                if (is_closed || session.link.is_given_up())
                    && session.is_abandoned.get().is_some_and(|decide| decide())
                {
                    session.interrupt.raise(InterruptReason::ClientGone);
                }
            }
        }
    }
}
