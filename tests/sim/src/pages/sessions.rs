//! The session threads of one compute, and their termination as a front end does it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::store::{Interrupt, InterruptReason};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::process::Process;
use crate::threads::{block_on, spawn};

/// See the module.
#[derive(Default)]
pub struct SessionThreads {
    is_stopping: watch::Sender<bool>,
    running: watch::Sender<usize>,
    /// The interrupts of the transactions in progress.
    interrupts: Mutex<Vec<Weak<Interrupt>>>,
}

impl SessionThreads {
    /// Starts a thread. It must end when [`SessionThreads::pause`] returns false.
    pub fn spawn(&self, process: &Arc<Process>, name: &'static str, body: impl FnOnce() + Send + 'static) {
        let running = self.running.clone();
        running.send_modify(|running| *running += 1);
        spawn(process, name, move || {
            body();
            running.send_modify(|running| *running -= 1);
        });
    }

    /// Waits between two transactions. False: the session is to end.
    pub fn pause(&self, pause_ms: u64) -> bool {
        let mut is_stopping = self.is_stopping.subscribe();
        block_on(timeout(Duration::from_millis(pause_ms), is_stopping.wait_for(|stops| *stops))).is_err()
    }

    /// The interrupt of a new transaction.
    pub fn interrupt(&self) -> Arc<Interrupt> {
        let interrupt = Arc::default();
        let mut interrupts = self.interrupts.lock();
        interrupts.retain(|other| other.strong_count() > 0);
        interrupts.push(Arc::downgrade(&interrupt));
        interrupt
    }

    /// Ends idle sessions, interrupts the others after `drain_timeout`, and waits until all have ended.
    pub async fn stop(&self, drain_timeout: Duration) {
        self.is_stopping.send_replace(true);
        let mut running = self.running.subscribe();
        if timeout(drain_timeout, running.wait_for(|running| *running == 0)).await.is_err() {
            for interrupt in self.interrupts.lock().iter().filter_map(Weak::upgrade) {
                interrupt.raise(InterruptReason::Shutdown);
            }
            running.wait_for(|running| *running == 0).await.expect("the sender lives in `self`");
        }
    }
}
