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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use sql::store::{Interrupt, InterruptReason};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// Between two looks. A client is noticed within two of them: within a second, on a busy machine too.
const PERIOD: Duration = Duration::from_millis(250);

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
    interrupt: Arc<Interrupt>,
    /// Whether it is running something now, and so not reading.
    running: AtomicBool,
}

impl Watched {
    pub(super) fn socket(&self) -> &TcpStream {
        (*self.socket).as_ref()
    }
}

/// Held while a statement runs.
pub(super) struct Running<'w>(Option<&'w Watched>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(watched) = self.0 {
            watched.running.store(false, Ordering::Relaxed);
        }
    }
}

/// Marks a session as running, if it is watched at all.
pub(super) fn running(watched: Option<&Arc<Watched>>) -> Running<'_> {
    if let Some(watched) = watched {
        watched.running.store(true, Ordering::Relaxed);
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
        let watched = Arc::new(Watched { socket: stream.write.clone(), interrupt, running: AtomicBool::new(false) });
        self.sessions.lock().push(Arc::downgrade(&watched));
        watched
    }

    /// Looks, for ever.
    pub(super) async fn watch(&self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            self.sessions.lock().retain(|session| {
                let Some(watched) = session.upgrade() else { return false };
                if watched.running.load(Ordering::Relaxed) && is_closed_by_client(&watched.socket) {
                    watched.interrupt.raise(InterruptReason::ClientGone);
                    return false;
                }
                true
            });
        }
    }
}
