//! The PGP functions of `pgcrypto`: the encrypted messages of OpenPGP (RFC 4880), without signatures.
//!
//! A message is the packet of a session key, then a packet of encrypted data. The session key comes from a password
//! (`password.rs`) or is encrypted to a public key (`key.rs`). The data is a literal packet, which may be compressed (`data.rs`).

mod armor;
mod data;
mod key;
mod options;
mod packet;
mod password;
#[cfg(test)]
mod tests;

use alluvium_base::error::{Result, SqlError};
pub(super) use armor::{FUNCTIONS as ARMOR, TABLE_FUNCTIONS};

use self::key::Key;
use self::options::Options;
use self::packet::{Packet, Reader, tag};
use super::cipher::{Algorithm, Direction, Mode};
use super::{failure, fill_randomly};
use crate::functions::framework::define::{bytea, scalar, string};
use crate::functions::strings::binary_string::convert_from;
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

const B: T = T::BYTEA;
const S: T = T::TEXT;

pub(super) static FUNCTIONS: &[ScalarFunction] = &[
    scalar("pgp_sym_encrypt", &[S, S], B, encrypt).volatile(),
    scalar("pgp_sym_encrypt", &[S, S, S], B, encrypt).volatile(),
    scalar("pgp_sym_encrypt_bytea", &[B, S], B, encrypt).volatile(),
    scalar("pgp_sym_encrypt_bytea", &[B, S, S], B, encrypt).volatile(),
    scalar("pgp_pub_encrypt", &[S, B], B, encrypt).volatile(),
    scalar("pgp_pub_encrypt", &[S, B, S], B, encrypt).volatile(),
    scalar("pgp_pub_encrypt_bytea", &[B, B], B, encrypt).volatile(),
    scalar("pgp_pub_encrypt_bytea", &[B, B, S], B, encrypt).volatile(),
    scalar("pgp_sym_decrypt", &[B, S], S, decrypt::<true>),
    scalar("pgp_sym_decrypt", &[B, S, S], S, decrypt::<true>),
    scalar("pgp_sym_decrypt_bytea", &[B, S], B, decrypt::<false>),
    scalar("pgp_sym_decrypt_bytea", &[B, S, S], B, decrypt::<false>),
    scalar("pgp_pub_decrypt", &[B, B], S, decrypt::<true>),
    scalar("pgp_pub_decrypt", &[B, B, S], S, decrypt::<true>),
    scalar("pgp_pub_decrypt", &[B, B, S, S], S, decrypt::<true>),
    scalar("pgp_pub_decrypt_bytea", &[B, B], B, decrypt::<false>),
    scalar("pgp_pub_decrypt_bytea", &[B, B, S], B, decrypt::<false>),
    scalar("pgp_pub_decrypt_bytea", &[B, B, S, S], B, decrypt::<false>),
    scalar("pgp_key_id", &[B], S, |_, args| key::id_of(bytea(&args[0])?).map(Datum::text)),
];

/// The one error for all damage, so that an attacker learns nothing of where a forged message has failed.
fn corrupt() -> SqlError {
    failure("Wrong key or corrupt data")
}

/// A symmetric algorithm with its number (section 9.2).
#[derive(Clone, Copy)]
struct Cipher {
    id: u8,
    algorithm: Algorithm,
    key_bytes: usize,
}

impl Cipher {
    fn of(id: u8) -> Result<Self> {
        let (algorithm, key_bytes) = match id {
            2 => (Algorithm::TripleDes, 24),
            3 => (Algorithm::Cast5, 16),
            4 => (Algorithm::Blowfish, 16),
            7 => (Algorithm::Aes, 16),
            8 => (Algorithm::Aes, 24),
            9 => (Algorithm::Aes, 32),
            _ => return Err(corrupt()),
        };
        Ok(Self { id, algorithm, key_bytes })
    }
}

/// A symmetric key of the right length for its cipher.
struct SessionKey {
    cipher: Cipher,
    bytes: Vec<u8>,
}

impl SessionKey {
    fn random(cipher: Cipher) -> Self {
        let mut bytes = vec![0; cipher.key_bytes];
        fill_randomly(&mut bytes);
        Self { cipher, bytes }
    }

