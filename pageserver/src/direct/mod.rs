//! Direct reads: a statement asks for one missing page on a connection that it borrows, and waits for it on its own thread.
//!
//! ```text
//!   compute                          page server
//!     0xA1 "ALVPAG" version ───────►            on the port of gRPC
//!     hello ───────────────────────►
//!        ◄──────────────────────────  welcome, or why not
//!     request for one page ────────►
//!        ◄──────────────────────────  answer    then the next request
//! ```
//!
//! A stream of gRPC changes threads several times for each request, which costs more than the page does. Batches share that cost, so
//! they use [gRPC](crate::grpc), and so do single pages while all connections are borrowed.

mod client;
mod server;
#[cfg(test)]
mod tests;

use alluvium_transport::frames::{self, FrameKind};
use alluvium_transport::listener::FRAMES_MARKER;
pub(crate) use client::DirectReads;
pub use server::incoming;

/// The first bytes of a connection. The first byte distinguishes it from HTTP/2, and the last byte is the version.
const PREFACE: [u8; 8] = [FRAMES_MARKER, b'A', b'L', b'V', b'P', b'A', b'G', 1];

type FrameReader<R> = frames::FrameReader<R, Kind>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Kind {
    /// `DirectHello`.
    Hello = 1,
    /// `DirectWelcome`.
    Welcome = 2,
    /// `GetPagesRequest`.
    Request = 3,
    /// `GetPagesResponse`.
    Answer = 4,
}

impl FrameKind for Kind {
    const ALL: &[Kind] = &[Kind::Hello, Kind::Welcome, Kind::Request, Kind::Answer];
    const MAX_PAYLOAD_BYTES: usize = frames::MAX_HELLO_BYTES;

    fn byte(self) -> u8 {
        self as u8
    }
}
