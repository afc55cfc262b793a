//! One client's connection after authentication: reads messages, drives the session, writes answers.
//!
//! Answers are collected and written when the client's messages have been worked off (or the buffer is full), so that a pipeline
//! costs one read and one write. A finished answer leaves earlier if a later statement waits or may run long ([`BufferedResponses`]).
//! No answer leaves before the commits on which it rests are durable, be they the session's own or another's (`dependencies.rs`).
//!
//! Point work begins on the connection's task, which yields now and then: what the plan cache knows, and short. Whatever may take more
//! than a millisecond first [moves to a thread of its own](crate::placement), so that other connections go on: reading large values,
//! parsing and planning (a short statement may fold long constants), and all other statements.

mod arrived;
mod attached;
mod bind;
mod commit;
mod copy;
mod current_reads;
mod delivery;
mod dependencies;
mod execute;
mod failure;
mod fetch;
mod flush;
mod function_call;
mod login_triggers;
mod notices;
mod reload;
mod replication;
#[cfg(test)]
mod tests;
mod timeouts;
mod timers;
mod wakeup;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::budget::Event;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, InterruptReason};
use alluvium_monitoring::activity::ActivityState;
use alluvium_protocol::frame::Malformed;
use alluvium_protocol::gateway::Report;
use alluvium_protocol::keepalive::Keepalive;
use alluvium_session::{CommitProspect, Fetched, Request, SchedulingClass, Session, Severity, TransactionStatus};
use alluvium_syntax::ast::ParsedStatement;
use alluvium_types::MAX_ROW_BYTES;
use alluvium_types::text::encoding::Encoding;
use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::Instant;

use self::attached::Attachment;
use self::delivery::Delivery;
use self::timers::{Timer, Timers};
use self::wakeup::Wakeup;
use super::client_gone::Watched;
use super::departure::Sequel;
use super::frontend::{self, Frontend, Target};
use super::gateway::journal::LastCommit;
use super::held_answers::BufferedResponses;
use super::hooks::Hooks;
use super::rows::Rows;
use super::{backend, limits};

/// Why a connection ended.
#[derive(Debug)]
pub enum End {
    /// The client sent Terminate or closed the socket, or the session has gone back to its gateway.
    Closed,
    /// The socket failed.
    Io(std::io::Error),
    /// The connection ended with this FATAL error, which was sent to the client.
    Fatal(SqlError),
}

impl From<std::io::Error> for End {
    fn from(error: std::io::Error) -> Self {
        End::Io(error)
    }
}

/// The protocol state between messages.
enum Mode {
    /// The normal state, in which messages are processed.
    Ready,
    /// An extended-protocol message failed: everything up to Sync is dropped.
    SkipToSync,
    /// COPY FROM STDIN is taking data; `simple` if a Query message began it. The statement timeout keeps running.
    CopyIn { simple: bool, _timer: Option<Timer> },
}

/// A connection with its session.
pub struct Connection<S> {
    stream: BufferedResponses<S>,
    input: BytesMut,
    output: Vec<u8>,
    /// Whether `output` ends with a ReadyForQuery, or with a checkpoint for a gateway.
    has_answer: bool,
    /// The number of responses at the end of `output` that still had to wait for a commit when they were finished.
    waiting_answers: usize,
    /// Whether the present message is followed by a Sync that has arrived.
    is_sync_next: bool,
    /// Whether the present message is a Bind that can be [joined](bind) to an Execute message.
    is_execute_next: bool,
    session: Session,
    mode: Mode,
    /// Statements of the current Query message that have not run yet.
    script: VecDeque<ParsedStatement>,
    /// The number of messages that were processed since the connection last yielded to others.
    unyielding: u32,
    /// Woken when the session is cancelled or terminated.
    interrupted: Arc<Wakeup>,
    /// The beginning of the present wait for input, if an idle timeout applies to it.
    idle_since: Option<Instant>,
    timers: Arc<Timers>,
    hooks: Hooks,
    keepalive: Keepalive,
    /// The client encoding, as the last statement has left it.
    encoding: Encoding,
    /// The number of changes to the settings when the last request ended.
    reported_changes: Option<u64>,
    is_replication: bool,
    /// The stream that START_REPLICATION has opened, until it runs.
    sender: Option<Box<alluvium_replication::Sender>>,
    /// The attachment, if the peer is a gateway.
    attachment: Option<Box<Attachment>>,
    delivery: Delivery,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Creates a connection whose start-up is complete. `output` holds the start-up messages that have not been written
    /// yet.
    pub fn new(stream: S, input: BytesMut, output: Vec<u8>, session: Session, watched: Option<Arc<Watched>>) -> Self {
        let interrupted = Arc::new(Wakeup::default());
        let notify = interrupted.clone();
        let interrupt = session.context().interrupt.clone();
        interrupt.set_idle_waker(Box::new(move || notify.notify()));
        let timers = timeouts::provide_timers(session.context());
        let stream = BufferedResponses::new(stream, session.context().clone());
        if let Some(watched) = &watched {
            watched.is_abandoned.get_or_init(|| stream.abandonment(watched.link.own_socket().is_none()));
        }
        let mode = Mode::Ready;
        let script = VecDeque::new();
        let unyielding = 0;
        let hooks = Hooks::new(interrupt, watched, stream.releaser());
        let encoding = session.context().settings().typed().client_encoding;
        Self {
            stream,
            input,
            output,
            has_answer: false,
            waiting_answers: 0,
            is_sync_next: false,
            is_execute_next: false,
            is_replication: alluvium_replication::is_replication(&session),
            sender: None,
            attachment: None,
            delivery: Delivery::default(),
            session,
            mode,
            script,
            unyielding,
            interrupted,
            idle_since: None,
            timers,
            hooks,
            keepalive: Keepalive::default(),
            encoding,
            reported_changes: None,
        }
    }

