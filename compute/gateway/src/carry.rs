//! The host of a [`Machine`]: it moves bytes, connects to computes and keeps the timers. Its streams come from the caller, so the
//! simulator runs it unchanged.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_protocol::gateway::{Client, Hello};
use alluvium_protocol::openings::Opened;
use bytes::BytesMut;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use crate::core::{Machine, Stage};
use crate::directory::Listing;
use crate::sessions::{Member, Sessions};

/// The maximum time that a client may take to authenticate, as on a compute.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a client to read the end of its session.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(60);
/// The bounds of the pause between two attempts to reach a compute. Within them, it is a tenth of the time waited so far.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(10);
const MAX_RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The room for a read from a quiet stream, and from one that has filled its last read.
const SMALL_READ_BYTES: usize = 2 << 10;
const LARGE_READ_BYTES: usize = 64 << 10;

/// A connection to a compute, ready for a [`Hello`].
pub struct Upstream<S> {
    /// The stream, after the PROXY header and the TLS handshake if there are any.
    pub stream: S,
    /// Resolves when the connection must be given up, because a lost machine sends no reset.
    pub cut: BoxFuture<'static, ()>,
}

/// The way to the computes that can serve one client.
pub trait Dialer: Send + Sync {
    /// The type of the connections.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send;

    /// Connects to a compute. It may wait until there is one.
    fn dial(&self) -> BoxFuture<'_, io::Result<Upstream<Self::Stream>>>;

    /// Connects again after an error or a refusal. It is called until the hold timeout, and may prefer another compute.
    fn redial(&self) -> BoxFuture<'_, io::Result<Upstream<Self::Stream>>> {
        self.dial()
    }
}

impl Sessions {
    /// Serves a client from its start-up packet to its end. `input` has been read after that packet. `opened` is released when the
    /// client has authenticated.
    pub async fn carry<C: AsyncRead + AsyncWrite + Unpin + Send>(
        &self,
        stream: C,
        input: BytesMut,
        client: Client,
        dialer: &impl Dialer,
        opened: Option<Opened>,
    ) {
        let mut machine = Machine::default();
        machine.buffers.from_client = input;
        let displaced = async move {
            match &opened {
                Some(opened) => opened.displaced().await,
                None => std::future::pending().await,
            }
        };
        let mut carrier = Carrier {
            machine,
            member: self.enter(),
            listing: self.directory.list(&client),
            client,
            dialer,
            front: Side::new(stream),
            back: None,
            search: None,
            login: Some(Box::pin(async move { _ = timeout(AUTHENTICATION_TIMEOUT, displaced).await })),
            idle: None,
            last_answer: Instant::now(),
        };
        if std::future::poll_fn(|task| carrier.poll(task)).await.is_ok() {
            carrier.back = None;
            // A client that does not read must not keep its session listed.
            drop(carrier.listing);
            let farewell = async {
                carrier.front.stream.write_all(&carrier.machine.buffers.to_client).await?;
                carrier.front.stream.shutdown().await
            };
            // The session is over whether or not the client hears of it.
            let _ = timeout(FAREWELL_TIMEOUT, farewell).await;
        }
    }
}

