//! The thread on which a connection runs.
//!
//! A connection is one future, and [`Placement::drive`] polls it in one of three [places](Place). It begins as a task on the workers
//! of the runtime, which serve many connections without a change of threads. A statement that waits or runs long *gives its worker
//! away*: another thread takes over the worker's other tasks, and the statement continues on the same stack.
//!
//! The connection then keeps that thread as its own and waits for its socket there, because its next statements will probably need
//! a thread too. It becomes a task again when it is idle, or when it has done only point work for a while. So a connection has at
//! most one thread, and a second one while it reads much at low priority.

mod parker;
#[cfg(test)]
mod tests;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack::STACK_BYTES;
use alluvium_base::system::priority::lower_priority;
use alluvium_protocol::socket::Socket;
use alluvium_session::SchedulingClass;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use self::parker::Parker;

/// The time for which a connection waits on its own thread before it becomes a task again.
const IDLE_LIMIT: Duration = Duration::from_millis(10);
/// The number of consecutive units of point work after which a connection becomes a task again. A prepared statement
/// takes two or three units.
const POINT_WORK_LIMIT: u32 = 16;
/// The maximum wait for another thread to take over this runtime worker. If none does, the watchdog retries the
/// handover.
const HAND_OVER_LIMIT: Duration = Duration::from_millis(50);

/// The kind of thread on which a connection's future is polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Place {
    /// A worker of the runtime, for which other connections wait.
    Worker,
    /// A thread that serves only this connection.
    OwnThread,
    /// A further thread, which runs when transactions leave a core free. A thread cannot raise its priority again, so this one ends
    /// as soon as the connection waits or has other work.
    LowPriorityThread,
}

/// A [`Place`] that can be shared. Only the thread that polls the connection uses it, so no ordering is needed.
struct PlaceCell(AtomicU8);

impl PlaceCell {
    fn new(place: Place) -> Self {
        Self(AtomicU8::new(place as u8))
    }

    #[inline]
    fn get(&self) -> Place {
        match self.0.load(Ordering::Relaxed) {
            0 => Place::Worker,
            1 => Place::OwnThread,
            _ => Place::LowPriorityThread,
        }
    }

    #[inline]
    fn set(&self, place: Place) {
        self.0.store(place as u8, Ordering::Relaxed);
    }
}

/// The choice of the thread on which one connection runs: a runtime worker, its own thread, or a low-priority thread.
pub struct Placement {
    /// The place where the connection is being polled.
    current: PlaceCell,
    /// The place where the connection is to be polled next.
    wanted: PlaceCell,
    /// The number of units of point work that the connection may still do on its own thread.
    point_work_left: AtomicU32,
    /// The reason why the last thread of low priority has not started.
    failure: Mutex<Option<std::io::Error>>,
    /// The client's socket. A connection over a stream in memory has none.
    socket: Option<Arc<Socket>>,
}

impl Placement {
    /// The placement of a connection that begins as a task.
    pub fn new(socket: Option<Arc<Socket>>) -> Self {
        Self {
            current: PlaceCell::new(Place::Worker),
            wanted: PlaceCell::new(Place::Worker),
            point_work_left: AtomicU32::new(0),
            failure: Mutex::new(None),
            socket,
        }
    }

    /// Whether the connection is being polled as a task of the runtime.
    #[inline]
    pub fn is_on_worker(&self) -> bool {
        self.current.get() == Place::Worker
    }

    /// Accepts point work in the present place if it may run there. After `false`, the caller must await [`Placement::move_for`].
    #[inline]
    pub fn try_stay_for(&self, class: SchedulingClass) -> bool {
        match (class, self.current.get()) {
            (SchedulingClass::Point, Place::Worker) => true,
            (SchedulingClass::Point, Place::OwnThread) => {
                self.count_point_work();
                true
            }
            _ => false,
        }
    }

    /// Resolves in a place where work of this class may run. Only the future of [`Placement::drive`] may await it.
    ///
    /// Errors: 53000 if the system refuses a thread of low priority.
    #[inline]
    pub async fn move_for(&self, class: SchedulingClass) -> Result<()> {
        if self.try_stay_for(class) {
            return Ok(());
        }
        let place = match class {
            SchedulingClass::Point | SchedulingClass::Normal => Place::OwnThread,
            SchedulingClass::Bulk => Place::LowPriorityThread,
        };
        self.keep_thread();
        if self.current.get() == place {
            return Ok(());
        }
        self.wanted.set(place);
        // No waker is needed: the driver sees the request, and polls again at once.
        std::future::poll_fn(|_| match self.failure.lock().take() {
            Some(error) => {
                let message = format!("could not start a thread for the statement: {error}");
                Poll::Ready(Err(SqlError::new(SqlState::INSUFFICIENT_RESOURCES, message)))
            }
            None if self.current.get() == place => Poll::Ready(Ok(())),
            None => Poll::Pending,
        })
        .await
    }

