//! The duties of a connection whose peer is a [gateway](crate::gateway). Each method here does nothing for any other peer.
//!
//! This file reports the session's state and its checkpoints. The gateway shows answers to the client only together with the reports
//! that follow them. So a report must follow each answer from which the client can learn of a change.

mod leaving;
mod progress;
mod recovery;
#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::gateway::{self, Block, Checkpoint, Command, Phase, Report, Resume, Unnamed, WINDOW_BYTES};
use alluvium_session::{Session, TransactionStatus};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep};

use self::progress::Progress;
use super::{Connection, End, Mode, violation};
use crate::branches::Hosted;
use crate::gateway::attached::Attached;
use crate::gateway::attachments::{Handle, Standing};
use crate::gateway::card::Issuer;
use crate::gateway::journal::{Journal, LastCommit, Message};

/// The longest interval at which an idle session is examined. Its position in the log is then renewed, or it is parked.
const MAX_TICK: Duration = Duration::from_secs(1);
const MIN_TICK: Duration = Duration::from_millis(50);

/// The state of an attachment that only its connection uses.
pub(super) struct Attachment {
    handle: Arc<Handle>,
    journal: Arc<Journal>,
    hosted: Option<Arc<Hosted>>,
    issuer: Option<Issuer>,
    /// Whether the roster could not take the session.
    is_unlisted: bool,
    park_after: Duration,
    /// The request that has resumed the session, until the session begins.
    resume: Option<Resume>,
    is_resumed: bool,
    /// The number of the client's messages that have begun.
    messages: u64,
    /// The size of the messages after `checkpoint`.
    window_bytes: usize,
    /// The number of the Parse message that has made the unnamed statement.
    unnamed_message: u64,
    /// Whether that message, and the present one, are too large for the gateway to keep.
    is_unnamed_large: bool,
    is_message_large: bool,
    /// The settings with which the unnamed statement was read, if its text depends on them.
    unnamed_syntax: Option<String>,
    progress: Progress,
    /// The number of the last message that must not run.
    refused_messages: u64,
    /// The phase of a request that an earlier compute has left unfinished, until the client is told.
    unfinished: Option<Phase>,
    /// The checkpoint, the block and the idle limit that have been reported last.
    checkpoint: Checkpoint,
    block: Block,
    idle_limit_ms: Option<u64>,
    /// Whether the session must not detach before its next message.
    is_staying: bool,
    is_pinned_by_gateway: bool,
    /// Whether a partial commit has happened since the last checkpoint without unfinished work.
    has_committed_part: bool,
    /// Whether the last checkpoint lies between a partial commit and the end of its request. No successor would read that receipt,
    /// and its 40001 would make the client repeat the committed part. So the session is pinned.
    is_pinned_by_request: bool,
    /// Whether the session has been idle for `park_after`.
    is_overdue: bool,
    last_message: Instant,
    tick: Pin<Box<Sleep>>,
}

impl Attachment {
    /// Resolves when an idle session is to be examined.
    pub(super) async fn tick(attachment: &mut Option<Box<Attachment>>) {
        let Some(attachment) = attachment else { return std::future::pending().await };
        attachment.tick.as_mut().await;
        attachment.tick.as_mut().reset(Instant::now() + tick_interval(attachment.park_after));
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.last_message.elapsed()
    }

    fn is_pinned(&self) -> bool {
        self.is_pinned_by_gateway || self.journal.notes.lock().pin.is_some()
    }

    /// Returns the reason for a pin if the roster lacks the session, or the gateway lacks its unnamed statement.
    fn own_pin(&self, session: &Session) -> Option<&'static str> {
        if self.is_unlisted {
            return Some("no room in the roster");
        }
        // A successor would read the Parse message again, with the present settings.
        let is_misread = self.unnamed_syntax.as_ref().is_some_and(|syntax| *syntax != syntax_settings(session));
        if is_misread && session.unnamed_signature().is_some() {
            return Some("an unnamed statement from before a change of settings");
        }
        (self.is_unnamed_large && session.unnamed_signature().is_some()).then_some("a large unnamed statement")
    }

    fn is_at_checkpoint(&self) -> bool {
        self.messages == self.checkpoint.messages
    }
}

