//! Writing a connection's output to a client that may not read it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::InterruptReason;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{Connection, End};
use crate::limits;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Writes the output. A client that does not read cannot keep a terminated session alive, with its locks and its
    /// snapshot.
    pub(super) async fn flush(&mut self) -> Result<(), End> {
        self.has_answer = false;
        self.limit_exception_to_blocks();
        if !self.output.is_empty() || self.stream.is_holding() {
            // The stream waits by itself. This only shows the reason.
            let _wait = (!self.session.context().may_answer()).then(|| self.hooks.interrupt.waiting(Wait::Log));
            let write = async {
                self.stream.write_all(&self.output).await?;
                self.stream.flush().await
            };
            let ended = async {
                while {
                    tokio::time::sleep(limits::END_CHECK).await;
                    !self.hooks.interrupt.ends_session()
                } {}
            };
            tokio::select! {
                biased;
                written = write => written.map_err(end_of_write)?,
                () = ended => {
                    self.note_termination();
                    // An unknown part has been written, so nothing can follow.
                    self.hooks.interrupt.raise(InterruptReason::ClientGone);
                    return Err(End::Io(std::io::ErrorKind::TimedOut.into()));
                }
            }
            self.output.clear();
            self.waiting_answers = 0;
            if self.output.capacity() > 4 * limits::OUTPUT_FLUSH_BYTES {
                self.output = Vec::new();
            }
        }
        Ok(())
    }

    /// Returns whether the output must be written before another statement adds to it. Each statement counts only its
    /// own output.
    #[inline]
    pub(super) fn is_output_full(&self) -> bool {
        self.output.len() >= limits::OUTPUT_FLUSH_BYTES
    }

    /// Writes result rows out. A client that has gone ends the statement; the next read ends the session.
    pub(super) async fn flush_rows(&mut self) -> Result<()> {
        self.report_state();
        self.limit_exception_to_blocks();
        self.await_dependencies().await?;
        let interrupt = self.session.context().interrupt.clone();
        let _wait = interrupt.waiting(Wait::Client);
        self.flush().await.map_err(|_| SqlError::new(SqlState::CONNECTION_FAILURE, "connection to client lost"))
    }
}

/// Converts a write error to the reason why the connection ends. Either the socket failed, or the output depends on an
/// unconfirmed commit.
fn end_of_write(error: std::io::Error) -> End {
    error.downcast::<SqlError>().map_or_else(End::Io, End::Fatal)
}
