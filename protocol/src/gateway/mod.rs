//! The frames that only a gateway and a compute exchange.
//!
//! They are mixed with PostgreSQL's messages, and have the same header: a type and a length. Their types have the highest bit set.
//! A decoder returns `None` for a malformed frame. It ignores bytes after the last field, so a later version can add fields.

pub mod codec;
mod command;
mod hello;
pub mod link;
mod report;
pub mod trunk;

pub use command::Command;
pub use hello::{Bearer, Client, Hello, Purpose, Resolve, Resume};
pub use hello::{read_encryption, write_encryption};
pub use report::{Attachment, Block, Checkpoint, Phase, Report, Unnamed};

/// The code of a gateway's first packet, in the place of a protocol version. It would change with an incompatible protocol.
pub const GATEWAY_REQUEST: u32 = 1234 << 16 | 7001;
/// The size of a frame's type and length.
pub const HEADER_BYTES: usize = 5;
/// The maximum size of a [`Hello`], and of a run of reports. It has room for the largest state of a session that can move.
pub const MAX_STATE_FRAME_BYTES: usize = 4 << 20;
/// The amount of messages after the last checkpoint at which a gateway stops reading from the client. A compute that has processed
/// half of this amount sends a checkpoint before it waits for more.
pub const WINDOW_BYTES: usize = 256 << 10;

/// Appends the first packet of a gateway's connection, which has the token.
fn put_token(token: &str, out: &mut Vec<u8>) {
    out.extend((8 + token.len() as u32).to_be_bytes());
    out.extend(GATEWAY_REQUEST.to_be_bytes());
    out.extend(token.as_bytes());
}

/// Whether a type belongs to this protocol, and not to PostgreSQL's.
pub fn is_own(frame_type: u8) -> bool {
    frame_type >= 0x80
}

/// Returns the type of the frame at the start of `bytes`, and its size with the header. `None` if the header is incomplete. The
/// size of a malformed frame can be below [`HEADER_BYTES`].
#[inline]
pub fn header(bytes: &[u8]) -> Option<(u8, usize)> {
    let [frame_type, length @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
    Some((frame_type, u32::from_be_bytes(length) as usize + 1))
}