/// One of the two streams of a session.
struct Side<S> {
    stream: S,
    needs_flush: bool,
    has_filled_read: bool,
    has_ended: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Side<S> {
    fn new(stream: S) -> Self {
        Side { stream, needs_flush: false, has_filled_read: false, has_ended: false }
    }

    /// Reads once. An error counts as the end of the stream.
    fn poll_read(&mut self, task: &mut Context<'_>, input: &mut BytesMut) -> Poll<()> {
        input.reserve(if self.has_filled_read { LARGE_READ_BYTES } else { SMALL_READ_BYTES });
        let read = ready!(pin!(self.stream.read_buf(input)).poll(task));
        self.has_filled_read = input.len() == input.capacity();
        self.has_ended = !matches!(read, Ok(1..));
        Poll::Ready(())
    }

    /// Writes what the stream takes at once, and returns whether that was anything.
    fn write(&mut self, task: &mut Context<'_>, output: &mut Vec<u8>) -> io::Result<bool> {
        let length = output.len();
        while !output.is_empty() {
            match Pin::new(&mut self.stream).poll_write(task, output)? {
                Poll::Pending => break,
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(written) => drop(output.drain(..written)),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            self.needs_flush = Pin::new(&mut self.stream).poll_flush(task)?.is_pending();
        }
        Ok(output.len() < length)
    }
}

/// The search for a compute that accepts the session.
struct Search<'a, S> {
    begun: Instant,
    deadline: Pin<Box<Sleep>>,
    dialing: Option<BoxFuture<'a, io::Result<Upstream<S>>>>,
    /// The stage of the last attempt. Only a further attempt in the same stage waits first.
    tried: Option<Stage>,
    error: Option<String>,
}

struct Carrier<'a, C, D: Dialer> {
    machine: Machine,
    member: Member<'a>,
    listing: Listing<'a>,
    client: Client,
    dialer: &'a D,
    front: Side<C>,
    back: Option<(Side<D::Stream>, BoxFuture<'static, ()>)>,
    search: Option<Search<'a, D::Stream>>,
    /// Resolves when a client that has not authenticated must be closed.
    login: Option<BoxFuture<'static, ()>>,
    /// The idle timeout of a parked session.
    idle: Option<Pin<Box<Sleep>>>,
    /// The time of the last output to the client. It is kept only for a session with an idle timeout.
    last_answer: Instant,
}

impl<C: AsyncRead + AsyncWrite + Unpin, D: Dialer> Carrier<'_, C, D> {
    /// Runs until the session has ended. An error means that the client has gone, or is to be closed without a message.
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.member.register(task.waker());
        loop {
            let has_read = self.read(task);
            self.listing.enforce(&mut self.machine, task.waker());
            self.machine.advance();
            self.listing.publish(&mut self.machine);
            self.member.synchronize(&mut self.machine);
            if self.machine.stage() == Stage::Ended {
                return Poll::Ready(Ok(()));
            }
            let has_written = self.write(task)?;
            let has_changed = self.watch_compute(task) | self.search(task) | self.watch_timers(task)?;
            if self.front.has_ended && !self.machine.has_farewell() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            if !(has_read || has_written || has_changed) {
                self.shrink();
                return Poll::Pending;
            }
        }
    }

    fn read(&mut self, task: &mut Context<'_>) -> bool {
        let mut has_read = false;
        if self.machine.wants_client_input() && !self.front.has_ended {
            has_read |= self.front.poll_read(task, &mut self.machine.buffers.from_client).is_ready();
        }
        if let Some((back, _)) = self.back.as_mut().filter(|_| self.machine.wants_compute_input()) {
            has_read |= back.poll_read(task, &mut self.machine.buffers.from_compute).is_ready();
        }
        has_read
    }

    fn write(&mut self, task: &mut Context<'_>) -> io::Result<bool> {
        let has_answered = self.front.write(task, &mut self.machine.buffers.to_client)?;
        self.machine.written();
        if has_answered && self.machine.idle_limit().is_some() {
            self.last_answer = Instant::now();
            self.idle = None;
        }
        let Some((back, _)) = &mut self.back else { return Ok(has_answered) };
        // The compute's last output may still be unread, so only a read reports the end of its connection.
        Ok(has_answered | back.write(task, &mut self.machine.buffers.to_compute).unwrap_or(false))
    }

    /// Closes the connection to the compute when it is over, and returns whether it was.
    fn watch_compute(&mut self, task: &mut Context<'_>) -> bool {
        let Some((back, cut)) = &mut self.back else { return false };
        if self.machine.is_connected() && (back.has_ended || cut.as_mut().poll(task).is_ready()) {
            self.machine.disconnected();
        }
        self.back.take_if(|_| !self.machine.is_connected()).is_some()
    }

    /// Looks for a compute while the session needs one, and returns whether anything has happened.
    fn search(&mut self, task: &mut Context<'_>) -> bool {
        if !self.machine.needs_compute() {
            self.search = None;
            return false;
        }
        let search = self.search.get_or_insert_with(|| Search {
            begun: Instant::now(),
            deadline: Box::pin(sleep(self.member.sessions.limits.hold_timeout)),
            dialing: None,
            tried: None,
            error: None,
        });
        if search.deadline.as_mut().poll(task).is_ready() {
            self.machine.give_up(search.error.take());
            return true;
        }
        if self.machine.is_connected() {
            return false;
        }
        let dialing = search.dialing.get_or_insert_with(|| {
            let is_retry = search.tried.replace(self.machine.stage()) == Some(self.machine.stage());
            let pause = (search.begun.elapsed() / 10).clamp(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE);
            let dialer = self.dialer;
            Box::pin(async move {
                if is_retry {
                    sleep(pause).await;
                    return dialer.redial().await;
                }
                dialer.dial().await
            })
        });
        let Poll::Ready(dialed) = dialing.as_mut().poll(task) else { return false };
        search.dialing = None;
        search.error = dialed.as_ref().err().map(io::Error::to_string);
        if let Ok(Upstream { stream, cut }) = dialed {
            if self.machine.stage() == Stage::Login {
                self.listing.renumber();
            }
            let bearer = Some(self.listing.bearer());
            let hello = Hello { client: self.client.clone(), purpose: self.machine.connected(), bearer };
            hello.encode(&(self.member.sessions.token)(), &mut self.machine.buffers.to_compute);
            self.back = Some((Side::new(stream), cut));
        }
        true
    }

    /// Enforces the limits on the login and on idle time, and returns whether the session has ended.
    fn watch_timers(&mut self, task: &mut Context<'_>) -> io::Result<bool> {
        self.login.take_if(|_| self.machine.stage() != Stage::Login);
        if self.login.as_mut().is_some_and(|login| login.as_mut().poll(task).is_ready()) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let is_resting = self.machine.stage() == Stage::Parked && !self.machine.needs_compute();
        let Some(limit) = self.machine.idle_limit().filter(|_| is_resting) else { return Ok(false) };
        let idle = self.idle.get_or_insert_with(|| Box::pin(sleep_until(self.last_answer + limit)));
        let has_expired = idle.as_mut().poll(task).is_ready();
        if has_expired {
            let message = "terminating connection due to idle-session timeout";
            self.machine.end(&SqlError::new(SqlState::new("57P05"), message));
        }
        Ok(has_expired)
    }

    /// Frees the buffers of a parked session.
    fn shrink(&mut self) {
        if self.machine.stage() == Stage::Parked && self.machine.is_idle() {
            self.machine.buffers.from_client = BytesMut::new();
            self.machine.buffers.to_client.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::io::DuplexStream;

    use super::*;
    use crate::Limits;

    /// A dialer that fails, and records the times of its attempts.
    #[derive(Default)]
    struct Unreachable(Mutex<Vec<Instant>>);

    impl Dialer for Unreachable {
        type Stream = DuplexStream;

        fn dial(&self) -> BoxFuture<'_, io::Result<Upstream<DuplexStream>>> {
            self.0.lock().push(Instant::now());
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_between_attempts_stays_within_its_bounds() {
        // Without its bound, the last pause would be ten times as long.
        let limits = Limits { hold_timeout: 100 * MAX_RETRY_PAUSE, state_bytes: 0 };
        let client = Client {
            address: ([127, 0, 0, 1], 9).into(),
            reached: String::new(),
            encryption: None,
            binding: None,
            may_be_trusted: false,
            is_web: false,
            branch: String::new(),
            is_reader: false,
            startup: Vec::new(),
        };
        let (_peer, stream) = tokio::io::duplex(4096);
        let dialer = Unreachable::default();
        Sessions::new(Arc::new(|| Arc::from("")), limits).carry(stream, BytesMut::new(), client, &dialer, None).await;
        let pauses: Vec<_> = dialer.0.lock().windows(2).map(|pair| pair[1] - pair[0]).collect();
        // Timers round up to a millisecond.
        let bounds = MIN_RETRY_PAUSE..=MAX_RETRY_PAUSE + Duration::from_millis(1);
        assert!(pauses.iter().all(|pause| bounds.contains(pause)), "{pauses:?}");
        assert!(pauses.last() >= Some(&MAX_RETRY_PAUSE), "{pauses:?}");
    }
}
