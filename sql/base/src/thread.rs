//! [`Thread`]: a thread whose handle can be dropped at any time.
//!
//! Dropping the standard library's handle calls `pthread_detach`. In the GNU C library, that function marks the thread as detached and
//! then reads the thread's descriptor again. A thread that ends between these steps releases its stack, which holds the descriptor, and
//! the process crashes if the stack is unmapped in time (glibc's bug 19951). Stacks as large as those of statements are unmapped at once.
//!
//! So a [`Thread`] is detached only while it cannot end, and is joined otherwise. A lint bans the standard library's `spawn`.

use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use parking_lot::Mutex;

/// The owner of a running thread. The thread runs on when this is dropped.
pub struct Thread {
    /// The thread's join handle. It is `None` only after the thread has been joined.
    handle: Option<JoinHandle<()>>,
    /// Whether the body has returned or panicked. The thread cannot end while another one holds the lock and the value is false.
    has_ended: Arc<Mutex<bool>>,
}

/// Records the end of a thread's body, also after a panic.
struct EndOfBody(Arc<Mutex<bool>>);

impl Drop for EndOfBody {
    fn drop(&mut self) {
        *self.0.lock() = true;
    }
}

impl Thread {
    /// Starts a thread with the name and the stack size of `builder`. The error is that of the operating system.
    pub fn spawn(builder: Builder, body: impl FnOnce() + Send + 'static) -> std::io::Result<Thread> {
        let has_ended = Arc::new(Mutex::new(false));
        let end = EndOfBody(has_ended.clone());
        let run = move || {
            let _end = end;
            body();
        };
        #[expect(clippy::disallowed_methods, reason = "this type is the replacement")]
        // UNSUPERVISED: each caller says why its thread needs no supervision.
        let handle = builder.spawn(run)?;
        Ok(Thread { handle: Some(handle), has_ended })
    }

    /// The standard library's view of the thread, with which it can be unparked.
    pub fn thread(&self) -> &std::thread::Thread {
        self.handle.as_ref().expect("only `join` takes the handle, and it consumes the owner").thread()
    }

    /// Whether the body has returned or panicked.
    pub fn is_finished(&self) -> bool {
        *self.has_ended.lock()
    }

    /// Waits until the thread has ended. The error holds the payload of its panic.
    pub fn join(mut self) -> std::thread::Result<()> {
        self.handle.take().expect("only this method takes the handle").join()
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        let Some(handle) = self.handle.take() else { return };
        let has_ended = self.has_ended.lock();
        // A thread cannot join itself, and it cannot end while it detaches itself.
        let is_current = handle.thread().id() == std::thread::current().id();
        if *has_ended && !is_current {
            // The wait is short, because only the destructors of thread-local values remain. The hook has reported any panic.
            let _ = handle.join();
        } else {
            drop(handle);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_running_thread_is_left_to_run() {
        let (release, released) = sync_channel(0);
        let (report, reported) = sync_channel(0);
        let thread = Thread::spawn(Builder::new(), move || report.send(released.recv().unwrap()).unwrap()).unwrap();
        assert!(!thread.is_finished());
        drop(thread);
        release.send(7).unwrap();
        assert_eq!(reported.recv(), Ok(7));
    }

    #[test]
    fn a_thread_that_is_about_to_end_is_joined() {
        static IS_DESTROYED: AtomicBool = AtomicBool::new(false);
        struct SlowToDrop;
        impl Drop for SlowToDrop {
            fn drop(&mut self) {
                std::thread::sleep(Duration::from_millis(100));
                IS_DESTROYED.store(true, Ordering::SeqCst);
            }
        }
        thread_local!(static LOCAL: SlowToDrop = const { SlowToDrop });
        let thread = Thread::spawn(Builder::new(), || LOCAL.with(|_| ())).unwrap();
        while !thread.is_finished() {
            std::thread::yield_now();
        }
        drop(thread);
        assert!(IS_DESTROYED.load(Ordering::SeqCst));
    }

    #[test]
    fn a_panic_ends_the_body() {
        let thread = Thread::spawn(Builder::new(), || panic!("on purpose")).unwrap();
        while !thread.is_finished() {
            std::thread::yield_now();
        }
        assert!(thread.join().is_err());
    }
}
