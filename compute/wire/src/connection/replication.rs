//! Replication commands, and the CopyBoth sub-protocol that follows START_REPLICATION.
//!
//! Changes are decoded only when the output has been written, so a stalled consumer costs one buffer. Its messages are read
//! meanwhile. A stream that has nothing to decode keeps no thread.

use std::time::Duration;

use alluvium_base::budget::Event;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_decoding::protocol::{ReceiverFrame, SenderFrame};
use alluvium_protocol::frame;
use alluvium_replication::{ReplicationReply, Sender};
use alluvium_session::{RowSink, SchedulingClass};
use bytes::Buf;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep_until};

use super::{Arrived, Connection, End, arrived, violation};
use crate::rows::Rows;
use crate::{backend, limits};

/// The pause of a stream that has caught up, so that a busy log does not wake it for each commit.
const GATHER: Duration = Duration::from_millis(5);

/// The protocol state of a stream.
struct Stream {
    sender: Sender,
    /// The part of the connection's output that the socket has taken.
    written_bytes: usize,
    /// The time at which the stream reached the end of the change feed, or `None` if there may be more to decode.
    caught_up: Option<Instant>,
    /// The position of the last keepalive; `None` if another is due in any case.
    announced_lsn: Option<u64>,
    /// The time of the consumer's last message, or of the request for one.
    silent_since: Instant,
    awaits_reply: bool,
}