    /// Encodes the session key as the cipher's number followed by the key bytes.
    fn encode(&self) -> Vec<u8> {
        [&[self.cipher.id][..], &self.bytes].concat()
    }

    fn decode(encoded: &[u8]) -> Result<Self> {
        let (id, bytes) = encoded.split_first().ok_or_else(corrupt)?;
        let cipher = Cipher::of(*id)?;
        (bytes.len() == cipher.key_bytes).then(|| Self { cipher, bytes: bytes.to_vec() }).ok_or_else(corrupt)
    }

    /// Transforms data in CFB mode. An empty `iv` is zeros.
    fn apply(&self, direction: Direction, iv: &[u8], data: &mut [u8]) -> Result<()> {
        self.cipher.algorithm.apply(Mode::Cfb, direction, &self.bytes, iv, data)
    }
}

/// Encrypts a PGP message. The arguments are text or bytes, a password or a public key, and optionally the options.
fn encrypt(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let options = Options::parse(args.get(2).map_or(Ok(""), string)?)?;
    let mut message = Vec::new();
    let session = match &args[1] {
        Datum::Bytea(key) => Key::find(key, None)?.write_session_key(Cipher::of(options.cipher)?, &mut message)?,
        password => password::write_session_key(string(password)?.as_bytes(), &options, &mut message)?,
    };
    let (content, is_text) = match &args[0] {
        Datum::Bytea(bytes) => (&bytes[..], false),
        text => (string(text)?.as_bytes(), true),
    };
    /// The seconds from 1970 to 2000.
    const EPOCH_S: i64 = 946_684_800;
    let time_s = (context.statement_timestamp_us / 1_000_000 + EPOCH_S) as u32;
    data::write(data::literal(content, is_text, time_s, &options)?, &session, &options, &mut message)?;
    alluvium_base::memory::check_value_bytes(message.len())?;
    Ok(Datum::Bytea(message.into()))
}

/// Decrypts a PGP message. The arguments are the message, then either a password or a secret key with an optional
/// password, and optionally the options.
fn decrypt<const IS_TEXT: bool>(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let text = |at: usize| args.get(at).map_or(Ok(""), string);
    let (options, key) = match &args[1] {
        Datum::Bytea(key) => (Options::parse(text(3)?)?, Some(Key::find(key, Some(text(2)?.as_bytes()))?)),
        _ => (Options::parse(text(2)?)?, None),
    };
    let mut reader = Reader(bytea(&args[0])?);
    let mut session = None;
    let mut found = Options::default();
    let mut is_for_others = false;
    let mut has_hidden = false;
    let packet = loop {
        let packet = reader.packet()?.ok_or_else(corrupt)?;
        match (packet.tag, &key) {
            (tag::DATA | tag::PROTECTED_DATA, _) => break packet,
            (tag::PUBLIC_SESSION_KEY, Some(key)) if session.is_none() => {
                session = key.read_session_key(&packet.body)?;
                is_for_others = true;
                has_hidden |= key::is_for_anyone(&packet.body)?;
            }
            (tag::PASSWORD_SESSION_KEY, None) if session.is_none() => {
                session = Some(password::read_session_key(&packet.body, text(1)?.as_bytes(), &mut found)?);
            }
            (tag::MARKER | tag::PUBLIC_SESSION_KEY | tag::PASSWORD_SESSION_KEY, _) => {}
            _ => return Err(corrupt()),
        }
    };
    // The error must not tell whether the block of a hidden recipient had valid padding.
    let session = session.ok_or_else(|| if is_for_others && !has_hidden { key::wrong_key() } else { corrupt() })?;
    if !reader.0.is_empty() {
        return Err(corrupt());
    }
    let Packet { body, .. } = data::read(packet, &session, &mut found)?;
    let content = data::content(body.into_owned(), IS_TEXT, &options, &mut found)?;
    options.compare(&found).for_each(|notice| context.notice(notice));
    alluvium_base::memory::check_value_bytes(content.len())?;
    if IS_TEXT { convert_from(&content.into(), "UTF8") } else { Ok(Datum::Bytea(content.into())) }
}
