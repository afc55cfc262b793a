//! The wrapper around a running statement: interrupts, detection of disconnects, and the catching of panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::priority::lower_priority;
use alluvium_base::stack::STACK_BYTES;
use alluvium_base::store::Interrupt;
use alluvium_session::SchedulingClass;

use super::client_gone::{self, Watched};

/// Hooks around everything that a session runs.
pub struct Hooks {
    pub interrupt: Arc<Interrupt>,
    pub watched: Option<Arc<Watched>>,
    has_panicked: AtomicBool,
}

impl Hooks {
    pub fn new(interrupt: Arc<Interrupt>, watched: Option<Arc<Watched>>) -> Self {
        Self { interrupt, watched, has_panicked: AtomicBool::new(false) }
    }

    /// Whether a statement has panicked. The session's state is then unknown, and the connection must be closed.
    pub fn has_panicked(&self) -> bool {
        self.has_panicked.load(Ordering::Relaxed)
    }

    /// Lets a buffer of the connection grow, and counts its memory for the session. 53200 beyond the memory limit.
    pub fn grow(&self, grow: impl FnOnce()) -> Result<()> {
        alluvium_base::supervision::supervise(&self.interrupt, grow);
        self.interrupt
            .check()
            .or_else(|error| if error.state() == SqlState::OUT_OF_MEMORY { Err(error) } else { Ok(()) })
    }

    /// Waits, without a thread, for the lock that has suspended a statement. Returns any other error as it is.
    pub async fn await_lock(&self, error: SqlError) -> Result<()> {
        if !error.is_suspended() {
            return Err(error);
        }
        let _running = client_gone::running(self.watched.as_ref(), false);
        self.interrupt.lock_granted().await
    }

    /// Runs on this thread, telling the runtime first when it may take long; or on one of low priority while this one waits. Until it is
    /// done, interrupts end its waits, and the client is watched.
    pub fn run<T: Send>(&self, class: SchedulingClass, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let _running = client_gone::running(self.watched.as_ref(), class == SchedulingClass::Point);
        let work = || {
            let _scope = alluvium_base::supervision::interruptible(&self.interrupt);
            alluvium_base::supervision::supervise(&self.interrupt, || guarded(&self.has_panicked, work))
        };
        if class != SchedulingClass::Point {
            self.interrupt.announce_wait();
        }
        match class {
            SchedulingClass::Point => work(),
            SchedulingClass::Normal => tokio::task::block_in_place(work),
            SchedulingClass::Bulk => tokio::task::block_in_place(|| behind_transactions(work)),
        }
    }
}

/// Runs on a new thread of low priority. A thread cannot raise its priority again after lowering it, so none is reused.
fn behind_transactions<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let runtime = tokio::runtime::Handle::current();
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("bulk-read".to_owned()).stack_size(STACK_BYTES);
        let running = thread.spawn_scoped(scope, || {
            // Waits have timers.
            let _timers = runtime.enter();
            lower_priority();
            work()
        });
        let running = running.map_err(|error| {
            SqlError::new(
                SqlState::INSUFFICIENT_RESOURCES,
                format!("could not start a thread for the statement: {error}"),
            )
        })?;
        running.join().unwrap_or_else(|_| Err(SqlError::internal("a statement's thread panicked")))
    })
}

/// A panic costs its connection, not the server: the client gets XX000 as a FATAL error.
fn guarded<T>(has_panicked: &AtomicBool, work: impl FnOnce() -> Result<T>) -> Result<T> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        has_panicked.store(true, Ordering::Relaxed);
        let reason = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("unknown");
        tracing::error!(reason, "a statement panicked");
        Err(SqlError::internal(format!("statement failed with an internal error: {reason}"))
            .with_hint("This is a defect of the server. The transaction is rolled back, and the connection closed."))
    })
}
