//! The permission of a read to block the thread that polls it.
//!
//! A statement that misses one page has nothing else to do, so a client may wait for the page on that thread. The permission travels
//! beside the request, because routing and hedging between the statement and the client do not depend on it.

use std::cell::Cell;

tokio::task_local! {
    static MAY_BLOCK: Cell<bool>;
}

/// Runs a read. With `may_block`, its first request may block the polling thread for a few milliseconds.
pub fn scope<F: Future>(may_block: bool, read: F) -> impl Future<Output = F::Output> {
    MAY_BLOCK.scope(Cell::new(may_block), read)
}

/// Uses up the permission, and returns whether there was one. A hedged request thus does not delay the answer to the first one.
pub fn take_permission() -> bool {
    MAY_BLOCK.try_with(Cell::take).unwrap_or(false)
}
