//! Block ciphers and their modes, and the raw functions `encrypt` and `decrypt`.

use aes::cipher::array::Array;
use aes::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, InnerIvInit, InvalidLength, KeyInit,
};
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};

use super::failure;
use crate::functions::ScalarFunction;
use crate::functions::framework::define::{bytea, scalar, string};
use crate::{DataType as T, Datum};

pub(super) static FUNCTIONS: &[ScalarFunction] = &[
    scalar("encrypt", &[T::BYTEA, T::BYTEA, T::TEXT], T::BYTEA, |_, args| raw(Direction::Encrypt, args)),
    scalar("decrypt", &[T::BYTEA, T::BYTEA, T::TEXT], T::BYTEA, |_, args| raw(Direction::Decrypt, args)),
    scalar("encrypt_iv", &[T::BYTEA, T::BYTEA, T::BYTEA, T::TEXT], T::BYTEA, |_, args| raw(Direction::Encrypt, args)),
    scalar("decrypt_iv", &[T::BYTEA, T::BYTEA, T::BYTEA, T::TEXT], T::BYTEA, |_, args| raw(Direction::Decrypt, args)),
];

/// The number of bytes between two interrupt checks: a multiple of every block size.
pub(super) const PIECE_BYTES: usize = 1 << 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Aes,
    Blowfish,
    Cast5,
    Des,
    TripleDes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Ecb,
    Cbc,
    Cfb,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Encrypt,
    Decrypt,
}

impl Algorithm {
    pub fn block_bytes(self) -> usize {
        if self == Self::Aes { 16 } else { 8 }
    }

    /// A key of any length, cut or padded as pgcrypto does it.
    fn fit(self, key: &[u8]) -> Vec<u8> {
        let length = match self {
            Self::Aes => key.len().next_multiple_of(8).clamp(16, 32),
            // Blowfish cycles through its key, so a repeated key is the same key.
            Self::Blowfish if key.len() < 4 => return key.repeat(4),
            Self::Blowfish => key.len().min(56),
            Self::Cast5 => key.len().clamp(5, 16),
            Self::Des => 8,
            Self::TripleDes => 24,
        };
        padded(key, length)
    }

    /// Transforms `data` in place. It must be whole blocks, except in CFB mode. `iv` is cut or padded with zeros to a block.
    pub fn apply(self, mode: Mode, direction: Direction, key: &[u8], iv: &[u8], data: &mut [u8]) -> Result<()> {
        let key = self.fit(key);
        let apply = match (self, key.len()) {
            (Self::Aes, 16) => apply::<aes::Aes128>,
            (Self::Aes, 24) => apply::<aes::Aes192>,
            (Self::Aes, _) => apply::<aes::Aes256>,
            (Self::Blowfish, _) => apply::<blowfish::Blowfish>,
            (Self::Cast5, _) => apply::<cast5::Cast5>,
            (Self::Des, _) => apply::<des::Des>,
            (Self::TripleDes, _) => apply::<des::TdesEde3>,
        };
        apply(mode, direction, &key, &padded(iv, self.block_bytes()), data)
    }
}

fn padded(bytes: &[u8], length: usize) -> Vec<u8> {
    bytes.iter().copied().chain(std::iter::repeat(0)).take(length).collect()
}

fn apply<C>(mode: Mode, direction: Direction, key: &[u8], iv: &[u8], data: &mut [u8]) -> Result<()>
where
    C: KeyInit + BlockCipherEncrypt + BlockCipherDecrypt,
{
    let invalid = |_: InvalidLength| failure("Cipher cannot be initialized");
    let cipher = C::new_from_slice(key).map_err(invalid)?;
    match (mode, direction) {
        (Mode::Ecb, Direction::Encrypt) => {
            in_pieces(data, &mut |piece| cipher.encrypt_blocks(Array::slice_as_chunks_mut(piece).0))
        }
        (Mode::Ecb, Direction::Decrypt) => {
            in_pieces(data, &mut |piece| cipher.decrypt_blocks(Array::slice_as_chunks_mut(piece).0))
        }
        (Mode::Cbc, Direction::Encrypt) => {
            let mut mode = cbc::Encryptor::inner_iv_slice_init(cipher, iv).map_err(invalid)?;
            in_pieces(data, &mut |piece| mode.encrypt_blocks(Array::slice_as_chunks_mut(piece).0))
        }
        (Mode::Cbc, Direction::Decrypt) => {
            let mut mode = cbc::Decryptor::inner_iv_slice_init(cipher, iv).map_err(invalid)?;
            in_pieces(data, &mut |piece| mode.decrypt_blocks(Array::slice_as_chunks_mut(piece).0))
        }
        (Mode::Cfb, Direction::Encrypt) => {
            let mut mode = cfb_mode::BufEncryptor::inner_iv_slice_init(cipher, iv).map_err(invalid)?;
            in_pieces(data, &mut |piece| mode.encrypt(piece))
        }
        (Mode::Cfb, Direction::Decrypt) => {
            let mut mode = cfb_mode::BufDecryptor::inner_iv_slice_init(cipher, iv).map_err(invalid)?;
            in_pieces(data, &mut |piece| mode.decrypt(piece))
        }
    }
}

