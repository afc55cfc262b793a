//! Password hashes with SHA-256 and SHA-512, as specified in <https://www.akkadia.org/drepper/SHA-crypt.txt>.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;
use sha2::{Digest, Sha256, Sha512};

use super::crypt::{MD5_DIGITS, push_digits};
use crate::functions::ValueContext;

pub(super) const MIN_ROUNDS: i32 = 1_000;
pub(super) const MAX_ROUNDS: i32 = 999_999_999;
pub(super) const DEFAULT_ROUNDS: i32 = 5_000;
pub(super) const SALT_DIGITS: usize = 16;

/// Hashes a password. `setting` begins with `$5$` for SHA-256, or with `$6$` for SHA-512.
pub(super) fn crypt(password: &[u8], setting: &str, context: &ValueContext) -> Result<String> {
    let (prefix, mut rest) = setting.split_at(3);
    let mut out = prefix.to_owned();
    let mut rounds = DEFAULT_ROUNDS;
    if let Some(option) = rest.strip_prefix("rounds=") {
        let malformed = || SqlError::new(SqlState::SYNTAX_ERROR, "could not parse salt options");
        let (digits, after) = option.split_once('$').ok_or_else(malformed)?;
        let wanted: i32 = digits.parse().map_err(|_| malformed())?;
        rounds = wanted.clamp(MIN_ROUNDS, MAX_ROUNDS);
        if rounds != wanted {
            let problem = if wanted < rounds { "is below" } else { "exceeds maximum" };
            let message = format!("rounds={wanted} {problem} supported value ({rounds}), using {rounds} instead");
            context.notice(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        out = format!("{prefix}rounds={rounds}$");
        rest = after;
    }
    let salt: String = rest.chars().take(SALT_DIGITS).take_while(|digit| *digit != '$').collect();
    if let Some(wrong) = salt.chars().find(|digit| !digit.is_ascii() || !MD5_DIGITS.contains(&(*digit as u8))) {
        let message = format!("invalid character in salt string: \"{wrong}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let is_short = prefix == "$5$";
    let hash = stretch(if is_short { digest::<Sha256> } else { digest::<Sha512> }, password, salt.as_bytes(), rounds)?;
    out.extend([salt.as_str(), "$"]);
    // Each group of digits encodes one byte of each third of the hash.
    let third = hash.len() / 3;
    for at in 0..third {
        let mut group = [at, at + third, at + 2 * third];
        if is_short {
            group.rotate_right(at % 3)
        } else {
            group.rotate_left(at % 3)
        }
        push_digits(&hash, &group, &mut out);
    }
    push_digits(&hash, if is_short { &[31, 30] } else { &[63] }, &mut out);
    Ok(out)
}

/// A hash function over pieces of input, which are repeated a number of times.
type HashFunction = fn(&[&[u8]], usize) -> Result<Vec<u8>>;

fn digest<D: Digest>(pieces: &[&[u8]], times: usize) -> Result<Vec<u8>> {
    let mut state = D::new();
    for piece in std::iter::repeat_n(pieces, times).flatten() {
        poll()?;
        state.update(piece);
    }
    Ok(state.finalize().to_vec())
}

fn stretch(digest: HashFunction, password: &[u8], salt: &[u8], rounds: i32) -> Result<Vec<u8>> {
    let fitted = |bytes: &[u8], length: usize| -> Vec<u8> { bytes.iter().copied().cycle().take(length).collect() };
    let alternate = digest(&[password, salt, password], 1)?;
    let filler = fitted(&alternate, password.len());
    let mut pieces = vec![password, salt, &filler];
    let bits = 0..usize::BITS - password.len().leading_zeros();
    pieces.extend(bits.map(|bit| if password.len() >> bit & 1 == 1 { &alternate[..] } else { password }));
    let mut hash = digest(&pieces, 1)?;
    let password = fitted(&digest(&[password], password.len())?, password.len());
    let salt = fitted(&digest(&[salt], 16 + usize::from(hash[0]))?, salt.len());
    for round in 0..rounds {
        let (first, last) = if round % 2 == 1 { (&password, &hash) } else { (&hash, &password) };
        let second: &[u8] = if round % 3 == 0 { &[] } else { &salt };
        let third: &[u8] = if round % 7 == 0 { &[] } else { &password };
        hash = digest(&[first, second, third, last], 1)?;
    }
    Ok(hash)
}
