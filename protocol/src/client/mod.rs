//! A blocking PostgreSQL client: simple queries, COPY in both directions, and replication streams.
//!
//! The server is not trusted. Messages and results have a bound, memory grows only with the bytes that arrive, and every wait ends
//! at an interrupt. An error of the server keeps its SQLSTATE and leaves the client usable. After any other error, such as 08006,
//! 08P01 or an interrupt, the client must be dropped.

mod backend;
mod connection_string;
mod hosts;
mod local_files;
mod network;
mod options;
mod startup;
pub mod testing;
#[cfg(test)]
mod tests;
mod tls;
mod transport;

use std::io;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError};
use bytes::{Bytes, BytesMut};
use postgres_protocol::message::frontend;

use self::backend::{Frame, too_large, unexpected};
pub use self::backend::{Row, copy_data, violation};
pub use self::connection_string::ConnectionString;
pub use self::network::{Network, Tcp};
pub use self::tls::ClientTls;
pub use self::transport::Transport;
use self::transport::{POLL_INTERVAL, WaitLimit, failure};

/// The maximum size of one read.
const READ_BYTES: usize = 128 << 10;
/// The number of bytes at which the read-ahead in a stream stops. It also stops after `PEEK_TIME`.
const PEEK_BYTES: usize = 1 << 20;
const PEEK_TIME: Duration = Duration::from_millis(1);
/// The maximum size of the notices that are kept for one command. Later notices are dropped.
const MAX_NOTICE_BYTES: usize = 1 << 20;

/// A connection to a server.
pub struct Client {
    stream: Box<dyn Transport>,
    limit: WaitLimit,
    timeout: Option<Duration>,
    /// The read timeout that is currently set on the stream.
    read_wait: Duration,
    /// The maximum size of a message, and of a result.
    max_bytes: usize,
    scratch: Box<[u8]>,
    input: BytesMut,
    received_bytes: u64,
    notices: Vec<SqlError>,
    notice_bytes: usize,
    /// Whether the server has answered a step of the authentication with an error.
    was_refused: bool,
}

impl Client {
    fn new(stream: Box<dyn Transport>, limit: WaitLimit, max_bytes: usize) -> Self {
        Self {
            stream,
            limit,
            timeout: None,
            read_wait: Duration::ZERO,
            max_bytes,
            scratch: vec![0; READ_BYTES].into(),
            input: BytesMut::new(),
            received_bytes: 0,
            notices: Vec::new(),
            notice_bytes: 0,
            was_refused: false,
        }
    }

