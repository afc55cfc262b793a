//! The way of the compute's output to the client.
//!
//! Output is *held* until a checkpoint follows it, and is then *released*: its reports are applied, and its answers go to the client.
//! Held output of a lost compute is discarded, so the request can be repeated. A notice, a notification and a long answer are released
//! early. An early release never separates an answer from the reports that follow it.

use alluvium_base::error::Result;
use alluvium_protocol::gateway::{Checkpoint, HEADER_BYTES, MAX_STATE_FRAME_BYTES, Report, header, is_own};
use bytes::Buf;

use super::requests::Large;
use super::{Card, MAX_OUTPUT_BYTES, Machine, Stage, violation};

/// The amount of held answers that is released without a checkpoint.
pub(super) const MAX_HELD_BYTES: usize = 64 << 10;
/// The size above which an answer is passed on as it arrives. A session cannot survive the loss of its compute during that time.
pub(super) const MAX_WHOLE_FRAME_BYTES: usize = 1 << 20;
/// The codes of AuthenticationOk and AuthenticationSASLFinal, which ask the client for nothing.
const FINAL_AUTHENTICATION_CODES: [[u8; 4]; 2] = [[0, 0, 0, 0], [0, 0, 0, 12]];

fn malformed() -> alluvium_base::error::SqlError {
    violation("the compute node has sent an invalid message")
}

impl Machine {
    /// Whether the host should read from the compute.
    pub fn wants_compute_input(&self) -> bool {
        self.is_connected && self.buffers.to_client.len() < MAX_OUTPUT_BYTES
    }

    pub(super) fn take_answers(&mut self) -> Result<()> {
        while self.is_connected && self.buffers.from_compute.len() > self.held_bytes {
            if self.streamed_bytes > 0 || self.stage == Stage::Tunnel {
                self.stream();
                continue;
            }
            let Some((frame_type, size)) = header(&self.buffers.from_compute[self.held_bytes..]) else { break };
            let is_large = size > MAX_WHOLE_FRAME_BYTES && !is_own(frame_type);
            if size < HEADER_BYTES || !is_large && self.held_bytes + size > MAX_STATE_FRAME_BYTES {
                return Err(malformed());
            }
            let follows_answer = is_own(frame_type) || matches!(frame_type, b'Z' | b'S');
            let is_running = matches!(self.stage, Stage::Attached | Stage::InDoubt);
            // The held output is released early, to bound it or to let a large answer follow it.
            if self.held_bytes > 0 && (is_large || is_running && self.held_bytes >= MAX_HELD_BYTES && !follows_answer) {
                self.release()?;
                continue;
            }
            if is_large {
                assert_eq!(self.held_bytes, 0, "a large answer would overtake the held output");
                self.streamed_bytes = size;
                self.has_shown = true;
                continue;
            }
            let Some(body) = self.buffers.from_compute.get(self.held_bytes + HEADER_BYTES..self.held_bytes + size)
            else {
                break;
            };
            let asks_password =
                frame_type == b'R' && !FINAL_AUTHENTICATION_CODES.iter().any(|code| body.starts_with(code));
            self.held_bytes += size;
            // A login that has moved to another compute gets the challenges again, and its client must not see them twice.
            if asks_password && self.stage == Stage::Login && !self.take_challenge()? {
                continue;
            }
            if Report::is_staying(frame_type) && self.large == Large::Announced {
                self.large = Large::Allowed;
            }
            if asks_password || Report::releases_output(frame_type) || is_running && matches!(frame_type, b'N' | b'A') {
                self.release()?;
            }
        }
        Ok(())
    }

    fn stream(&mut self) {
        let input = &mut self.buffers.from_compute;
        let bytes = if self.stage == Stage::Tunnel { input.len() } else { self.streamed_bytes.min(input.len()) };
        self.buffers.to_client.extend_from_slice(&input[..bytes]);
        input.advance(bytes);
        self.streamed_bytes = self.streamed_bytes.saturating_sub(bytes);
        self.released += bytes as u64;
    }

