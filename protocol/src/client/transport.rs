//! The byte stream under a client: TCP, with or without TLS. Every wait is short, so that the caller can poll its interrupt.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use bytes::BytesMut;
use rustls::{ClientConnection, StreamOwned};

use super::options::{Options, SslMode};
use super::{ClientTls, now};

/// The time between two polls of the interrupt.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time for a TCP connection to one of a host's addresses.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(8);

/// A connected stream of bytes. A read or write that has waited too long fails with [`ErrorKind::WouldBlock`].
pub trait Transport: Read + Write + Send {
    /// Sets the longest wait of a read.
    fn set_read_wait(&self, wait: Duration) -> io::Result<()>;
    /// The server's certificate, if the stream is encrypted.
    fn certificate(&self) -> Option<&[u8]> {
        None
    }
}

impl Transport for TcpStream {
    fn set_read_wait(&self, wait: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(wait))
    }
}

impl Transport for StreamOwned<ClientConnection, TcpStream> {
    fn set_read_wait(&self, wait: Duration) -> io::Result<()> {
        self.sock.set_read_wait(wait)
    }

    fn certificate(&self) -> Option<&[u8]> {
        self.conn.peer_certificates()?.first().map(|certificate| &certificate[..])
    }
}

/// Returns the error 08006 for a connection failure.
pub(super) fn failure(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::CONNECTION_FAILURE, format!("connection to the remote server failed: {reason}"))
}

/// The conditions that end a wait.
#[derive(Clone)]
pub(super) struct WaitLimit {
    pub interrupt: Arc<Interrupt>,
    pub deadline: Option<Instant>,
}

impl WaitLimit {
    /// Runs an operation once; `None` if it has to wait longer.
    pub fn attempt<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> Result<Option<T>> {
        self.interrupt.check()?;
        if self.deadline.is_some_and(|deadline| now() >= deadline) {
            return Err(failure("timeout expired"));
        }
        match operation() {
            Ok(value) => Ok(Some(value)),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
            Err(error) => Err(failure(error)),
        }
    }

    /// Repeats an operation until it completes.
    pub fn complete<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> Result<T> {
        loop {
            if let Some(value) = self.attempt(&mut operation)? {
                return Ok(value);
            }
        }
    }
}

/// Opens a TCP connection. Neither connecting nor resolving a name can be interrupted, so both run on a separate
/// thread.
pub(super) fn open(options: &Options<'_>, limit: &WaitLimit) -> Result<TcpStream> {
    let target = (options.address.to_owned(), options.port);
    let (sender, receiver) = sync_channel(1);
    let connect = move || -> io::Result<TcpStream> {
        let mut outcome = Err(io::Error::from(ErrorKind::AddrNotAvailable));
        for address in target.to_socket_addrs()? {
            outcome = outcome.or_else(|_| TcpStream::connect_timeout(&address, ADDRESS_TIMEOUT));
        }
        outcome
    };
    let thread = std::thread::Builder::new().name("connect".to_owned());
    // UNSUPERVISED: the thread only resolves a name and connects, which no interrupt can end.
    alluvium_base::thread::Thread::spawn(thread, move || drop(sender.send(connect()))).map_err(failure)?;
    let socket = limit.complete(|| match receiver.recv_timeout(POLL_INTERVAL) {
        Ok(outcome) => outcome,
        Err(RecvTimeoutError::Timeout) => Err(ErrorKind::WouldBlock.into()),
        Err(error) => Err(io::Error::other(error)),
    })?;
    socket.set_nodelay(true).map_err(failure)?;
    socket.set_read_timeout(Some(POLL_INTERVAL)).map_err(failure)?;
    socket.set_write_timeout(Some(POLL_INTERVAL)).map_err(failure)?;
    if let Some(keepalive) = &options.keepalive {
        socket2::SockRef::from(&socket).set_tcp_keepalive(keepalive).map_err(failure)?;
    }
    Ok(socket)
}

/// Asks the server for TLS, and returns whether it agrees. Exactly one byte is read, so that no plain text can pass for encrypted.
pub(super) fn request_tls(socket: &mut TcpStream, options: &Options<'_>, limit: &WaitLimit) -> Result<bool> {
    let mut request = BytesMut::new();
    let mut answer = [0];
    postgres_protocol::message::frontend::ssl_request(&mut request);
    socket.write_all(&request).map_err(failure)?;
    limit.complete(|| socket.read_exact(&mut answer))?;
    match answer[0] {
        b'S' => Ok(true),
        b'N' if options.ssl_mode < SslMode::Require => Ok(false),
        b'N' => Err(failure("server does not support SSL, but SSL was required")),
        _ => Err(failure("received invalid response to SSL negotiation")),
    }
}

/// A failed attempt to connect.
pub(super) struct Failed {
    pub error: SqlError,
    /// Whether libpq would fail in the same way, and then try the other kind of connection that `sslmode` allows.
    pub allows_other_kind: bool,
}

impl From<SqlError> for Failed {
    fn from(error: SqlError) -> Failed {
        Failed { error, allows_other_kind: false }
    }
}

/// Runs the handshake of TLS.
pub(super) fn encrypt(
    mut socket: TcpStream,
    options: &Options<'_>,
    limit: &WaitLimit,
) -> Result<Box<dyn Transport>, Failed> {
    let ClientTls { config, name } = ClientTls::of(options)?;
    let mut session = ClientConnection::new(config, name).map_err(failure)?;
    while session.is_handshaking() {
        let mut is_rejected = false;
        let step =
            || session.complete_io(&mut socket).inspect_err(|error| is_rejected = ClientTls::is_rejection(error));
        limit.attempt(step).map_err(|error| Failed { error, allows_other_kind: is_rejected })?;
    }
    Ok(Box::new(StreamOwned::new(session, socket)))
}
