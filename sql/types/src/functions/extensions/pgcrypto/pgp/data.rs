//! The packets of data (RFC 4880): literal (section 5.9), compressed (5.6), and encrypted without (5.7) and with (5.13) an
//! integrity check. The check is made before the plaintext is parsed or decompressed.

use std::io::{Read, Write};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::{self, PolledInput};
use alluvium_base::supervision;
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, ZlibDecoder};
use flate2::write::{DeflateEncoder, ZlibEncoder};
use sha1::{Digest, Sha1};

use super::super::cipher::{Direction, PIECE_BYTES};
use super::super::random_bytes;
use super::options::Options;
use super::packet::{self, Packet, Reader, append, tag};
use super::{SessionKey, corrupt, failure};

const ZIP: u8 = 1;
const ZLIB: u8 = 2;
const BZIP2: u8 = 3;
const PROTECTED_VERSION: u8 = 1;
/// The tag and length of the modification detection code, which its digest covers.
const MDC_HEADER: [u8; 2] = [0xd3, 0x14];
const DIGEST_BYTES: usize = 20;

fn unsupported_compression() -> SqlError {
    failure("Unsupported compression algorithm")
}

/// Returns the SHA-1 of data of any length, and checks for interrupts meanwhile.
pub(super) fn sha1(data: &[u8]) -> Result<[u8; DIGEST_BYTES]> {
    let mut digest = Sha1::new();
    memory::pieces(data).try_for_each(|piece| piece.map(|piece| digest.update(piece)))?;
    Ok(digest.finalize().into())
}

/// Builds the OpenPGP literal data packet for a value, with a time in seconds since 1970.
pub(super) fn literal(content: &[u8], is_text: bool, time_s: u32, options: &Options) -> Result<Vec<u8>> {
    let format = if !is_text {
        b'b'
    } else if options.is_unicode {
        b'u'
    } else {
        b't'
    };
    let mut body = [&[format, 0][..], &time_s.to_be_bytes()].concat();
    for piece in memory::pieces(content) {
        if !is_text || !options.converts_crlf {
            append(&mut body, piece?)?;
            continue;
        }
        for (at, line) in piece?.split(|byte| *byte == b'\n').enumerate() {
            append(&mut body, if at > 0 { b"\r\n" } else { b"" })?;
            append(&mut body, line)?;
        }
    }
    let mut out = Vec::new();
    packet::write(tag::LITERAL, &body, &mut out).map(|()| out)
}

/// Extracts the value from the body of an OpenPGP literal data packet.
pub(super) fn content(mut body: Vec<u8>, is_text: bool, options: &Options, found: &mut Options) -> Result<Vec<u8>> {
    let mut reader = Reader(&body);
    let format = reader.byte()?;
    let name_bytes = reader.number(1)?;
    reader.take(name_bytes + 4)?;
    if is_text && !matches!(format, b't' | b'u') {
        return Err(failure("Not text data"));
    }
    found.is_unicode = format == b'u';
    body.drain(..name_bytes + 6);
    if is_text && options.converts_crlf {
        let mut kept = 0;
        for at in 0..body.len() {
            if at % PIECE_BYTES == 0 {
                supervision::poll()?;
            }
            if !body[at..].starts_with(b"\r\n") {
                body[kept] = body[at];
                kept += 1;
            }
        }
        body.truncate(kept);
    }
    Ok(body)
}

/// Appends the encrypted packet that holds a literal packet.
pub(super) fn write(mut inner: Vec<u8>, key: &SessionKey, options: &Options, out: &mut Vec<u8>) -> Result<()> {
    if options.compression != 0 && options.compression_level != 0 {
        let body = compress(&inner, options.compression, Compression::new(options.compression_level))?;
        inner.clear();
        packet::write(tag::COMPRESSED, &body, &mut inner)?;
    }
    // A random block with its last two bytes repeated stands in for an initialization vector.
    let block = key.cipher.algorithm.block_bytes();
    let random = random_bytes();
    let mut body = [&[PROTECTED_VERSION][..], &random[..block], &random[block - 2..block]].concat();
    append(&mut body, &inner)?;
    if options.disables_mdc {
        let (prefix, rest) = body[1..].split_at_mut(block + 2);
        key.apply(Direction::Encrypt, &[], prefix)?;
        key.apply(Direction::Encrypt, &prefix[2..], rest)?;
        return packet::write(tag::DATA, &body[1..], out);
    }
    append(&mut body, &MDC_HEADER)?;
    let digest = sha1(&body[1..])?;
    append(&mut body, &digest)?;
    key.apply(Direction::Encrypt, &[], &mut body[1..])?;
    packet::write(tag::PROTECTED_DATA, &body, out)
}

