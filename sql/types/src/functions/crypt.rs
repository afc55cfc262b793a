//! Password hashes of the extension `pgcrypto`: `crypt` and `gen_salt`, with Blowfish (bcrypt) and MD5.

use md5::{Digest, Md5};

use super::define::{int4, scalar, string};
use super::extensions::random_bytes;
use super::{EvalContext, ScalarFunction};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{DataType as T, Datum};

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("crypt", &[T::TEXT, T::TEXT], T::TEXT, |_, args| {
        crypt(string(&args[0])?, string(&args[1])?).map(Datum::text)
    }),
    scalar("gen_salt", &[T::TEXT], T::TEXT, new_salt).volatile(),
    scalar("gen_salt", &[T::TEXT, T::INT4], T::TEXT, new_salt).volatile(),
];

const BLOWFISH_DIGITS: &[u8; 64] = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const MD5_DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const BLOWFISH_SALT_DIGITS: usize = 22;
const MD5_PREFIX: &str = "$1$";

/// The highest cost of Blowfish. A hash cannot be cancelled, and takes some seconds at this cost.
const MAX_COST: u32 = 16;

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn supported_cost(cost: u32) -> Result<u32> {
    if cost > MAX_COST { Err(SqlError::unsupported(format!("a Blowfish cost above {MAX_COST}"))) } else { Ok(cost) }
}

fn new_salt(_: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let (random, rounds) = (u128::from_be_bytes(random_bytes()), args.get(1).map_or(Ok(0), int4)?);
    // Six bits for each digit, from the highest; the last digit of all has only two.
    let digits = |count: usize, digits: &[u8; 64]| -> String {
        (0..count).map(|at| char::from(digits[((random << (6 * at)) >> 122) as usize])).collect()
    };
    Ok(Datum::text(match (string(&args[0])?.to_ascii_lowercase().as_str(), rounds) {
        ("bf", 0 | 4..=31) => {
            let cost = supported_cost(if rounds == 0 { 6 } else { rounds.unsigned_abs() })?;
            format!("$2a${cost:02}${}", digits(BLOWFISH_SALT_DIGITS, BLOWFISH_DIGITS))
        }
        ("bf", _) => return Err(invalid("gen_salt: Incorrect number of rounds")),
        ("md5", _) => format!("{MD5_PREFIX}{}", digits(8, MD5_DIGITS)),
        ("des" | "xdes", _) => return Err(SqlError::unsupported("a password hash with DES")),
        _ => return Err(invalid("gen_salt: Unknown salt algorithm")),
    }))
}

/// `setting` is a salt, or a hash, which begins with its salt.
fn crypt(password: &str, setting: &str) -> Result<String> {
    match setting.as_bytes() {
        [b'$', b'2', b'a' | b'b' | b'y', b'$', ..] => blowfish(password, setting),
        [b'$', b'1', b'$', rest @ ..] => {
            let length = rest.iter().take(8).take_while(|byte| **byte != b'$').count();
            Ok(md5_crypt(password.as_bytes(), &rest[..length]))
        }
        [] | [_] => Err(invalid("invalid salt")),
        _ => Err(SqlError::unsupported("a password hash other than Blowfish and MD5")),
    }
}

fn blowfish(password: &str, setting: &str) -> Result<String> {
    let malformed = || invalid("invalid salt");
    let (version, rest) = setting.split_at(4);
    let (cost, rest) = rest.split_once('$').filter(|(cost, _)| cost.len() == 2).ok_or_else(malformed)?;
    let cost = cost.parse().ok().filter(|cost| (4..=31).contains(cost)).ok_or_else(malformed)?;
    let mut salt = 0u128;
    for (at, digit) in rest.as_bytes().get(..BLOWFISH_SALT_DIGITS).ok_or_else(malformed)?.iter().enumerate() {
        let value = BLOWFISH_DIGITS.iter().position(|known| known == digit).ok_or_else(malformed)?;
        salt |= ((value as u128) << 122) >> (6 * at);
    }
    let hash = bcrypt::hash_with_salt(password, supported_cost(cost)?, salt.to_be_bytes()).map_err(|_| malformed())?;
    Ok(format!("{version}{}", &hash.format_for_version(bcrypt::Version::TwoA)[version.len()..]))
}

/// FreeBSD's MD5-based scheme.
fn md5_crypt(password: &[u8], salt: &[u8]) -> String {
    let digest = |pieces: &[&[u8]]| -> [u8; 16] { Md5::digest(pieces.concat()).into() };
    let alternate: Vec<u8> = digest(&[password, salt, password]).into_iter().cycle().take(password.len()).collect();
    let lengths =
        std::iter::successors(Some(password.len()), |length| Some(length >> 1)).take_while(|length| *length > 0);
    let bits: Vec<u8> = lengths.map(|length| if length & 1 == 1 { 0 } else { password[0] }).collect();
    let mut hash = digest(&[password, MD5_PREFIX.as_bytes(), salt, &alternate, &bits]);
    for round in 0..1000 {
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
        let value = group.iter().fold(0, |value, at: &usize| value << 8 | usize::from(hash[*at]));
        out.extend((0..=group.len()).map(|digit| char::from(MD5_DIGITS[(value >> (6 * digit)) & 63])));
    }
    out
}
