//! Keys of the files that belong to one process: spills, and the caches of a compute.
//!
//! The switch is global, so that no place that makes such a file can miss it. Each file gets a random key, which only memory holds. The
//! exception is a cache that saves its index: the index contains the file's keys, and is encrypted itself.

use std::sync::OnceLock;

use super::key::KEY_BYTES;
use super::{Cipher, DataKeys, Key, Purpose, Random, SALT_BYTES};

static RANDOM: OnceLock<Random> = OnceLock::new();

/// Enables encryption for the spill files and non-persistent caches that this process creates from now on.
pub fn enable(random: Random) {
    RANDOM.get_or_init(|| random);
}

/// New keys for a scratch store or log; `None` unless [`enable`] has been called.
pub fn new_keys() -> Option<DataKeys> {
    RANDOM.get().copied().map(DataKeys::ephemeral)
}

/// The key of one file.
#[derive(Clone, Debug)]
pub struct FileKey(Box<Key>);

impl FileKey {
    /// Generates a key for a file. Returns `None` unless [`enable`] has been called.
    pub fn new() -> Option<FileKey> {
        RANDOM.get().copied().map(FileKey::generate)
    }

    /// Creates a random key.
    pub fn generate(random: Random) -> FileKey {
        FileKey(Box::new(Key::generate(random)))
    }

    /// Reads the concatenated [`FileKey::bytes`] of some keys. They may only decrypt, because the numbers of their writes are lost.
    pub fn all_of(bytes: &[u8]) -> Vec<FileKey> {
        bytes.as_chunks::<KEY_BYTES>().0.iter().map(|bytes| FileKey(Box::new(Key::new(*bytes)))).collect()
    }

    /// The secret itself, which must be encrypted before it is written.
    pub fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    /// Returns the cipher for one write, or for one series of numbered writes. The number `write` must be unique within the file.
    pub fn cipher(&self, write: u64) -> Cipher {
        self.0.cipher(Purpose::LocalFile, &[0; SALT_BYTES], &write.to_le_bytes())
    }
}
