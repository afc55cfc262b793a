//! [`Machine`]: the state machine of one session, without sockets or a clock.
//!
//! Its host has four duties:
//!
//! 1. It appends input to [`Buffers`] while the machine wants some, and then calls [`Machine::advance`].
//! 2. It writes the output in [`Buffers`], removes what it has written, and calls [`Machine::written`].
//! 3. It connects to a compute while the machine [needs one](Machine::needs_compute), and sends [`Machine::connected`]'s purpose.
//! 4. It reports the end of that connection, and closes the connection when the machine no longer [has one](Machine::is_connected).

mod answers;
mod login;
mod requests;
mod state;
#[cfg(test)]
mod tests;
mod window;

use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_protocol::errors::fatal;
use alluvium_protocol::gateway::{Attachment, Block, Checkpoint, Command, Purpose, Resolve, Resume};
use bytes::BytesMut;

pub(crate) use self::answers::error_message;
use self::login::Login;
use self::requests::Large;
use self::state::State;
use self::window::Window;

/// The amount of unwritten output at which the machine stops taking the input that causes it.
const MAX_OUTPUT_BYTES: usize = 64 << 10;
/// The reason for the pin of a session whose state the gateway has dropped.
const MEMORY_PIN: &str = "memory of the gateway";

/// The input and the output of a [`Machine`].
#[derive(Default)]
#[allow(missing_docs)]
pub struct Buffers {
    pub from_client: BytesMut,
    pub to_client: Vec<u8>,
    pub from_compute: BytesMut,
    pub to_compute: Vec<u8>,
}

/// The stage of a session's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The client has not authenticated.
    #[default]
    Login,
    /// A compute runs the session.
    Attached,
    /// A primary has been lost, and may have committed messages that have no answer yet.
    InDoubt,
    /// No compute runs the session, and nothing is in doubt.
    Parked,
    /// The connection is one of replication, whose bytes pass unread.
    Tunnel,
    /// The host must write the remaining output to the client, and close the connection.
    Ended,
}

/// The counts of a session's events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// The attachments after the first one.
    pub resumes: u64,
    /// The attachments that have ended without notice.
    pub losses: u64,
    /// The requests whose answers have come from receipts.
    pub recovered_answers: u64,
}

/// The description of a session from which a compute can list it.
pub struct Card {
    /// The number of the port that has reported it.
    pub port: u64,
    /// The contents, which only computes can read.
    pub sealed: Vec<u8>,
}

/// The state machine of one session.
#[derive(Default)]
pub struct Machine {
    /// The bytes that the host exchanges with the machine.
    pub buffers: Buffers,
    /// The events since the host has last reset them.
    pub events: Events,
    /// The last card, until the host takes it.
    pub card: Option<Card>,
    login: Login,
    stage: Stage,
    is_connected: bool,
    /// The present or last attachment, and its last checkpoint.
    attachment: Attachment,
    checkpoint: Checkpoint,
    state: State,
    window: Window,
    /// The progress of a client's message that is too large for the window.
    large: Large,
    /// Whether the last such message is a Query.
    is_large_query: bool,
    /// The size of the whole frames at the start of `from_compute` that wait for their release.
    held_bytes: usize,
    /// The rest of a large answer that is being passed on.
    streamed_bytes: usize,
    /// The offsets up to which the attachment's output has been released, and acknowledged to the compute.
    released: u64,
    acknowledged: u64,
    /// Whether the client has got a part of an answer after the checkpoint.
    has_shown: bool,
    /// Whether the client's unread output keeps the host from reading the compute's.
    is_blocked: bool,
    /// Whether that has happened since the compute had last answered all messages. A compute that terminates the session does
    /// not wait until it can say so, and the end of its connection then looks like a crash.
    is_behind: bool,
    /// Whether the compute waits for a message of the authentication.
    awaits_password: bool,
    /// Whether the client has sent Terminate.
    is_terminating: bool,
    /// Whether the last attachment has ended without notice.
    was_lost: bool,
    /// The process number and the secret of BackendKeyData.
    cancel_key: Vec<u8>,
    /// The message of the last error with which a compute has turned the session away.
    refusal: Option<String>,
}