/// The facts about a finished message that decide its report.
#[derive(Clone, Copy)]
struct EndedMessage {
    has_partial_commit: bool,
    needs_checkpoint: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Makes this the connection of a gateway, before it runs.
    pub(crate) fn attach(&mut self, attached: Attached) {
        let Attached { handle, sealer, resume, park_after, hosted, issuer, is_unlisted } = attached;
        let journal = Arc::new(Journal::new(handle.id, sealer, self.stream.begin_transcript()));
        self.session.make_movable(journal.clone());
        self.attachment = Some(Box::new(Attachment {
            handle,
            journal,
            hosted,
            issuer,
            is_unlisted,
            park_after,
            is_resumed: resume.is_some(),
            resume,
            messages: 0,
            window_bytes: 0,
            unnamed_message: 0,
            is_unnamed_large: false,
            is_message_large: false,
            unnamed_syntax: None,
            progress: Progress::None,
            refused_messages: 0,
            unfinished: None,
            checkpoint: Checkpoint::default(),
            block: Block::None,
            idle_limit_ms: None,
            is_staying: false,
            is_pinned_by_gateway: false,
            has_committed_part: false,
            is_pinned_by_request: false,
            is_overdue: false,
            last_message: Instant::now(),
            tick: Box::pin(tokio::time::sleep(tick_interval(park_after))),
        }));
    }

    /// Processes the frame at the start of the input, which may be a command of the gateway.
    pub(super) async fn serve_gateway_frame(&mut self, frame_type: u8, body_bytes: usize) -> Result<(), End> {
        let size = gateway::HEADER_BYTES + body_bytes;
        if gateway::is_own(frame_type) {
            let command = Command::decode(frame_type, &self.input[gateway::HEADER_BYTES..size]);
            bytes::Buf::advance(&mut self.input, size);
            return self.obey(command.ok_or_else(|| End::Fatal(violation("invalid command of a gateway")))?).await;
        }
        // A Query can follow other messages without a Sync. A successor must fail the Query, and not skip it after one of those.
        if matches!(frame_type, b'Q' | b'F') && !self.attachment().is_at_checkpoint() {
            self.report_checkpoint();
            self.has_answer = true;
            return Ok(());
        }
        self.begin_client_message(frame_type, body_bytes);
        if self.has_lost_messages() && frame_type != b'X' {
            bytes::Buf::advance(&mut self.input, size);
            Box::pin(self.fail_lost_message(frame_type)).await?;
        } else {
            self.serve_frame(frame_type, body_bytes).await?;
        }
        self.end_message(frame_type).await
    }

    async fn obey(&mut self, command: Command) -> Result<(), End> {
        match command {
            Command::Acknowledge(offset) => {
                self.acknowledge(offset);
                if self.session.awaits_delivery() {
                    Box::pin(self.confirm_delivery()).await;
                }
            }
            Command::Stay => {
                self.attachment().is_staying = true;
                Report::Staying.encode(&mut self.output);
            }
            Command::Pin => {
                self.attachment().is_pinned_by_gateway = true;
                *self.attachment().handle.standing.lock() = Standing::Pinned;
            }
            Command::Lost(message_type) => {
                self.begin_messages(1, gateway::HEADER_BYTES + 1);
                Box::pin(self.fail_lost_message(message_type)).await?;
                self.end_message(message_type).await?;
            }
        }
        Ok(())
    }

    fn attachment(&mut self) -> &mut Attachment {
        self.attachment.as_mut().expect("the peer is a gateway")
    }

    /// Returns whether the session is failing the messages that another compute has left unfinished.
    #[inline]
    pub(super) fn has_lost_messages(&self) -> bool {
        self.attachment.as_ref().is_some_and(|attachment| attachment.unfinished.is_some())
    }

    /// Counts a message of the client, if the peer is a gateway.
    #[inline]
    pub(super) fn begin_client_message(&mut self, message_type: u8, body_bytes: usize) {
        if self.attachment.is_some() {
            self.begin_messages(1, gateway::HEADER_BYTES + body_bytes);
            self.attachment().progress.note_message(message_type);
        }
    }

    /// Counts messages of the client that are taken from the input, with their size in bytes.
    pub(super) fn begin_messages(&mut self, count: u64, size: usize) {
        let Some(attachment) = &mut self.attachment else { return };
        attachment.messages += count;
        attachment.window_bytes += size;
        attachment.is_message_large = size > WINDOW_BYTES;
        attachment.is_staying = false;
        attachment.is_overdue = attachment.park_after.is_zero();
        attachment.journal.notes.lock().message = Message { number: attachment.messages, ..Message::default() };
        if attachment.refused_messages > 0 {
            self.session.refuse_statements(attachment.messages <= attachment.refused_messages);
        }
    }