    fn release(&mut self) -> Result<()> {
        let held = self.buffers.from_compute.split_to(std::mem::take(&mut self.held_bytes));
        let mut rest = &held[..];
        while let Some((frame_type, size)) = header(rest) {
            let frame = rest.split_off(..size).expect("only whole frames are held");
            let body = &frame[HEADER_BYTES..];
            if is_own(frame_type) {
                self.apply(Report::decode(frame_type, body).ok_or_else(malformed)?)?;
            } else {
                self.buffers.to_client.extend_from_slice(frame);
                self.has_shown = true;
            }
            match frame_type {
                b'K' => self.cancel_key = body.to_vec(),
                b'Z' if self.stage == Stage::InDoubt => self.events.recovered_answers += 1,
                _ => {}
            }
            self.released += size as u64;
        }
        assert!(rest.is_empty(), "{} held bytes are no whole frame", rest.len());
        // A command cannot interrupt a large message. Another checkpoint follows that message.
        let may_send = self.stage == Stage::Attached && !matches!(self.large, Large::Passing(_));
        if self.checkpoint.wants_acknowledgement && may_send {
            self.acknowledge();
        }
        Ok(())
    }

    fn apply(&mut self, report: Report<'_>) -> Result<()> {
        match (report, self.stage) {
            (Report::End, _) => {
                self.drop_connection();
                self.stage = Stage::Ended;
            }
            (Report::Tunnel, Stage::Login) => {
                self.stage = Stage::Tunnel;
                self.login = Default::default();
                self.state.pin = Some("replication".to_owned());
            }
            (Report::Attached(attachment), Stage::Login | Stage::Parked) => {
                self.events.resumes += u64::from(self.stage == Stage::Parked);
                self.stage = Stage::Attached;
                self.login = Default::default();
                self.attachment = attachment;
                self.checkpoint.messages = 0;
                self.released = 0;
                self.acknowledged = 0;
                self.was_lost = false;
                self.refusal = None;
                // The messages leave only now, so that each of their commits has the ID of a known attachment.
                self.buffers.to_compute.extend_from_slice(self.window.frames());
            }
            // A compute's reports are input, so one in the wrong stage is an error and not a broken invariant.
            (Report::Tunnel | Report::Attached(_), _)
            | (_, Stage::Login | Stage::Parked | Stage::Tunnel | Stage::Ended) => {
                return Err(malformed());
            }
            (Report::Card(port, sealed), _) => self.card = Some(Card { port, sealed: sealed.to_vec() }),
            (Report::Entry(key, value), _) => self.state.set(key, value),
            (Report::Seal(seal), _) => seal.clone_into(&mut self.state.seal),
            (Report::Pin(reason), _) => self.state.pin = reason.map(str::to_owned),
            (Report::IdleLimit(limit_ms), _) => self.state.idle_limit_ms = limit_ms,
            (Report::Block(block), _) => self.checkpoint.phase.block = block,
            (Report::Checkpoint(checkpoint), _) => self.reach(checkpoint).ok_or_else(malformed)?,
            // It has taken effect when it arrived.
            (Report::Staying, _) => {}
            (Report::Detach, stage) => {
                // Only the attachment's own compute knows that it has not terminated the session.
                self.is_behind &= stage == Stage::InDoubt;
                self.park();
            }
        }
        Ok(())
    }

    /// Moves to a checkpoint. Returns `None` if it covers messages that have not been sent.
    fn reach(&mut self, checkpoint: Checkpoint) -> Option<()> {
        checkpoint.messages.checked_sub(self.checkpoint.messages)?;
        for number in self.checkpoint.messages + 1..=checkpoint.messages {
            self.window.pop(|frame| {
                if checkpoint.unnamed.is_some_and(|unnamed| unnamed.message == number) {
                    // The frame is a substitute if the Parse message was too large to be kept. The compute has then pinned the session.
                    self.state.set_unnamed((frame[0] == b'P').then(|| &frame[HEADER_BYTES..]));
                }
            })?;
        }
        if checkpoint.unnamed.is_none() {
            self.state.set_unnamed(None);
        }
        self.checkpoint = checkpoint;
        self.has_shown = false;
        self.is_behind &= self.stage == Stage::InDoubt || !self.window.is_empty();
        Some(())
    }

    /// Keeps the message of an ErrorResponse that has not been released, to explain a later timeout.
    pub(super) fn note_refusal(&mut self) {
        let mut rest = &self.buffers.from_compute[..self.held_bytes];
        while let Some((frame_type, size)) = header(rest) {
            let frame = rest.split_off(..size).expect("only whole frames are held");
            if frame_type == b'E' && self.stage != Stage::Attached {
                self.refusal = error_message(&frame[HEADER_BYTES..]);
            }
        }
    }
}

/// Returns the message in the body of an ErrorResponse.
pub(crate) fn error_message(body: &[u8]) -> Option<String> {
    let message = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"M"))?;
    Some(String::from_utf8_lossy(message).into_owned())
}
