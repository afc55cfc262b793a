//! The fetch of a statement's rows, with its waits for row locks.

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::store::LockWait;
use alluvium_session::{Fetched, SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use crate::client_gone;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Runs `fetch` like [`Connection::run_with_notices`], until it has another outcome than [`Fetched::Queued`]. Its last argument
    /// says whether the statement may queue for a lock. `queued` is the wait with which an earlier fetch has ended.
    #[inline]
    pub(super) async fn fetch_rows(
        &mut self,
        class: SchedulingClass,
        mut queued: Option<LockWait>,
        mut fetch: impl FnMut(&mut Session, &mut Vec<u8>, bool) -> Result<Fetched>,
    ) -> Result<Fetched> {
        // A budget times a statement and lends out its slots by what its thread does, so that thread must stay.
        let awaits_locks = queued.is_some() || !self.hooks.interrupt.budget.is_enabled();
        self.stream.lend(&mut self.output, self.encoding);
        let fetched = loop {
            if let Some(wait) = queued.take() {
                Box::pin(self.await_lock(wait)).await;
            }
            match self.hooks.run(class, || fetch(&mut self.session, &mut self.output, awaits_locks)).await {
                Ok(Fetched::Queued(wait)) => queued = Some(wait),
                fetched => break fetched,
            }
        };
        self.stream.take_back(&mut self.output);
        fetched
    }

    /// Waits until a queued statement should continue. After an interrupt it continues only to raise its error.
    async fn await_lock(&mut self, wait: LockWait) {
        let _wait = self.hooks.interrupt.waiting(Wait::Lock);
        let _running = client_gone::running(self.hooks.watched.as_ref(), false);
        tokio::select! {
            biased;
            () = wait => {}
            () = self.interrupted.notified() => {}
        }
    }
}
