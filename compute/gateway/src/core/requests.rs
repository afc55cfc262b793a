//! The way of the client's messages to the compute.
//!
//! A message is sent when it is whole, and stays in the window until a checkpoint covers it. A message that is larger than the window
//! is passed on as it arrives. Only a substitute stays, which fails with 40001 if it must be sent again.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_protocol::errors::failure;
use alluvium_protocol::gateway::{Command, HEADER_BYTES, WINDOW_BYTES, header};
use bytes::Buf;

use super::{MAX_OUTPUT_BYTES, Machine, Stage, violation};

/// The amount of input that is read for a session without a compute. It is also the limit for a message of the authentication.
pub(super) const MAX_WAITING_BYTES: usize = 16 << 10;
/// The length of the shortest end of a Query message that could begin a block: a semicolon, BEGIN and the zero byte, less one.
const QUERY_END_BYTES: usize = ";BEGIN\0".len() - 1;
/// The types of the messages that a client may send after its login.
const CLIENT_TYPES: &[u8] = b"QPBDECdfFcHSX";
/// The Query messages with which pools test their connections.
const EMPTY_QUERIES: [&[u8]; 2] = [b"Q\0\0\0\x05\0", b"Q\0\0\0\x06;\0"];
const EMPTY_QUERY_RESPONSE: &[u8] = b"I\0\0\0\x04";
const READY_AND_IDLE: &[u8] = b"Z\0\0\0\x05I";

/// The progress of a message that is larger than the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Large {
    #[default]
    None,
    /// The compute has been asked to stay. Otherwise it could detach while the message is on its way.
    Announced,
    /// The compute has promised to stay.
    Allowed,
    /// So many bytes remain to be passed on.
    Passing(usize),
    /// So many bytes remain to be discarded, because the compute has been lost.
    Discarding(usize),
}

impl Large {
    /// Notes the end of the connection to the compute.
    pub fn interrupt(&mut self) {
        *self = match *self {
            Large::Passing(bytes) | Large::Discarding(bytes) => Large::Discarding(bytes),
            Large::None | Large::Announced | Large::Allowed => Large::None,
        };
    }
}

impl Machine {
    /// Whether the host should read from the client.
    pub fn wants_client_input(&self) -> bool {
        let limit = match self.stage {
            _ if self.is_terminating => 0,
            Stage::Ended => 0,
            Stage::Attached | Stage::Tunnel => WINDOW_BYTES,
            Stage::Login | Stage::InDoubt | Stage::Parked => MAX_WAITING_BYTES,
        };
        self.buffers.from_client.len() < limit
    }

    /// Whether the client has sent Terminate. The requests before it are due even if the client has closed its connection.
    pub fn has_farewell(&self) -> bool {
        let mut rest = if self.large == Large::None { &self.buffers.from_client[..] } else { &[] };
        while let Some((message_type, size)) = header(rest)
            && rest.split_off(..size).is_some()
        {
            if message_type == b'X' {
                return self.stage != Stage::Login;
            }
        }
        self.is_terminating
    }

    /// Whether the input begins with a message that needs a compute.
    pub(super) fn has_waiting_request(&self) -> bool {
        let input = &self.buffers.from_client;
        header(input).is_some_and(|(_, size)| input.len() >= size.min(MAX_WAITING_BYTES))
    }

    pub(super) fn take_requests(&mut self) -> Result<()> {
        while self.buffers.to_compute.len() < MAX_OUTPUT_BYTES && !self.buffers.from_client.is_empty() {
            let has_progressed = match (self.stage, self.large) {
                (Stage::Ended, _) => false,
                (Stage::Login, _) => self.take_password()?,
                (Stage::Tunnel, _) => self.pass(usize::MAX) > 0,
                (_, Large::Passing(bytes)) => {
                    // A semicolon at the end of the text separates no statements.
                    let mut text = self.buffers.from_client.iter().take(bytes.saturating_sub(QUERY_END_BYTES));
                    if self.is_large_query && text.any(|byte| *byte == b';') {
                        self.window.note_script();
                    }
                    let left = bytes - self.pass(bytes);
                    self.large = if left == 0 { Large::None } else { Large::Passing(left) };
                    true
                }
                (_, Large::Discarding(bytes)) => {
                    let left = bytes.saturating_sub(self.buffers.from_client.len());
                    self.buffers.from_client.advance(bytes - left);
                    self.large = if left == 0 { Large::None } else { Large::Discarding(left) };
                    true
                }
                // The compute has not yet promised to stay.
                (_, Large::Announced) => false,
                (_, Large::None | Large::Allowed) => self.take_message()?,
            };
            if !has_progressed {
                break;
            }
        }
        Ok(())
    }

    /// Moves at most `limit` bytes of input to the compute, and returns their number.
    fn pass(&mut self, limit: usize) -> usize {
        let bytes = limit.min(self.buffers.from_client.len());
        self.buffers.to_compute.extend_from_slice(&self.buffers.from_client[..bytes]);
        self.buffers.from_client.advance(bytes);
        bytes
    }

    /// Passes on one message of the authentication, if the compute has asked for it. Other input waits for the session.
    fn take_password(&mut self) -> Result<bool> {
        let Some((message_type, size)) = header(&self.buffers.from_client).filter(|_| self.awaits_password) else {
            return Ok(false);
        };
        if message_type != b'p' {
            return Err(violation(format!("expected password response, got message type {message_type}")));
        }
        if !(HEADER_BYTES..=MAX_WAITING_BYTES).contains(&size) {
            return Err(violation("invalid message length"));
        }
        if self.buffers.from_client.len() >= size {
            self.note_answer(size);
            self.pass(size);
            self.awaits_password = false;
        }
        Ok(false)
    }