    /// Reports the outcome of a message. A checkpoint follows wherever PostgreSQL would flush its output, and after a commit.
    pub(super) async fn end_message(&mut self, message_type: u8) -> Result<(), End> {
        let Some(ended) = self.take_message(message_type) else { return Ok(()) };
        // A checkpoint can name only one asynchronous commit of a message.
        if ended.has_partial_commit {
            Box::pin(self.await_own_commits()).await?;
        }
        self.report_message(message_type, ended);
        Ok(())
    }

    /// Does the work of [`Connection::end_message`] if that needs no wait. Otherwise it does nothing, and returns false.
    #[inline]
    pub(super) fn try_end_message(&mut self, message_type: u8) -> bool {
        let Some(attachment) = &self.attachment else { return true };
        let must_wait = attachment.journal.notes.lock().message.has_partial_commit;
        if !must_wait && let Some(ended) = self.take_message(message_type) {
            self.report_message(message_type, ended);
        }
        !must_wait
    }

    fn take_message(&mut self, message_type: u8) -> Option<EndedMessage> {
        let attachment = self.attachment.as_mut()?;
        attachment.last_message = Instant::now();
        let has_failed = matches!(self.mode, Mode::SkipToSync) && !attachment.checkpoint.phase.is_skipping;
        let Message { is_answered_in_log, has_partial_commit, .. } =
            std::mem::take(&mut attachment.journal.notes.lock().message);
        attachment.has_committed_part |= has_partial_commit;
        // After the tag of a COMMIT, libpq blocks until the Sync is answered. Its thread may have other sessions in open blocks,
        // for which a switchover waits.
        attachment.is_staying |= message_type == b'E';
        Some(EndedMessage { has_partial_commit, needs_checkpoint: has_failed || is_answered_in_log })
    }

    fn report_message(&mut self, message_type: u8, ended: EndedMessage) {
        // The rest of a failed COPY has no answer. In the window, it would be taken for the beginning of the next request.
        let ends_copy = matches!(message_type, b'd' | b'c' | b'f')
            && matches!(self.mode, Mode::Ready)
            && !matches!(self.input.first(), Some(b'd' | b'S'));
        if self.has_answer || ended.needs_checkpoint || ends_copy || message_type == b'H' {
            self.report_checkpoint();
            self.has_answer = true;
        } else if message_type != b'D' {
            self.report_state();
        }
    }

    /// Notes that the present message has replaced the unnamed statement.
    pub(super) fn note_unnamed_statement(&mut self, text: &str) {
        if let Some(attachment) = &mut self.attachment {
            attachment.unnamed_syntax = syntax_of(text, &self.session);
            attachment.unnamed_message = attachment.messages;
            attachment.is_unnamed_large = attachment.is_message_large;
        }
    }

    /// Notes the command tag of a completed statement.
    #[inline]
    pub(super) fn note_tag(&mut self, tag: &str) {
        if let Some(attachment) = &mut self.attachment {
            attachment.progress.note_tag(tag);
        }
    }

    /// Announces the commit after which the present message would have nothing left to do but to answer.
    #[inline]
    pub(super) fn expect_commit(&self, last_commit: impl FnOnce() -> LastCommit, ends_request: bool) {
        let Some(attachment) = &self.attachment else { return };
        let message = &mut attachment.journal.notes.lock().message;
        message.last_commit = last_commit();
        message.ends_request = ends_request;
        message.unnamed = self.unnamed(attachment);
        message.pin = attachment.own_pin(&self.session);
    }

    fn unnamed(&self, attachment: &Attachment) -> Option<Unnamed> {
        self.session.unnamed_signature().map(|signature| Unnamed { message: attachment.unnamed_message, signature })
    }

    /// Reports the changes of the session's state.
    pub(super) fn report_state(&mut self) {
        let Some(attachment) = &mut self.attachment else { return };
        let block = block_of(self.session.transaction_status());
        if std::mem::replace(&mut attachment.block, block) != block {
            Report::Block(block).encode(&mut self.output);
        }
        let changes = self.session.export_changes();
        let pin = changes.pin.or(attachment.is_pinned_by_request.then_some("a partly committed request"));
        let pin = pin.or(attachment.own_pin(&self.session));
        if pin != changes.pin {
            self.session.context().activity.now.lock().pin = pin;
        }
        if let Some(issuer) = attachment.issuer.as_mut().filter(|_| !changes.entries.is_empty()) {
            issuer.report(&self.session.context().activity, &mut self.output);
        }
        let notes = &mut *attachment.journal.notes.lock();
        notes.sealer.report(&changes.entries, &mut self.output);
        if std::mem::replace(&mut notes.pin, pin) != pin {
            Report::Pin(pin).encode(&mut self.output);
        }
    }

