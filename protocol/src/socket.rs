//! [`Socket`]: a client's TCP socket, for which either the runtime or the connection's own thread waits.
//!
//! The socket never blocks. While its connection is a task, it is registered with the runtime. While the connection has a
//! thread of its own (`compute/wire/src/placement/mod.rs`), it is *detached*: the runtime does not know it, and that thread
//! waits for it with `poll(2)`. A message of the client then wakes one thread instead of two.

use std::io::{self, ErrorKind, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::peer_user::Ends;
use crate::system::PEER_CLOSED;

/// A client's non-blocking TCP socket, for which either the runtime or the connection's own thread waits.
pub struct Socket {
    /// The party that waits for the socket. This field is declared first, so that the registration ends before the
    /// descriptor is closed.
    waiter: Mutex<Waiter>,
    stream: TcpStream,
}

/// The party that waits for a socket.
enum Waiter {
    /// The runtime, with which the socket is registered when it first has to be awaited.
    Runtime(Option<AsyncFd<RawFd>>),
    /// The connection's own thread.
    Thread {
        /// False from a read that has emptied the socket until a wait has found more input. That saves a read for each message.
        may_have_input: bool,
        /// The events of `poll(2)` for which reads and writes have returned `Pending` since the last wait.
        awaited: libc::c_short,
    },
}

/// Gives a socket back to the runtime when it is dropped.
pub struct Detached<'a>(&'a Socket);

impl Drop for Detached<'_> {
    fn drop(&mut self) {
        *self.0.waiter.lock() = Waiter::Runtime(None);
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

impl Socket {
    /// Deregisters the socket from the runtime. Until the result is dropped, a read or write that returns `Pending` registers no waker, and the
    /// caller must [wait](Socket::wait) for it. After either change, the caller must poll the connection again.
    pub fn detach(&self) -> Detached<'_> {
        *self.waiter.lock() = Waiter::Thread { may_have_input: true, awaited: 0 };
        Detached(self)
    }

    /// The addresses of the connection, unless it has been reset.
    pub(crate) fn ends(&self) -> Option<Ends> {
        Some(Ends { client: self.stream.peer_addr().ok()?, server: self.stream.local_addr().ok()? })
    }

    /// Whether the socket is detached, and a read or a write has returned `Pending` since the last wait.
    #[inline]
    pub fn is_awaited(&self) -> bool {
        matches!(*self.waiter.lock(), Waiter::Thread { awaited, .. } if awaited != 0)
    }

    /// Waits until a read or write that returned `Pending` can continue, until `other` has input, or for at most
    /// `longest`. Returns whether the socket is ready.
    pub fn wait(&self, other: BorrowedFd<'_>, longest: Duration) -> bool {
        let events = match &mut *self.waiter.lock() {
            Waiter::Thread { awaited, .. } => std::mem::take(awaited),
            Waiter::Runtime(_) => unreachable!("a thread waits only for a detached socket"),
        };
        let mut requests = [request(self.as_fd(), events), request(other, libc::POLLIN)];
        poll(&mut requests, longest);
        let is_ready = requests[0].revents != 0;
        if let Waiter::Thread { may_have_input, .. } = &mut *self.waiter.lock() {
            *may_have_input |= is_ready;
        }
        is_ready
    }

    /// Returns for each socket whether its client has closed its side, even if unread input remains.
    pub fn are_closed<'a>(sockets: impl Iterator<Item = &'a Socket>) -> Vec<bool> {
        let mut requests: Vec<_> = sockets.map(|socket| request(socket.as_fd(), PEER_CLOSED)).collect();
        poll(&mut requests, Duration::ZERO);
        requests.iter().map(|request| request.revents != 0).collect()
    }

    #[inline]
    fn poll_read(&self, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut *self.waiter.lock() {
            Waiter::Runtime(registration) => {
                let registration = self.register(registration)?;
                loop {
                    let mut readiness = ready!(registration.poll_read_ready(task))?;
                    let received = self.receive(buffer)?;
                    if received != Received::MayHaveMore {
                        readiness.clear_ready();
                    }
                    if received != Received::Nothing {
                        return Poll::Ready(Ok(()));
                    }
                }
            }
            Waiter::Thread { may_have_input, awaited } => {
                // A connection that is always busy, such as a replication stream with a backlog, asks again without any wait.
                let is_asked_again = *awaited & libc::POLLIN != 0;
                let received =
                    if *may_have_input || is_asked_again { self.receive(buffer)? } else { Received::Nothing };
                *may_have_input = received == Received::MayHaveMore;
                if received == Received::Nothing {
                    *awaited |= libc::POLLIN;
                    return Poll::Pending;
                }
                *awaited &= !libc::POLLIN;
                Poll::Ready(Ok(()))
            }
        }
    }

    #[inline]
    fn receive(&self, buffer: &mut ReadBuf<'_>) -> io::Result<Received> {
        // SAFETY: `recv` only writes to the bytes, so none that is initialised becomes uninitialised.
        let room = unsafe { buffer.unfilled_mut() };
        let room_bytes = room.len();
        let bytes = match SockRef::from(&self.stream).recv(room) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Received::Nothing),
            Err(error) => return Err(error),
        };
        // SAFETY: `recv` has written so many bytes at the beginning of the unfilled part.
        unsafe { buffer.assume_init(bytes) };
        buffer.advance(bytes);
        // The end of the stream can be read again and again.
        Ok(if bytes == room_bytes || bytes == 0 { Received::MayHaveMore } else { Received::All })
    }

    #[inline]
    fn poll_write(&self, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            match (&self.stream).write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
            match &mut *self.waiter.lock() {
                // The write is tried again after the readiness has been cleared, so room that has appeared meanwhile is not missed.
                Waiter::Runtime(registration) => {
                    ready!(self.register(registration)?.poll_write_ready(task))?.clear_ready()
                }
                Waiter::Thread { awaited, .. } => {
                    *awaited |= libc::POLLOUT;
                    return Poll::Pending;
                }
            }
        }
    }

    #[inline]
    fn register<'a>(&self, registration: &'a mut Option<AsyncFd<RawFd>>) -> io::Result<&'a AsyncFd<RawFd>> {
        match registration {
            Some(registration) => Ok(registration),
            None => {
                // SAFETY: the registration is kept in `waiter`, which is dropped before `stream` closes the descriptor.
                let registered = unsafe { AsyncFd::register(self.stream.as_raw_fd()) }?;
                Ok(registration.insert(registered))
            }
        }
    }
}

