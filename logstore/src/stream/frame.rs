//! The kinds of frames between writers and log nodes.

use alluvium_transport::frames::{self, FrameKind};

/// Longest payload: an append at its limit, or a snapshot, with room for its framing.
pub(super) const MAX_PAYLOAD_BYTES: usize = crate::grpc::MAX_MESSAGE_BYTES;

pub(super) type FrameReader<R> = frames::FrameReader<R, Kind>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// `StreamHello`.
    Hello = 1,
    /// `StreamWelcome`.
    Welcome = 2,
    /// A message in raft-rs's own encoding.
    Raft = 3,
    /// `AppendRequest`.
    Append = 4,
    /// `AppendResponse`.
    Answer = 5,
    /// A request for a [`Kind::Pong`]. It has no payload.
    Ping = 6,
    /// The response to a ping. It has no payload.
    Pong = 7,
}

impl FrameKind for Kind {
    const ALL: &[Kind] = &[Kind::Hello, Kind::Welcome, Kind::Raft, Kind::Append, Kind::Answer, Kind::Ping, Kind::Pong];
    const MAX_PAYLOAD_BYTES: usize = MAX_PAYLOAD_BYTES;

    fn byte(self) -> u8 {
        self as u8
    }
}
