//! SCRAM-SHA-256 verifiers (RFC 5803), as `pg_authid.rolpassword` holds them, and channel binding data (RFC 5929).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha384, Sha512};

/// Rounds of hashing, Postgres' default.
pub const ITERATIONS: u32 = 4096;
pub const SALT_BYTES: usize = 16;

/// HMAC-SHA-256 (RFC 2104).
pub fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let keyed = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    parts.iter().fold(keyed, Mac::chain_update).finalize().into_bytes().into()
}

/// Returns the hash of a certificate for channel binding. It uses the hash algorithm of the certificate's signature, or
/// SHA-256 in place of older algorithms. Returns `None` if the signature has no such algorithm.
pub fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
    const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3];
    // Certificate: the signed part, the algorithm, the signature.
    let (whole, _) = element(certificate)?;
    let (_, rest) = element(whole)?;
    let (algorithm, _) = element(rest)?;
    let (name, _) = element(algorithm)?;
    let (last, family) = name.split_last()?;
    match (family, last) {
        (RSA, 4 | 5 | 11) | (ECDSA, 2) => Some(Sha256::digest(certificate).to_vec()),
        (RSA, 12) | (ECDSA, 3) => Some(Sha384::digest(certificate).to_vec()),
        (RSA, 13) | (ECDSA, 4) => Some(Sha512::digest(certificate).to_vec()),
        _ => None,
    }
}

/// Contents of the first DER element, and what comes after it.
pub fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let first = *der.get(1)?;
    let rest = der.get(2..)?;
    let (length, rest) = match first {
        0..0x80 => (usize::from(first), rest),
        _ => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7F))?;
            (digits.iter().try_fold(0usize, |sum, digit| sum.checked_mul(256)?.checked_add(usize::from(*digit)))?, rest)
        }
    };
    rest.split_at_checked(length)
}

/// SASLprep as libpq has it: the prohibited characters and the rules for right-to-left text apply before normalization, not after
/// it as in RFC 4013. `None` if the password is refused or becomes empty.
fn sasl_prepared(password: &str) -> Option<String> {
    use stringprep::tables as is;
    const PROHIBITED: [fn(char) -> bool; 9] = [
        is::ascii_control_character,
        is::non_ascii_control_character,
        is::private_use,
        is::non_character_code_point,
        is::inappropriate_for_plain_text,
        is::inappropriate_for_canonical_representation,
        is::change_display_properties_or_deprecated,
        is::tagging_character,
        is::unassigned_code_point,
    ];
    let spaced = password.chars().map(|next| if is::non_ascii_space_character(next) { ' ' } else { next });
    let mapped: String = spaced.filter(|next| !is::commonly_mapped_to_nothing(*next)).collect();
    let is_right_to_left =
        || mapped.starts_with(is::bidi_r_or_al) && mapped.ends_with(is::bidi_r_or_al) && !mapped.contains(is::bidi_l);
    let is_valid = !mapped.is_empty()
        && !PROHIBITED.iter().any(|prohibited| mapped.contains(*prohibited))
        && (!mapped.contains(is::bidi_r_or_al) || is_right_to_left());
    is_valid.then(|| icu_normalizer::ComposingNormalizerBorrowed::new_nfkc().normalize(&mapped).into_owned())
}

/// The salted password: `Hi` of RFC 5802, after SASLprep (RFC 4013). As in PostgreSQL and libpq, a password that SASLprep refuses
/// or leaves empty is taken as it is.
pub fn salted_password(password: &str, salt: &[u8], iterations: u32) -> [u8; 32] {
    rounds(password, salt).nth(iterations.saturating_sub(1) as usize).expect("the rounds do not end")
}

/// Returns the salted password after one round of hashing, after two rounds, and so on.
fn rounds(password: &str, salt: &[u8]) -> impl Iterator<Item = [u8; 32]> {
    let password = sasl_prepared(password).unwrap_or_else(|| password.to_owned());
    let mut block = hmac(password.as_bytes(), &[salt, &1u32.to_be_bytes()]);
    std::iter::successors(Some(block), move |sum| {
        block = hmac(password.as_bytes(), &[&block]);
        Some(std::array::from_fn(|at| sum[at] ^ block[at]))
    })
}

/// The stored key and the server key of a salted password.
pub fn keys(salted: &[u8; 32]) -> ([u8; 32], [u8; 32]) {
    let client = hmac(salted, &[b"Client Key"]);
    (Sha256::digest(client).into(), hmac(salted, &[b"Server Key"]))
}

/// `SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>` of a password. The salt comes from outside
/// and must be random. Fails only if the statement is interrupted.
pub fn verifier(password: &str, salt: &[u8], iterations: u32) -> crate::error::Result<String> {
    assert!(iterations > 0, "a password is hashed at least once");
    let mut salted = [0; 32];
    for round in rounds(password, salt).take(iterations as usize) {
        crate::supervision::poll()?;
        salted = round;
    }
    let (stored, server) = keys(&salted);
    Ok(format!("SCRAM-SHA-256${iterations}:{}${}:{}", base64(salt), base64(&stored), base64(&server)))
}

/// Returns whether a text is already a SCRAM verifier. The PASSWORD clause stores a verifier unchanged.
pub fn is_verifier(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("SCRAM-SHA-256$") else { return false };
    let Some((head, keys)) = rest.split_once('$') else { return false };
    let well_formed = |text: &str, length: usize| {
        text.len() == length && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
    };
    head.split_once(':')
        .is_some_and(|(count, salt)| count.parse::<u32>().is_ok_and(|count| count > 0) && !salt.is_empty())
        && keys.split_once(':').is_some_and(|(stored, server)| well_formed(stored, 44) && well_formed(server, 44))
}

/// Returns whether a text is a verifier of this password.
pub fn is_verifier_of(text: &str, password: &str) -> crate::error::Result<bool> {
    let mut parts = text.split(['$', ':']).skip(1);
    let iterations = parts.next().and_then(|count| count.parse().ok());
    let salt = parts.next().and_then(|salt| STANDARD.decode(salt).ok());
    match iterations.zip(salt) {
        Some((iterations, salt)) if is_verifier(text) => Ok(verifier(password, &salt, iterations)? == text),
        _ => Ok(false),
    }
}

/// Whether a stored password is an MD5 hash: `md5`, and the 32 hexadecimal digits of the password followed by the role's name.
pub fn is_md5_hash(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("md5").is_some_and(|hash| hash.len() == 32 && hash.bytes().all(is_digit))
}

/// Base64 with padding (RFC 4648).
pub fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_normalized_unless_saslprep_refuses_them() {
        for (one, other, are_same) in [
            ("cafe\u{301}\u{a0}noir", "caf\u{e9} noir", true),
            ("I\u{ad}X", "\u{2168}", true),
            ("secret", "SECRET", false),
            ("bell\u{7}\u{a0}", "bell\u{7} ", false),
            ("\u{ad}", "", false),
            // Unicode 3.2 does not have the first, and the second mixes directions only after normalization.
            ("a\u{1d2c}", "aA", false),
            ("\u{627}\u{2122}\u{628}", "\u{627}TM\u{628}", true),
        ] {
            let salted = |password| salted_password(password, b"salt", 2);
            assert_eq!(salted(one) == salted(other), are_same, "{one:?} and {other:?}");
        }
    }
}
