//! Password hashes of the extension `pgcrypto`: `crypt` and `gen_salt`, with Blowfish (bcrypt), MD5 and SHA-2.

use alluvium_base::error::{Result, SqlError, SqlState};
use blowfish::Blowfish;
use md5::{Digest, Md5};

use super::{random_bytes, sha_crypt};
use crate::functions::framework::define::{int4, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

/// The signatures of `crypt` and `gen_salt`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("crypt", &[T::TEXT, T::TEXT], T::TEXT, |context, args| {
        crypt(string(&args[0])?, string(&args[1])?, context).map(Datum::text)
    }),
    scalar("gen_salt", &[T::TEXT], T::TEXT, new_salt).volatile(),
    scalar("gen_salt", &[T::TEXT, T::INT4], T::TEXT, new_salt).volatile(),
];

const BLOWFISH_DIGITS: &[u8; 64] = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
pub(super) const MD5_DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const BLOWFISH_SALT_DIGITS: usize = 22;
const MD5_PREFIX: &str = "$1$";

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn new_salt(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let random = u128::from_be_bytes(random_bytes());
    let rounds = args.get(1).map_or(Ok(0), int4)?;
    // Six bits for each digit, from the highest; the last digit of all has only two.
    let digits = |count: usize, digits: &[u8; 64]| -> String {
        (0..count).map(|at| char::from(digits[((random << (6 * at)) >> 122) as usize])).collect()
    };
    Ok(Datum::text(match (string(&args[0])?.to_ascii_lowercase().as_str(), rounds) {
        ("bf", 0 | 4..=31) => {
            let cost = if rounds == 0 { 6 } else { rounds };
            format!("$2a${cost:02}${}", digits(BLOWFISH_SALT_DIGITS, BLOWFISH_DIGITS))
        }
        (name @ ("sha256crypt" | "sha512crypt"), 0 | sha_crypt::MIN_ROUNDS..=sha_crypt::MAX_ROUNDS) => {
            let scheme = if name == "sha256crypt" { 5 } else { 6 };
            let rounds = if rounds == 0 { sha_crypt::DEFAULT_ROUNDS } else { rounds };
            format!("${scheme}$rounds={rounds}${}", digits(sha_crypt::SALT_DIGITS, MD5_DIGITS))
        }
        ("bf" | "sha256crypt" | "sha512crypt", _) => return Err(invalid("gen_salt: Incorrect number of rounds")),
        ("md5", _) => format!("{MD5_PREFIX}{}", digits(8, MD5_DIGITS)),
        ("des" | "xdes", _) => return Err(SqlError::unsupported("a password hash with DES")),
        _ => return Err(invalid("gen_salt: Unknown salt algorithm")),
    }))
}

/// Hashes a password. `setting` is a salt, or an existing hash, which begins with its salt.
fn crypt(password: &str, setting: &str, context: &ValueContext) -> Result<String> {
    match setting.as_bytes() {
        [b'$', b'2', b'a' | b'b' | b'y', b'$', ..] => blowfish(password, setting),
        [b'$', b'1', b'$', rest @ ..] => {
            let length = rest.iter().take(8).take_while(|byte| **byte != b'$').count();
            md5_crypt(password.as_bytes(), &rest[..length])
        }
        [b'$', b'5' | b'6', b'$', ..] => sha_crypt::crypt(password.as_bytes(), setting, context),
        [] | [_] => Err(invalid("invalid salt")),
        _ => Err(SqlError::unsupported("a password hash other than Blowfish, MD5 and SHA-2")),
    }
}

