//! Keys of the files that end with their process: spills, and caches that start empty.
//!
//! The switch is global, so that no place that makes such a file can miss it. Each file gets a random key, which only memory holds.

use std::sync::OnceLock;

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
#[derive(Debug)]
pub(crate) struct FileKey(Box<Key>);

impl FileKey {
    /// Generates a key for a file. Returns `None` unless [`enable`] has been called.
    pub fn new() -> Option<FileKey> {
        RANDOM.get().copied().map(FileKey::generate)
    }

    pub fn generate(random: Random) -> FileKey {
        FileKey(Box::new(Key::generate(random)))
    }

    /// Returns the cipher for one write. The number `write` must be unique within the file.
    pub fn cipher(&self, write: u64) -> Cipher {
        self.0.cipher(Purpose::LocalFile, &[0; SALT_BYTES], &write.to_le_bytes())
    }
}
