//! [`Receipt`]: a note in a commit's batch, by which a later primary can tell a gateway that the commit has happened.
//!
//! The encoding is the attachment (u64), followed by a byte string. Filtered log leaves it out.

use crate::varint::{DecodeError, Input, put_bytes};

/// The maximum length of [`Receipt::bytes`].
pub const MAX_RECEIPT_BYTES: usize = 32 << 10;

/// A note that is in the log if and only if its commit is. It changes no page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The id of the connection between a gateway and a compute on which the commit was requested.
    pub attachment: u64,
    /// The contents, which only the wire protocol interprets. They have at most [`MAX_RECEIPT_BYTES`].
    pub bytes: Vec<u8>,
}

impl Receipt {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.attachment.to_le_bytes());
        put_bytes(out, &self.bytes);
    }

    pub(super) fn decode(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let attachment = input.u64()?;
        let bytes = input.bytes()?;
        if bytes.len() > MAX_RECEIPT_BYTES {
            return Err(DecodeError("the receipt is too long"));
        }
        Ok(Self { attachment, bytes: bytes.to_vec() })
    }
}