    /// Serves the client until either side ends it.
    pub async fn run(mut self) -> End {
        let placement = self.hooks.placement.clone();
        self.session.log_connection();
        let end = placement.drive(self.serve()).await;
        self.session.log_disconnection(if let End::Fatal(error) = &end { Some(error) } else { None });
        if self.session.close_may_wait() {
            tokio::task::block_in_place(|| self.session.close());
        }
        end
    }

    async fn serve(&mut self) -> End {
        let mut outcome = self.begin_session().await;
        loop {
            match outcome {
                Ok(()) => outcome = self.serve_one().await,
                Err(End::Fatal(error)) if self.must_abandon(&error) => outcome = Err(End::Closed),
                Err(End::Fatal(error)) => {
                    self.limit_exception_to_blocks();
                    self.withdraw_all_answers();
                    // The client may have disconnected already.
                    backend::error(&mut self.output, Severity::Fatal, &error, self.encoding);
                    if self.attachment.is_some() {
                        Report::End.encode(&mut self.output);
                    }
                    self.hooks.interrupt.raise(InterruptReason::Shutdown);
                    self.note_termination();
                    let _ = self.flush().await;
                    return End::Fatal(error);
                }
                // The answers before a Terminate message are still due.
                Err(End::Closed) if self.stream.is_holding() => {
                    self.hooks.interrupt.announce_output();
                    return End::Closed;
                }
                Err(end) => return end,
            }
        }
    }

    /// Reads and answers one message.
    async fn serve_one(&mut self) -> Result<(), End> {
        if let Some(sender) = self.sender.take() {
            return Box::pin(self.stream_changes(*sender)).await;
        }
        self.unyielding += 1;
        if self.unyielding >= limits::MESSAGES_BEFORE_YIELD {
            self.unyielding = 0;
            tokio::task::yield_now().await;
        }
        let (message_type, body_bytes) = self.next_frame().await?;
        if self.begins_at_once(message_type) {
            let Some(unfinished) = self.answer_arrived(message_type, body_bytes) else { return Ok(()) };
            return self.finish(unfinished).await;
        }
        if message_type == b'X' && self.session.awaits_delivery() {
            Box::pin(self.deliver_before_leaving()).await?;
            return Err(End::Closed);
        }
        match self.attachment {
            Some(_) => self.serve_gateway_frame(message_type, body_bytes).await,
            None => self.serve_frame(message_type, body_bytes).await,
        }
    }

    /// Notes what follows the message at the start of the input.
    #[inline]
    fn begin_frame(&mut self, message_type: u8, body_bytes: usize) {
        let later = &self.input[5 + body_bytes..];
        self.is_sync_next = later.starts_with(b"S\0\0\0\x04");
        self.is_execute_next = message_type == b'B' && bind::begins_with_execute(later);
        let mut sequel = Sequel::of(later);
        sequel.has_sync |= message_type == b'Q';
        // A command of replication may run for ever, so it must end with its client. SQL sets its own prospect.
        let prospect = if self.is_replication { CommitProspect::Later } else { CommitProspect::AtAnyTime };
        self.stream.begin_message(sequel, prospect);
    }

