//! [`Session`]: the TLS state of a connection, over any kind of socket.

use std::io::{BufRead, Error, ErrorKind, IoSlice, Read, Result, Write};
use std::ops::Range;

use rustls::Connection;
use tokio::io::ReadBuf;

/// The first size of the receive buffer. A page with its framing fits.
const MIN_RECEIVE_BYTES: usize = 12 << 10;
/// The size up to which the receive buffer doubles whenever a read fills it.
const MAX_RECEIVE_BYTES: usize = 192 << 10;

/// A TLS connection with a receive buffer. rustls alone reads between 4 and 18 KiB with each system call.
pub(super) struct Session {
    connection: Connection,
    received: Vec<u8>,
    /// The part of `received` that rustls has not taken yet.
    unread: Range<usize>,
}

pub(super) fn blocks(error: &Error) -> bool {
    error.kind() == ErrorKind::WouldBlock
}

impl Session {
    pub fn new(connection: Connection) -> Session {
        Session { connection, received: Vec::new(), unread: 0..0 }
    }

    /// Writes the pending encrypted bytes to the socket. Fails with [`ErrorKind::WouldBlock`] if some remain.
    pub fn flush(&mut self, socket: &mut dyn Write) -> Result<()> {
        while self.connection.wants_write() {
            if self.connection.write_tls(socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Sends as many of the pending bytes as the socket takes. The others go with the next write or flush.
    fn send_some(&mut self, socket: &mut dyn Write) -> Result<()> {
        self.flush(socket).or_else(|error| if blocks(&error) { Ok(()) } else { Err(error) })
    }

    /// Accepts some bytes, and sends as much as the socket takes. Nothing is accepted while earlier bytes are pending.
    pub fn write(&mut self, socket: &mut dyn Write, pieces: &[IoSlice<'_>]) -> Result<usize> {
        self.flush(socket)?;
        let count = self.connection.writer().write_vectored(pieces)?;
        self.send_some(socket).map(|()| count)
    }

    /// Queues the notice that nothing more will be sent.
    pub fn close(&mut self) {
        self.connection.send_close_notify();
    }

    /// Reads some bytes; none at the end. The socket is read only while nothing has been put into `out`.
    pub fn read(&mut self, socket: &mut (impl Read + Write), out: &mut ReadBuf<'_>) -> Result<()> {
        let room_bytes = out.remaining();
        while out.remaining() > 0 {
            let has_read = out.remaining() < room_bytes;
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(chunk) => {
                    let count = chunk.len().min(out.remaining());
                    out.put_slice(&chunk[..count]);
                    reader.consume(count);
                }
                Err(error) if blocks(&error) && !self.unread.is_empty() => self.decrypt(socket)?,
                // The next call meets the same error.
                Err(_) if has_read => break,
                Err(error) if blocks(&error) => {
                    self.receive(socket)?;
                    self.decrypt(socket)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn receive(&mut self, socket: &mut impl Read) -> Result<()> {
        if self.unread.end == self.received.len() {
            self.received.resize((2 * self.received.len()).clamp(MIN_RECEIVE_BYTES, MAX_RECEIVE_BYTES), 0);
        }
        self.unread = 0..socket.read(&mut self.received)?;
        Ok(())
    }

    /// Passes some of the unread bytes to rustls. If there are none, it takes that for the end of the stream.
    fn decrypt(&mut self, socket: &mut dyn Write) -> Result<()> {
        self.unread.start += self.connection.read_tls(&mut &self.received[self.unread.clone()])?;
        let processed = self.connection.process_new_packets();
        // An alert, or the answer to a new key.
        self.send_some(socket)?;
        processed.map(drop).map_err(|error| Error::new(ErrorKind::InvalidData, error))
    }
}
