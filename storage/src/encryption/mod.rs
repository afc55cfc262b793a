//! Encryption at rest: AES-256-GCM under a hierarchy of keys.
//!
//! ```text
//!   master key ──wraps──► key ring: data keys 1, 2, … ──HMAC(purpose, salt, name)──► the key of one write
//!   (the operator's)      (one in each store, one beside each log)                   (an object, a page, a series of records)
//! ```
//!
//! Rules:
//! 1. No AES key encrypts more than one write, or one bounded series of them, such as a [`Series`]. Each derives its own from a new
//!    salt or number, and its nonces are counters. So the limits of GCM on random nonces and on the data under one key are never reached.
//! 2. Bytes that fail authentication are never returned. Where a reader has checksums and repairs of its own, [`FILLER`] stands in
//!    their place, and the reader treats it as any other damage.
//! 3. A key that is missing or wrong is an error, never damage: nothing is repaired, cut off or overwritten because of it.
//!
//! **Absent:** protection against the replacement of a whole object or file by an older version of itself.

pub mod local;

mod data_keys;
mod key;
mod master;
pub mod ring;
mod series;
#[cfg(test)]
mod tests;

pub use data_keys::{DataKeys, SEAL_BYTES, UnsealError};
pub use key::{Cipher, Key, Purpose, Random, SALT_BYTES, TAG_BYTES};
pub use master::{Fingerprint, KeySourceError, MAX_MASTER_KEYS, MasterKeyError, MasterKeys};
pub use series::Series;

/// The byte that replaces content which fails authentication. No stored format accepts a run of it.
pub const FILLER: u8 = 0xDB;
