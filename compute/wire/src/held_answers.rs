//! [`BufferedResponses`]: a client's stream, with the finished answers of a pipeline that have not been written yet.
//!
//! Answers are held back while the next statements are point work, so that a pipeline of them costs one write. They are released,
//! from whichever thread notices it, as soon as a statement waits or may run long.
//!
//! The notices of a running statement leave the same way. The connection [lends](BufferedResponses::lend) its unwritten output for that
//! time, because the output must precede them. Without a notice it gets the output back unwritten.
//!
//! The connection has no other way to its socket, so this is where the rule for commits that are not durable yet is enforced. The
//! stream takes no byte while its session [may not answer](SessionContext::may_answer). Held answers have passed that check already.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use alluvium_base::error::SqlError;
use alluvium_session::{CommitProspect, SessionContext};
use alluvium_types::text::encoding::Encoding;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::backend;
use super::departure::{Buffered, Departure, Sequel};
use super::gateway::journal::OutputSource;
use super::gateway::transcript::Transcript;
use super::limits::OUTPUT_FLUSH_BYTES;

/// The interval at which sending the buffered responses is retried while the socket is full, or while notices wait for
/// a commit.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// A client's stream, with the finished responses of a pipeline that have not been written yet. Later writes follow the
/// buffered responses.
pub struct BufferedResponses<S> {
    state: Arc<Mutex<State<S>>>,
    session: Arc<SessionContext>,
    buffered: Arc<Buffered>,
}

struct State<S> {
    stream: S,
    session: Arc<SessionContext>,
    /// The future on which a write waits until the session's responses may be sent.
    waiting: Option<Pin<Box<dyn Future<Output = Result<(), SqlError>> + Send>>>,
    held: Vec<u8>,
    /// The part of `held` that the socket has taken.
    written_bytes: usize,
    /// Whether answers have been held since the stream was last flushed.
    is_holding: bool,
    /// Whether a task is retrying to send the buffered responses.
    is_retrying: bool,
    /// The waker of the connection's last read or write that had to wait. The stream keeps only one, so a release polls with this one.
    waker: Waker,
    /// The client's encoding, while the connection has lent its output.
    running: Option<Encoding>,
    /// The connection's unwritten output, while it is lent for sending notices. At other times the buffer is empty, and
    /// keeps its allocation.
    lent: Vec<u8>,
    /// The recent output, if the peer is a gateway. It records bytes when this stream takes them.
    transcript: Option<Transcript>,
    departure: Departure,
    /// The kind of the error with which the stream has refused output, because its client has gone.
    refused: Option<io::ErrorKind>,
}