    /// Puts the input back without its first message.
    #[inline]
    fn end_frame(&mut self, mut input: BytesMut, body_bytes: usize) {
        input.advance(5 + body_bytes);
        if input.is_empty() && input.capacity() > limits::IDLE_BUFFER_BYTES {
            input = BytesMut::new();
        }
        self.input = input;
    }

    /// Answers the message at the start of the input.
    async fn serve_frame(&mut self, message_type: u8, body_bytes: usize) -> Result<(), End> {
        self.begin_frame(message_type, body_bytes);
        if message_type == b'd'
            && let Mode::CopyIn { simple, .. } = self.mode
        {
            return self.take_copy_data(simple).await;
        }
        // The frame is taken out of the buffer for as long as its message borrows from it.
        let frame = std::mem::take(&mut self.input);
        let body = &frame[5..5 + body_bytes];
        let result = match frontend::in_utf8(message_type, body, self.encoding) {
            Ok(converted) => match frontend::decode(message_type, converted.as_deref().unwrap_or(body)) {
                Ok(message) => self.handle(message).await,
                Err(malformed) => Err(End::Fatal(malformed_error(&malformed))),
            },
            Err(error) => self.refuse_message(message_type, error).await,
        };
        self.end_frame(frame, body_bytes);
        result
    }

    /// Waits until a whole frame is buffered: its type and the length of its body.
    async fn next_frame(&mut self) -> Result<(u8, usize), End> {
        loop {
            if self.must_detach() {
                return Err(Box::pin(self.detach()).await?);
            }
            match arrived(&self.input)? {
                Arrived::Whole(..) if self.has_answer => {
                    self.has_answer = false;
                    if !self.stream.hold(&mut self.output) {
                        self.flush().await?;
                    }
                    continue;
                }
                Arrived::Whole(message_type, body_bytes) => return Ok((message_type, body_bytes)),
                // A frame that is still arriving takes memory as it arrives, not as it is announced.
                Arrived::Part { missing_bytes } => {
                    if missing_bytes > limits::LARGE_VALUE_BYTES
                        && self.input[0] == b'B'
                        && let Some(value_bytes) = frontend::oversize_value(&self.input[5..])
                    {
                        self.begin_messages(1, missing_bytes);
                        self.refuse_value(value_bytes, missing_bytes).await?;
                        self.end_message(b'B').await?;
                        continue;
                    }
                    let least = match self.mode {
                        Mode::CopyIn { .. } => limits::COPY_READ_BYTES,
                        Mode::Ready | Mode::SkipToSync => limits::IDLE_BUFFER_BYTES / 4,
                    };
                    let more_bytes = missing_bytes.clamp(least, 1024 * 1024);
                    if self.input.len() < alluvium_base::memory::LARGE_BYTES {
                        self.input.reserve(more_bytes);
                    } else {
                        self.hooks.grow(|| self.input.reserve(more_bytes)).map_err(End::Fatal)?;
                    }
                }
            }
            self.report_before_wait();
            self.flush().await?;
            if !self.session.awaits_delivery() {
                self.read_more().await?;
                continue;
            }
            Box::pin(self.read_after_delivery()).await?;
        }
    }

    /// Reads more input. A wait for the client counts as a yield, because other tasks run meanwhile. An explicit yield would wake
    /// another worker of the runtime.
    async fn read_more(&mut self) -> Result<(), End> {
        let mut has_waited = false;
        {
            let mut read = std::pin::pin!(self.read_some());
            std::future::poll_fn(|task| {
                let polled = read.as_mut().poll(task);
                has_waited |= polled.is_pending();
                polled
            })
            .await?;
        }
        if has_waited {
            self.unyielding = 0;
        }
        Ok(())
    }

