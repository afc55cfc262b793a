//! [`Departure`]: the decision whether a session goes on after its client has closed the connection.
//!
//! | the client has sent after the running statement | the statement is cancelled |
//! |---|---|
//! | Terminate, or a further request | never |
//! | Sync, or the statement ends a Query message | if it is in a transaction block, or its transaction cannot have written |
//! | nothing | unless it can commit by itself, as COMMIT, a procedure or DDL can |
//!
//! Answers that the socket refuses are dropped as long as a write may still commit. Otherwise they end the session, as in PostgreSQL.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, ready};

use alluvium_protocol::gateway;
use alluvium_session::CommitProspect;
use tokio::io::{AsyncRead, ReadBuf};

/// The number of messages that are examined. Any further one counts as a request.
const MAX_MESSAGES: usize = 16;
/// The size of a message without a body.
const HEADER_BYTES: usize = 5;

/// The kinds of messages that follow the running statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sequel {
    pub has_sync: bool,
    pub has_terminate: bool,
    /// Whether there may be another statement. An incomplete message counts as one.
    pub has_request: bool,
}

impl Sequel {
    #[inline]
    pub fn of(mut input: &[u8]) -> Sequel {
        let mut found = Sequel::default();
        for _ in 0..MAX_MESSAGES {
            let Some((message_type, size)) = gateway::header(input) else { break };
            let Some(rest) = input.get(size.max(HEADER_BYTES)..) else { break };
            match message_type {
                b'X' => return Sequel { has_terminate: true, ..found },
                b'S' => found.has_sync = true,
                b'H' => {}
                _ if gateway::is_own(message_type) => {}
                _ => break,
            }
            input = rest;
        }
        Sequel { has_request: !input.is_empty(), ..found }
    }

    /// Whether a write may commit if the session goes on.
    pub fn may_commit(self, prospect: CommitProspect) -> bool {
        self.has_request
            || prospect == CommitProspect::AtAnyTime
            || (prospect == CommitProspect::AtSync && self.has_sync)
    }
}

/// The messages in the connection's own buffer. Only the connection changes them, once for each message, so they need no mutex.
///
/// The connection sets the message's [`CommitProspect`] first. A reader must load this value first, so that it never combines the sequel
/// of a message with the prospect of an earlier one.
#[derive(Default)]
pub(super) struct Buffered(AtomicU8);

impl Buffered {
    const SYNC: u8 = 1;
    const TERMINATE: u8 = 2;
    const REQUEST: u8 = 4;
    /// The running Query message has further statements.
    const SCRIPT: u8 = 8;

    /// Notes that a message begins, which is followed by `sequel`.
    #[inline]
    pub fn begin_message(&self, Sequel { has_sync, has_terminate, has_request }: Sequel) {
        let bit = |bit: u8, is_set: bool| if is_set { bit } else { 0 };
        let bits = bit(Self::SYNC, has_sync) | bit(Self::TERMINATE, has_terminate) | bit(Self::REQUEST, has_request);
        self.0.store(bits, Ordering::Release);
    }

    /// Notes that a statement of a Query message begins.
    pub fn begin_scripted(&self, is_last: bool) {
        self.change(|bits| bits & !Self::SCRIPT | Self::SYNC | if is_last { 0 } else { Self::SCRIPT });
    }

    #[inline]
    fn change(&self, change: impl FnOnce(u8) -> u8) {
        self.0.store(change(self.0.load(Ordering::Relaxed)), Ordering::Release);
    }

    fn sequel(&self) -> Sequel {
        let bits = self.0.load(Ordering::Acquire);
        Sequel {
            has_sync: bits & Self::SYNC != 0,
            has_terminate: bits & Self::TERMINATE != 0,
            has_request: bits & (Self::REQUEST | Self::SCRIPT) != 0,
        }
    }
}

/// The input of a connection that has not been processed, as far as the decision needs it.
#[derive(Default)]
pub(super) struct Departure {
    pub buffered: Arc<Buffered>,
    /// The input that was read for the decision. The connection gets it before any other.
    ahead: Vec<u8>,
    /// Whether the client is known to have gone.
    pub has_left: bool,
    /// The size of `ahead` when a check last found the stream open and empty.
    stalled_at: Option<usize>,
}

impl Departure {
    /// Reads for the connection.
    #[inline]
    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            ready!(Pin::new(stream).poll_read(task, buffer))?;
        } else {
            buffer.put_slice(self.ahead.drain(..self.ahead.len().min(buffer.remaining())).as_slice());
        }
        // The connection reports the new messages when it begins the first of them.
        self.buffered.change(|bits| bits | Buffered::REQUEST);
        Poll::Ready(Ok(()))
    }

    fn known(&self) -> Sequel {
        let buffered = self.buffered.sequel();
        let ahead = Sequel::of(&self.ahead);
        Sequel {
            has_sync: buffered.has_sync || ahead.has_sync,
            has_terminate: buffered.has_terminate || ahead.has_terminate,
            has_request: buffered.has_request || ahead.has_request,
        }
    }

    /// Reads the input of a client that has gone, until its end or until more of it cannot change the decision.
    pub fn poll_sequel(&mut self, stream: &mut (impl AsyncRead + Unpin), task: &mut Context<'_>) -> Poll<Sequel> {
        self.has_left = true;
        loop {
            let known = self.known();
            if known.has_request || known.has_terminate {
                return Poll::Ready(known);
            }
            let mut bytes = [0; 4096];
            let mut buffer = ReadBuf::new(&mut bytes);
            // A socket that has a thread of its own is read only at the second request.
            let mut read = || Pin::new(&mut *stream).poll_read(task, &mut buffer);
            let outcome = match read() {
                Poll::Ready(outcome) => outcome,
                Poll::Pending => ready!(read()),
            };
            if outcome.is_err() || buffer.filled().is_empty() {
                return Poll::Ready(known);
            }
            self.ahead.extend_from_slice(buffer.filled());
        }
    }

    /// Returns the sequel if no input has arrived since the last call. It is for a stream that may never end.
    pub fn stalled_sequel(&mut self) -> Option<Sequel> {
        (self.stalled_at.replace(self.ahead.len()) == Some(self.ahead.len())).then(|| self.known())
    }
}
