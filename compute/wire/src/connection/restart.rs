//! Statements that run again: after a lock wait, or off their task because they were not point work.

use alluvium_base::error::{Result, SqlError};
use alluvium_session::{Columns, SchedulingClass};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Handles a fetch without a result: waits for its lock, if any, and takes back its rows, which begin at `rows_at` of the output.
    /// An error leaves the rows before it.
    pub(super) async fn prepare_restart(&mut self, error: Option<SqlError>, rows_at: usize) -> Result<()> {
        if let Some(error) = error {
            self.hooks.await_lock(error).await?;
        }
        self.output.truncate(rows_at);
        Ok(())
    }

    /// Whether the plan cache may be searched as point work. A hit begins the transaction, which can wait for a safe snapshot.
    #[inline]
    pub(super) fn may_look_up_in_place(&self) -> bool {
        self.hooks.place(SchedulingClass::Point, || self.session.may_await_snapshot()) == SchedulingClass::Point
    }

    /// Starts the statement of a Query message if the plan cache has it, once its tables are locked.
    pub(super) async fn run_repeated(&mut self, text: &str) -> Result<Option<Columns>> {
        if !self.may_look_up_in_place() {
            return Ok(None);
        }
        let mut started = self.hooks.run_point(|| self.session.run_repeated(text));
        while let Err(error) = started {
            self.hooks.await_lock(error).await?;
            // A statement is suspended only so many times.
            let (class, session) = (self.hooks.place(SchedulingClass::Point, || true), &mut self.session);
            started = Box::pin(self.hooks.run(class, || session.run_repeated(text))).await;
        }
        started
    }
}