fn record(transcript: &mut Option<Transcript>, bytes: &[u8]) {
    if let Some(transcript) = transcript {
        transcript.record(bytes);
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> State<S> {
    /// Runs an operation that sends output. If the client has gone, and a write may still commit, the output is dropped and the
    /// result is `dropped`.
    #[inline]
    fn poll_send<T>(
        &mut self,
        task: &mut Context<'_>,
        dropped: T,
        send: impl FnOnce(&mut Self, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut};
        let refused = match self.refused {
            Some(refused) => refused,
            None => match ready!(send(self, task)) {
                Err(error) if matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut) => {
                    *self.refused.insert(error.kind())
                }
                outcome => return Poll::Ready(outcome),
            },
        };
        let sequel = ready!(self.departure.poll_sequel(&mut self.stream, task));
        Poll::Ready(if sequel.may_commit(self.session.commit_prospect()) { Ok(dropped) } else { Err(refused.into()) })
    }

    fn poll_flush(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written_bytes < self.held.len() {
            let left_bytes = self.held.len() - self.written_bytes;
            let written = self.poll_send(task, left_bytes, |state, task| {
                Pin::new(&mut state.stream).poll_write(task, &state.held[state.written_bytes..])
            });
            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written_bytes += written,
            }
        }
        ready!(self.poll_send(task, (), |state, task| Pin::new(&mut state.stream).poll_flush(task)))?;
        self.held = Vec::new();
        self.written_bytes = 0;
        self.is_holding = false;
        Poll::Ready(Ok(()))
    }

    /// Resolves when the session may answer. The error wraps the [`SqlError`] of a commit that the log has not confirmed.
    #[inline]
    fn poll_may_answer(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.session.may_answer() {
            // The held answers are older, and need not wait.
            ready!(self.poll_flush(task))?;
            let waiting = self.waiting.get_or_insert_with(|| self.session.wait_to_answer());
            let outcome = ready!(waiting.as_mut().poll(task));
            self.waiting = None;
            outcome.map_err(io::Error::other)?;
        }
        self.waiting = None;
        Poll::Ready(Ok(()))
    }

    /// Writes what the socket takes, and returns whether nothing is left to try. The connection's next write meets any error again.
    fn try_release(&mut self) -> bool {
        let waker = self.waker.clone();
        // Notices stay in the session's bounded queue until the socket has taken the earlier ones. So they follow in a second round.
        for _ in 0..2 {
            let must_notices_wait = !self.hold_notices();
            if !self.is_holding {
                return !must_notices_wait;
            }
            if self.poll_flush(&mut Context::from_waker(&waker)).is_pending() || must_notices_wait {
                return false;
            }
        }
        true
    }

    /// Buffers the notices of the running statement after the lent output, if there is room. Returns false if they must
    /// wait for a commit.
    fn hold_notices(&mut self) -> bool {
        let Some(encoding) = self.running.filter(|_| self.held.len() < OUTPUT_FLUSH_BYTES) else { return true };
        let Some(notices) = self.session.take_notices_that_may_leave() else { return false };
        let start = self.held.len();
        for notice in notices {
            self.held.append(&mut self.lent);
            backend::notice(&mut self.held, notice.severity, &notice.fields, encoding);
            self.is_holding = true;
        }
        record(&mut self.transcript, &self.held[start..]);
        true
    }

    /// Forwards the result of a read or a write that the connection itself has polled.
    fn polled<T>(&mut self, outcome: Poll<T>, task: &Context<'_>) -> Poll<T> {
        if outcome.is_pending() {
            self.waker.clone_from(task.waker());
        }
        outcome
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> BufferedResponses<S> {
    /// Takes over the stream to the client of a session.
    pub fn new(stream: S, session: Arc<SessionContext>) -> Self {
        let state = State {
            stream,
            session: session.clone(),
            waiting: None,
            held: Vec::new(),
            written_bytes: 0,
            is_holding: false,
            is_retrying: false,
            waker: Waker::noop().clone(),
            running: None,
            lent: Vec::new(),
            transcript: None,
            departure: Departure::default(),
            refused: None,
        };
        let buffered = state.departure.buffered.clone();
        Self { state: Arc::new(Mutex::new(state)), session, buffered }
    }

    /// Buffers finished responses, unless they would exceed the size of a write or may not be sent yet. Returns whether
    /// they were buffered.
    pub fn hold(&self, answers: &mut Vec<u8>) -> bool {
        let mut state = self.state.lock();
        let is_taken = state.held.len() + answers.len() < OUTPUT_FLUSH_BYTES && state.session.may_answer();
        if is_taken {
            record(&mut state.transcript, answers);
            state.held.append(answers);
            state.is_holding = true;
        }
        is_taken
    }

    /// Buffers the rest of a write that was given up, whatever its size. The rest may begin inside a message, so it must not stay in
    /// the connection's output, from which answers can be withdrawn. The caller has checked that the session may answer.
    pub fn hold_rest(&self, rest: &[u8]) {
        let mut state = self.state.lock();
        record(&mut state.transcript, rest);
        state.held.extend_from_slice(rest);
        state.is_holding = true;
    }

    /// Takes the output, and from now on sends it with the session's next notice. `output` is left empty.
    pub fn lend(&self, output: &mut Vec<u8>, encoding: Encoding) {
        let mut state = self.state.lock();
        std::mem::swap(&mut state.lent, output);
        state.running = Some(encoding);
    }

    /// Ends [`BufferedResponses::lend`]: puts what has not been sent before the new `output`.
    pub fn take_back(&self, output: &mut Vec<u8>) {
        let mut state = self.state.lock();
        state.running = None;
        let lent_bytes = state.lent.len();
        // The shorter part is copied.
        if output.len() < lent_bytes {
            state.lent.append(output);
            std::mem::swap(&mut state.lent, output);
        } else if lent_bytes > 0 {
            output.reserve_exact(lent_bytes);
            output.splice(..0, state.lent.drain(..));
        }
        if state.lent.capacity() > super::limits::IDLE_BUFFER_BYTES {
            state.lent = Vec::new();
        }
    }

    /// Begins to record the output for receipts. The result gives that output while the connection has lent its own part.
    pub(crate) fn begin_transcript(&self) -> OutputSource {
        self.state.lock().transcript = Some(Transcript::default());
        let shared = Arc::downgrade(&self.state);
        // A supervised allocation could release the answers, and so lock the stream a second time.
        Box::new(move |secured| {
            alluvium_base::supervision::unsupervised(|| {
                let stream = shared.upgrade()?;
                let state = &mut *stream.lock();
                let transcript = state.transcript.as_mut().filter(|_| state.running.is_some())?;
                transcript.secure(secured);
                Some(transcript.unsecured(&state.lent))
            })
        })
    }

    /// Notes that the gateway has the output up to `offset`.
    pub fn acknowledge(&self, offset: u64) {
        if let Some(transcript) = &mut self.state.lock().transcript {
            transcript.secure(offset);
        }
    }

    /// Returns the offset after the output that this stream has taken, if the peer is a gateway.
    pub fn transcript_end(&self) -> Option<u64> {
        self.state.lock().transcript.as_ref().map(Transcript::end)
    }

    /// Notes that a message begins, which is followed by `buffered` in the connection's input.
    #[inline]
    pub(crate) fn begin_message(&self, buffered: Sequel, prospect: CommitProspect) {
        self.session.set_commit_prospect(prospect);
        self.buffered.begin_message(buffered);
    }

    /// Notes that a statement of a Query message begins.
    pub(crate) fn begin_scripted(&self, is_last: bool) {
        self.session.set_commit_prospect(CommitProspect::AtAnyTime);
        self.buffered.begin_scripted(is_last);
    }

    /// Whether the client is known to have gone, so that it may not have read the output.
    pub(crate) fn has_client_left(&self) -> bool {
        self.state.lock().departure.has_left
    }

    /// A function that tells whether the running statement is to be cancelled, once its client has gone. `may_stay_open` says that
    /// the stream need not end then, as that of an HTTP server.
    pub(crate) fn abandonment(&self, may_stay_open: bool) -> Box<dyn Fn() -> bool + Send + Sync> {
        let shared = Arc::downgrade(&self.state);
        Box::new(move || {
            let Some(stream) = shared.upgrade() else { return false };
            // The session may lock the stream while it has locked its settings, so the opposite order could deadlock.
            let session = stream.lock().session.clone();
            if session.settings().raw("client_connection_check_interval") != "0" {
                return true;
            }
            let state = &mut *stream.lock();
            let waker = state.waker.clone();
            let sequel = match state.departure.poll_sequel(&mut state.stream, &mut Context::from_waker(&waker)) {
                Poll::Ready(sequel) => Some(sequel),
                Poll::Pending => state.departure.stalled_sequel().filter(|_| may_stay_open),
            };
            sequel.is_some_and(|sequel| !sequel.has_terminate && !sequel.may_commit(session.commit_prospect()))
        })
    }

    /// Whether answers wait for a flush or a release.
    pub fn is_holding(&self) -> bool {
        self.state.lock().is_holding
    }

    /// A function that releases the held answers. It never blocks, and does not keep the stream open.
    pub fn releaser(&self) -> Box<dyn Fn() + Send + Sync> {
        let shared = Arc::downgrade(&self.state);
        let runtime = tokio::runtime::Handle::current();
        Box::new(move || {
            let Some(stream) = shared.upgrade() else { return };
            let mut state = stream.lock();
            if state.is_retrying || state.try_release() {
                return;
            }
            state.is_retrying = true;
            let shared = shared.clone();
            // UNSUPERVISED: the task only retries a write to the socket.
            runtime.spawn(async move {
                loop {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    let Some(stream) = shared.upgrade() else { return };
                    let mut state = stream.lock();
                    if state.try_release() {
                        state.is_retrying = false;
                        return state.waker.wake_by_ref();
                    }
                }
            });
        })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BufferedResponses<S> {
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.state.lock();
        let read = state.departure.poll_read(&mut state.stream, task, buffer);
        state.polled(read, task)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for BufferedResponses<S> {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let state = &mut *self.state.lock();
        let may_answer = state.poll_may_answer(task);
        ready!(state.polled(may_answer, task))?;
        if state.is_holding {
            // The flush that follows sends both in one write.
            if state.held.len() + bytes.len() < OUTPUT_FLUSH_BYTES {
                record(&mut state.transcript, bytes);
                state.held.extend_from_slice(bytes);
                return Poll::Ready(Ok(bytes.len()));
            }
            let flushed = state.poll_flush(task);
            ready!(state.polled(flushed, task))?;
        }
        let written =
            state.poll_send(task, bytes.len(), |state, task| Pin::new(&mut state.stream).poll_write(task, bytes));
        if let Poll::Ready(Ok(taken)) = written {
            record(&mut state.transcript, &bytes[..taken]);
        }
        state.polled(written, task)
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.state.lock();
        let flushed = state.poll_flush(task);
        state.polled(flushed, task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(task))?;
        Pin::new(&mut self.state.lock().stream).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;
    use alluvium_session::{ConnectionRequest, Server};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_release_goes_on_when_the_socket_is_full_and_keeps_the_order() {
        let (mut client, served) = tokio::io::duplex(4);
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let server = Server::open(empty_store(), temporary.path().to_owned(), Arc::new(|| 0));
        let request =
            ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
        let session = Arc::new(server.expect("an empty store opens")).connect(request).expect("postgres may connect");
        let mut stream = BufferedResponses::new(served, session.context().clone());
        assert!(stream.hold(&mut b"first answer".to_vec()) && !stream.hold(&mut vec![0; OUTPUT_FLUSH_BYTES]));
        stream.releaser()();
        let mut first = [0; 10];
        client.read_exact(&mut first).await.expect("it arrives without a flush");
        let (written, rest) =
            tokio::join!(async move { stream.write_all(b", second").await.and(stream.flush().await) }, async {
                client.read_to_end(&mut Vec::new()).await
            });
        assert_eq!((&first, written.ok(), rest.ok()), (b"first answ", Some(()), Some("er, second".len())));
    }
}
