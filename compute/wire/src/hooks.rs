//! The wrapper around a running statement: its thread, interrupts, detection of disconnects, and the catching of panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Announcement;
use alluvium_base::store::Interrupt;
use alluvium_session::SchedulingClass;

use super::client_gone::{self, Watched};
use super::placement::Placement;

/// Hooks around everything that a session runs.
pub struct Hooks {
    pub interrupt: Arc<Interrupt>,
    pub watched: Option<Arc<Watched>>,
    pub placement: Arc<Placement>,
    has_panicked: AtomicBool,
    /// Whether the work of [`Hooks::run`] is running. A wait at another time is asynchronous, and needs no thread.
    is_working: Arc<AtomicBool>,
}

impl Hooks {
    /// Creates the hooks of a session. `release_answers` is called whenever the session is about to wait or to run
    /// long.
    pub fn new(
        interrupt: Arc<Interrupt>,
        watched: Option<Arc<Watched>>,
        release_answers: Box<dyn Fn() + Send + Sync>,
    ) -> Self {
        let placement =
            Arc::new(Placement::new(watched.as_ref().and_then(|watched| watched.link.own_socket().cloned())));
        let is_working = Arc::new(AtomicBool::new(false));
        // The interrupt can outlive the connection, and must not keep its socket open.
        let weak_placement = Arc::downgrade(&placement);
        let shared_is_working = is_working.clone();
        interrupt.set_observer(Box::new(move |announcement| {
            release_answers();
            if !shared_is_working.load(Ordering::Relaxed) {
                return;
            }
            let Some(placement) = weak_placement.upgrade() else { return };
            match announcement {
                Announcement::LongWork => placement.give_worker_away(),
                // The engine waits in a blocking section, which gives the worker away by itself. Other waits announce long work.
                Announcement::Wait(_) => placement.keep_thread(),
                Announcement::Output => {}
            }
        }));
        Self { interrupt, watched, placement, has_panicked: AtomicBool::new(false), is_working }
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

    /// Waits until the budget admits the work that it has `deferred`, and then moves to a thread that suits the class.
    /// The future is boxed, so that it does not enlarge the futures of point work, which usually needs neither step.
    #[inline(never)]
    fn await_turn(&self, class: SchedulingClass, deferred: Option<Need>) -> impl Future<Output = Result<()>> {
        Box::pin(async move {
            if let Some(need) = deferred {
                let _running = client_gone::running(self.watched.as_ref(), false);
                self.interrupt.admission(need).await?;
            }
            self.placement.move_for(class).await
        })
    }

    /// Runs work on a thread that suits its class, once the session's budget admits it.
    /// Until it is done, interrupts end its waits, and the client is watched.
    #[inline]
    pub async fn run<T>(&self, class: SchedulingClass, work: impl FnOnce() -> Result<T>) -> Result<T> {
        if class != SchedulingClass::Point {
            self.interrupt.announce_output();
        }
        let need = if class == SchedulingClass::Point { Need::Point } else { Need::Statement };
        let is_admitted = self.interrupt.budget.admits(need)?;
        if !(is_admitted && self.placement.try_stay_for(class)) {
            self.await_turn(class, (!is_admitted).then_some(need)).await?;
        }
        self.run_at_once(work)
    }

    /// Returns whether work of this class needs neither a budget's admission nor another thread.
    #[inline]
    pub fn admits_at_once(&self, class: SchedulingClass) -> bool {
        !self.interrupt.budget.is_enabled() && self.placement.try_stay_for(class)
    }

    /// Runs work that has been admitted, on this thread.
    #[inline]
    pub fn run_at_once<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _running = client_gone::running(self.watched.as_ref(), self.placement.is_on_worker());
        let _scope = alluvium_base::supervision::interruptible(&self.interrupt);
        self.interrupt.begin_work();
        self.is_working.store(true, Ordering::Relaxed);
        let outcome = alluvium_base::supervision::supervise(&self.interrupt, || guarded(&self.has_panicked, work));
        self.is_working.store(false, Ordering::Relaxed);
        outcome
    }
}

/// Runs work and catches a panic, which then ends only its connection. The client gets XX000 as a FATAL error.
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
