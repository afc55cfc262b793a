//! Random values for nonces and IDs. They come from the operating system's entropy, and never from a seed.

use rand::RngExt;

/// Returns random bytes.
#[expect(clippy::disallowed_methods, reason = "a nonce must not repeat, also not in tests")]
pub fn random<const BYTES: usize>() -> [u8; BYTES] {
    rand::rng().random()
}

/// Returns a random number that is not zero, by which a gateway, a port or a link is known.
pub fn random_id() -> u64 {
    u64::from_le_bytes(random()) | 1
}
