//! [`Transfers`]: the one way to keep several requests for bulk data in flight.
//!
//! An object store is fast only in parallel. Each reader or writer of bulk data therefore has a queue of transfers, which run as
//! tasks and are answered in the order of their start. The queues of a store share one budget of bytes for downloads and one for
//! uploads. A transfer counts against its budget until its result is taken, so the budget also bounds the memory of results.
//!
//! Rules:
//! 1. No queue waits for another. Each may always have [`MIN_TRANSFERS`], and beyond these an equal share of the budget.
//! 2. The budget follows the link. Requests that share a narrow link would all time out, so a slow transfer halves the budget,
//!    and a timely one raises it by its own size.
//! 3. Dropping a queue cancels its transfers. A cancelled write may still take effect.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use alluvium_storage::object::ObjectError;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::ObjectStore;

/// The default limit of each of a store's two budgets.
const BUDGET_BYTES: u64 = 48 << 20;
/// The fraction (1/n) of its limit with which a budget begins, before the link's speed is known.
const FIRST_SHARE: u64 = 3;
/// The number of transfers that a queue may have regardless of the budget.
pub(super) const MIN_TRANSFERS: usize = 2;
/// The most transfers of one queue, however small they are.
pub(super) const MAX_TRANSFERS: usize = 32;
/// The duration from which a transfer counts as slow. It is a third of the default timeout of a request.
pub(super) const SLOW_AFTER: Duration = Duration::from_secs(10);

/// The bytes that the queues of one store have in flight in one direction.
#[derive(Debug)]
pub(super) struct Budget {
    limit_bytes: u64,
    /// The part of the limit that the link is known to carry.
    window_bytes: u64,
    used_bytes: u64,
    /// The number of queues that have transfers.
    queues: u64,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { limit_bytes: BUDGET_BYTES, window_bytes: BUDGET_BYTES / FIRST_SHARE, used_bytes: 0, queues: 0 }
    }
}

impl Budget {
    /// Adapts the window to a transfer that has ended in time, or has turned out to be slow.
    fn observe(&mut self, bytes: u64, is_timely: bool) {
        let window_bytes = if is_timely { self.window_bytes + bytes } else { self.window_bytes / 2 };
        self.window_bytes = window_bytes.min(self.limit_bytes);
    }
}

impl ObjectStore {
    /// Returns an empty queue for reads from this store.
    pub fn downloads<T, E>(&self) -> Transfers<T, E> {
        Transfers { budget: self.download_budget.clone(), started: VecDeque::new(), own_bytes: 0 }
    }

    /// Returns an empty queue for writes to this store.
    pub fn uploads<T, E>(&self) -> Transfers<T, E> {
        Transfers { budget: self.upload_budget.clone(), started: VecDeque::new(), own_bytes: 0 }
    }

    /// Sets the limit of the bytes in flight in each direction, for this store and all its clones.
    pub fn limit_transfers(&self, limit_bytes: u64) {
        for budget in [&self.download_budget, &self.upload_budget] {
            let mut budget = budget.lock();
            budget.limit_bytes = limit_bytes;
            budget.window_bytes = budget.window_bytes.min(limit_bytes);
        }
    }
}

/// A queue of concurrent requests to an object store, whose results are taken in order.
#[derive(Debug)]
pub struct Transfers<T, E = ObjectError> {
    budget: Arc<Mutex<Budget>>,
    /// The task and the size in bytes of each transfer, oldest first.
    started: VecDeque<(JoinHandle<Result<T, E>>, u64)>,
    own_bytes: u64,
}

impl<T, E> Transfers<T, E> {
    /// Returns whether all results have been taken.
    pub fn is_empty(&self) -> bool {
        self.started.is_empty()
    }

    /// Returns whether the oldest transfer has ended, so that [`Transfers::next`] would not wait for the store.
    pub fn has_result(&self) -> bool {
        self.started.front().is_some_and(|(task, _)| task.is_finished())
    }

    /// Returns whether a transfer of `bytes` may start. If not, the queue is not empty, and the caller must take a result first.
    pub fn has_room(&self, bytes: u64) -> bool {
        if self.started.len() < MIN_TRANSFERS {
            return true;
        }
        let budget = self.budget.lock();
        self.started.len() < MAX_TRANSFERS
            && budget.used_bytes + bytes <= budget.window_bytes
            && self.own_bytes + bytes <= budget.window_bytes / budget.queues
    }

    /// Cancels all transfers.
    pub fn clear(&mut self) {
        while !self.is_empty() {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        let (task, bytes) = self.started.pop_front().expect("the caller has seen a transfer");
        task.abort();
        self.own_bytes -= bytes;
        let mut budget = self.budget.lock();
        budget.used_bytes -= bytes;
        budget.queues -= u64::from(self.started.is_empty());
    }
}

impl<T: Send + 'static, E: From<ObjectError> + Send + 'static> Transfers<T, E> {
    /// Starts a transfer of about `bytes`, for which the caller has [found room](Transfers::has_room). It proceeds while the caller
    /// does other work. This method must be called within a tokio runtime.
    pub fn start(&mut self, bytes: u64, transfer: impl Future<Output = Result<T, E>> + Send + 'static) {
        assert!(self.started.len() < MAX_TRANSFERS, "a queue has {MAX_TRANSFERS} transfers already");
        let budget = self.budget.clone();
        // The box keeps the code of the task from being compiled again for each kind of transfer.
        let transfer: BoxFuture<'static, Result<T, E>> = Box::pin(async move {
            let mut transfer = std::pin::pin!(transfer);
            let timely = timeout(SLOW_AFTER, &mut transfer).await;
            budget.lock().observe(bytes, timely.is_ok());
            match timely {
                Ok(outcome) => outcome,
                Err(_) => transfer.await,
            }
        });
        // UNSUPERVISED: the task moves a bounded number of bytes, and ends with its queue.
        let task = tokio::spawn(transfer);
        let mut budget = self.budget.lock();
        budget.used_bytes += bytes;
        budget.queues += u64::from(self.started.is_empty());
        self.own_bytes += bytes;
        self.started.push_back((task, bytes));
    }

    /// Waits for the oldest transfer, and returns its result. Returns `None` if the queue is empty. This method is cancel safe.
    ///
    /// # Panics
    ///
    /// The method panics if the transfer has panicked.
    pub async fn next(&mut self) -> Option<Result<T, E>> {
        let (task, _) = self.started.front_mut()?;
        let joined = task.await;
        self.remove_oldest();
        Some(joined.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // Only the end of the runtime cancels a task that is still in its queue.
            Err(_) => {
                Err(ObjectError::Transient { key: String::new(), reason: "the process is stopping".to_owned() }.into())
            }
        }))
    }
}

impl<T, E> Drop for Transfers<T, E> {
    fn drop(&mut self) {
        self.clear();
    }
}
