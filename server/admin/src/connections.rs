//! Bounds on the open connections of an admin port. Anyone can open one, and each takes a file descriptor.
//!
//! A connection is *idle* unless the server works on its request. It is closed if it is idle long after its last response, or its start,
//! so a request that trickles in gains no time. At the limit a new connection replaces the one that has been idle longest.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use alluvium_control::admin::as_owner;
use alluvium_protocol::peer_user::Ends;
use axum::Router;
use axum::body::Body;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::serve::{IncomingStream, Listener};
use futures::StreamExt;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

/// The bounds of one listener.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub connections: usize,
    pub idle: Duration,
}

pub(super) const BOUNDS: Bounds = Bounds { connections: 256, idle: Duration::from_secs(60) };

/// Serves `router` until the process ends. Its handlers find the peer's address in `ConnectInfo<SocketAddr>`.
pub(super) fn spawn(listener: impl Listener<Addr = SocketAddr>, router: Router, bounds: Bounds) {
    let service = router.layer(from_fn(track)).into_make_service_with_connect_info::<Caller>();
    tokio::spawn(async move {
        if let Err(error) = axum::serve(Bounded { listener, bounds, open: Vec::new() }, service).await {
            tracing::error!(%error, "the admin HTTP server has stopped");
        }
    });
}

/// The state of a connection.
struct State {
    peer: SocketAddr,
    /// The address of the listener, if it knows one.
    listener: Option<SocketAddr>,
    /// Whether the peer is the user of this process, or root.
    is_owner: OnceCell<bool>,
    /// The time of the connection's last response, or of its start.
    answered: Mutex<Instant>,
    is_busy: AtomicBool,
    is_closed: AtomicBool,
    /// The waker of the task that serves the connection.
    task: AtomicWaker,
}

impl State {
    async fn is_owner(&self) -> bool {
        let Some(server) = self.listener else { return false };
        *self.is_owner.get_or_init(|| Ends { client: self.peer, server }.is_from_owner()).await
    }

    fn idle_since(&self) -> Option<Instant> {
        (!self.is_busy.load(Ordering::Acquire)).then(|| *self.answered.lock())
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[derive(Clone)]
struct Caller(Arc<State>);

impl<L: Listener<Addr = SocketAddr>> Connected<IncomingStream<'_, Bounded<L>>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Bounded<L>>) -> Caller {
        Caller(stream.io().state.clone())
    }
}

/// Marks the connection as busy while the handler runs, except while the handler waits for the request's body.
async fn track(ConnectInfo(Caller(state)): ConnectInfo<Caller>, request: Request, next: Next) -> Response {
    state.is_busy.store(true, Ordering::Release);
    let mut request = request.map(|body| {
        let mut data = body.into_data_stream();
        let state = state.clone();
        Body::from_stream(futures::stream::poll_fn(move |context| {
            let polled = data.poll_next_unpin(context);
            state.is_busy.store(polled.is_ready(), Ordering::Release);
            polled
        }))
    });
    request.extensions_mut().insert(ConnectInfo(state.peer));
    let response = if state.is_owner().await { as_owner(next.run(request)).await } else { next.run(request).await };
    *state.answered.lock() = Instant::now();
    state.is_busy.store(false, Ordering::Release);
    response
}

struct Bounded<L> {
    listener: L,
    bounds: Bounds,
    open: Vec<Weak<State>>,
}

impl<L> Bounded<L> {
    /// Closes the connections that have been idle too long, and forgets those that have ended.
    fn sweep(&mut self) {
        let now = Instant::now();
        self.open.retain(|state| {
            let Some(state) = state.upgrade() else { return false };
            let has_expired = state.idle_since().is_some_and(|since| now >= since + self.bounds.idle);
            if has_expired {
                state.close();
            }
            !has_expired
        });
    }

    /// Closes the longest idle connection if the limit is reached. Returns false if the limit is reached and all
    /// connections are busy.
    fn make_room(&mut self) -> bool {
        if self.open.len() < self.bounds.connections {
            return true;
        }
        let idle = self.open.iter().enumerate().filter_map(|(at, state)| Some((state.upgrade()?.idle_since()?, at)));
        let Some((_, at)) = idle.min() else { return false };
        self.open.swap_remove(at).upgrade().inspect(|state| state.close());
        true
    }
}

