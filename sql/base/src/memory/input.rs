//! [`PolledInput`]: the input of a decompressor. A stream of empty blocks takes long and yields nothing, so a poll for each piece of
//! output is not enough.

use std::io::{BufRead, Error, Read, Result};

use crate::supervision::poll;

/// The number of bytes that are read between two interrupt checks. A block of DEFLATE can have ten bits, and each block
/// costs the set-up of its tables.
const PIECE_BYTES: usize = 4 << 10;

/// Bytes that a library reads in small pieces. A read fails while the interrupt is raised. The library may replace that error by its
/// own, so the caller calls [`poll`] before it reports a failure.
pub struct PolledInput<'a>(pub &'a [u8]);

impl BufRead for PolledInput<'_> {
    fn fill_buf(&mut self) -> Result<&[u8]> {
        poll().map_err(|error| Error::other(error.to_string()))?;
        Ok(&self.0[..self.0.len().min(PIECE_BYTES)])
    }

    fn consume(&mut self, bytes: usize) {
        self.0 = &self.0[bytes..];
    }
}

impl Read for PolledInput<'_> {
    fn read(&mut self, out: &mut [u8]) -> Result<usize> {
        let bytes = self.fill_buf()?.read(out)?;
        self.consume(bytes);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interrupt::{Interrupt, InterruptReason};
    use crate::supervision::supervise;

    #[test]
    fn reading_stops_within_a_piece_of_an_interrupt() {
        let interrupt = Interrupt::default();
        let mut input = PolledInput(&[0; 3 * PIECE_BYTES]);
        let mut read = || supervise(&interrupt, || input.read(&mut [0; 3 * PIECE_BYTES]));
        assert_eq!(read().unwrap(), PIECE_BYTES);
        interrupt.raise(InterruptReason::UserCancel);
        assert!(read().is_err());
    }
}
