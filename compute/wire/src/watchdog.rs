//! A thread outside the runtime that protects the process from single sessions.
//!
//! - Work that was taken for point work may run long. It would hold a worker of the runtime, and with it timeouts, cancel requests
//!   and other connections. It is told to give its worker away.
//! - Idle sessions may keep so much memory that the statements of others fail. The sessions that keep the most are terminated.
//! - Sessions that have ended may have left compiled definitions in the catalog. They are dropped when memory is short.

use std::cmp::Reverse;
use std::sync::Weak;
use std::time::Duration;

use alluvium_base::store::{Interrupt, InterruptReason};
use tokio::runtime::Handle;

use super::client_gone::{Watchers, pause};

/// The interval between rounds of the watchdog. Long-running work hands over its runtime worker after one to two
/// intervals.
const PERIOD: Duration = Duration::from_millis(100);
/// The interval between rounds of the watchdog with thousands of sessions, or with none.
const LONGEST_PERIOD: Duration = Duration::from_millis(400);
/// The number of watchdog iterations between two reports of a memory shortage.
const SHORTAGE_ROUNDS: u64 = 5;

/// Starts the thread, which ends with the last reference to the sessions.
pub(super) fn start(watchers: Weak<Watchers>) -> std::io::Result<()> {
    let runtime = Handle::current();
    #[expect(clippy::disallowed_methods, reason = "the runtime's timers stop when all its workers are held")]
    let watch = move || {
        for (number, watchers) in (0_u64..).map_while(|number| Some((number, watchers.upgrade()?))) {
            if number % SHORTAGE_ROUNDS == 0 {
                alluvium_base::memory::note_shortage();
            }
            let sessions = round(&watchers, &runtime);
            drop(watchers);
            std::thread::sleep(if sessions == 0 {
                LONGEST_PERIOD
            } else {
                pause(PERIOD, sessions).min(LONGEST_PERIOD)
            });
        }
    };
    let builder = std::thread::Builder::new().name("watchdog".to_owned());
    // UNSUPERVISED: the thread watches all sessions.
    alluvium_base::thread::Thread::spawn(builder, watch).map(drop)
}

/// Runs one round of the watchdog, and returns the number of sessions.
fn round(watchers: &Watchers, runtime: &Handle) -> usize {
    let sessions = watchers.sessions();
    for session in sessions.iter().filter(|session| session.stays_on_worker()) {
        session.interrupt.note_overdue();
        // A commit in a stalled sync cannot hand over. A new task wakes an idle worker, which then serves sockets and timers.
        // UNSUPERVISED: the task is empty.
        runtime.spawn(async {});
    }
    if alluvium_base::memory::hoarded_bytes(alluvium_base::memory::session_bytes()) > 0 {
        let retained = sessions
            .iter()
            .map(|session| (session.interrupt.retained_bytes(session.is_running()), &*session.interrupt));
        terminate_largest(retained.collect());
    }
    sessions.len()
}

/// Terminates as many sessions as it takes to get within the memory limit, given the bytes that each keeps. Those that are ending
/// already count towards that.
fn terminate_largest(mut sessions: Vec<(usize, &Interrupt)>) {
    let mut excess_bytes = alluvium_base::memory::hoarded_bytes(sessions.iter().map(|(bytes, _)| bytes).sum());
    sessions.sort_unstable_by_key(|(bytes, interrupt)| Reverse((interrupt.ends_session(), *bytes)));
    for (bytes, interrupt) in sessions {
        if excess_bytes == 0 {
            break;
        }
        excess_bytes = excess_bytes.saturating_sub(bytes);
        if !interrupt.ends_session() {
            let process = interrupt.process();
            tracing::warn!(
                process,
                bytes,
                "the server is over its memory limit; terminating the session that uses the most"
            );
            interrupt.raise(InterruptReason::Shutdown);
        }
    }
}
