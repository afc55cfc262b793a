//! RSA and ElGamal keys (RFC 4880, section 5.5), and the packet of a session key under a public key (section 5.1).
//!
//! As in PostgreSQL, the key of a block is its one subkey that can encrypt. Powers take a time that does not depend on the
//! exponent's value.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision;
use crypto_bigint::modular::{BoxedMontyForm, BoxedMontyParams};
use crypto_bigint::{BoxedUint, Odd};
use sha1::{Digest, Sha1};

use super::super::cipher::Direction;
use super::data::sha1;
use super::packet::{self, Reader, bits, tag, write_integer};
use super::password::Specifier;
use super::{Cipher, SessionKey, corrupt, failure, fill_randomly};

const RSA: u8 = 1;
const RSA_ENCRYPT: u8 = 2;
const RSA_SIGN: u8 = 3;
const ELGAMAL: u8 = 16;
const DSA: u8 = 17;
const SESSION_KEY_VERSION: u8 = 3;
/// The key ID of a message that hides its recipient.
const ANY_KEY: [u8; 8] = [0; 8];
/// The maximum size of an integer in a key. Exponentiation cannot be interrupted, and its time is cubic in this size.
pub(super) const MAX_KEY_BITS: usize = 8192;
/// The fewest random bytes in a block of PKCS #1 v1.5.
const MIN_PADDING_BYTES: usize = 8;

pub(super) fn wrong_key() -> SqlError {
    failure("Wrong key")
}

fn corrupt_key() -> SqlError {
    failure("Corrupt key packet")
}

pub(super) struct Key {
    id: [u8; 8],
    algorithm: u8,
    /// The public key parameters: n and e of RSA, or p, g and y of ElGamal.
    public: Vec<Vec<u8>>,
    /// The secret exponent: d of RSA or x of ElGamal; empty for a public key.
    secret: Vec<u8>,
}

impl Key {
    /// Finds the key in a key block. Reads a secret key if `password` is given, even an empty one, and otherwise a
    /// public key.
    pub fn find(block: &[u8], password: Option<&[u8]>) -> Result<Self> {
        let (mut key, rest) = subkey(block, |tag| match (tag, password) {
            (tag::PUBLIC_SUBKEY, Some(_)) => Err(failure("Cannot decrypt with public key")),
            (tag::SECRET_SUBKEY, None) => Err(failure("Refusing to encrypt with secret key")),
            _ => Ok(()),
        })?;
        if let Some(password) = password {
            key.secret = key.unlock(Reader(&rest), password)?;
        }
        if key.public.iter().chain([&key.secret]).any(|integer| bits(integer) > MAX_KEY_BITS) {
            return Err(SqlError::unsupported(format!("a PGP key of more than {MAX_KEY_BITS} bits")));
        }
        Ok(key)
    }