    pub(super) fn report_checkpoint(&mut self) {
        let Some(attachment) = &self.attachment else { return };
        let block = block_of(self.session.transaction_status());
        // The checkpoint shows the preceding answers to the client.
        self.limit_exception_to_blocks();
        let has_work = block == Block::None && self.session.has_unfinished_work();
        let is_empty_block = block == Block::Open && attachment.progress == Progress::Begun;
        let phase = attachment.unfinished.unwrap_or(match self.mode {
            Mode::Ready => Phase { block, is_unfinished: has_work, is_empty_block, ..Phase::default() },
            Mode::SkipToSync => Phase { block, is_skipping: true, ..Phase::default() },
            Mode::CopyIn { simple, .. } => {
                Phase { block, is_unfinished: true, is_simple_copy: simple, ..Phase::default() }
            }
        });
        let position = self.session.context().server.store.durable_lsn().0;
        let notes = attachment.journal.notes.lock();
        let unconfirmed = (notes.commit_lsn > position).then_some(notes.commit_message);
        drop(notes);
        let unnamed = self.unnamed(attachment);
        let messages = attachment.messages;
        let wants_acknowledgement = self.session.awaits_delivery();
        let checkpoint = Checkpoint { messages, phase, position, unnamed, unconfirmed, wants_acknowledgement };
        let attachment = self.attachment();
        if phase.is_idle() {
            attachment.progress = Progress::None;
        }
        attachment.has_committed_part &= phase.is_unfinished;
        attachment.is_pinned_by_request = attachment.has_committed_part;
        // The checkpoint itself reports the block.
        attachment.block = block;
        self.report_state();
        let limit_ms = self.session.context().settings().typed().idle_session_timeout_ms;
        if self.attachment().idle_limit_ms.replace(limit_ms) != Some(limit_ms) {
            Report::IdleLimit(limit_ms).encode(&mut self.output);
        }
        Report::Checkpoint(checkpoint).encode(&mut self.output);
        let attachment = self.attachment();
        attachment.checkpoint = checkpoint;
        attachment.window_bytes = 0;
        *attachment.handle.standing.lock() = match attachment.is_pinned() {
            true => Standing::Pinned,
            false if phase.is_idle() => Standing::IdleSince(attachment.last_message),
            false => Standing::Busy,
        };
    }

    /// Reports a checkpoint before a wait for input, if the client or the gateway may be waiting for one.
    #[inline]
    pub(super) fn report_before_wait(&mut self) {
        let Some(attachment) = self.attachment.as_ref().filter(|attachment| !attachment.is_at_checkpoint()) else {
            return;
        };
        if matches!(self.mode, Mode::CopyIn { .. }) || attachment.window_bytes >= WINDOW_BYTES / 2 {
            self.report_checkpoint();
        }
    }

    /// Examines a session that waits for its client. A recent position keeps the search for receipts short.
    pub(super) fn on_tick(&mut self) {
        let position = self.session.context().server.store.durable_lsn().0;
        let attachment = self.attachment();
        // A session that has just resumed gets time to receive its request.
        let least = if attachment.messages == 0 { MAX_TICK } else { Duration::ZERO };
        attachment.is_overdue = attachment.idle_time() >= attachment.park_after.max(least);
        if attachment.is_at_checkpoint() && position != attachment.checkpoint.position {
            self.report_checkpoint();
        }
    }
}

/// Returns the values of the settings that decide how the bytes of a Parse message are read.
fn syntax_settings(session: &Session) -> String {
    let settings = session.context().settings();
    [settings.raw("client_encoding"), settings.raw("standard_conforming_strings")].join(" ")
}

/// Returns those values if the meaning of a text depends on them.
fn syntax_of(text: &str, session: &Session) -> Option<String> {
    (!text.is_ascii() || text.contains('\\')).then(|| syntax_settings(session))
}

fn tick_interval(park_after: Duration) -> Duration {
    park_after.clamp(MIN_TICK, MAX_TICK)
}

fn block_of(status: TransactionStatus) -> Block {
    match status {
        TransactionStatus::Idle => Block::None,
        TransactionStatus::InTransaction => Block::Open,
        TransactionStatus::Failed => Block::Failed,
    }
}
