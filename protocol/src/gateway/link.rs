//! The frames of a *link*: the one connection on which a gateway tells a compute about the sessions that are not attached to it.

use std::io;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::codec::{Reader, frame};
use super::{HEADER_BYTES, MAX_STATE_FRAME_BYTES, header, put_token};

const OPEN: u8 = 0xE0;
const WELCOME: u8 = 0xE1;
const CALL: u8 = 0xE2;
const WATCH: u8 = 0xE3;
const END: u8 = 0xE4;
const PRESENT: u8 = 0xE5;
const COMPLETE: u8 = 0xE6;
const GONE: u8 = 0xE7;
const HEARTBEAT: u8 = 0xE8;

/// The amount of frames that either side writes at a time.
pub const BATCH_BYTES: usize = 32 << 10;
/// The room for one read.
const READ_BYTES: usize = 4 << 10;

/// Appends the packet with the token, and the frame that opens the link of a gateway.
pub fn encode_opening(token: &str, gateway: u64, out: &mut Vec<u8>) {
    put_token(token, out);
    frame(out, OPEN, |out| out.number(gateway));
}

/// Returns the ID of the gateway, if the frame opens a link.
pub fn decode_opening(frame_type: u8, body: &[u8]) -> Option<u64> {
    Reader(body).number().filter(|_| frame_type == OPEN)
}

/// Reads the next frame, and returns its type and its body. The end of the stream is an error.
pub async fn read_frame(stream: &mut (impl AsyncRead + Unpin), input: &mut BytesMut) -> io::Result<(u8, BytesMut)> {
    loop {
        if let Some((frame_type, size)) = header(input) {
            if !(HEADER_BYTES..=MAX_STATE_FRAME_BYTES).contains(&size) {
                return Err(malformed());
            }
            if input.len() >= size {
                input.advance(HEADER_BYTES);
                return Ok((frame_type, input.split_to(size - HEADER_BYTES)));
            }
        }
        input.reserve(READ_BYTES);
        if stream.read_buf(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Returns the error for a frame that cannot be decoded.
pub fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "invalid frame on the link of a gateway")
}

/// A frame from a compute to a gateway. Sessions are named by the gateway's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query<'a> {
    /// The first frame.
    Welcome {
        /// The random number of the compute's port, which is also in the cards that it reports. It is not zero.
        port: u64,
        /// Whether the compute serves readers.
        is_replica: bool,
    },
    /// The request to supply the sessions of a branch.
    Call {
        /// The number that [`Notice::Complete`] repeats.
        call: u64,
        /// The name of the branch.
        branch: &'a str,
    },
    /// The request to report when a session is gone, which may be at once.
    Watch(u64),
    /// A session has been terminated. [`Notice::Gone`] acknowledges that it will not resume.
    End(u64),
}

impl<'a> Query<'a> {
    /// Appends the frame.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Query::Welcome { port, is_replica } => frame(out, WELCOME, |out| {
                out.number(port);
                out.number(is_replica);
            }),
            Query::Call { call, branch } => frame(out, CALL, |out| {
                out.number(call);
                out.bytes(branch);
            }),
            Query::Watch(number) => frame(out, WATCH, |out| out.number(number)),
            Query::End(number) => frame(out, END, |out| out.number(number)),
        }
    }

    /// Decodes the body of a frame.
    pub fn decode(frame_type: u8, body: &'a [u8]) -> Option<Query<'a>> {
        let fields = &mut Reader(body);
        Some(match frame_type {
            WELCOME => {
                Query::Welcome { port: fields.number().filter(|port: &u64| *port != 0)?, is_replica: fields.flag()? }
            }
            CALL => Query::Call { call: fields.number()?, branch: fields.text()? },
            WATCH => Query::Watch(fields.number()?),
            END => Query::End(fields.number()?),
            _ => return None,
        })
    }
}

/// A frame from a gateway to a compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice<'a> {
    /// A session exists. The gateway will report when it is gone.
    Present {
        /// The name of the session's branch.
        branch: &'a str,
        /// The last card that a compute has reported for the session.
        card: &'a [u8],
    },
    /// The call with this number has been answered in full.
    Complete(u64),
    /// A session no longer belongs to this compute.
    Gone {
        /// The gateway's number for the session.
        number: u64,
        /// Whether it has ended, as opposed to having moved to another replica.
        has_ended: bool,
    },
    /// The gateway is alive.
    Heartbeat,
}

impl<'a> Notice<'a> {
    /// Appends the frame.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Notice::Present { branch, card } => frame(out, PRESENT, |out| {
                out.bytes(branch);
                out.bytes(card);
            }),
            Notice::Complete(call) => frame(out, COMPLETE, |out| out.number(call)),
            Notice::Gone { number, has_ended } => frame(out, GONE, |out| {
                out.number(number);
                out.number(has_ended);
            }),
            Notice::Heartbeat => frame(out, HEARTBEAT, |_| ()),
        }
    }

    /// Decodes the body of a frame.
    pub fn decode(frame_type: u8, body: &'a [u8]) -> Option<Notice<'a>> {
        let fields = &mut Reader(body);
        Some(match frame_type {
            PRESENT => Notice::Present { branch: fields.text()?, card: fields.bytes()? },
            COMPLETE => Notice::Complete(fields.number()?),
            GONE => Notice::Gone { number: fields.number()?, has_ended: fields.flag()? },
            HEARTBEAT => Notice::Heartbeat,
            _ => return None,
        })
    }
}