    /// Passes over the rest of a message with a value that no row can hold, and fails its statement.
    async fn refuse_value(&mut self, value_bytes: usize, missing_bytes: usize) -> Result<(), End> {
        self.input = BytesMut::new();
        let mut left = missing_bytes;
        while left > 0 {
            self.input.reserve(limits::COPY_READ_BYTES);
            self.read_some().await?;
            let passed = left.min(self.input.len());
            self.input.advance(passed);
            left -= passed;
        }
        let text = format!("value of {value_bytes} bytes exceeds the limit of {MAX_ROW_BYTES} bytes");
        self.refuse_message(b'B', SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)).await
    }

    /// Fails the statement of a message that cannot be read.
    async fn refuse_message(&mut self, message_type: u8, error: SqlError) -> Result<(), End> {
        match self.mode {
            Mode::SkipToSync => Ok(()),
            Mode::CopyIn { simple, .. } if message_type == b'f' => self.fail_request(error, simple).await,
            Mode::CopyIn { .. } => Err(End::Fatal(violation("unexpected message type during COPY from stdin"))),
            // Left over from a COPY that failed.
            Mode::Ready if message_type == b'f' => Ok(()),
            Mode::Ready if message_type == b'Q' => self.after_statement(Err(error)).await,
            Mode::Ready => {
                self.fail_statement(error).await?;
                self.mode = Mode::SkipToSync;
                Ok(())
            }
        }
    }

    /// Waits for bytes, a timeout, or the end of the session.
    async fn read_some(&mut self) -> Result<(), End> {
        self.session.context().forget_catch_up();
        let (limit_ms, too_long) = self.idle_limit();
        let idle = async {
            match limit_ms {
                0 => std::future::pending().await,
                limit_ms => tokio::time::sleep(Duration::from_millis(limit_ms)).await,
            }
        };
        tokio::select! {
            biased;
            read = self.stream.read_buf(&mut self.input) => {
                self.idle_since = None;
                if read? == 0 { Err(End::Closed) } else { Ok(()) }
            }
            () = self.interrupted.notified() => match self.session.context().interrupt.reason() {
                Some(InterruptReason::Shutdown) => Err(End::Fatal(shutdown_error())),
                Some(InterruptReason::ClientGone) => Err(End::Closed),
                Some(InterruptReason::TransactionTimeout) => Err(End::Fatal(Interrupt::transaction_timeout())),
                // The next message of the COPY fails with it.
                _ if matches!(self.mode, Mode::CopyIn { .. }) => Ok(()),
                // The cause is a notification, or a cancel that came too late for its statement.
                _ => {
                    self.session.context().interrupt.clear();
                    self.tell_notifications();
                    Ok(())
                }
            },
            () = Attachment::tick(&mut self.attachment) => {
                self.on_tick();
                Ok(())
            }
            () = idle, if !matches!(self.mode, Mode::CopyIn { .. }) => Err(End::Fatal(too_long())),
        }
    }

    async fn handle(&mut self, message: Frontend<'_>) -> Result<(), End> {
        match self.mode {
            Mode::SkipToSync if !matches!(message, Frontend::Sync | Frontend::Terminate) => return Ok(()),
            Mode::CopyIn { simple, .. } => return self.handle_copy(message, simple).await,
            _ => {}
        }
        if let Some(class) = self.due_reload(&message) {
            Box::pin(self.reload_settings(class)).await?;
        }
        match message {
            Frontend::Query(text) => self.query(text).await,
            Frontend::Sync => {
                self.mode = Mode::Ready;
                let committed = self.end_group(None, true).await;
                self.end_sync(committed).await
            }
            Frontend::Flush => self.flush().await,
            Frontend::Terminate => {
                self.leave_roster();
                Err(End::Closed)
            }
            // Left over from a COPY that failed.
            Frontend::CopyData(_) | Frontend::CopyDone | Frontend::CopyFail(_) => Ok(()),
            Frontend::Password(_) => Err(End::Fatal(violation("unexpected password message"))),
            Frontend::FunctionCall(call) => Box::pin(self.call_function(call)).await,
            extended => {
                let outcome = self.extended(extended).await;
                self.end_extended(outcome).await
            }
        }
    }

    /// Ends a Sync message with the outcome of its commit.
    async fn end_sync(&mut self, committed: Result<()>) -> Result<(), End> {
        if let Err(error) = committed {
            self.fail_statement(error).await?;
        }
        self.ready();
        Ok(())
    }

    /// Ends a Parse, Bind, Describe, Execute or Close message with its outcome.
    async fn end_extended(&mut self, outcome: Result<()>) -> Result<(), End> {
        if let Err(error) = outcome {
            self.fail_statement(error).await?;
            self.mode = Mode::SkipToSync;
        } else if matches!(self.mode, Mode::Ready) {
            self.session.end_request();
        }
        Ok(())
    }

    /// Handles a Describe message for a portal.
    #[inline]
    fn describe_portal(&mut self, name: &str) -> Result<()> {
        if !self.describe_rows(name)? {
            backend::no_data(&mut self.output);
        }
        Ok(())
    }

    /// Appends the RowDescription of a portal. Returns false if the portal has no columns.
    #[inline]
    fn describe_rows(&mut self, portal: &str) -> Result<bool> {
        let encoding = self.encoding;
        self.session.write_description(portal, &mut self.output, !encoding.is_foreign(), |output, columns, formats| {
            backend::row_description(output, columns, formats, encoding)
        })
    }

    /// Handles a Parse, Bind, Describe, Execute or Close message.
    async fn extended(&mut self, message: Frontend<'_>) -> Result<()> {
        match message {
            Frontend::Parse { statement, query, parameter_types } => {
                self.begin_activity(query);
                self.session.begin_request(Request::Parse(query));
                if self.session.should_catch_up(Request::Parse(query)) {
                    self.catch_up().await?;
                }
                let query = &*self.session.conforming(query);
                let _timer = self.statement_timer();
                let session = &mut self.session;
                let look_up = || session.prepare_known(statement, query, &parameter_types);
                if !self.hooks.run(SchedulingClass::Point, look_up).await? {
                    // The catalog may have to come from page servers, and a literal may run the checks of a domain.
                    let prepare = || self.session.prepare(statement, query, &parameter_types);
                    self.hooks.run(SchedulingClass::Normal, prepare).await?;
                }
                if statement.is_empty() {
                    self.note_unnamed_statement(query);
                }
                backend::parse_complete(&mut self.output);
            }
            Frontend::Bind(bind) => self.bind(bind).await?,
            Frontend::Describe { target: Target::Statement, name } => {
                let described = if self.session.must_plan(name) {
                    let _timer = self.statement_timer();
                    self.hooks.run(SchedulingClass::Normal, || self.session.describe_statement(name)).await?
                } else {
                    self.session.describe_statement(name)?
                };
                backend::parameter_description(&mut self.output, &described.parameters);
                match &described.columns {
                    Some(columns) => backend::row_description(&mut self.output, columns, &[], self.encoding)?,
                    None => backend::no_data(&mut self.output),
                }
            }
            Frontend::Describe { target: Target::Portal, name } => self.describe_portal(name)?,
            Frontend::Close { target: Target::Statement, name } => {
                self.session.close_statement(name);
                backend::close_complete(&mut self.output);
            }
            Frontend::Close { target: Target::Portal, name } => {
                // A portal that has begun may hold much memory and temporary files, which take long to free.
                let class = SchedulingClass::of(!self.session.portal_has_begun(name));
                let session = &mut self.session;
                let close = || {
                    session.close_portal(name);
                    Ok(())
                };
                self.hooks.run(class, close).await?;
                backend::close_complete(&mut self.output);
            }
            Frontend::Execute { portal, max_rows } => {
                let execute = self.begin_execute(portal, max_rows);
                self.finish_execute(portal, execute).await?;
            }
            _ => unreachable!("only messages of the extended protocol come here"),
        }
        Ok(())
    }

    /// Handles a Query message.
    async fn query(&mut self, text: &str) -> Result<(), End> {
        self.begin_activity(text);
        self.session.begin_request(Request::Query(text));
        if self.is_replication && Box::pin(self.replication_command(text)).await? {
            return Ok(());
        }
        if self.session.should_catch_up(Request::Query(text))
            && let Err(error) = self.catch_up().await
        {
            return self.after_statement(Err(error)).await;
        }
        let text = &*self.session.conforming(text);
        // Its locks may have to be waited for.
        let timer = self.statement_timer();
        match self.hooks.run(SchedulingClass::Point, || self.session.run_repeated(text)).await {
            Ok(Some(_)) => {
                if let Err(error) = self.describe_rows("") {
                    return self.after_statement(Err(error)).await;
                }
                let done = self.run_scripted(None).await;
                return self.after_statement(done).await;
            }
            Ok(None) => {}
            Err(error) => return self.after_statement(Err(error)).await,
        }
        drop(timer);
        let class = SchedulingClass::of(text.len() <= limits::QUICK_TEXT_BYTES);
        let session = &mut self.session;
        match self.hooks.run(class, move || session.parse_script(text)).await {
            Ok(statements) if statements.is_empty() => {
                backend::empty_query(&mut self.output);
                // Messages without a Sync may have begun an implicit transaction, which ReadyForQuery would report as ended.
                let committed = self.end_group(None, true).await;
                self.after_statement(committed.map(|()| true)).await
            }
            Ok(statements) => {
                self.script = statements.into();
                self.run_script().await
            }
            Err(error) => {
                self.fail_statement(error).await?;
                self.ready();
                Ok(())
            }
        }
    }

    /// Runs what is left of the script; it pauses when a COPY FROM STDIN begins.
    async fn run_script(&mut self) -> Result<(), End> {
        while let Some(statement) = self.script.pop_front() {
            self.stream.begin_scripted(self.script.is_empty());
            self.hooks.interrupt.budget.note(Event::StatementBegins);
            let done = self.run_scripted(Some(statement)).await;
            if !matches!(done, Ok(true)) || self.script.is_empty() {
                return self.after_statement(done).await;
            }
        }
        self.ready();
        Ok(())
    }

    /// Ends a Query message after its last statement, or after a failed statement. Does nothing if COPY data follows.
    async fn after_statement(&mut self, done: Result<bool>) -> Result<(), End> {
        match done {
            Ok(false) => return Ok(()),
            Ok(true) => {}
            Err(error) => {
                self.script.clear();
                self.fail_statement(error).await?;
            }
        }
        self.ready();
        Ok(())
    }

    /// Runs a statement of a Query message, or the statement that has already been started. Returns false if the
    /// statement now expects COPY data.
    async fn run_scripted(&mut self, mut statement: Option<ParsedStatement>) -> Result<bool> {
        let timer = self.statement_timer();
        if self.is_output_full() {
            self.flush_rows().await?;
        }
        if let Some(statement) = &statement
            && self.session.should_catch_up(Request::Query(&statement.text))
        {
            self.catch_up().await?;
        }
        if self.script.is_empty() {
            self.expect_commit(|| LastCommit::Statement, true);
        }
        loop {
            let class =
                if statement.is_some() { SchedulingClass::Normal } else { self.session.simple_scheduling_class() };
            let encoding = self.encoding;
            let fetch = self.fetch_rows(class, None, |session, output, awaits_locks| {
                if let Some(statement) = statement.take()
                    && let Some(columns) = session.run_statement(statement)?
                {
                    backend::row_description(output, &columns, session.simple_formats(), encoding)?;
                }
                session.fetch_simple(&mut Rows::new(output).awaiting_locks(awaits_locks))
            });
            match fetch.await? {
                Fetched::Paused => self.flush_rows().await?,
                Fetched::Complete(tag) => {
                    self.complete_scripted(&tag).await?;
                    return Ok(true);
                }
                Fetched::CopyIn { columns, binary } => {
                    backend::copy_response(&mut self.output, b'G', columns, binary);
                    self.mode = Mode::CopyIn { simple: true, _timer: timer };
                    return Ok(false);
                }
                Fetched::CopyOut { columns, binary } => {
                    backend::copy_response(&mut self.output, b'H', columns, binary);
                    let tag = self.copy_out().await?;
                    self.complete_scripted(&tag).await?;
                    return Ok(true);
                }
                Fetched::Empty | Fetched::Suspended | Fetched::Queued(_) => {
                    return Err(SqlError::internal("a simple statement was suspended"));
                }
            }
        }
    }

    async fn complete_scripted(&mut self, tag: &str) -> Result<()> {
        self.session.close_simple();
        if self.script.is_empty() {
            self.end_group(Some(tag), true).await?;
        } else {
            self.await_commit().await?;
            self.await_dependencies().await?;
        }
        self.complete(tag);
        if !self.script.is_empty() {
            self.report_state();
        }
        Ok(())
    }

    fn complete(&mut self, tag: &str) {
        self.note_tag(tag);
        self.tell_notices();
        backend::command_complete(&mut self.output, tag);
        self.note_end_of_answer();
        self.follow_encoding();
    }

    /// Takes over the client encoding. Any statement can change it, with `set_config` or by ending a transaction.
    fn follow_encoding(&mut self) {
        if self.has_unreported_settings() {
            self.encoding = self.session.context().settings().typed().client_encoding;
        }
    }

    #[inline]
    fn has_unreported_settings(&self) -> bool {
        self.reported_changes != Some(self.session.context().connection.settings.changes())
    }

    /// Applies the settings that concern the connection, and tells the client of those that it must know.
    #[inline(never)]
    fn report_settings(&mut self) {
        let mut settings = self.session.context().settings();
        if let Some(watched) = &self.hooks.watched
            && let Some(socket) = watched.link.own_socket()
            && let Err(error) = self.keepalive.apply(&**socket, settings.typed().tcp)
        {
            tracing::warn!(%error, "cannot set the TCP options of a client's connection");
        }
        self.encoding = settings.typed().client_encoding;
        self.reported_changes = Some(settings.changes());
        let changed = if settings.has_changed_reports() { settings.take_changed_reports() } else { Vec::new() };
        drop(settings);
        for (name, value) in changed {
            backend::parameter_status(&mut self.output, name, &value, self.encoding);
        }
    }

    fn tell_notices(&mut self) {
        for notice in self.session.take_notices() {
            backend::notice(&mut self.output, notice.severity, &notice.fields, self.encoding);
        }
    }

    /// Sends pending notifications to the client, unless a transaction is open or a message is partly processed.
    fn tell_notifications(&mut self) {
        if matches!(self.mode, Mode::Ready) {
            for notification in self.session.take_notifications() {
                backend::notification(&mut self.output, &notification, self.encoding);
            }
        }
    }

    /// Ends the current request, and appends pending notices, changed settings and ReadyForQuery.
    fn ready(&mut self) {
        self.hooks.interrupt.budget.note(Event::RequestEnds);
        self.session.context().forget_catch_up();
        self.session.end_request();
        self.tell_notices();
        if self.has_unreported_settings() {
            self.report_settings();
        }
        let context = self.session.context();
        let status = self.session.transaction_status();
        let state = match status {
            TransactionStatus::Idle => ActivityState::Idle,
            TransactionStatus::InTransaction => ActivityState::IdleInTransaction,
            TransactionStatus::Failed => ActivityState::IdleInTransactionAborted,
        };
        drop(context.activity.enter_state(state, (context.server.clock)()));
        self.tell_notifications();
        backend::ready_for_query(&mut self.output, status);
        self.note_end_of_answer();
        self.has_answer = true;
    }

    fn begin_activity(&mut self, query: &str) {
        self.forget_late_cancel();
        self.session.context().begin_activity(query);
    }

    /// Clears a cancel or a timeout that was meant for the previous statement, so that it does not affect the next.
    fn forget_late_cancel(&self) {
        self.hooks.interrupt.clear();
    }

    fn begin_portal_activity(&mut self, portal: &str) {
        self.forget_late_cancel();
        self.session.context().begin_activity(&self.session.portal_text(portal));
    }
}

