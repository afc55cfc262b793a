//! A shared TLS connection: any task may write frames while one task reads.

use std::io::{Error, ErrorKind, IoSlice, Read, Result, Write};
use std::net::Shutdown;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use rustls::Connection;
use socket2::SockRef;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

/// The maximum payload of a TLS record.
const RECORD_BYTES: usize = 16 << 10;

/// A shared TLS connection, to which any task may write while one task reads. The mutex is held during encryption and
/// decryption, but never while waiting for the network.
pub struct Encrypted {
    pub(super) socket: TcpStream,
    pub(super) session: Mutex<Connection>,
}

/// A non-blocking adapter of the socket for rustls.
struct NoWait<'s>(&'s TcpStream);

impl Read for NoWait<'_> {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        self.0.try_read(out)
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

fn blocks(error: &Error) -> bool {
    error.kind() == ErrorKind::WouldBlock
}

impl Encrypted {
    /// Writes the pending encrypted bytes to the socket. Fails with [`ErrorKind::WouldBlock`] if some remain.
    fn send(&self, session: &mut Connection) -> Result<()> {
        while session.wants_write() {
            if session.write_tls(&mut NoWait(&self.socket))? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Accepts some of `bytes`, and sends as much as the socket takes. [`Encrypted::try_flush`] sends the rest. Nothing
    /// is accepted while earlier bytes are pending.
    pub(super) fn try_write(&self, bytes: &[u8]) -> Result<usize> {
        let mut session = self.session.lock();
        self.send(&mut session)?;
        let count = session.writer().write(bytes)?;
        match self.send(&mut session) {
            Err(error) if !blocks(&error) => Err(error),
            _ => Ok(count),
        }
    }

    pub(super) fn try_flush(&self) -> Result<()> {
        self.send(&mut self.session.lock())
    }

    /// Reads some bytes; none at the end.
    fn try_read(&self, out: &mut ReadBuf<'_>) -> Result<()> {
        let mut session = self.session.lock();
        loop {
            let room = out.remaining().min(RECORD_BYTES);
            match session.reader().read(out.initialize_unfilled_to(room)) {
                Err(error) if blocks(&error) => {}
                Err(error) => return Err(error),
                Ok(count) => {
                    out.advance(count);
                    return Ok(());
                }
            }
            session.read_tls(&mut NoWait(&self.socket))?;
            let processed = session.process_new_packets();
            // An alert, or the answer to a new key. What the socket does not take now goes with the next write.
            match self.send(&mut session) {
                Err(error) if !blocks(&error) => return Err(error),
                _ => {}
            }
            processed.map_err(|error| Error::new(ErrorKind::InvalidData, error))?;
        }
    }

    pub(super) fn poll_read(&self, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        loop {
            match self.try_read(out) {
                Err(error) if blocks(&error) => ready!(self.socket.poll_read_ready(context))?,
                done => return Poll::Ready(done),
            }
        }
    }

    pub(super) fn poll_write(&self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        loop {
            match self.try_write(bytes) {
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
        self.session.lock().send_close_notify();
        ready!(self.poll_flush(context))?;
        Poll::Ready(SockRef::from(&self.socket).shutdown(Shutdown::Write))
    }
}
