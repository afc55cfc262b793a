//! Writing a connection's output to a client that may not read it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::InterruptReason;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{Connection, End};
use crate::limits;

/// The outcome of a write that has not ended the connection.
enum Written {
    /// The socket has taken all output.
    All,
    /// The running statement has been interrupted. The stream holds the rest of the output.
    Part,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Writes the output. A client that does not read cannot keep a terminated session alive, with its locks and its
    /// snapshot.
    pub(super) async fn flush(&mut self) -> Result<(), End> {
        self.write_output(false).await.map(drop)
    }

    /// Writes the output. If `is_in_statement`, a cancel or a timeout of that statement ends the wait for the client.
    async fn write_output(&mut self, is_in_statement: bool) -> Result<Written, End> {
        self.has_answer = false;
        self.limit_exception_to_blocks();
        if self.output.is_empty() && !self.stream.is_holding() {
            return Ok(Written::All);
        }
        let context = self.session.context();
        let interrupt = &self.hooks.interrupt;
        // The stream waits by itself. This only shows the reason.
        let _wait = (!context.may_answer()).then(|| interrupt.waiting(Wait::Log));
        let mut rest = &self.output[..];
        let write = async {
            self.stream.write_all_buf(&mut rest).await?;
            self.stream.flush().await
        };
        let interrupted = async {
            let ends_statement = || is_in_statement && interrupt.reason().is_some() && context.may_answer();
            while {
                tokio::time::sleep(limits::END_CHECK).await;
                !interrupt.ends_session() && !ends_statement()
            } {}
        };
        let written = tokio::select! {
            biased;
            written = write => written.map(|()| Written::All).map_err(end_of_write)?,
            () = interrupted => Written::Part,
        };
        if let Written::Part = written {
            if interrupt.ends_session() {
                self.note_termination();
                // The write may have stopped inside a message, so no error can follow.
                interrupt.raise(InterruptReason::ClientGone);
                return Err(End::Io(std::io::ErrorKind::TimedOut.into()));
            }
            self.stream.hold_rest(rest);
        }
        self.output.clear();
        self.waiting_answers = 0;
        if self.output.capacity() > 4 * limits::OUTPUT_FLUSH_BYTES {
            self.output = Vec::new();
        }
        Ok(written)
    }

    /// Returns whether the output must be written before another statement adds to it. Each statement counts only its
    /// own output.
    #[inline]
    pub(super) fn is_output_full(&self) -> bool {
        self.output.len() >= limits::OUTPUT_FLUSH_BYTES
    }

    /// Writes result rows out. A client that has gone ends the statement; the next read ends the session. A cancel or a timeout
    /// fails the statement even if the client does not read, so that the statement's locks are released.
    pub(super) async fn flush_rows(&mut self) -> Result<()> {
        self.report_state();
        self.limit_exception_to_blocks();
        self.await_dependencies().await?;
        let interrupt = self.session.context().interrupt.clone();
        let _wait = interrupt.waiting(Wait::Client);
        match self.write_output(true).await {
            Ok(Written::All) => Ok(()),
            Ok(Written::Part) => interrupt.check(),
            Err(_) => Err(SqlError::new(SqlState::CONNECTION_FAILURE, "connection to client lost")),
        }
    }
}

/// Converts a write error to the reason why the connection ends. Either the socket failed, or the output depends on an
/// unconfirmed commit.
fn end_of_write(error: std::io::Error) -> End {
    error.downcast::<SqlError>().map_or_else(End::Io, End::Fatal)
}