    /// Limits the time of each later call. Without a limit, only TCP's keepalives detect a server that has vanished.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) {
        self.timeout = timeout;
    }

    /// Runs statements, and returns the rows of all of them.
    pub fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.send_query(sql)?;
        self.read_result()
    }

    /// Runs a query that must return exactly one row.
    pub fn query_one(&mut self, sql: &str) -> Result<Row> {
        let mut rows = self.query(sql)?;
        rows.pop().filter(|_| rows.is_empty()).ok_or_else(|| violation("expected exactly one row"))
    }

    /// The notices and warnings of the last command.
    pub fn notices(&self) -> &[SqlError] {
        &self.notices
    }

    /// The bytes that have arrived, including those of an incomplete message.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    /// Begins a COPY TO STDOUT. [`Client::read_copy`] must follow until it returns `None`.
    pub fn begin_copy_out(&mut self, sql: &str) -> Result<()> {
        self.begin_copy(sql, b'H')
    }

    /// The next data of a COPY TO STDOUT; `None` once the statement has succeeded.
    pub fn read_copy(&mut self) -> Result<Option<Bytes>> {
        self.begin_call();
        match self.receive()? {
            (b'd', data) => Ok(Some(data)),
            (b'c', _) => self.read_result().map(|_| None),
            other => Err(self.error_for(other)),
        }
    }

    /// Begins a COPY FROM STDIN, for [`Client::write_copy`] and [`Client::finish_copy_in`]. Dropping the client aborts it.
    pub fn begin_copy_in(&mut self, sql: &str) -> Result<()> {
        self.begin_copy(sql, b'G')
    }

    /// Sends one CopyData message, at once.
    pub fn write_copy(&mut self, data: &[u8]) -> Result<()> {
        self.begin_call();
        self.send(|out| frontend::CopyData::new(data).map(|message| message.write(out)))
    }

    /// Ends a COPY FROM STDIN. An error in the data is reported here.
    pub fn finish_copy_in(&mut self) -> Result<()> {
        self.begin_call();
        self.send(|out| {
            frontend::copy_done(out);
            Ok(())
        })?;
        self.read_result().map(drop)
    }

    /// Runs START_REPLICATION. From then on the connection serves [`Client::poll_stream`] and [`Client::write_copy`].
    pub fn begin_stream(&mut self, command: &str) -> Result<()> {
        self.begin_copy(command, b'W')
    }

    /// Returns the next frame of a replication stream, or `None` if a single read does not complete a frame. The read
    /// waits for up to `wait`, which must not be zero.
    pub fn poll_stream(&mut self, wait: Duration) -> Result<Option<Bytes>> {
        self.limit.deadline = None;
        match self.poll(wait)? {
            None => Ok(None),
            Some((b'd', data)) => Ok(Some(data)),
            Some((b'c' | b'C', _)) => Err(failure("the server has ended the replication stream")),
            Some((b'E', body)) => Err(backend::error(&body)),
            Some((tag, _)) => Err(unexpected(tag)),
        }
    }

    /// A copy of the input that [`Client::poll_stream`] will return next, as far as it has arrived. [`copy_data`] finds its frames.
    pub fn peek_stream(&mut self) -> Result<Vec<u8>> {
        self.limit.deadline = None;
        let deadline = now() + PEEK_TIME;
        // The end of the connection is reported after the frames before it.
        while self.input.len() < PEEK_BYTES && matches!(self.read(PEEK_TIME)?, Some(1..)) && now() < deadline {}
        Ok(self.input[..self.input.len().min(PEEK_BYTES)].to_vec())
    }

    fn begin_call(&mut self) {
        self.limit.deadline = self.timeout.map(|timeout| now() + timeout);
    }

    fn send_query(&mut self, sql: &str) -> Result<()> {
        self.begin_call();
        self.notices = Vec::new();
        self.notice_bytes = 0;
        self.send(|out| frontend::query(sql, out))
    }

    fn begin_copy(&mut self, sql: &str, response: u8) -> Result<()> {
        self.send_query(sql)?;
        let frame = self.receive()?;
        if frame.0 == response { Ok(()) } else { Err(self.error_for(frame)) }
    }

    /// Reads up to ReadyForQuery.
    fn read_result(&mut self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            match self.receive()? {
                (b'T' | b'C' | b'I', _) => {}
                (b'D', body) => {
                    let row = Row::decode(&body).ok_or_else(|| violation("malformed row"))?;
                    bytes += body.len() + size_of::<Row>() + size_of_val(&row.0[..]);
                    if bytes > self.max_bytes {
                        return Err(too_large("a result", self.max_bytes));
                    }
                    rows.push(row);
                }
                (b'Z', _) => return Ok(rows),
                other => return Err(self.error_for(other)),
            }
        }
    }

    /// The error for a message that ends a command early.
    fn error_for(&mut self, frame: Frame) -> SqlError {
        let (tag, body) = frame;
        if tag != b'E' {
            return unexpected(tag);
        }
        match self.receive() {
            // After a fatal error the connection ends instead.
            Ok((b'Z', _)) | Err(_) => backend::error(&body),
            Ok((tag, _)) => unexpected(tag),
        }
    }

    fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let mut message = BytesMut::new();
        encode(&mut message).map_err(failure)?;
        let mut sent = 0;
        while sent < message.len() {
            sent += self.limit.complete(|| self.stream.write(&message[sent..]))?;
        }
        self.limit.complete(|| self.stream.flush())
    }

    fn receive(&mut self) -> Result<Frame> {
        loop {
            if let Some(frame) = self.poll(POLL_INTERVAL)? {
                return Ok(frame);
            }
        }
    }

    /// The next message, after at most one read.
    fn poll(&mut self, wait: Duration) -> Result<Option<Frame>> {
        if let Some(frame) = self.buffered()? {
            return Ok(Some(frame));
        }
        match self.read(wait)? {
            None => Ok(None),
            Some(0) => Err(failure("server closed the connection unexpectedly")),
            Some(_) => self.buffered(),
        }
    }

    /// Reads once into the buffer, and returns the number of bytes; `None` if none came in time.
    fn read(&mut self, wait: Duration) -> Result<Option<usize>> {
        if std::mem::replace(&mut self.read_wait, wait) != wait {
            self.stream.set_read_wait(wait).map_err(failure)?;
        }
        let Some(bytes) = self.limit.attempt(|| self.stream.read(&mut self.scratch))? else { return Ok(None) };
        self.input.extend_from_slice(&self.scratch[..bytes]);
        self.received_bytes += bytes as u64;
        Ok(Some(bytes))
    }

    /// Returns the next message in the buffer, other than asynchronous messages.
    fn buffered(&mut self) -> Result<Option<Frame>> {
        loop {
            match backend::split_frame(&mut self.input, self.max_bytes)? {
                Some((b'N', body)) if self.notice_bytes < MAX_NOTICE_BYTES => {
                    let notice = backend::error(&body);
                    self.notice_bytes += body.len() + size_of_val(notice.fields());
                    self.notices.push(notice);
                }
                Some((b'N' | b'S' | b'A', _)) => {}
                other => return Ok(other),
            }
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let mut message = BytesMut::new();
        frontend::terminate(&mut message);
        // The message only keeps a complaint out of the server's log.
        let _ = self.stream.write_all(&message);
    }
}

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "timeouts of sockets")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}
