//! [`Command`]: the frames that a gateway inserts between the messages of its client.

use super::codec::{Reader, frame};

const ACKNOWLEDGE: u8 = 0xC0;
const STAY: u8 = 0xC1;
const PIN: u8 = 0xC2;
const LOST: u8 = 0xC3;

/// A frame from a gateway to a compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// The gateway has released so many bytes of the attachment's output. No receipt needs to hold them.
    Acknowledge(u64),
    /// The next message is too large to be kept. The compute promises not to detach before it, by [`super::Report::Staying`].
    Stay,
    /// The gateway has no memory for the session's state, so the session must not be detached.
    Pin,
    /// The substitute for a message of this type that was too large to be kept. It counts as a message of the client, and fails.
    Lost(u8),
}

impl Command {
    /// Appends the frame.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Command::Acknowledge(offset) => frame(out, ACKNOWLEDGE, |out| out.number(offset)),
            Command::Stay => frame(out, STAY, |_| ()),
            Command::Pin => frame(out, PIN, |_| ()),
            Command::Lost(message_type) => frame(out, LOST, |out| out.number(message_type)),
        }
    }

    /// Decodes the body of a frame.
    pub fn decode(frame_type: u8, body: &[u8]) -> Option<Command> {
        match frame_type {
            ACKNOWLEDGE => Reader(body).number().map(Command::Acknowledge),
            STAY => Some(Command::Stay),
            PIN => Some(Command::Pin),
            LOST => Reader(body).number().map(Command::Lost),
            _ => None,
        }
    }
}
