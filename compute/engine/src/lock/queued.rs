//! Requests that wait in a lock's queue without a thread.
//!
//! Such a request is left in the caller's [`QueuePlace`], and counts as skipped. The caller awaits [`QueuedLock::changed`], and then
//! makes the same request again. That call continues where a blocked thread would have woken, so the deadlock search, the timeouts
//! and the rechecks are those of any other wait.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, LockWait, QueuePlace, QueuedLock, WaitPolicy};

use super::table::{Enqueued, Request};
use super::{Acquired, LockModes, LockName, LockTable, OwnerId, WaitOptions};

/// A request between two calls. Dropping it gives up its place in the queue, or the lock if that has been granted meanwhile.
struct LeftRequest {
    table: Arc<LockTable>,
    /// The request, until a later call takes it.
    request: Option<Request>,
}

impl QueuedLock for LeftRequest {
    fn changed(&self) -> LockWait {
        let request = self.request.as_ref().expect("a request that has been taken is in no place");
        let waiter = request.waiter.clone();
        let longest = request.deadlines.time_left();
        Box::pin(async move { _ = tokio::time::timeout(longest, waiter.task.notified()).await })
    }
}

impl Drop for LeftRequest {
    fn drop(&mut self) {
        if let Some(Request { name, waiter, held_before, .. }) = &self.request
            && !self.table.leave_queue(*name, waiter)
        {
            self.table.give_back(waiter.owner, *name, waiter.modes.minus(*held_before));
        }
    }
}

/// Takes the request out of a place. One for another lock is given up, because its row has moved to another key.
fn take_request(place: &QueuePlace, name: LockName, modes: LockModes) -> Option<Request> {
    let left: Box<dyn Any> = place.take()?;
    let mut left = left.downcast::<LeftRequest>().expect("only the lock table fills a place");
    left.request.take_if(|request| request.name == name && request.waiter.modes == modes)
}

impl LockTable {
    /// Takes a lock, or continues the request in `place`. A request that must wait is left there, and counts as skipped.
    pub(super) fn acquire_or_queue(
        self: &Arc<Self>,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        options: WaitOptions<'_>,
        interrupt: &Interrupt,
        place: &QueuePlace,
    ) -> Result<Acquired> {
        let mut request = match take_request(place, name, modes) {
            Some(request) => request,
            None => match self.enqueue(owner, name, modes, options, interrupt)? {
                Enqueued::Answered(acquired) => return Ok(acquired),
                Enqueued::Waiting(request) => request,
            },
        };
        while !self.poll(name, &request.waiter, interrupt, &mut request.deadlines)? {
            if options.policy != WaitPolicy::Block || !request.waiter.is_recheck_due() {
                place.put(Box::new(LeftRequest { table: self.clone(), request: Some(request) }));
                return Ok(Acquired::Skipped);
            }
            if !self.recheck(&request, options)? {
                return Ok(Acquired::Skipped);
            }
        }
        Ok(request.granted())
    }
}
