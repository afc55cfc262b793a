//! The request for a row lock that waits without a thread.

use std::any::Any;
use std::cell::RefCell;
use std::pin::Pin;

/// A future that resolves when a queued request should be made again. It does not end at an interrupt.
pub type LockWait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A request in the queue of a row's lock. It must be dropped before its transaction ends, and then leaves no lock behind.
pub trait QueuedLock: Any + Send {
    /// Returns the wait until the lock is granted, or until the request has a timeout or a check to attend to.
    fn changed(&self) -> LockWait;
}

/// The place where [`Statement::follow_row_or_queue`](super::Statement::follow_row_or_queue) keeps a request between two calls.
#[derive(Default)]
pub struct QueuePlace(RefCell<Option<Box<dyn QueuedLock>>>);

impl QueuePlace {
    /// Returns whether a request is waiting.
    #[inline]
    pub fn is_taken(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Removes the request.
    #[inline]
    pub fn take(&self) -> Option<Box<dyn QueuedLock>> {
        self.0.take()
    }

    /// Keeps a request until the next call.
    pub fn put(&self, request: Box<dyn QueuedLock>) {
        assert!(self.0.replace(Some(request)).is_none(), "a statement waits for two locks");
    }

    /// Returns the wait of the request, if there is one.
    pub fn changed(&self) -> Option<LockWait> {
        self.0.borrow().as_ref().map(|request| request.changed())
    }
}
