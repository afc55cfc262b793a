//! [`Transport`]: a client's stream, with a timeout for writes. Without it, a client that does not read would hold its answer in memory
//! for ever.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// The size up to which the headers and the body of a response are copied together, so that they leave in one write.
const JOINED_BYTES: usize = 16 << 10;

/// A stream whose writes fail when they have made no progress for some time.
pub struct Transport<S> {
    stream: S,
    timeout: Duration,
    /// The timer that runs while the stream takes no output.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<S> Transport<S> {
    /// Wraps a stream that may refuse output for at most `timeout`.
    pub fn new(stream: S, timeout: Duration) -> Self {
        Transport { stream, timeout, stalled: None }
    }

    fn timed<T>(&mut self, polled: Poll<io::Result<T>>, task: &mut Context<'_>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.stalled = None;
            return polled;
        }
        let timer = self.stalled.get_or_insert_with(|| Box::pin(sleep(self.timeout)));
        timer.as_mut().poll(task).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Transport<S> {
    fn poll_read(mut self: Pin<&mut Self>, task: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(task, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Transport<S> {
    fn poll_write(mut self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(task, bytes);
        self.timed(polled, task)
    }

    /// Without vectored writes, hyper would copy each answer into a buffer that no limit counts, and that the connection keeps.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let pieces: Vec<&[u8]> = pieces.iter().map(|piece| &**piece).filter(|piece| !piece.is_empty()).collect();
        if pieces.iter().map(|piece| piece.len()).sum::<usize>() <= JOINED_BYTES {
            self.poll_write(task, &pieces.concat())
        } else {
            self.poll_write(task, pieces[0])
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(task);
        self.timed(polled, task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(task);
        self.timed(polled, task)
    }
}