fn blowfish(password: &str, setting: &str) -> Result<String> {
    let malformed = || invalid("invalid salt");
    let (version, rest) = setting.split_at(4);
    let (cost, rest) = rest.split_once('$').filter(|(cost, _)| cost.len() == 2).ok_or_else(malformed)?;
    let cost: u32 = cost.parse().ok().filter(|cost| (4..=31).contains(cost)).ok_or_else(malformed)?;
    let mut salt = 0u128;
    for (at, digit) in rest.as_bytes().get(..BLOWFISH_SALT_DIGITS).ok_or_else(malformed)?.iter().enumerate() {
        let value = BLOWFISH_DIGITS.iter().position(|known| known == digit).ok_or_else(malformed)?;
        salt |= ((value as u128) << 122) >> (6 * at);
    }
    let salt = salt.to_be_bytes();
    let hash = bcrypt(password.as_bytes(), cost, &salt)?;
    Ok(format!("{version}{cost:02}${}{}", blowfish_digits(&salt), blowfish_digits(&hash[..23])))
}

/// Hashes a password with bcrypt, the scheme of Provos and Mazières (1999). Its 2^cost rounds can take days, so they
/// poll the interrupt.
fn bcrypt(password: &[u8], cost: u32, salt: &[u8]) -> Result<Vec<u8>> {
    let key: Vec<u8> = password.iter().copied().chain([0]).take(72).collect();
    let mut cipher = Blowfish::bc_init_state();
    cipher.salted_expand_key(salt, &key);
    for _ in 0..1u64 << cost {
        alluvium_base::supervision::poll()?;
        [key.as_slice(), salt].into_iter().for_each(|part| cipher.bc_expand_key(part));
    }
    let words: Vec<u32> =
        b"OrpheanBeholderScryDoubt".as_chunks().0.iter().map(|word| u32::from_be_bytes(*word)).collect();
    let blocks = words.as_chunks().0.iter().map(|block| (0..64).fold(*block, |block, _| cipher.bc_encrypt(block)));
    Ok(blocks.flatten().flat_map(u32::to_be_bytes).collect())
}

/// Base 64 without padding, in bcrypt's alphabet.
fn blowfish_digits(bytes: &[u8]) -> String {
    let mut out = String::new();
    for group in bytes.chunks(3) {
        let value = group.iter().fold(0, |value, byte| value << 8 | usize::from(*byte)) << (8 * (3 - group.len()));
        out.extend((0..=group.len()).map(|digit| char::from(BLOWFISH_DIGITS[(value >> (18 - 6 * digit)) & 63])));
    }
    out
}

/// Hashes a password with FreeBSD's MD5-based scheme.
fn md5_crypt(password: &[u8], salt: &[u8]) -> Result<String> {
    let digest = |pieces: &[&[u8]]| -> [u8; 16] { Md5::digest(pieces.concat()).into() };
    let alternate: Vec<u8> = digest(&[password, salt, password]).into_iter().cycle().take(password.len()).collect();
    let lengths =
        std::iter::successors(Some(password.len()), |length| Some(length >> 1)).take_while(|length| *length > 0);
    let bits: Vec<u8> = lengths.map(|length| if length & 1 == 1 { 0 } else { password[0] }).collect();
    let mut hash = digest(&[password, MD5_PREFIX.as_bytes(), salt, &alternate, &bits]);
    for round in 0..1000 {
        alluvium_base::supervision::poll()?;
        let (first, last) = if round % 2 == 1 { (password, &hash[..]) } else { (&hash[..], password) };
        hash = digest(&[
            first,
            if round % 3 == 0 { &[] } else { salt },
            if round % 7 == 0 { &[] } else { password },
            last,
        ]);
    }
    let mut out = format!("{MD5_PREFIX}{}$", String::from_utf8_lossy(salt));
    for group in [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11].chunks(3) {
        push_digits(&hash, group, &mut out);
    }
    Ok(out)
}

/// Appends the bytes of a hash at up to three positions in base 64, with the lowest digit first.
pub(super) fn push_digits(hash: &[u8], group: &[usize], out: &mut String) {
    let value = group.iter().fold(0, |value, at: &usize| value << 8 | usize::from(hash[*at]));
    out.extend((0..=group.len()).map(|digit| char::from(MD5_DIGITS[(value >> (6 * digit)) & 63])));
}
