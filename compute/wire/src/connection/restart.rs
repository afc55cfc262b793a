//! Statements that run again: after a lock wait, or in a blocking section because they were not point work.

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

    /// Starts the statement of a Query message if the plan cache has it, once its tables are locked.
    pub(super) async fn run_repeated(&mut self, text: &str) -> Result<Option<Columns>> {
        loop {
            let session = &mut self.session;
            match self.hooks.run(SchedulingClass::Point, || session.run_repeated(text)) {
                Err(error) => self.hooks.await_lock(error).await?,
                started => return started,
            }
        }
    }
}
