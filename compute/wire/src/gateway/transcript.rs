//! [`Transcript`]: the recent output of an attachment, which the gateway may not have received.

use super::receipt::MAX_ANSWER_BYTES;

/// The end of the output that a connection has handed to its stream. Offsets count all bytes of the attachment.
#[derive(Default)]
pub(crate) struct Transcript {
    /// The bytes that end at `end`.
    recent: Vec<u8>,
    end: u64,
    /// The offset up to which the gateway or an earlier receipt has the output.
    secured: u64,
}

impl Transcript {
    pub fn record(&mut self, bytes: &[u8]) {
        self.end += bytes.len() as u64;
        // The bytes must stay contiguous and end at `end`, so older ones go first.
        if self.recent.len() + bytes.len() > MAX_ANSWER_BYTES {
            self.recent.clear();
        }
        if bytes.len() <= MAX_ANSWER_BYTES {
            self.recent.extend_from_slice(bytes);
        }
        assert!(self.recent.len() <= MAX_ANSWER_BYTES, "a transcript holds {} bytes", self.recent.len());
    }

    /// Returns the offset after the recorded output.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Notes that no later receipt needs the output before `offset`.
    pub fn secure(&mut self, offset: u64) {
        self.secured = self.secured.max(offset);
        let needed = self.end.saturating_sub(self.secured) as usize;
        self.recent.drain(..self.recent.len().saturating_sub(needed));
    }

    /// Returns the output for a receipt, and the offset of its first byte. `pending` follows the recorded output.
    ///
    /// If the output is too long, its beginning is left out. The receipt is then of use only if that part has reached the gateway.
    pub fn unsecured(&mut self, pending: &[u8]) -> (u64, Vec<u8>) {
        self.secure(0);
        let bytes = if self.recent.len() + pending.len() <= MAX_ANSWER_BYTES {
            [&self.recent, pending].concat()
        } else if pending.len() <= MAX_ANSWER_BYTES {
            pending.to_vec()
        } else {
            Vec::new()
        };
        (self.end + pending.len() as u64 - bytes.len() as u64, bytes)
    }
}
