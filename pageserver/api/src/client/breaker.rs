//! [`CircuitBreaker`]: keeps reads away from a server that has failed or is slow, where another one can answer them.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time for which a failed or slow server gets no requests.
const OPEN_FOR: Duration = Duration::from_secs(1);
/// A server counts as slow after hedged reads have overtaken it so many times in a row.
const MAX_LATE_READS: u32 = 3;

/// The circuit breaker of one server. It keeps reads away from the server while that has failed or is slow.
#[derive(Debug, Default)]
pub struct CircuitBreaker(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    late_reads: u32,
    open_until: Option<Instant>,
    has_failed: bool,
}

impl CircuitBreaker {
    /// Whether the server should get requests.
    pub fn is_closed(&self) -> bool {
        self.0.lock().open_until.is_none_or(|until| Instant::now() >= until)
    }

    /// Notes an answer.
    pub fn answered(&self) {
        *self.0.lock() = State::default();
    }

    /// Records that a hedged read was answered first by another server.
    pub fn was_late(&self) {
        let mut state = self.0.lock();
        state.late_reads = state.late_reads.saturating_add(1);
        if state.late_reads >= MAX_LATE_READS {
            state.open_until = Some(Instant::now() + OPEN_FOR);
        }
    }

    /// Records a failure. Returns true for the first failure since the last successful response.
    pub fn failed(&self) -> bool {
        let mut state = self.0.lock();
        state.open_until = Some(Instant::now() + OPEN_FOR);
        !std::mem::replace(&mut state.has_failed, true)
    }
}