    fn count_point_work(&self) {
        let left = self.point_work_left.load(Ordering::Relaxed).saturating_sub(1);
        self.point_work_left.store(left, Ordering::Relaxed);
        if left == 0 {
            self.wanted.set(Place::Worker);
        }
    }

    /// Notes that the running work needs a thread. The connection continues on a thread of its own after that work.
    pub fn keep_thread(&self) {
        self.point_work_left.store(POINT_WORK_LIMIT, Ordering::Relaxed);
        self.wanted.set(Place::OwnThread);
    }

    /// If the current work started on a runtime worker, lets another thread take over that worker.
    pub fn give_worker_away(&self) {
        self.keep_thread();
        // A connection in memory is polled outside any task, on a thread that is its own from the beginning.
        if !self.is_on_worker() || tokio::task::try_id().is_none() {
            return;
        }
        // A blocking section queues the worker for the runtime's pool of threads, and takes it back at its end unless one of them has
        // started it. That queue is served in order, so another thread has the worker in hand when a later entry has run.
        block_in_place(|| {
            let (sender, has_run) = std::sync::mpsc::sync_channel(1);
            // UNSUPERVISED: it only sends a signal, and a worker never has low priority.
            tokio::task::spawn_blocking(move || sender.send(()));
            let _ = has_run.recv_timeout(HAND_OVER_LIMIT);
        });
    }

    /// Polls a connection to its end, each time in the place that it has asked for.
    pub async fn drive<F: Future<Output: Send> + Send>(&self, connection: F) -> F::Output {
        let mut connection = pin!(connection);
        std::future::poll_fn(|task| {
            loop {
                let polled = connection.as_mut().poll(task);
                if polled.is_ready() || self.wanted.get() == Place::Worker {
                    return polled;
                }
                let polled = block_in_place(|| self.drive_on_own_thread(connection.as_mut()));
                if polled.is_ready() {
                    return polled;
                }
                // The connection has left the thread's waker with all that it awaits. The next poll puts the task's in its place.
            }
        })
        .await
    }

    /// Polls a connection on this thread until it ends or is to become a task again.
    fn drive_on_own_thread<F: Future<Output: Send> + Send>(&self, mut connection: Pin<&mut F>) -> Poll<F::Output> {
        let _counted = CountedThread::new("normal");
        let _detached = self.socket.as_deref().map(Socket::detach);
        let mut parker = Parker::default();
        let waker = parker.waker();
        loop {
            let place = self.wanted.get();
            self.current.set(place);
            let polled = match place {
                Place::Worker => return Poll::Pending,
                Place::OwnThread => connection.as_mut().poll(&mut Context::from_waker(&waker)),
                Place::LowPriorityThread => self.poll_at_low_priority(connection.as_mut(), &waker),
            };
            if polled.is_ready() {
                return polled;
            }
            let is_waiting = place == Place::OwnThread && self.wanted.get() == Place::OwnThread;
            if is_waiting && !parker.wait(self.socket.as_deref(), IDLE_LIMIT) {
                self.wanted.set(Place::Worker);
            }
        }
    }

    /// Polls a connection once on a new thread of low priority.
    fn poll_at_low_priority<F: Future<Output: Send> + Send>(
        &self,
        connection: Pin<&mut F>,
        waker: &Waker,
    ) -> Poll<F::Output> {
        self.wanted.set(Place::OwnThread);
        let runtime = Handle::current();
        let poll = move || {
            lower_priority();
            let _counted = CountedThread::new("low");
            let _runtime = runtime.enter();
            connection.poll(&mut Context::from_waker(waker))
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("bulk-read".to_owned()).stack_size(STACK_BYTES);
            // UNSUPERVISED: the whole connection moves, and its hooks supervise each statement there.
            match thread.spawn_scoped(scope, poll) {
                Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                Err(error) => {
                    *self.failure.lock() = Some(error);
                    Poll::Pending
                }
            }
        })
    }
}

/// Counts a thread in `alluvium_connection_threads` until it is dropped.
struct CountedThread(metrics::Gauge);

impl CountedThread {
    fn new(priority: &'static str) -> Self {
        let gauge = metrics::gauge!("alluvium_connection_threads", "priority" => priority);
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for CountedThread {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
