//! [`Wakeup`]: the signal with which an interrupt ends a wait of its connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;

/// A signal for one waiter, which is kept until it is awaited. Every wait for the client awaits it too. Unlike tokio's `Notify`, it
/// takes no mutex for that, and keeps its waker between waits.
#[derive(Default)]
pub(super) struct Wakeup {
    is_due: AtomicBool,
    waker: AtomicWaker,
}

impl Wakeup {
    pub fn notify(&self) {
        self.is_due.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Resolves when [`Wakeup::notify`] has been called since this last resolved.
    #[inline]
    pub fn notified(&self) -> impl Future<Output = ()> {
        std::future::poll_fn(|task| {
            self.waker.register(task.waker());
            let is_due = self.is_due.load(Ordering::Acquire) && self.is_due.swap(false, Ordering::Acquire);
            if is_due { Poll::Ready(()) } else { Poll::Pending }
        })
    }
}
