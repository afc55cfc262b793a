//! A shared TLS connection: any task may write frames while one task reads.

use std::io::{ErrorKind, IoSlice, Read, Result, Write};
use std::net::Shutdown;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{Interest, ReadBuf};
use tokio::net::TcpStream;

use super::session::{Session, blocks};

/// A shared TLS connection, to which any task may write while one task reads. The mutex is held during encryption and
/// decryption, but never while waiting for the network.
pub struct Encrypted {
    pub(super) socket: TcpStream,
    pub(super) session: Mutex<Session>,
}

/// A non-blocking adapter of the socket for rustls.
struct NoWait<'s>(&'s TcpStream);

impl Read for NoWait<'_> {
    /// A short read has emptied the socket. Telling the runtime so saves the next system call, which would find nothing.
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        let mut short = None;
        let outcome = self.0.try_io(Interest::READABLE, || match (&*SockRef::from(self.0)).read(out)? {
            count if (1..out.len()).contains(&count) => {
                short = Some(count);
                Err(ErrorKind::WouldBlock.into())
            }
            count => Ok(count),
        });
        short.map_or(outcome, Ok)
    }
}

impl Write for NoWait<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Encrypted {
    /// Accepts some bytes, and sends as much as the socket takes. [`Encrypted::try_flush`] sends the rest.
    pub(super) fn try_write(&self, pieces: &[IoSlice<'_>]) -> Result<usize> {
        self.session.lock().write(&mut NoWait(&self.socket), pieces)
    }

    pub(super) fn try_flush(&self) -> Result<()> {
        self.session.lock().flush(&mut NoWait(&self.socket))
    }

    pub(super) fn poll_read(&self, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        loop {
            let outcome = self.session.lock().read(&mut NoWait(&self.socket), out);
            match outcome {
                Err(error) if blocks(&error) => ready!(self.socket.poll_read_ready(context))?,
                done => return Poll::Ready(done),
            }
        }
    }

    pub(super) fn poll_write(&self, context: &mut Context<'_>, pieces: &[IoSlice<'_>]) -> Poll<Result<usize>> {
        loop {
            match self.try_write(pieces) {
                Err(error) if blocks(&error) => ready!(self.socket.poll_write_ready(context))?,
                done => return Poll::Ready(done),
            }
        }
    }

    pub(super) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        loop {
            match self.try_flush() {
                Err(error) if blocks(&error) => ready!(self.socket.poll_write_ready(context))?,
                done => return Poll::Ready(done),
            }
        }
    }

    /// Notifies the peer that the connection is closing, and sends nothing more.
    pub(super) fn poll_shutdown(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.session.lock().close();
        ready!(self.poll_flush(context))?;
        Poll::Ready(SockRef::from(&self.socket).shutdown(Shutdown::Write))
    }
}