/// The next item of the input.
enum Arrived {
    /// A frame: its type and the length of its body.
    Whole(u8, usize),
    /// An incomplete frame, or no input at all.
    Part { missing_bytes: usize },
}

fn arrived(input: &[u8]) -> Result<Arrived, End> {
    let Some((&[message_type, ref length @ ..], rest)) = input.split_first_chunk::<5>() else {
        return Ok(Arrived::Part { missing_bytes: 5 - input.len() });
    };
    let length = i32::from_be_bytes(*length);
    let longest = frontend::longest_body_bytes(message_type, true);
    let body_bytes = usize::try_from(length).ok().and_then(|length| length.checked_sub(4));
    match body_bytes.filter(|bytes| *bytes <= longest) {
        None => Err(End::Fatal(bad_length(message_type, length, longest))),
        Some(bytes) if rest.len() >= bytes => Ok(Arrived::Whole(message_type, bytes)),
        Some(bytes) => Ok(Arrived::Part { missing_bytes: bytes - rest.len() }),
    }
}

fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
}

fn shutdown_error() -> SqlError {
    SqlError::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
}

fn malformed_error(malformed: &Malformed) -> SqlError {
    match malformed {
        Malformed::NotUtf8(_) => SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, malformed.to_string()),
        _ => violation(malformed.to_string()),
    }
}

fn bad_length(message_type: u8, length: i32, longest: usize) -> SqlError {
    let known = b"QPBDECdpfFcHSX".contains(&message_type);
    if !known {
        return violation(Malformed::UnknownType(message_type).to_string());
    }
    if usize::try_from(length).is_ok_and(|length| length > longest) {
        return SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("message of {length} bytes exceeds the limit of {longest} bytes"),
        );
    }
    violation("invalid message length")
}