/// Decrypts an OpenPGP packet, and returns the literal data packet inside it. The message's parameters are recorded in
/// `found`.
pub(super) fn read(packet: Packet<'_>, key: &SessionKey, found: &mut Options) -> Result<Packet<'static>> {
    found.cipher = key.cipher.id;
    found.disables_mdc = packet.tag == tag::DATA;
    let _reserved = memory::reserve(2 * packet.body.len())?;
    let mut body = packet.body.into_owned();
    let block = key.cipher.algorithm.block_bytes();
    let plain = if found.disables_mdc { unprotected(&mut body, key)? } else { protected(&mut body, key)? };
    let (prefix, inner) = plain.split_at_checked(block + 2).ok_or_else(corrupt)?;
    // The repeated bytes are tested last: an early failure would be an oracle for plaintext (Mister and Zuccherato, 2005).
    let literal = inner_packet(inner, found);
    if prefix[block - 2..block] == prefix[block..] { literal } else { Err(corrupt()) }
}

fn unprotected<'a>(body: &'a mut [u8], key: &SessionKey) -> Result<&'a [u8]> {
    let (prefix, rest) = body.split_at_mut_checked(key.cipher.algorithm.block_bytes() + 2).ok_or_else(corrupt)?;
    key.apply(Direction::Decrypt, &prefix[2..], rest)?;
    key.apply(Direction::Decrypt, &[], prefix)?;
    Ok(body)
}

fn protected<'a>(body: &'a mut [u8], key: &SessionKey) -> Result<&'a [u8]> {
    let [PROTECTED_VERSION, data @ ..] = body else { return Err(corrupt()) };
    key.apply(Direction::Decrypt, &[], data)?;
    let (covered, digest) = data.split_last_chunk::<DIGEST_BYTES>().ok_or_else(corrupt)?;
    let difference = sha1(covered)?.iter().zip(digest).fold(0, |bits, (a, b)| bits | (a ^ b));
    covered.strip_suffix(&MDC_HEADER).filter(|_| difference == 0).ok_or_else(corrupt)
}

/// Returns the literal packet in `bytes`, which must hold exactly one packet: the literal packet itself, or a
/// compressed packet that contains only it. Compression does not nest.
fn inner_packet(bytes: &[u8], found: &mut Options) -> Result<Packet<'static>> {
    let mut reader = Reader(bytes);
    let Packet { tag, body } = reader.packet()?.filter(|_| reader.0.is_empty()).ok_or_else(corrupt)?;
    match (tag, &body[..]) {
        (tag::LITERAL, _) => {
            let _reserved = memory::reserve(body.len())?;
            Ok(Packet { tag, body: body.into_owned().into() })
        }
        (tag::COMPRESSED, [BZIP2, ..]) if !found.disables_mdc => Err(unsupported_compression()),
        (tag::COMPRESSED, [algorithm @ (ZIP | ZLIB), stream @ ..]) if found.compression == 0 => {
            found.compression = *algorithm;
            // The framing of a literal packet adds less than this to the longest value.
            let most_bytes = memory::max_value_bytes() + memory::max_value_bytes() / 256 + 512;
            inner_packet(&decompress(stream, *algorithm, most_bytes)?, found)
        }
        _ => Err(corrupt()),
    }
}

/// Compresses data into the body of an OpenPGP compressed packet.
pub(super) fn compress(data: &[u8], algorithm: u8, level: Compression) -> Result<Vec<u8>> {
    let _reserved = memory::reserve(data.len())?;
    let failed = |_| failure("Compression error");
    let feed = |encoder: &mut dyn Write| {
        data.chunks(PIECE_BYTES)
            .try_for_each(|piece| supervision::poll().and_then(|()| encoder.write_all(piece).map_err(failed)))
    };
    match algorithm {
        ZIP => {
            let mut encoder = DeflateEncoder::new(vec![algorithm], level);
            feed(&mut encoder)?;
            encoder.finish().map_err(failed)
        }
        ZLIB => {
            let mut encoder = ZlibEncoder::new(vec![algorithm], level);
            feed(&mut encoder)?;
            encoder.finish().map_err(failed)
        }
        _ => Err(unsupported_compression()),
    }
}

/// Decompresses a stream. Fails with 54000 if the result exceeds `most_bytes`.
pub(super) fn decompress(stream: &[u8], algorithm: u8, most_bytes: usize) -> Result<Vec<u8>> {
    let stream = PolledInput(stream);
    let mut decoder: Box<dyn Read> =
        if algorithm == ZIP { Box::new(DeflateDecoder::new(stream)) } else { Box::new(ZlibDecoder::new(stream)) };
    let mut out = Vec::new();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let outcome = decoder.read(&mut piece);
        // The decoder may have failed because of the interrupt.
        supervision::poll()?;
        match outcome.map_err(|_| corrupt())? {
            0 => return Ok(out),
            count if out.len() + count > most_bytes => {
                let message = "decompressed message exceeds the size limit of values";
                return Err(SqlError::new(alluvium_base::error::SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            count => append(&mut out, &piece[..count])?,
        }
    }
}