impl<L: Listener<Addr = SocketAddr>> Listener for Bounded<L> {
    type Io = Closable<L::Io>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let accepted = timeout(self.bounds.idle / 10, self.listener.accept()).await;
            self.sweep();
            if let Ok((stream, peer)) = accepted
                && self.make_room()
            {
                let answered = Mutex::new(Instant::now());
                let task = AtomicWaker::new();
                let listener = self.listener.local_addr().ok();
                let state = Arc::new(State {
                    peer,
                    listener,
                    is_owner: OnceCell::new(),
                    answered,
                    is_busy: false.into(),
                    is_closed: false.into(),
                    task,
                });
                self.open.push(Arc::downgrade(&state));
                return (Closable { stream, state }, peer);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A stream whose operations fail once it has been closed.
struct Closable<S> {
    stream: S,
    state: Arc<State>,
}

impl<S: Unpin> Closable<S> {
    fn open(&mut self, context: &Context<'_>) -> io::Result<Pin<&mut S>> {
        self.state.task.register(context.waker());
        match self.state.is_closed.load(Ordering::Acquire) {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Closable<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(context)?.poll_read(context, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Closable<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().open(context)?.poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(context)?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open(context)?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::mpsc;
    use tokio::time::sleep;

    use super::*;

    const WORK: Duration = Duration::from_secs(600);
    const WHOLE: &str = "POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\nab";

    struct Pipes(mpsc::Receiver<DuplexStream>);

    impl Listener for Pipes {
        type Io = DuplexStream;
        type Addr = SocketAddr;

        async fn accept(&mut self) -> (DuplexStream, SocketAddr) {
            (self.0.recv().await.unwrap(), self.local_addr().unwrap())
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([127, 0, 0, 1], 1).into())
        }
    }

    fn serve() -> mpsc::Sender<DuplexStream> {
        let (port, pipes) = mpsc::channel(1);
        let work = async |_: ConnectInfo<SocketAddr>, _body: String| sleep(WORK).await;
        spawn(Pipes(pipes), Router::new().fallback(work), BOUNDS);
        port
    }

    async fn send(port: &mpsc::Sender<DuplexStream>, request: &str) -> DuplexStream {
        let (mut client, server) = duplex(4096);
        client.write_all(request.as_bytes()).await.unwrap();
        port.send(server).await.unwrap();
        sleep(Duration::from_millis(1)).await;
        client
    }

    /// Whether a connection gets a response, and the time until it is closed.
    async fn outcome(client: &mut DuplexStream) -> (bool, Duration) {
        let begun = Instant::now();
        let mut answer = String::new();
        timeout(2 * WORK, client.read_to_string(&mut answer)).await.unwrap().unwrap();
        (answer.starts_with("HTTP/1.1 200"), begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_ends_and_a_long_request_does_not() {
        let port = serve();
        for (request, work) in [("", None), (&WHOLE[..9], None), (&WHOLE[..WHOLE.len() - 1], None), (WHOLE, Some(WORK))]
        {
            let (is_answered, lasted) = outcome(&mut send(&port, request).await).await;
            let idle = lasted - work.unwrap_or_default();
            assert!(
                is_answered == work.is_some() && idle.abs_diff(BOUNDS.idle) <= BOUNDS.idle / 5,
                "{request}: {idle:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_beyond_the_limit_replaces_an_idle_one_and_never_a_busy_one() {
        let port = serve();
        let mut busy = Vec::new();
        for _ in 1..BOUNDS.connections {
            busy.push(send(&port, WHOLE).await);
        }
        let mut idle = send(&port, "").await;
        busy.push(send(&port, WHOLE).await);
        assert_eq!(outcome(&mut idle).await, (false, Duration::ZERO));
        assert_eq!(outcome(&mut send(&port, WHOLE).await).await, (false, Duration::ZERO));
        for client in &mut busy {
            assert!(outcome(client).await.0);
        }
    }
}
