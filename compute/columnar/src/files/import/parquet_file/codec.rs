//! Decompression of pages. No codec writes more than the size that the header of the page has declared, and that has been reserved.

use std::io::Read;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::{LARGE_BYTES, PolledInput};
use alluvium_base::supervision;

use super::{guarded, invalid};

/// The compression of the pages of a column chunk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Codec {
    None,
    Snappy,
    Gzip,
    /// LZ4 in the blocks of Hadoop, or in either of the two forms that older libraries have written under this number.
    Lz4,
    Zstd,
    Lz4Raw,
}

impl Codec {
    /// Returns the codec with this number in the Parquet format. Fails with 0A000 for a codec that is not built in.
    pub(super) fn of(number: i32) -> Result<Codec> {
        match number {
            0 => Ok(Codec::None),
            1 => Ok(Codec::Snappy),
            2 => Ok(Codec::Gzip),
            3 => Err(SqlError::unsupported("LZO compression in a Parquet file")),
            4 => Err(SqlError::unsupported("Brotli compression in a Parquet file")),
            5 => Ok(Codec::Lz4),
            6 => Ok(Codec::Zstd),
            7 => Ok(Codec::Lz4Raw),
            _ => Err(invalid(format!("There is no compression with the number {number}."))),
        }
    }

    /// Decompresses `input` into `out`. Fails with 22P04 unless the data fills `out` exactly.
    pub(super) fn decompress(self, input: &[u8], out: &mut [u8]) -> Result<()> {
        let bytes = match self {
            Codec::None => stream(input, out),
            Codec::Snappy => guarded(|| snap::raw::Decoder::new().decompress(input, out)),
            Codec::Gzip => stream(flate2::bufread::MultiGzDecoder::new(PolledInput(input)), out),
            Codec::Lz4 => lz4_hadoop(input, out)
                .or_else(|_| stream(lz4_flex::frame::FrameDecoder::new(PolledInput(input)), out))
                .or_else(|_| lz4_block(input, out)),
            Codec::Zstd => stream(guarded(|| zstd::stream::read::Decoder::with_buffer(PolledInput(input)))?, out),
            Codec::Lz4Raw => lz4_block(input, out),
        };
        // A decoder may have failed because of the interrupt.
        supervision::poll()?;
        if bytes? == out.len() { Ok(()) } else { Err(wrong_size()) }
    }
}

fn wrong_size() -> SqlError {
    invalid("A page does not have the size that its header declares.")
}

/// Reads a stream into `out`. The stream must end when `out` is full.
fn stream(mut decoder: impl Read, out: &mut [u8]) -> Result<usize> {
    for piece in out.chunks_mut(LARGE_BYTES) {
        supervision::poll()?;
        guarded(|| decoder.read_exact(piece))?;
    }
    if guarded(|| decoder.read(&mut [0]))? == 0 { Ok(out.len()) } else { Err(wrong_size()) }
}

fn lz4_block(input: &[u8], out: &mut [u8]) -> Result<usize> {
    guarded(|| lz4_flex::block::decompress_into(input, out))
}

/// Decompresses Hadoop's LZ4 blocks. Each block begins with its uncompressed size and its compressed size.
fn lz4_hadoop(mut input: &[u8], out: &mut [u8]) -> Result<usize> {
    let mut written = 0;
    while let Some(([a, b, c, d, e, f, g, h], rest)) = input.split_first_chunk() {
        supervision::poll()?;
        let split = rest.split_at_checked(u32::from_be_bytes([*e, *f, *g, *h]) as usize);
        let (block, rest) = split.ok_or_else(wrong_size)?;
        let bytes = lz4_block(block, &mut out[written..])?;
        if bytes != u32::from_be_bytes([*a, *b, *c, *d]) as usize {
            return Err(wrong_size());
        }
        written += bytes;
        input = rest;
    }
    if input.is_empty() { Ok(written) } else { Err(wrong_size()) }
}
