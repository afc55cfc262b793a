//! Requests that stay in a queue while their statement is suspended: see [`alluvium_base::suspension`].

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::{Interrupt, Wait};
use alluvium_base::suspension::{QueuedRequest, Suspension};

use super::table::{Deadlines, Waiter};
use super::{Acquired, LockModes, LockName, LockTable, OwnerId};

/// A request for one mode that its owner did not hold.
struct Request {
    table: Arc<LockTable>,
    name: LockName,
    waiter: Arc<Waiter>,
    is_claimed: bool,
}

impl Request {
    async fn wait(&self, interrupt: &Interrupt) -> Result<()> {
        let mut deadlines = Deadlines::new(&self.waiter, interrupt);
        while !self.table.poll(self.name, &self.waiter, interrupt, &mut deadlines)? {
            // A notification since the poll has been stored.
            _ = tokio::time::timeout(deadlines.time_left(), self.waiter.wake_task.notified()).await;
        }
        Ok(())
    }
}

impl QueuedRequest for Request {
    fn granted<'a>(&'a self, interrupt: &'a Interrupt) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'a>> {
        Box::pin(async move {
            let _wait = interrupt.waiting(Wait::Lock);
            let waiter = self.waiter.clone();
            interrupt.set_waker(Some(Box::new(move || waiter.wake_task.notify_one())));
            let outcome = self.wait(interrupt).await;
            interrupt.set_waker(None);
            outcome
        })
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if !self.is_claimed && !self.table.leave_queue(self.name, &self.waiter) {
            self.table.give_back(self.waiter.owner, self.name, self.waiter.modes);
        }
    }
}

impl LockTable {
    /// Leaves a queued request with its session, and returns the error that unwinds the statement.
    pub(super) fn suspend(&self, name: LockName, waiter: Arc<Waiter>, suspension: &Suspension) -> SqlError {
        let table = self.own.upgrade().expect("the lock table of a compute is shared");
        suspension.put(Box::new(Request { table, name, waiter, is_claimed: false }));
        SqlError::suspended()
    }

    /// Answers a request if it repeats the one that has suspended the statement.
    #[cold]
    pub(super) fn claim(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        suspension: &Suspension,
    ) -> Option<Acquired> {
        let request: Box<dyn Any> = suspension.take()?;
        let mut request = request.downcast::<Request>().expect("a session uses one store");
        let is_granted = *request.waiter.granted.lock();
        // The statement has ignored the error, as read-ahead does, and may have had side effects since. So the request is withdrawn.
        if !is_granted {
            return None;
        }
        if (request.name, request.waiter.owner) != (name, owner) {
            suspension.put(request);
            return None;
        }
        // The statement may have released the lock while it was unwound.
        let held = self.shard(name).lock().get(&name).map_or(LockModes::NONE, |lock| lock.held_by(owner));
        let before = held.minus(request.waiter.modes);
        if modes == request.waiter.modes && held.contains(modes) {
            request.is_claimed = true;
            return Some(if before == LockModes::NONE { Acquired::New } else { Acquired::Raised(before) });
        }
        // Any other new mode ends the grant, or it would rest on a lock that the transaction does not own.
        if before.contains(modes) || name.is_row() && before.covers_row(modes) {
            suspension.put(request);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::store::{TableLockMode, WaitPolicy};

    use super::*;

    #[test]
    fn an_ignored_suspension_does_not_return_after_a_side_effect() {
        let (locks, interrupt) = (LockTable::shared(), Interrupt::default());
        let modes = LockModes::of(TableLockMode::AccessExclusive);
        let lock =
            |owner, table| locks.acquire(OwnerId(owner), LockName::table(table), modes, WaitPolicy::Block, &interrupt);
        lock(1, 1).unwrap();
        interrupt.suspension.allow(10);
        assert!(lock(2, 1).unwrap_err().is_suspended());
        interrupt.suspension.forbid();
        assert_eq!(lock(2, 2).unwrap(), Acquired::New);
        assert!(locks.waits.lock().is_empty());
    }
}