fn in_pieces(data: &mut [u8], transform: &mut dyn FnMut(&mut [u8])) -> Result<()> {
    data.chunks_mut(PIECE_BYTES).try_for_each(|piece| supervision::poll().map(|()| transform(piece)))
}

/// Parses `algorithm[-mode][/pad:padding]`. The returned flag says whether data is padded as in PKCS #7. On failure,
/// returns the reason.
fn parse_type(text: &str) -> Result<(Algorithm, Mode, bool), &'static str> {
    const UNKNOWN: &str = "No such cipher algorithm";
    let (name, options) = text.split_once('/').unwrap_or((text, ""));
    let mut padding = "pkcs";
    for option in options.split('/').filter(|option| !option.is_empty()) {
        match option.split_once(':').ok_or("Badly formatted type")? {
            ("pad", value) => padding = value,
            _ => return Err("Unknown option"),
        }
    }
    let (algorithm, mode) = name.split_once('-').unwrap_or((name, "cbc"));
    let algorithm = match algorithm {
        "aes" | "rijndael" => Algorithm::Aes,
        "bf" | "blowfish" => Algorithm::Blowfish,
        "cast5" => Algorithm::Cast5,
        "des" => Algorithm::Des,
        "3des" | "des3" => Algorithm::TripleDes,
        _ => return Err(UNKNOWN),
    };
    match (mode, padding) {
        ("ecb", "pkcs" | "none") => Ok((algorithm, Mode::Ecb, padding == "pkcs")),
        ("cbc", "pkcs" | "none") => Ok((algorithm, Mode::Cbc, padding == "pkcs")),
        ("cfb", "pkcs" | "none") if matches!(algorithm, Algorithm::Aes | Algorithm::Blowfish) => {
            Ok((algorithm, Mode::Cfb, false))
        }
        _ => Err(UNKNOWN),
    }
}

/// Implements the raw encryption and decryption functions. The arguments are the data, the key, an optional
/// initialization vector, and the type.
fn raw(direction: Direction, args: &[Datum]) -> Result<Datum> {
    let name = string(&args[args.len() - 1])?.to_ascii_lowercase();
    let (algorithm, mode, is_padded) = parse_type(&name).map_err(|reason| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("Cannot use \"{name}\": {reason}"))
    })?;
    let (iv, suffix) = if args.len() == 4 { (&bytea(&args[2])?[..], "_iv") } else { (&[][..], "") };
    let failed = || match direction {
        Direction::Encrypt => failure(format!("encrypt{suffix} error: Encryption failed")),
        Direction::Decrypt => failure(format!("decrypt{suffix} error: Decryption failed")),
    };
    let given = bytea(&args[0])?;
    let block = algorithm.block_bytes();
    let added = if is_padded && direction == Direction::Encrypt { block - given.len() % block } else { 0 };
    let _reserved = memory::reserve_value(given.len() + added)?;
    let mut data = [given, &[added as u8; 16][..added]].concat();
    if mode != Mode::Cfb && !data.len().is_multiple_of(block) {
        return Err(failed());
    }
    algorithm.apply(mode, direction, bytea(&args[1])?, iv, &mut data)?;
    if is_padded && direction == Direction::Decrypt {
        let count = data.last().map(|last| usize::from(*last)).filter(|count| (1..=block).contains(count));
        if !data.drain(data.len() - count.ok_or_else(failed)?..).all(|byte| Some(usize::from(byte)) == count) {
            return Err(failed());
        }
    }
    Ok(Datum::Bytea(data.into()))
}
