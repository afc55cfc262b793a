//! The wrapper around a running statement: interrupts, detection of disconnects, and the catching of panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::Interrupt;
use alluvium_fiber::Pool;
use alluvium_session::SchedulingClass;

use super::client_gone::{self, Watched};
use super::placement::Placement;

/// Hooks around everything that a session runs.
pub struct Hooks {
    pub interrupt: Arc<Interrupt>,
    pub watched: Option<Arc<Watched>>,
    has_panicked: AtomicBool,
    placement: Arc<Placement>,
    /// [`NO_POINT_WORK`], or the state of the point work that is running.
    point_work: Arc<AtomicU8>,
}

const NO_POINT_WORK: u8 = 0;
const POINT_WORK_RUNS: u8 = 1;
/// It has waited for a lock on its task's thread, and the placement counts it.
const POINT_WORK_HAS_WAITED: u8 = 2;

impl Hooks {
    /// `before_wait` is called whenever the session is about to wait or to run long.
    pub fn new(
        interrupt: Arc<Interrupt>,
        watched: Option<Arc<Watched>>,
        placement: Arc<Placement>,
        before_wait: Box<dyn Fn() + Send + Sync>,
    ) -> Self {
        let point_work = Arc::new(AtomicU8::new(NO_POINT_WORK));
        let (state, counts) = (point_work.clone(), placement.clone());
        interrupt.set_wait_observer(Box::new(move |wait| {
            let (from, to, order) = (POINT_WORK_RUNS, POINT_WORK_HAS_WAITED, Ordering::Relaxed);
            if wait == Some(Wait::Lock) && state.compare_exchange(from, to, order, order).is_ok() {
                counts.begin_point_wait();
            }
            before_wait();
        }));
        Self { interrupt, watched, has_panicked: AtomicBool::new(false), placement, point_work }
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

    /// The class by which work is placed. `may_wait` tells whether point work could wait for a lock without being suspended.
    #[inline]
    pub fn place(&self, class: SchedulingClass, may_wait: impl FnOnce() -> bool) -> SchedulingClass {
        let leaves_task = class == SchedulingClass::Point && self.placement.is_crowded() && may_wait();
        if leaves_task { SchedulingClass::Normal } else { class }
    }

    /// Runs point work on this thread, and other work where the [`Placement`] says. Until it is done, interrupts end its waits, and
    /// the client is watched.
    #[inline]
    pub async fn run<T: Send>(&self, class: SchedulingClass, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        if class == SchedulingClass::Point {
            return self.run_point(work);
        }
        let _running = client_gone::running(self.watched.as_ref(), false);
        self.interrupt.announce_wait();
        let work = || self.supervised(work);
        if class == SchedulingClass::Bulk {
            return self.run_on_fiber(&self.placement.bulk, work).await;
        }
        match self.placement.permit() {
            Some(_permit) => tokio::task::block_in_place(work),
            None => self.run_on_fiber(&self.placement.normal, work).await,
        }
    }

    /// [`Hooks::run`] for [`SchedulingClass::Point`].
    #[inline]
    pub fn run_point<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _running = client_gone::running(self.watched.as_ref(), true);
        self.point_work.store(POINT_WORK_RUNS, Ordering::Relaxed);
        let outcome = self.supervised(work);
        if self.point_work.load(Ordering::Relaxed) == POINT_WORK_HAS_WAITED {
            self.placement.end_point_wait();
        }
        self.point_work.store(NO_POINT_WORK, Ordering::Relaxed);
        outcome
    }

    async fn run_on_fiber<T: Send>(&self, pool: &Pool, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        // SAFETY: it is awaited in place, and so are its callers, up to `Connection::run`, which owns all that the work borrows.
        Box::pin(unsafe { pool.run(&self.interrupt, work) }).await?
    }

    #[inline]
    fn supervised<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _scope = alluvium_base::supervision::interruptible(&self.interrupt);
        alluvium_base::supervision::supervise(&self.interrupt, || guarded(&self.has_panicked, work))
    }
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
