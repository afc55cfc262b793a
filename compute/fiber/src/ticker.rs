//! The timer of busy carriers. It has a thread of its own, because all workers of the runtime may be waiting for a mutex that a
//! suspended fiber holds.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::carrier::Carrier;

/// The longest time until a busy carrier checks the deadlines and time slices of its fibers.
const TICK: Duration = Duration::from_millis(4);

/// The handle of the thread, which ends with it.
pub(crate) struct Ticker(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Each carrier is in it at most once.
    due: Vec<Arc<Carrier>>,
    is_stopped: bool,
}

impl Ticker {
    pub fn start() -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let own = shared.clone();
        std::thread::Builder::new().name("fiber-timer".to_owned()).spawn(move || own.run())?;
        Ok(Self(shared))
    }

    /// Calls [`Carrier::tick`] once, within [`TICK`].
    pub fn schedule(&self, carrier: Arc<Carrier>) {
        self.0.state.lock().due.push(carrier);
        self.0.changed.notify_one();
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.0.state.lock().is_stopped = true;
        self.0.changed.notify_one();
    }
}

impl Shared {
    #[expect(clippy::disallowed_methods, reason = "time slices are in real time")]
    fn run(&self) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            if state.due.is_empty() {
                self.changed.wait(&mut state);
                continue;
            }
            MutexGuard::unlocked(&mut state, || std::thread::sleep(TICK));
            let due = std::mem::take(&mut state.due);
            MutexGuard::unlocked(&mut state, || due.into_iter().for_each(|carrier| carrier.tick()));
        }
    }
}
