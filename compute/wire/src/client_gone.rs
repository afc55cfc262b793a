//! Detection of a client that disconnects while its statement runs.
//!
//! A running statement does not read its socket, so the end of the stream would be found only when it has ended: until
//! then it would use a processor and hold its locks to no purpose. One task looks at the sockets of those sessions that
//! are running something, four times a second. It asks the runtime's event queue, not the socket: no system call, and
//! unread input before the end of the stream does not hide it.
//!
//! A client that closes only its sending side while it awaits an answer counts as gone, as with Postgres'
//! `client_connection_check_interval`.

use std::io;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use alluvium_base::fiber::Mutex;
use alluvium_base::store::{Interrupt, InterruptReason};
use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// Between two looks. A client is noticed within two of them: within a second, or 1.4 s with thousands of sessions.
const PERIOD: Duration = Duration::from_millis(250);

/// The pause before the next look at so many sessions. It grows beyond a thousand, so that waiting costs little.
pub(super) fn pause(usual: Duration, sessions: usize) -> Duration {
    (Duration::from_micros(200) * sessions as u32).clamp(usual, Duration::from_millis(700))
}

/// A connection's socket. The watching task looks at it through its sending half.
pub(super) struct ClientStream {
    /// Of tokio's own kind: it knows from a read that did not fill the buffer that there is nothing left, and saves the read
    /// that would find that out, one for each message of a client.
    read: OwnedReadHalf,
    write: Arc<OwnedWriteHalf>,
}

impl ClientStream {
    pub(super) fn new(stream: TcpStream) -> Self {
        let (read, write) = stream.into_split();
        Self { read, write: Arc::new(write) }
    }
}

/// Whether the client has closed its side, as far as the runtime has heard.
fn is_closed_by_client(socket: &OwnedWriteHalf) -> bool {
    match socket.ready(Interest::READABLE).now_or_never() {
        Some(Ok(ready)) => ready.is_read_closed(),
        Some(Err(_)) => true,
        None => false,
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.read).poll_read(context, out)
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let socket = (*self.write).as_ref();
        loop {
            ready!(socket.poll_write_ready(context))?;
            match socket.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // SAFETY: the descriptor is open as long as the stream lives; no memory is passed. Its outcome does not
        // matter: it can only fail because the client was faster.
        unsafe { libc::shutdown((*self.write).as_ref().as_raw_fd(), libc::SHUT_WR) };
        Poll::Ready(Ok(()))
    }
}

/// One session, as the watching task sees it.
pub(super) struct Watched {
    socket: Arc<OwnedWriteHalf>,
    pub(super) interrupt: Arc<Interrupt>,
    /// [`IDLE`], or the place where it is running something. It does not read its socket then.
    state: AtomicU8,
}

const IDLE: u8 = 0;
const OFF_WORKER: u8 = 1;
const ON_WORKER: u8 = 2;
/// As [`ON_WORKER`], since the last call of [`Watched::stays_on_worker`] or before.
const SEEN_ON_WORKER: u8 = 3;

impl Watched {
    pub(super) fn is_running(&self) -> bool {
        self.state.load(Ordering::Relaxed) != IDLE
    }

    /// Whether one piece of work has been computing on a worker of the runtime since the last call.
    pub(super) fn stays_on_worker(&self) -> bool {
        let (from, to) = match self.interrupt.wait() {
            Some(_) => (SEEN_ON_WORKER, ON_WORKER),
            None => (ON_WORKER, SEEN_ON_WORKER),
        };
        self.state.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed) == Err(SEEN_ON_WORKER)
    }

    pub(super) fn socket(&self) -> &TcpStream {
        (*self.socket).as_ref()
    }
}

/// Held while a statement runs.
pub(super) struct Running<'w>(Option<&'w Watched>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(watched) = self.0 {
            watched.state.store(IDLE, Ordering::Relaxed);
        }
    }
}

/// Marks a session as running, if it is watched at all.
pub(super) fn running(watched: Option<&Arc<Watched>>, is_on_worker: bool) -> Running<'_> {
    if let Some(watched) = watched {
        watched.state.store(if is_on_worker { ON_WORKER } else { OFF_WORKER }, Ordering::Relaxed);
    }
    Running(watched.map(|watched| &**watched))
}

/// All sessions. As many as there may be connections.
#[derive(Default)]
pub(super) struct Watchers {
    sessions: Mutex<Vec<Weak<Watched>>>,
}

impl Watchers {
    /// Watches a session until the answer is dropped.
    pub(super) fn add(&self, stream: &ClientStream, interrupt: Arc<Interrupt>) -> Arc<Watched> {
        let watched = Arc::new(Watched { socket: stream.write.clone(), interrupt, state: AtomicU8::new(IDLE) });
        self.sessions.lock().push(Arc::downgrade(&watched));
        watched
    }

    /// The sessions that are connected.
    pub(super) fn sessions(&self) -> Vec<Arc<Watched>> {
        self.sessions.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Looks, for ever.
    pub(super) async fn watch(&self) {
        loop {
            let sessions = self.sessions.lock().len();
            tokio::time::sleep(pause(PERIOD, sessions)).await;
            self.sessions.lock().retain(|session| {
                let Some(watched) = session.upgrade() else { return false };
                if watched.is_running() && is_closed_by_client(&watched.socket) {
                    watched.interrupt.raise(InterruptReason::ClientGone);
                }
                true
            });
        }
    }
}