/// The outcome of one read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Received {
    /// The socket had no input.
    Nothing,
    /// The read has emptied the socket.
    All,
    /// The next read may succeed without a wait.
    MayHaveMore,
}

fn request(descriptor: BorrowedFd<'_>, events: libc::c_short) -> libc::pollfd {
    libc::pollfd { fd: descriptor.as_raw_fd(), events, revents: 0 }
}

/// Calls `poll(2)`. It fails only after a signal or without kernel memory, and then reports no event, as after a timeout.
fn poll(requests: &mut [libc::pollfd], longest: Duration) {
    let timeout_ms = libc::c_int::try_from(longest.as_millis()).unwrap_or(libc::c_int::MAX);
    // SAFETY: the pointer and the length are those of a slice, which the call only reads and writes.
    unsafe { libc::poll(requests.as_mut_ptr(), requests.len() as libc::nfds_t, timeout_ms) };
}

/// The byte stream of a [`Socket`].
pub struct ClientStream {
    socket: Arc<Socket>,
    /// Input that has been put back, and is read before that of the socket.
    unread: Vec<u8>,
}

impl ClientStream {
    /// Takes over a socket that the runtime has accepted.
    pub fn new(stream: tokio::net::TcpStream) -> io::Result<Self> {
        let socket = Arc::new(Socket { waiter: Mutex::new(Waiter::Runtime(None)), stream: stream.into_std()? });
        Ok(Self { socket, unread: Vec::new() })
    }

    /// Makes the next reads return `input`, which the caller has read from this stream.
    pub fn put_back(&mut self, input: Vec<u8>) {
        assert!(self.unread.is_empty(), "input is put back only once");
        self.unread = input;
    }

    /// The socket, which the detection of disconnects and the placement share with this stream.
    #[inline]
    pub fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }
}

impl AsyncRead for ClientStream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, unread } = self.get_mut();
        if unread.is_empty() {
            return socket.poll_read(task, buffer);
        }
        let rest = unread.split_off(unread.len().min(buffer.remaining()));
        buffer.put_slice(&std::mem::replace(unread, rest));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket.poll_write(task, bytes)
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // This can fail only because the client has closed the connection first.
        let _ = self.socket.stream.shutdown(Shutdown::Write);
        Poll::Ready(Ok(()))
    }
}
