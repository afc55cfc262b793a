//! Epoch-based reclamation of the page cache's frames, with a collector of its own.
//!
//! The default collector of `crossbeam_epoch` is shared with libraries that pin it at times of the wall clock. On that one, the
//! moment at which a frame becomes free would depend on them, and a simulated run would not repeat itself.

use std::sync::LazyLock;

use crossbeam_epoch::{Collector, LocalHandle};

pub(crate) use crate::sync::Guard;
use crate::sync::pin_with;

static COLLECTOR: LazyLock<Collector> = LazyLock::new(Collector::new);

thread_local! {
    static HANDLE: LocalHandle = COLLECTOR.register();
}

/// Keeps the frames that this thread can reach from being reused, until the guard is dropped.
#[inline]
pub(crate) fn pin() -> Guard {
    // The handle is gone while the thread's destructors run.
    pin_with(|| HANDLE.try_with(LocalHandle::pin).unwrap_or_else(|_| COLLECTOR.register().pin()))
}

/// Whether this thread holds a guard.
pub(crate) fn is_pinned() -> bool {
    HANDLE.try_with(LocalHandle::is_pinned).unwrap_or(false)
}
