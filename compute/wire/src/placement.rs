//! The choice between a connection's own thread and a fiber, which bounds the threads that lock waits can occupy.
//!
//! A change of threads and back costs about as much as a point query. So a few statements at a time run *in place*, on the thread of
//! their connection's task, and all further ones on fibers. Point work is not counted unless it waits for a lock without being
//! suspended. While several do, point work that could do the same is placed like other work.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_base::stack::STACK_BYTES;
use alluvium_fiber::{Pool, PoolConfig, Priority};
use crossbeam_utils::CachePadded;

/// The time after which an unused thread ends.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// The default of [`WireConfig::statement_threads`](crate::WireConfig::statement_threads). Reads of the local disk block a
/// thread, so there are more than cores.
pub fn default_statement_threads() -> usize {
    (4 * cores()).max(32)
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The threads for the statements of one listener.
pub struct Placement {
    pub normal: Pool,
    pub bulk: Pool,
    /// The limit on `in_place`, and the number of `point_waits` at which the listener is crowded.
    max_in_place: usize,
    in_place: AtomicUsize,
    /// All point work reads it, so it shares no cache line with `in_place`.
    point_waits: CachePadded<AtomicUsize>,
}

/// The right to run one statement in place.
pub struct Permit<'a>(&'a AtomicUsize);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Placement {
    /// At most a quarter of `statement_threads`, and one for each core, run statements in place.
    pub fn new(statement_threads: usize) -> Self {
        let (cores, max_in_place) = (cores(), cores().min(statement_threads / 4));
        let pool = |max_threads, priority| {
            Pool::new(PoolConfig { max_threads, cores, priority, stack_bytes: STACK_BYTES, idle_limit: IDLE_LIMIT })
        };
        Self {
            normal: pool(statement_threads - max_in_place, Priority::Normal),
            bulk: pool(statement_threads, Priority::Low),
            max_in_place,
            in_place: AtomicUsize::new(0),
            point_waits: CachePadded::default(),
        }
    }

    /// `None`: the statement needs a fiber.
    pub fn permit(&self) -> Option<Permit<'_>> {
        let one_more = |taken| (taken < self.max_in_place).then_some(taken + 1);
        self.in_place.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(Permit(&self.in_place))
    }

    /// Whether no more point work may keep its thread in a lock wait.
    #[inline]
    pub fn is_crowded(&self) -> bool {
        self.point_waits.load(Ordering::Relaxed) >= self.max_in_place
    }

    /// Counts point work that has begun to wait for a lock on its task's thread.
    pub fn begin_point_wait(&self) {
        self.point_waits.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the end of that work.
    pub fn end_point_wait(&self) {
        self.point_waits.fetch_sub(1, Ordering::Relaxed);
    }
}
