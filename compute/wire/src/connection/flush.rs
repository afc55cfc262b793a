//! Writing a connection's output to a client that may not read it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::InterruptReason;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{Connection, End};
use crate::limits;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Writes the output. A client that does not read keeps no session that is to end, nor its locks and its snapshot.
    pub(super) async fn flush(&mut self) -> Result<(), End> {
        self.has_answer = false;
        if !self.output.is_empty() || self.stream.is_holding() {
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
                written = write => written?,
                () = ended => {
                    // An unknown part has been written, so nothing can follow.
                    self.hooks.interrupt.raise(InterruptReason::ClientGone);
                    return Err(End::Io(std::io::ErrorKind::TimedOut.into()));
                }
            }
            self.output.clear();
            if self.output.capacity() > 4 * limits::OUTPUT_FLUSH_BYTES {
                self.output = Vec::new();
            }
        }
        Ok(())
    }

    /// Whether the output must be written before another statement adds to it. A statement counts only its own.
    #[inline]
    pub(super) fn is_output_full(&self) -> bool {
        self.output.len() >= limits::OUTPUT_FLUSH_BYTES
    }

    /// Writes result rows out. A client that has gone ends the statement; the next read ends the session.
    pub(super) async fn flush_rows(&mut self) -> Result<()> {
        let interrupt = self.session.context().interrupt.clone();
        let _wait = interrupt.waiting(Wait::Client);
        self.flush().await.map_err(|_| SqlError::new(SqlState::CONNECTION_FAILURE, "connection to client lost"))
    }
}