    /// Reads the public part of a key packet.
    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let whole = reader.0;
        if reader.take(5)?[0] != 4 {
            return Err(failure("Only V4 key packets are supported"));
        }
        let algorithm = reader.byte()?;
        let count = match algorithm {
            RSA | RSA_ENCRYPT | RSA_SIGN => 2,
            ELGAMAL => 3,
            DSA => 4,
            _ => return Err(failure("Unknown public-key encryption algorithm")),
        };
        let public = (0..count).map(|_| reader.integer().map(Vec::from)).collect::<Result<_>>()?;
        // The ID is the end of the fingerprint (section 12.2).
        let part = &whole[..whole.len() - reader.0.len()];
        let fingerprint = Sha1::digest([&[0x99][..], &(part.len() as u16).to_be_bytes(), part].concat());
        Ok(Self { id: std::array::from_fn(|at| fingerprint[12 + at]), algorithm, public, secret: Vec::new() })
    }

    /// The secret exponent, from the rest of a key packet.
    fn unlock(&self, mut reader: Reader<'_>, password: &[u8]) -> Result<Vec<u8>> {
        const CLEAR: u8 = 0;
        const WITH_DIGEST: u8 = 254;
        const WITH_CHECKSUM: u8 = 255;
        let protection = reader.byte()?;
        let plain = match protection {
            CLEAR => reader.0.to_vec(),
            WITH_DIGEST | WITH_CHECKSUM if password.is_empty() => return Err(failure("Need password for secret key")),
            WITH_DIGEST | WITH_CHECKSUM => {
                let cipher = Cipher::of(reader.byte()?).map_err(|_| failure("Unsupported cipher algorithm"))?;
                let key = Specifier::read(&mut reader)?.derive(password, cipher)?;
                let iv = reader.take(cipher.algorithm.block_bytes())?;
                let mut data = reader.0.to_vec();
                key.apply(Direction::Decrypt, iv, &mut data)?;
                data
            }
            _ => return Err(corrupt_key()),
        };
        let integers = match protection {
            WITH_DIGEST => match plain.split_last_chunk() {
                Some((data, digest)) if sha1(data)? == *digest => Some(data),
                _ => None,
            },
            _ => checked(&plain),
        };
        let integers = integers.ok_or_else(|| if protection == CLEAR { corrupt_key() } else { corrupt() })?;
        Reader(integers).integer().map(Vec::from)
    }

    /// Appends the packet of a new session key, and returns that key.
    pub fn write_session_key(&self, cipher: Cipher, out: &mut Vec<u8>) -> Result<SessionKey> {
        if self.algorithm == ELGAMAL && bits(&self.public[0]) < 1024 {
            return Err(failure("Elgamal keys must be at least 1024 bits long"));
        }
        let session = SessionKey::random(cipher);
        let ring = Ring::new(&self.public[0])?;
        let payload = [session.encode(), checksum(&session.bytes).to_vec()].concat();
        let message = ring.element(&pad(&payload, self.public[0].len())?)?;
        let mut body = [&[SESSION_KEY_VERSION][..], &self.id, &[self.algorithm]].concat();
        let mut write = |element: BoxedMontyForm| write_integer(&element.retrieve().to_be_bytes(), &mut body);
        if self.algorithm == ELGAMAL {
            let mut ephemeral = vec![0; self.public[0].len() - 1];
            fill_randomly(&mut ephemeral);
            write(ring.power(&self.public[1], &ephemeral)?);
            write(ring.power(&self.public[2], &ephemeral)? * message);
        } else {
            write(message.pow(&exponent(&self.public[1])?));
        }
        packet::write(tag::PUBLIC_SESSION_KEY, &body, out).map(|()| session)
    }

    /// Decrypts the session key in the body of a public-key session key packet. Returns `None` if the packet is for
    /// another key.
    pub fn read_session_key(&self, body: &[u8]) -> Result<Option<SessionKey>> {
        let mut reader = Reader(body);
        let recipient = recipient(&mut reader)?;
        if recipient != self.id && recipient != ANY_KEY || (reader.byte()? == ELGAMAL) != (self.algorithm == ELGAMAL) {
            return Ok(None);
        }
        let ring = Ring::new(&self.public[0])?;
        let mut message = ring.power(reader.integer()?, &self.secret)?;
        if self.algorithm == ELGAMAL {
            message = message.invert().into_option().ok_or_else(corrupt)? * ring.element(reader.integer()?)?;
        }
        let block = message.retrieve().to_be_bytes();
        let session = unpad(&block[block.len() - self.public[0].len()..]).and_then(|payload| {
            checked(payload.get(1..)?)?;
            SessionKey::decode(&payload[..payload.len() - 2]).ok()
        });
        // A bad block goes on with a random key, so that it fails as damaged data does (Bleichenbacher, 1998).
        match session {
            None if recipient != ANY_KEY => Ok(Some(SessionKey::random(Cipher::of(7)?))),
            session => Ok(session),
        }
    }
}

/// Whether a session key packet hides its recipient.
pub(super) fn is_for_anyone(body: &[u8]) -> Result<bool> {
    Ok(recipient(&mut Reader(body))? == ANY_KEY)
}