fn copy_data(out: &mut Vec<u8>, frame: SenderFrame<'_>) {
    frame::message(out, b'd', |out| frame.encode(out));
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Handles a Query message of a replication connection. Returns false if the text is ordinary SQL.
    pub(super) async fn replication_command(&mut self, text: &str) -> Result<bool, End> {
        // A replication command commits nothing, but its ReadyForQuery would report the end of the implicit transaction.
        if self.session.has_unfinished_work() {
            let error = violation("a Sync message must precede a Query message in a replication connection");
            return self.after_statement(Err(error)).await.map(|()| true);
        }
        let session = &mut self.session;
        let done = match self
            .hooks
            .run(SchedulingClass::Normal, || alluvium_replication::run_replication_command(session, text))
            .await
        {
            Ok(None) => return Ok(false),
            Ok(Some(reply)) => self.tell_reply(reply),
            Err(error) => Err(error),
        };
        self.after_statement(done).await.map(|()| true)
    }

    /// Appends the reply to a replication command. Returns false if a stream follows.
    fn tell_reply(&mut self, reply: ReplicationReply) -> Result<bool> {
        match reply {
            ReplicationReply::Complete { tag, columns, row } => {
                if !columns.is_empty() {
                    backend::row_description(&mut self.output, &columns, &[], self.encoding)?;
                    Rows::new(&mut self.output).row(&row, &columns, &[], &self.session.context().eval_context())?;
                }
                self.complete(tag);
            }
            ReplicationReply::Stream(sender) => {
                backend::copy_response(&mut self.output, b'W', 0, false);
                self.sender = Some(sender);
            }
        }
        Ok(self.sender.is_none())
    }

    /// Streams until the consumer ends it, or until an error.
    pub(super) async fn stream_changes(&mut self, sender: Sender) -> Result<(), End> {
        let silent_since = Instant::now();
        let mut stream = Stream {
            sender,
            written_bytes: 0,
            caught_up: None,
            announced_lsn: None,
            silent_since,
            awaits_reply: false,
        };
        let outcome = self.exchange(&mut stream).await;
        self.output.drain(..stream.written_bytes);
        tokio::task::block_in_place(|| stream.sender.finish());
        let outcome = outcome?;
        if outcome.is_ok() {
            backend::copy_done(&mut self.output);
            // PostgreSQL sends both tags, and its subscriber requires them.
            self.complete("COPY 0");
            self.complete("START_REPLICATION");
        }
        self.after_statement(outcome.map(|()| true)).await
    }

    /// Sends changes and handles the consumer's replies until CopyDone. The inner result is the outcome of the command,
    /// and the outer error ends the connection.
    async fn exchange(&mut self, stream: &mut Stream) -> Result<Result<()>, End> {
        while !self.take_replies(stream)? {
            if let Err(error) = self.refill(stream).await {
                return Ok(Err(error));
            }
            if let Err(error) = self.next_event(stream).await? {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// Handles the consumer's messages that have arrived. True after CopyDone.
    fn take_replies(&mut self, stream: &mut Stream) -> Result<bool, End> {
        loop {
            let (message_type, body_bytes) = match arrived(&self.input)? {
                Arrived::Whole(message_type, body_bytes) => (message_type, body_bytes),
                Arrived::Part { missing_bytes } if missing_bytes <= limits::SMALL_MESSAGE_BYTES => return Ok(false),
                Arrived::Part { .. } => return Err(End::Fatal(violation("invalid standby message length"))),
            };
            let frame = match message_type {
                b'd' => Some(ReceiverFrame::decode(&self.input[5..5 + body_bytes]).map_err(End::Fatal)?),
                b'c' => None,
                b'X' => return Err(End::Closed),
                other => {
                    let message = format!("invalid standby message type \"{}\"", other.escape_ascii());
                    return Err(End::Fatal(violation(message)));
                }
            };
            self.input.advance(5 + body_bytes);
            stream.silent_since = Instant::now();
            stream.awaits_reply = false;
            match frame {
                None => return Ok(true),
                Some(ReceiverFrame::Status(status)) => {
                    stream.sender.receive(status);
                    stream.announced_lsn = stream.announced_lsn.filter(|_| !status.reply_requested);
                }
                // No row version is kept for a consumer, so its horizon has no meaning.
                Some(ReceiverFrame::Feedback { .. }) => {}
            }
        }
    }

    /// Fills the output with changes and a keepalive, if it is empty.
    async fn refill(&mut self, stream: &mut Stream) -> Result<()> {
        self.hooks.interrupt.check()?;
        if !self.output.is_empty() {
            return Ok(());
        }
        if stream.caught_up.is_none() {
            let sender = &mut stream.sender;
            let output = &mut self.output;
            let is_caught_up = self
                .hooks
                .run(SchedulingClass::Normal, || {
                    sender.produce(limits::OUTPUT_FLUSH_BYTES, &mut |frame| copy_data(output, frame))
                })
                .await?;
            // For the budget, each piece of the stream is a request of its own.
            self.hooks.interrupt.budget.note(Event::RequestEnds);
            stream.caught_up = is_caught_up.then(Instant::now);
            self.tell_notices();
        }
        let sent_lsn = stream.sender.sent_lsn();
        let is_quiet = stream.caught_up.is_some() || self.output.is_empty();
        if stream.announced_lsn.is_none_or(|announced| is_quiet && announced != sent_lsn) {
            copy_data(&mut self.output, stream.sender.keepalive(stream.awaits_reply));
            stream.announced_lsn = Some(sent_lsn);
        }
        Ok(())
    }

    /// Waits for the socket, the feed, an interrupt or the timeout.
    async fn next_event(&mut self, stream: &mut Stream) -> Result<Result<()>, End> {
        self.input.reserve(limits::IDLE_BUFFER_BYTES / 32);
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let has_output = !self.output.is_empty();
        let unwritten = &self.output[stream.written_bytes..];
        let write = async move {
            if unwritten.is_empty() {
                writer.flush().await.map(|()| None)
            } else {
                writer.write(unwritten).await.map(Some)
            }
        };
        let caught_up = stream.caught_up;
        let committed = stream.sender.wait();
        let more = async move {
            let Some(since) = caught_up else {
                tokio::task::yield_now().await;
                return Ok(());
            };
            sleep_until(since + GATHER).await;
            committed.await
        };
        let timeout = stream.sender.timeout();
        let deadline = stream.silent_since + timeout.unwrap_or_default() / 2;
        tokio::select! {
            biased;
            read = reader.read_buf(&mut self.input) => if read? == 0 {
                return Err(End::Closed);
            },
            () = self.interrupted.notified() => {}
            () = sleep_until(deadline), if timeout.is_some() => {
                if stream.awaits_reply {
                    let message = "terminating walsender process due to replication timeout";
                    return Err(End::Fatal(SqlError::new(SqlState::CONNECTION_FAILURE, message)));
                }
                stream.silent_since = Instant::now();
                stream.awaits_reply = true;
                stream.announced_lsn = None;
            }
            written = write, if has_output => match written? {
                Some(0) => return Err(End::Io(std::io::ErrorKind::WriteZero.into())),
                Some(bytes) => stream.written_bytes += bytes,
                None => {
                    stream.written_bytes = 0;
                    self.output.clear();
                    self.output.shrink_to(4 * limits::OUTPUT_FLUSH_BYTES);
                }
            },
            outcome = more, if !has_output => {
                stream.caught_up = None;
                return Ok(outcome);
            }
        }
        Ok(Ok(()))
    }
}
