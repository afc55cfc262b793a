//! [`BlockingFirst`]: a connection on which a thread waits for a quick answer itself.
//!
//! The kernel then wakes that thread directly. A wait in the runtime would wake a worker first, which would wake the thread.

use std::io::{Error, ErrorKind, IoSlice, Read, Result, Write};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};

use super::{Detached, TierStream};

/// A connection for short requests, whose reads block the polling thread. A read that takes too long moves the connection into the
/// current runtime, and is pending there like any other. So timers and cancellation are only delayed.
pub struct BlockingFirst {
    /// The stream, or `None` after a move has failed.
    state: Option<State>,
}

enum State {
    Blocking(Detached),
    Registered(TierStream),
}

impl BlockingFirst {
    /// Wraps a stream whose reads may block for `patience`. The kernel rounds that time up to its tick.
    pub fn new(stream: TierStream, patience: Duration) -> Result<BlockingFirst> {
        let socket = socket2::SockRef::from(stream.socket());
        socket.set_read_timeout(Some(patience))?;
        socket.set_write_timeout(Some(patience))?;
        Ok(BlockingFirst { state: Some(State::Registered(stream)) })
    }

    /// Sends a request, and lets the reads of its answer block. The request must fit the socket's buffer.
    pub fn send(&mut self, request: &[u8]) -> Result<()> {
        if let Some(State::Registered(stream)) = self.state.take_if(|state| matches!(state, State::Registered(_))) {
            let detached = stream.detach()?;
            detached.socket.set_nonblocking(false)?;
            self.state = Some(State::Blocking(detached));
        }
        let Some(State::Blocking(Detached { socket, session })) = &mut self.state else {
            return Err(ErrorKind::NotConnected.into());
        };
        let Some(session) = session else { return socket.write_all(request) };
        if session.write(socket, &[IoSlice::new(request)])? < request.len() {
            return Err(ErrorKind::WriteZero.into());
        }
        session.flush(socket)
    }

    fn register(&mut self) -> Result<()> {
        let Some(State::Blocking(detached)) = self.state.take() else { unreachable!("the caller has just blocked") };
        detached.socket.set_nonblocking(true)?;
        self.state = Some(State::Registered(detached.attach()?));
        Ok(())
    }
}

fn read_blocking(stream: &mut Detached, out: &mut ReadBuf<'_>) -> Result<()> {
    match &mut stream.session {
        Some(session) => session.read(&mut stream.socket, out),
        None => stream.socket.read(out.initialize_unfilled()).map(|count| out.advance(count)),
    }
}

/// Whether a read has ended without an answer. A signal ends a read that has a timeout, whatever the signal's handler asks for.
fn has_given_up(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

impl AsyncRead for BlockingFirst {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        loop {
            match &mut self.state {
                Some(State::Blocking(stream)) => match read_blocking(stream, out) {
                    Err(error) if has_given_up(&error) => self.register()?,
                    done => return Poll::Ready(done),
                },
                Some(State::Registered(stream)) => return Pin::new(stream).poll_read(context, out),
                None => return Poll::Ready(Err(ErrorKind::NotConnected.into())),
            }
        }
    }
}
