//! Lock waits that take neither a thread nor a stack. All others are those of a [fiber](crate::fiber), or of one of a few threads.
//!
//! While a session allows it, a lock request that must wait joins the lock's queue, is left here, and fails with
//! [`SqlError::suspended`]. The connection's task awaits the grant, and the session runs the statement again
//! (`sql/session/src/statements/restart.rs`). The same request then *claims* the lock, as if it had waited in place.

use std::any::Any;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::fiber::Mutex;

use crate::error::{Result, SqlError};
use crate::interrupt::Interrupt;

/// A request in a lock's queue. Dropping it leaves the queue, or releases a lock that was granted and not claimed.
pub trait QueuedRequest: Any + Send + Sync {
    /// Resolves when the lock is granted. Errors as for [`WaitPolicy::Block`](crate::store::WaitPolicy::Block).
    fn granted<'a>(&'a self, interrupt: &'a Interrupt) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'a>>;
}

/// See the module. Only the session itself uses it.
#[derive(Default)]
pub struct Suspension {
    /// The number of coming lock requests that may suspend the statement.
    allowed_requests: AtomicU32,
    /// Whether `request` is set, which saves locking it.
    has_request: AtomicBool,
    request: Mutex<Option<Box<dyn QueuedRequest>>>,
}

impl Suspension {
    /// Lets any of so many coming lock requests suspend the statement.
    #[inline]
    pub fn allow(&self, requests: u32) {
        self.allowed_requests.store(requests, Ordering::Relaxed);
    }

    /// Makes the rest of the statement wait in place. It must precede all work that a second run could not repeat.
    #[inline]
    pub fn forbid(&self) {
        self.allow(0);
    }

    /// Counts a request, and returns whether the statement can still be suspended.
    #[inline]
    pub fn spend(&self) -> bool {
        let allowed = self.allowed_requests.load(Ordering::Relaxed);
        self.allow(allowed.saturating_sub(1));
        allowed > 0
    }

    /// Whether a request is waiting or unclaimed.
    #[inline]
    pub fn has_request(&self) -> bool {
        self.has_request.load(Ordering::Relaxed)
    }

    /// Keeps a request. There is no other.
    pub fn put(&self, request: Box<dyn QueuedRequest>) {
        let earlier = self.request.lock().replace(request);
        assert!(earlier.is_none(), "a session has two suspended lock requests");
        self.has_request.store(true, Ordering::Relaxed);
    }

    /// Takes the request out.
    #[inline]
    pub fn take(&self) -> Option<Box<dyn QueuedRequest>> {
        if !self.has_request() {
            return None;
        }
        self.has_request.store(false, Ordering::Relaxed);
        self.request.lock().take()
    }
}

impl Interrupt {
    /// Waits until the request that has suspended the statement is granted. After an error the request is gone.
    pub async fn lock_granted(&self) -> Result<()> {
        let request = self.suspension.take().ok_or_else(|| SqlError::internal("no lock request is waiting"))?;
        request.granted(self).await?;
        self.suspension.put(request);
        Ok(())
    }
}
