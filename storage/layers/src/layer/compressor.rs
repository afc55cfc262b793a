//! [`Compressor`]: LZ4 for the blocks of a layer, which stops searching for matches while it finds none.

use lz4_flex::block::{CompressTable, compress_into_with_table};

/// The number of blocks in a row that must fail to shrink before others are skipped.
const FAILURES: u32 = 8;
/// The number of blocks that are then stored without an attempt.
const SKIPPED_BLOCKS: u32 = 56;
/// The largest length of literals that the token of an LZ4 sequence holds. The rest follows in bytes of up to 255.
const TOKEN_LITERALS: usize = 15;
/// An attempt fails if it saves less than this part (1/n) of a block.
const LEAST_GAIN: usize = 32;

/// The state of the compression of successive blocks.
#[derive(Default)]
pub struct Compressor {
    table: CompressTable,
    /// The number of blocks since the last one that has shrunk, modulo a round of failures and skipped blocks.
    failures: u32,
}

impl Compressor {
    /// Writes `raw` as an LZ4 block, and returns its length. `stored` must have room for the longest output of LZ4.
    pub(super) fn compress(&mut self, raw: &[u8], stored: &mut [u8]) -> usize {
        let length = match self.failures < FAILURES {
            true => compress_into_with_table(raw, stored, &mut self.table).expect("there is room for the longest"),
            false => put_literals(raw, stored),
        };
        let has_shrunk = length < raw.len() - raw.len() / LEAST_GAIN;
        self.failures = if has_shrunk { 0 } else { (self.failures + 1) % (FAILURES + SKIPPED_BLOCKS) };
        length
    }
}

/// Writes a block of one sequence without a match.
fn put_literals(raw: &[u8], stored: &mut [u8]) -> usize {
    stored[0] = (raw.len().min(TOKEN_LITERALS) as u8) << 4;
    let mut start = 1;
    if let Some(rest) = raw.len().checked_sub(TOKEN_LITERALS) {
        start += rest / 255 + 1;
        stored[1..start].fill(255);
        stored[start - 1] = (rest % 255) as u8;
    }
    stored[start..start + raw.len()].copy_from_slice(raw);
    start + raw.len()
}

#[cfg(test)]
mod tests {
    use lz4_flex::block::{decompress, get_maximum_output_size};

    use super::*;

    fn stored_bytes(raw: &[u8], write: impl FnOnce(&[u8], &mut [u8]) -> usize) -> usize {
        let mut stored = vec![0; get_maximum_output_size(raw.len())];
        let length = write(raw, &mut stored);
        assert_eq!(decompress(&stored[..length], raw.len()).unwrap(), raw);
        length
    }

    #[test]
    fn literals_of_every_length_are_a_block() {
        for length in (1..800).chain([8192, 70_000]) {
            assert!(stored_bytes(&vec![7; length], put_literals) > length);
        }
    }

    #[test]
    fn compression_pauses_after_failures_and_resumes() {
        let noise: Vec<u8> = (0..=255).collect();
        let mut compressor = Compressor::default();
        let mut shrinks = |raw: &[u8]| stored_bytes(raw, |raw, stored| compressor.compress(raw, stored)) < raw.len();
        assert!((1..FAILURES).all(|_| !shrinks(&noise)) && shrinks(&[0; 256]));
        assert!((0..FAILURES).all(|_| !shrinks(&noise)));
        assert_eq!((0..100).filter(|_| !shrinks(&[0; 256])).count(), SKIPPED_BLOCKS as usize);
    }
}
