//! [`MasterKeys`]: the operator's keys, as text: one on each line, in 64 hexadecimal digits.
//!
//! The first wraps key rings. The others only open rings, until a rotation has wrapped them anew.

use std::fmt;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::key::KEY_BYTES;
use super::{DataKeys, Key, Purpose, Random, SALT_BYTES};

/// The maximum number of master keys that the operator may supply.
pub const MAX_MASTER_KEYS: usize = 16;

/// The public name of a master key. It reveals nothing about the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub u64);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Fingerprint {
    pub(super) fn of(key: &Key) -> Fingerprint {
        let derived = key.derive(Purpose::Fingerprint, &[0; SALT_BYTES], &[]);
        Fingerprint(u64::from_be_bytes(*derived.first_chunk().expect("it has 32 bytes")))
    }
}

/// The error of the function that supplies the text of the master keys, for example by reading a file.
pub type KeySourceError = Box<dyn std::error::Error + Send + Sync>;

/// The reason why the master keys could not be loaded. It never quotes a key.
#[derive(Debug, thiserror::Error)]
pub enum MasterKeyError {
    /// The source of the keys could not be read.
    #[error("{0}")]
    Source(KeySourceError),
    /// A line is neither a key nor a comment.
    #[error("line {number} is not an encryption key of 64 hexadecimal digits; `openssl rand -hex 32` makes one")]
    InvalidLine { number: usize },
    /// The text contains no key.
    #[error("there is no encryption key")]
    NoKey,
    /// The text contains more than [`MAX_MASTER_KEYS`] keys.
    #[error("there are more than {MAX_MASTER_KEYS} encryption keys")]
    TooManyKeys,
    /// The runtime stopped before the source was read.
    #[error("the process is shutting down")]
    ShuttingDown,
}

/// The keys and their source. Clones share them.
#[derive(Clone)]
pub struct MasterKeys {
    source: Arc<dyn Fn() -> Result<String, KeySourceError> + Send + Sync>,
    /// The master keys. There is always at least one.
    keys: Arc<RwLock<Vec<Key>>>,
    /// Held while the source is read, so that one command runs at a time.
    reading: Arc<Mutex<()>>,
    random: Random,
}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MasterKeys").field(&self.fingerprints()).finish()
    }
}

/// Parses master keys from text. Error messages never quote the text.
fn parse(text: &str) -> Result<Vec<Key>, MasterKeyError> {
    let mut keys = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let digits: Option<Vec<u32>> = line.chars().map(|digit| digit.to_digit(16)).collect();
        let digits =
            digits.filter(|digits| digits.len() == 2 * KEY_BYTES).ok_or(MasterKeyError::InvalidLine { number })?;
        keys.push(Key::new(std::array::from_fn(|at| (digits[2 * at] << 4 | digits[2 * at + 1]) as u8)));
    }
    match keys.len() {
        0 => Err(MasterKeyError::NoKey),
        1..=MAX_MASTER_KEYS => Ok(keys),
        _ => Err(MasterKeyError::TooManyKeys),
    }
}

impl MasterKeys {
    /// Reads the text that `source` returns, which may block. It is called again for a rotation, and when a ring needs another key.
    pub fn load(
        source: impl Fn() -> Result<String, KeySourceError> + Send + Sync + 'static,
        random: Random,
    ) -> Result<MasterKeys, MasterKeyError> {
        let text = source().map_err(MasterKeyError::Source)?;
        let keys = Arc::new(RwLock::new(parse(&text)?));
        Ok(MasterKeys { source: Arc::new(source), keys, reading: Arc::default(), random })
    }

    /// Reads the source again, which may block. After an error the keys stay as they were.
    pub fn reload(&self) -> Result<(), MasterKeyError> {
        let _reading = self.reading.lock();
        let text = (self.source)().map_err(MasterKeyError::Source)?;
        *self.keys.write() = parse(&text)?;
        Ok(())
    }

    /// The names of the keys, in their order. There is at least one.
    pub fn fingerprints(&self) -> Vec<Fingerprint> {
        self.keys.read().iter().map(Fingerprint::of).collect()
    }

    /// Returns the first master key as a data key, with its fingerprint. It is meant for data that processes share
    /// without an object store, and can afford to lose at a key rotation.
    pub fn first(&self) -> (Fingerprint, DataKeys) {
        let key = self.keys.read()[0].clone();
        (Fingerprint::of(&key), DataKeys::new(vec![key], self.random))
    }

    pub(super) fn find(&self, name: Fingerprint) -> Option<DataKeys> {
        let key = self.keys.read().iter().find(|key| Fingerprint::of(key) == name)?.clone();
        Some(DataKeys::new(vec![key], self.random))
    }

    /// Returns the source of random bytes for new keys and salts.
    pub fn random(&self) -> Random {
        self.random
    }
}
