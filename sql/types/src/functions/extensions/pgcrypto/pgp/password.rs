//! Keys from passwords (RFC 4880, section 3.7), and the packet of a session key under a password (section 5.3).

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use sha2::Digest;

use super::super::cipher::{Direction, PIECE_BYTES};
use super::super::random_bytes;
use super::options::Options;
use super::packet::{self, Reader, tag};
use super::{Cipher, SessionKey, corrupt, failure};

const SIMPLE: u8 = 0;
const SALTED: u8 = 1;
pub(super) const ITERATED: u8 = 3;
const VERSION: u8 = 4;

/// A string-to-key specifier.
pub(super) struct Specifier<'a> {
    mode: u8,
    digest: u8,
    salt: &'a [u8],
    /// The number of bytes to hash in the iterated mode.
    count: Option<usize>,
}

/// The number of bytes that a coded count stands for.
fn decode_count(coded: u8) -> usize {
    (16 + usize::from(coded & 15)) << ((coded >> 4) + 6)
}

impl<'a> Specifier<'a> {
    pub fn read(reader: &mut Reader<'a>) -> Result<Self> {
        let mode = reader.byte()?;
        let digest = reader.byte()?;
        let (salt, count) = match mode {
            SIMPLE => (&[][..], None),
            SALTED => (reader.take(8)?, None),
            ITERATED => (reader.take(8)?, Some(decode_count(reader.byte()?))),
            _ => return Err(failure("Bad S2K mode")),
        };
        Ok(Self { mode, digest, salt, count })
    }

    pub fn derive(&self, password: &[u8], cipher: Cipher) -> Result<SessionKey> {
        let hash = match self.digest {
            1 => hash::<md5::Md5>,
            2 => hash::<sha1::Sha1>,
            3 => hash::<ripemd::Ripemd160>,
            8 => hash::<sha2::Sha256>,
            9 => hash::<sha2::Sha384>,
            10 => hash::<sha2::Sha512>,
            _ => return Err(corrupt()),
        };
        let _reserved = memory::reserve(2 * password.len())?;
        let unit = [self.salt, password].concat();
        let count = self.count.unwrap_or(0).max(unit.len());
        let repeated = unit.repeat((PIECE_BYTES.min(count) / unit.len().max(1)).max(1));
        let mut bytes = Vec::new();
        let mut zeros = 0;
        while bytes.len() < cipher.key_bytes {
            bytes.extend(hash(zeros, &repeated, count)?);
            zeros += 1;
        }
        bytes.truncate(cipher.key_bytes);
        Ok(SessionKey { cipher, bytes })
    }
}

/// Returns the digest of `zeros` zero bytes, followed by `text` repeated to a length of `count` bytes.
fn hash<D: Digest>(zeros: usize, text: &[u8], mut count: usize) -> Result<Vec<u8>> {
    let mut digest = D::new_with_prefix(vec![0; zeros]);
    // A long password is hashed in pieces too.
    let mut pieces = text.chunks(PIECE_BYTES).cycle();
    while let Some(piece) = pieces.next().filter(|_| count > 0) {
        supervision::poll()?;
        let piece = &piece[..count.min(piece.len())];
        digest.update(piece);
        count -= piece.len();
    }
    Ok(digest.finalize().to_vec())
}

/// Appends the packet for a password, and returns the key of the data.
pub(super) fn write_session_key(password: &[u8], options: &Options, out: &mut Vec<u8>) -> Result<SessionKey> {
    let outer = Cipher::of(options.s2k_cipher.filter(|_| options.has_session_key).unwrap_or(options.cipher))?;
    let mut body = vec![VERSION, outer.id, options.s2k_mode, options.s2k_digest];
    let random = random_bytes();
    if options.s2k_mode != SIMPLE {
        body.extend(&random[..8]);
    }
    if options.s2k_mode == ITERATED {
        // The default is between 65536 and 253952 bytes.
        let at_least = |count| (0..u8::MAX).find(|coded| decode_count(*coded) >= count).unwrap_or(u8::MAX);
        body.push(options.s2k_count.map_or(96 + random[8] % 32, at_least));
    }
    let mut key = Specifier::read(&mut Reader(&body[2..]))?.derive(password, outer)?;
    if options.has_session_key {
        let session = SessionKey::random(Cipher::of(options.cipher)?);
        let mut encrypted = session.encode();
        key.apply(Direction::Encrypt, &[], &mut encrypted)?;
        body.extend(encrypted);
        key = session;
    }
    packet::write(tag::PASSWORD_SESSION_KEY, &body, out).map(|()| key)
}

/// Returns the key of the data, given the body of a password-based session key packet. The packet's parameters are
/// recorded in `found`.
pub(super) fn read_session_key(body: &[u8], password: &[u8], found: &mut Options) -> Result<SessionKey> {
    let mut reader = Reader(body);
    if reader.byte()? != VERSION {
        return Err(corrupt());
    }
    let outer = Cipher::of(reader.byte()?)?;
    let specifier = Specifier::read(&mut reader)?;
    found.s2k_mode = specifier.mode;
    found.s2k_digest = specifier.digest;
    found.s2k_count = specifier.count;
    let key = specifier.derive(password, outer)?;
    if reader.0.is_empty() {
        return Ok(key);
    }
    found.has_session_key = true;
    found.s2k_cipher = Some(outer.id);
    let mut encoded = reader.0.to_vec();
    key.apply(Direction::Decrypt, &[], &mut encoded)?;
    SessionKey::decode(&encoded)
}
