//! Waits that block the calling thread, for code that has no asynchronous runtime.
//!
//! A statement may have begun on a thread that other connections need. So each wait first
//! [announces long work](crate::supervision::announce_long_work), and the connection lets another thread serve the others.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crate::supervision::announce_long_work;

/// Returns a waker that ends the calling thread's [`park`].
pub fn waker() -> Waker {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    Arc::new(Unpark(std::thread::current())).into()
}

/// Waits until the calling thread's [`waker`] is woken, for `longest` at most. It may return early without a reason.
pub fn park(longest: Duration) {
    announce_long_work();
    std::thread::park_timeout(longest);
}

/// Waits for the length of `pause`.
#[expect(clippy::disallowed_methods, reason = "callers poll for changes that have no wake-up")]
pub fn sleep(pause: Duration) {
    announce_long_work();
    std::thread::sleep(pause);
}

/// Waits for a future that other threads drive.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let waker = waker();
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        announce_long_work();
        std::thread::park();
    }
}
