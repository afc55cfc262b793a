//! Compressed streams whose content is too large to be held in memory: it consists of short literals and long runs of one byte.

use std::io::Write;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder};

/// A long run is compressed in pieces of this size. All full pieces give the same bytes.
const PIECE_BYTES: u64 = 1 << 20;
/// The largest block of Zstandard.
const ZSTD_BLOCK_BYTES: u64 = 128 << 10;

const IN_MEMORY: &str = "a vector accepts every write";

/// A part of a stream's content.
#[derive(Clone)]
pub(super) enum Part {
    Literal(Vec<u8>),
    /// One byte, so many times.
    Run(u8, u64),
}

/// The length of the content.
pub(super) fn length(parts: &[Part]) -> u64 {
    let of_part = |part: &Part| match part {
        Part::Literal(bytes) => bytes.len() as u64,
        Part::Run(_, length) => *length,
    };
    parts.iter().map(of_part).sum()
}

/// The content itself.
pub(super) fn plain(parts: &[Part]) -> Vec<u8> {
    in_pieces(parts, PIECE_BYTES, <[u8]>::to_vec)
}

/// A series of gzip members.
pub(super) fn gzip(parts: &[Part]) -> Vec<u8> {
    in_pieces(parts, PIECE_BYTES, |piece| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(piece).expect(IN_MEMORY);
        encoder.finish().expect(IN_MEMORY)
    })
}

/// A raw DEFLATE stream (RFC 1951).
pub(super) fn deflate(parts: &[Part]) -> Vec<u8> {
    let mut stream = in_pieces(parts, PIECE_BYTES, |piece| {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(piece).expect(IN_MEMORY);
        // A flush ends the blocks at a byte boundary, and marks none of them as the last.
        encoder.flush().expect(IN_MEMORY);
        encoder.get_ref().clone()
    });
    // The last block is empty and not compressed.
    stream.extend([1, 0, 0, 0xff, 0xff]);
    stream
}

/// A Zstandard frame (RFC 8878) that does not declare the size of its content.
pub(super) fn zstd(parts: &[Part]) -> Vec<u8> {
    const RAW: u32 = 0;
    const RUN: u32 = 2;
    const LAST: u32 = 1;
    let block =
        |flags: u32, length: usize, bytes: &[u8]| [&((length as u32) << 3 | flags).to_le_bytes()[..3], bytes].concat();
    let blocks = in_pieces(parts, ZSTD_BLOCK_BYTES, |piece| {
        let is_run = piece.iter().all(|byte| *byte == piece[0]);
        if is_run { block(RUN, piece.len(), &piece[..1]) } else { block(RAW, piece.len(), piece) }
    });
    // The magic number, no flags, and a window of 128 KiB.
    [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38], &blocks[..], &block(RAW | LAST, 0, &[])].concat()
}

/// Encodes the content in independent pieces, none of which is empty.
fn in_pieces(parts: &[Part], piece_bytes: u64, encode: impl Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    let mut stream = Vec::new();
    for part in parts {
        match part {
            Part::Literal(bytes) => stream.extend(bytes.chunks(piece_bytes as usize).flat_map(&encode)),
            Part::Run(byte, length) => {
                for (bytes, times) in [(piece_bytes, length / piece_bytes), (length % piece_bytes, 1)] {
                    if bytes > 0 && times > 0 {
                        stream.extend(encode(&vec![*byte; bytes as usize]).repeat(times as usize));
                    }
                }
            }
        }
    }
    stream
}
