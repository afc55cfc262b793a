//! Answers that rest on a commit which is not durable yet.
//!
//! The [stream](crate::held_answers) lets no such answer through. But a write that waits there can only succeed or end the session. So
//! the connection waits earlier, at the end of each statement. A cancel, a timeout or a full log then fails only that statement, whose
//! answer is *withdrawn*: it is removed from the output, and an error that rests on nothing takes its place.

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_protocol::gateway::{Report, is_own};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use crate::client_gone;

/// The messages that end the answer of a statement: CommandComplete, PortalSuspended, EmptyQueryResponse, ErrorResponse and
/// ReadyForQuery.
const ENDS_OF_ANSWERS: &[u8] = b"CsIEZ";
/// ParseComplete, BindComplete and CloseComplete.
const ACKNOWLEDGEMENTS: &[u8] = b"123";
/// The messages that describe parameters, rows or the data of COPY. They depend only on the catalog, which is always
/// durable.
const DESCRIPTIONS: &[u8] = b"tTnGHW";

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Waits for the commits on which the session's responses depend. Fails on an interrupt, or if the log has not
    /// confirmed a commit. After an error, the running statement must fail.
    #[inline]
    pub(super) async fn await_dependencies(&mut self) -> Result<()> {
        if self.session.context().may_answer() {
            return Ok(());
        }
        let waited = Box::pin(self.wait_to_answer()).await;
        if waited.is_err() {
            self.withdraw_answer();
        }
        waited
    }

    async fn wait_to_answer(&mut self) -> Result<()> {
        let interrupt = &self.hooks.interrupt;
        let _wait = interrupt.waiting(Wait::Log);
        let _running = client_gone::running(self.hooks.watched.as_ref(), false);
        let mut visible = self.session.context().wait_to_answer();
        loop {
            interrupt.check()?;
            tokio::select! {
                biased;
                outcome = &mut visible => return outcome,
                () = self.interrupted.notified() => {}
            }
        }
    }

    /// Waits before the end of a statement's answer, in the extended protocol.
    ///
    /// The last statement of an implicit transaction does not wait. Its commit follows at once and waits for the same commits, so the
    /// statement would hold its locks for a round trip to the log without need.
    #[inline]
    pub(super) async fn await_dependencies_of_portal(&mut self) -> Result<()> {
        if self.is_commit_next() {
            return Ok(());
        }
        self.await_dependencies().await
    }

    /// Returns whether the next message has arrived, and commits an implicit transaction.
    #[inline]
    pub(super) fn is_commit_next(&self) -> bool {
        self.is_sync_next && self.session.has_implicit_transaction()
    }

    /// Notes that the output now has the end of a statement's answer.
    #[inline]
    pub(super) fn note_end_of_answer(&mut self) {
        let context = self.session.context();
        // The exception does not apply to an implicit transaction: see `limit_exception_to_blocks`.
        let may_leave = if self.session.has_implicit_transaction() {
            context.has_seen_only_visible()
        } else {
            context.may_answer()
        };
        self.waiting_answers = if may_leave { 0 } else { self.waiting_answers + 1 };
    }

    /// Makes the output of an implicit transaction wait for all commits that the transaction has seen. The client
    /// treats each row as final, because it has no COMMIT to send.
    #[inline]
    pub(super) fn limit_exception_to_blocks(&self) {
        if self.session.has_implicit_transaction() {
            self.hooks.interrupt.dependencies.require_all();
        }
    }

    /// Removes from the output the rows, notices and command tags that may not leave, so that an error can follow at once.
    ///
    /// The client then takes the error for that of the first statement whose answer is gone. In a pipeline, it would also assume that
    /// the later messages were skipped, although they may have prepared statements. So there, only the unfinished answer is removed,
    /// and the error waits in the stream behind the finished ones.
    pub(super) fn withdraw_answer(&mut self) {
        if self.session.context().may_answer() {
            return;
        }
        let messages = split_messages(&self.output);
        let waiting = &messages[start_of_answers(&messages, self.waiting_answers)..];
        let mut later = waiting.iter().skip_while(|message| !is_end_of_answer(message));
        if later.any(|message| ACKNOWLEDGEMENTS.contains(&message[0])) {
            self.output = without_answers(&messages, 0);
            self.session.take_notices();
        } else {
            self.withdraw_all_answers();
        }
    }

    /// Discards all responses that still wait for a commit. Unlike [`Connection::withdraw_answer`], this disregards the
    /// protocol's later state, which suits the end of a session.
    pub(super) fn withdraw_all_answers(&mut self) {
        if self.session.context().may_answer() {
            return;
        }
        self.output = without_answers(&split_messages(&self.output), std::mem::take(&mut self.waiting_answers));
        self.session.take_notices();
        self.hooks.interrupt.dependencies.withdraw();
    }
}

fn is_end_of_answer(message: &[u8]) -> bool {
    ENDS_OF_ANSWERS.contains(&message[0])
}

/// Returns the position of the first message of the last `finished` responses. If `finished` is 0, returns the start of
/// the unfinished response.
fn start_of_answers(messages: &[&[u8]], finished: usize) -> usize {
    let mut ends = messages.iter().enumerate().rev().filter(|(_, message)| is_end_of_answer(message));
    ends.nth(finished).map_or(0, |(position, _)| position + 1)
}

/// Returns the output without the incomplete last response and the `finished` complete responses before it. The
/// messages that introduce the first removed response are kept.
fn without_answers(messages: &[&[u8]], finished: usize) -> Vec<u8> {
    let (earlier, withdrawn) = messages.split_at(start_of_answers(messages, finished));
    let first_answer = withdrawn.iter().take_while(|message| !is_end_of_answer(message));
    let introduction =
        first_answer.filter(|message| ACKNOWLEDGEMENTS.contains(&message[0]) || DESCRIPTIONS.contains(&message[0]));
    // The seal of a gateway's session covers all reports of its state, so none may be dropped.
    let reports = withdrawn.iter().filter(|message| is_own(message[0]) && !Report::releases_output(message[0]));
    earlier.iter().chain(introduction).chain(reports).copied().collect::<Vec<_>>().concat()
}

/// The whole messages at the beginning of `bytes`. A panic may have left an unfinished one after them.
fn split_messages(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut messages = Vec::new();
    while let Some(&[_, length @ ..]) = bytes.first_chunk::<5>()
        && let length @ 4.. = u32::from_be_bytes(length) as usize
        && let Some((message, rest)) = bytes.split_at_checked(1 + length)
    {
        messages.push(message);
        bytes = rest;
    }
    messages
}