    /// Takes the next message of a session, and returns false if it has to wait.
    fn take_message(&mut self) -> Result<bool> {
        let Some((message_type, size)) = header(&self.buffers.from_client) else { return Ok(false) };
        if !CLIENT_TYPES.contains(&message_type) {
            return Err(violation(format!("invalid frontend message type {message_type}")));
        }
        if !(HEADER_BYTES..=i32::MAX as usize).contains(&size) {
            return Err(violation("invalid message length"));
        }
        // A parked session has nothing to clean up, so its end needs no compute.
        if self.stage == Stage::Parked && self.window.is_empty() && message_type == b'X' {
            self.drop_connection();
            self.stage = Stage::Ended;
            return Ok(false);
        }
        if self.answer_empty_query(size) {
            return Ok(true);
        }
        // A full window is the backpressure on a client that sends faster than its compute answers.
        if self.stage != Stage::Attached || self.window.is_full() || self.is_terminating {
            return Ok(false);
        }
        if size > WINDOW_BYTES {
            self.begin_large(message_type, size);
            return Ok(true);
        }
        assert_eq!(self.large, Large::None, "a large message was announced, and a small one follows");
        let Some(frame) = self.buffers.from_client.get(..size) else { return Ok(false) };
        self.window.push(frame);
        self.acknowledge();
        self.pass(size);
        self.is_terminating = message_type == b'X';
        Ok(true)
    }

    fn begin_large(&mut self, message_type: u8, size: usize) {
        if self.large == Large::None {
            // The first call only asks the compute to stay. The second call follows its promise.
            Command::Stay.encode(&mut self.buffers.to_compute);
            self.large = Large::Announced;
            return;
        }
        assert_eq!(self.large, Large::Allowed, "a large message waits for the promise of its compute");
        let mut substitute = Vec::new();
        Command::Lost(message_type).encode(&mut substitute);
        self.window.push(&substitute);
        self.acknowledge();
        self.large = Large::Passing(size);
        self.is_large_query = message_type == b'Q';
    }

    /// Tells a primary how much of its output has arrived. This travels with the next message, and so costs no write of its own.
    /// Any compute can also ask for it in a checkpoint.
    pub(super) fn acknowledge(&mut self) {
        // A command inside a large message would become a part of that message.
        assert!(!matches!(self.large, Large::Passing(_)), "an acknowledgement interrupts a message");
        let is_wanted = self.attachment.epoch.is_some() || self.checkpoint.wants_acknowledgement;
        if self.acknowledged < self.released && is_wanted {
            self.acknowledged = self.released;
            Command::Acknowledge(self.released).encode(&mut self.buffers.to_compute);
        }
    }

    /// Answers an empty query of an idle session, so that a pool's tests keep no compute awake.
    fn answer_empty_query(&mut self, size: usize) -> bool {
        let is_empty_query = self.buffers.from_client.get(..size).is_some_and(|frame| EMPTY_QUERIES.contains(&frame));
        // A compute that enforces an idle timeout must see the query. A listener may use it to ask for notifications.
        let may_bypass = match self.stage {
            Stage::Attached => self.state.idle_limit_ms == 0 && self.pin().is_none(),
            stage => stage == Stage::Parked,
        };
        let is_answered = is_empty_query
            && may_bypass
            && self.window.is_empty()
            && self.checkpoint.phase.is_idle()
            && self.streamed_bytes == 0
            && self.buffers.to_client.len() < MAX_OUTPUT_BYTES;
        if is_answered {
            self.buffers.from_client.advance(size);
            self.buffers.to_client.extend([EMPTY_QUERY_RESPONSE, READY_AND_IDLE].concat());
        }
        is_answered
    }

    /// Answers a request that waits for a compute with 57014. A request that is incomplete, in doubt or inside a transaction block
    /// is left alone, as a cancel request promises nothing.
    pub fn cancel(&mut self) {
        if self.stage != Stage::Parked || !self.checkpoint.phase.is_idle() || self.large != Large::None {
            return;
        }
        let waiting = [self.window.frames(), &self.buffers.from_client].concat();
        let Some(has_parse) = sole_request(&waiting) else { return };
        self.drop_connection();
        self.window = Default::default();
        self.buffers.from_client.clear();
        // A Parse message that fails also removes the unnamed statement.
        self.checkpoint.unnamed.take_if(|_| has_parse);
        let error = SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request");
        self.buffers.to_client.extend(failure(&error));
        self.buffers.to_client.extend(READY_AND_IDLE);
    }
}

/// If the frames are exactly one request, returns whether it has a Parse message.
fn sole_request(mut frames: &[u8]) -> Option<bool> {
    // A Sync alone may be the end of a request whose COMMIT has been answered.
    if frames.starts_with(b"S") || frames.starts_with(b"H") {
        return None;
    }
    let mut has_parse = false;
    loop {
        let (message_type, size) = header(frames).filter(|(message_type, _)| CLIENT_TYPES.contains(message_type))?;
        frames = frames.get(size..)?;
        has_parse |= message_type == b'P';
        if matches!(message_type, b'Q' | b'S' | b'F') {
            return frames.is_empty().then_some(has_parse);
        }
    }
}
