//! The wait of a current read on a replica. The connection's task awaits it, so it holds no thread.

use std::pin::pin;

use alluvium_base::error::Result;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use crate::client_gone;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Waits until the replica has every commit that a request must see. After an error, the statement must fail.
    /// Callers first ask `Session::should_catch_up`, so that other requests create no future.
    #[cold]
    pub(super) fn catch_up(&mut self) -> impl Future<Output = Result<()>> {
        Box::pin(self.await_catch_up())
    }

    async fn await_catch_up(&mut self) -> Result<()> {
        let _timer = self.statement_timer();
        let _running = client_gone::running(self.hooks.watched.as_ref(), false);
        let context = self.session.context().clone();
        let mut caught_up = pin!(context.await_catch_up());
        loop {
            context.interrupt.check()?;
            tokio::select! {
                biased;
                outcome = &mut caught_up => return outcome,
                () = self.interrupted.notified() => {}
            }
        }
    }
}