/// Finds the encryption subkey in an OpenPGP key block, and returns it with the rest of its packet. `admit` is called
/// with the tag of each packet.
fn subkey(block: &[u8], admit: impl Fn(u8) -> Result<()>) -> Result<(Key, Vec<u8>)> {
    let mut packets = Reader(block);
    let mut has_primary = false;
    let mut found = None;
    while let Some(packet) = packets.packet()? {
        admit(packet.tag)?;
        match packet.tag {
            tag::PUBLIC_KEY | tag::SECRET_KEY if has_primary => {
                return Err(failure("Several keys given - pgcrypto does not handle keyring"));
            }
            tag::PUBLIC_KEY | tag::SECRET_KEY => has_primary = true,
            tag::PUBLIC_SUBKEY | tag::SECRET_SUBKEY => {
                let mut reader = Reader(&packet.body);
                let key = Key::read(&mut reader)?;
                if matches!(key.algorithm, RSA | RSA_ENCRYPT | ELGAMAL)
                    && found.replace((key, reader.0.to_vec())).is_some()
                {
                    return Err(failure("Several subkeys not supported"));
                }
            }
            tag::SIGNATURE | tag::MARKER | tag::TRUST | tag::USER_ID | tag::USER_ATTRIBUTE | tag::PRIVATE => {}
            _ => return Err(failure("Unexpected packet in key data")),
        }
    }
    found.ok_or_else(|| failure("No encryption key found"))
}

/// The key ID at the start of the packet of a session key.
fn recipient<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8]> {
    if reader.byte()? == SESSION_KEY_VERSION { reader.take(8) } else { Err(corrupt()) }
}

/// `pgp_key_id`: the ID of a key, or of the key that a message is for.
pub(super) fn id_of(data: &[u8]) -> Result<String> {
    let hex = |id: &[u8]| id.iter().map(|byte| format!("{byte:02X}")).collect();
    let mut packets = Reader(data);
    let mut id = None;
    while let Some(packet) = packets.packet()? {
        match packet.tag {
            tag::PUBLIC_SESSION_KEY => {
                let recipient = recipient(&mut Reader(&packet.body))?;
                id = Some(if recipient == ANY_KEY { "ANYKEY".into() } else { hex(recipient) });
            }
            tag::PASSWORD_SESSION_KEY => id = id.or(Some("SYMKEY".into())),
            tag::MARKER => {}
            _ => break,
        }
    }
    id.map_or_else(|| Ok(hex(&subkey(data, |_| Ok(()))?.0.id)), Ok)
}

fn checksum(bytes: &[u8]) -> [u8; 2] {
    bytes.iter().fold(0u16, |sum, byte| sum.wrapping_add((*byte).into())).to_be_bytes()
}

/// Verifies the checksum at the end of `bytes`, and returns the bytes before it.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    bytes.split_last_chunk().filter(|(data, sum)| checksum(data) == **sum).map(|(data, _)| data)
}

/// A block of PKCS #1 v1.5 (section 13.1): 0, 2, random bytes other than 0, 0, and the payload.
fn pad(payload: &[u8], block_bytes: usize) -> Result<Vec<u8>> {
    let count = block_bytes.checked_sub(payload.len() + 3).filter(|count| *count >= MIN_PADDING_BYTES);
    let mut random = vec![0; 2 * count.ok_or_else(corrupt_key)?];
    fill_randomly(&mut random);
    let padding = random.as_chunks::<2>().0.iter().map(|pair| (u16::from_be_bytes(*pair) % 255 + 1) as u8);
    Ok([0, 2].into_iter().chain(padding).chain([0]).chain(payload.iter().copied()).collect())
}

fn unpad(block: &[u8]) -> Option<&[u8]> {
    let rest = block.strip_prefix(&[0, 2])?;
    let count = rest.iter().position(|byte| *byte == 0).filter(|count| *count >= MIN_PADDING_BYTES)?;
    Some(&rest[count + 1..])
}

fn exponent(bytes: &[u8]) -> Result<BoxedUint> {
    if bytes.is_empty() { Err(corrupt_key()) } else { Ok(BoxedUint::from_be_slice_vartime(bytes)) }
}

/// The integers modulo an odd number.
struct Ring(BoxedMontyParams);

impl Ring {
    fn new(modulus: &[u8]) -> Result<Self> {
        let odd = Odd::new(exponent(modulus)?).into_option().filter(|_| modulus.len() > MIN_PADDING_BYTES);
        odd.map(|odd| Self(BoxedMontyParams::new(odd))).ok_or_else(corrupt_key)
    }

    fn element(&self, bytes: &[u8]) -> Result<BoxedMontyForm> {
        let integer = BoxedUint::from_be_slice(bytes, self.0.bits_precision()).map_err(|_| corrupt())?;
        Ok(BoxedMontyForm::new(integer, &self.0))
    }

    fn power(&self, base: &[u8], power: &[u8]) -> Result<BoxedMontyForm> {
        supervision::poll()?;
        Ok(self.element(base)?.pow(&exponent(power)?))
    }
}