fn shutdown(message: &str) -> SqlError {
    SqlError::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection because {message}"))
}

fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
}

impl Machine {
    /// Processes the buffered input, as far as the output has room.
    pub fn advance(&mut self) {
        if let Err(error) = self.take_answers().and_then(|()| self.take_requests()) {
            self.end(&error);
        }
    }

    /// Notes that the host has written as much as the client takes at present.
    pub fn written(&mut self) {
        self.is_blocked = self.stage == Stage::Attached && !self.wants_compute_input();
        self.is_behind |= self.is_blocked && !self.window.is_empty();
    }

    /// Returns the stage of the session.
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether the machine uses a connection to a compute.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// Whether the session cannot go on before a compute has accepted it. It may already have a connection.
    pub fn needs_compute(&self) -> bool {
        match self.stage {
            Stage::Login => !self.awaits_password,
            Stage::InDoubt => true,
            Stage::Parked => !self.window.is_empty() || self.has_waiting_request(),
            Stage::Attached | Stage::Tunnel | Stage::Ended => false,
        }
    }

    /// Whether the session is outside a transaction, and has no request.
    pub fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Attached | Stage::Parked)
            && self.checkpoint.phase.is_idle()
            && self.window.is_empty()
            && self.buffers.from_client.is_empty()
    }

    /// Returns the reason why the session cannot move.
    pub fn pin(&self) -> Option<&str> {
        if self.state.is_dropped() { Some(MEMORY_PIN) } else { self.state.pin.as_deref() }
    }

    /// Returns the memory that the session's state takes, in bytes.
    pub fn state_bytes(&self) -> usize {
        self.state.bytes()
    }

    /// Returns the session's `idle_session_timeout`, which the host enforces while the session is parked.
    pub fn idle_limit(&self) -> Option<Duration> {
        (self.state.idle_limit_ms > 0).then(|| Duration::from_millis(self.state.idle_limit_ms))
    }

    /// Returns the body of the session's BackendKeyData. It is empty before the login has ended.
    pub fn cancel_key(&self) -> &[u8] {
        &self.cancel_key
    }

    /// Notes a new connection to a compute, and returns what must be asked of it.
    pub fn connected(&mut self) -> Purpose {
        assert!(!self.is_connected && self.needs_compute(), "a session in stage {:?} needs no connection", self.stage);
        self.is_connected = true;
        let attachment = self.attachment.clone();
        let checkpoint = self.checkpoint;
        match self.stage {
            Stage::Login => Purpose::Login,
            Stage::InDoubt => Purpose::Resolve(Resolve { attachment, checkpoint, released: self.released }),
            _ => Purpose::Resume(Resume {
                attachment,
                checkpoint,
                entries: self.state.entries().clone(),
                seal: self.state.seal.clone(),
                unnamed: self.state.unnamed().map(<[u8]>::to_vec),
                was_lost: self.was_lost,
                refused_messages: self.window.lost_twice(),
                repeated_messages: self.window.lost_once(),
            }),
        }
    }

    /// Notes that the connection to the compute has ended, or has been given up.
    pub fn disconnected(&mut self) {
        self.note_refusal();
        self.drop_connection();
        match self.stage {
            // The rest of the frame will never come, and nothing else may take its place.
            _ if self.streamed_bytes > 0 => self.stage = Stage::Ended,
            // The gateway knows nothing of a replication stream, and so cannot resume it.
            Stage::Tunnel => self.stage = Stage::Ended,
            Stage::Attached if self.is_terminating => self.stage = Stage::Ended,
            Stage::Attached => self.lose_attachment(),
            Stage::Login => self.interrupt_login(),
            // An attempt to resolve or to resume has failed, and the host makes another one.
            Stage::InDoubt | Stage::Parked | Stage::Ended => {}
        }
    }

    fn lose_attachment(&mut self) {
        assert_eq!(self.stage, Stage::Attached, "only an attached session can lose its compute");
        self.events.losses += 1;
        self.was_lost = true;
        self.is_behind |= self.is_blocked;
        self.window.note_loss();
        // The rest of the text has not been seen.
        if self.is_large_query && matches!(self.large, Large::Discarding(_)) {
            self.window.note_script();
        }
        let may_have_committed = !self.window.is_empty() || self.checkpoint.unconfirmed.is_some();
        // A pinned session ends too, but its client first learns the outcome of its last commit.
        if self.attachment.epoch.is_some() && may_have_committed {
            self.stage = Stage::InDoubt;
        } else {
            self.park();
        }
    }

    /// Ends an attachment of which no message after the checkpoint has committed anything.
    fn park(&mut self) {
        self.drop_connection();
        self.stage = Stage::Parked;
        self.checkpoint.unconfirmed = None;
        // The client has seen a part of an answer, so that request cannot be repeated unnoticed.
        if std::mem::take(&mut self.has_shown) && !self.window.is_empty() {
            self.checkpoint.phase.is_unfinished = true;
            // The client may have seen the unnamed statement being replaced.
            self.checkpoint.unnamed = None;
        }
        if let Some(reason) = self.pin() {
            let detail = format!("The session cannot move to another compute node. It is pinned by: {reason}.");
            self.end(&shutdown("its compute node has stopped").with_detail(detail));
        } else if self.is_behind {
            let detail = "The client was behind in reading its answers, so the session may have been terminated.";
            self.end(&shutdown("its connection to the compute node has ended").with_detail(detail));
        } else if self.window.may_hide_begin(self.checkpoint.phase.block != Block::None) {
            // A client that ignored an ordinary error would go on outside the block, and its COMMIT would succeed.
            let detail = "The request was too large to be kept, and may have begun a transaction block.";
            self.end(&alluvium_base::connection::lost_request().with_detail(detail));
        }
        self.window.shrink();
    }

    fn drop_connection(&mut self) {
        self.is_connected = false;
        self.buffers.from_compute = BytesMut::new();
        self.buffers.to_compute = Vec::new();
        self.held_bytes = 0;
        self.large.interrupt();
    }

    /// Ends the session because no compute has accepted it in time. `cause` is the last failure to reach one.
    pub fn give_up(&mut self, cause: Option<String>) {
        let error = match self.stage {
            Stage::InDoubt => {
                let message = "the compute node was lost, and the last request cannot be answered";
                SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message)
                    .with_detail("No primary could read the log back to the request within the hold timeout.")
            }
            _ => SqlError::new(SqlState::CANNOT_CONNECT_NOW, "no compute node has accepted the session in time"),
        };
        match cause.or(self.refusal.take()) {
            Some(cause) => self.end(&error.with_hint(format!("The last attempt has failed with: {cause}"))),
            None => self.end(&error),
        }
    }

    /// Ends the session because the gateway stops, unless it has work in progress.
    pub fn stop_if_idle(&mut self) {
        if self.is_idle() || self.stage == Stage::Tunnel {
            self.end(&shutdown("the gateway is stopping"));
        }
    }

    /// Ends a session that a compute has terminated. The session first learns the outcome of its last commit. `is_own_compute` says
    /// whether it was last attached to that compute, which then ends it with the same error.
    pub fn terminate(&mut self, is_own_compute: bool) {
        match self.stage {
            Stage::Attached if is_own_compute => {}
            Stage::InDoubt | Stage::Ended => {}
            _ => self
                .end(&SqlError::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")),
        }
    }

    /// Ends the session with a FATAL error.
    pub fn end(&mut self, error: &SqlError) {
        let is_between_frames = self.streamed_bytes == 0 && !matches!(self.stage, Stage::Tunnel | Stage::Ended);
        // Inside another frame, the client would take the error for data.
        if is_between_frames {
            self.buffers.to_client.extend(fatal(error));
        }
        self.drop_connection();
        self.stage = Stage::Ended;
    }

    /// Frees the state of the session, which is pinned from then on. A session that has just been parked ends.
    pub fn drop_state(&mut self) {
        self.state.drop_all();
        match self.stage {
            // A command cannot interrupt a large message. The compute then does not learn of the pin, and its Detach ends the session.
            Stage::Attached if !matches!(self.large, Large::Passing(_)) => {
                Command::Pin.encode(&mut self.buffers.to_compute)
            }
            Stage::Parked => self.end(&shutdown("the gateway has no memory for the session's state")),
            _ => {}
        }
    }
}
