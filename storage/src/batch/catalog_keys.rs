//! [`CatalogKeys`]: the catalog rows that a batch changes, so that a replica reads only those. Redo records name slots, not keys.
//!
//! The encoding is a byte string that holds one byte string for each key. Filtered log leaves it out.

use bytes::Bytes;

use super::MIN_PART_BYTES;
use crate::varint::{DecodeError, Input, put_bytes};

/// The maximum size of the key list. It leaves room for a record in the first part of the batch.
const MAX_BYTES: usize = MIN_PART_BYTES / 2;

/// The keys of all rows of the catalog tree that a commit writes or deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CatalogKeys(Vec<u8>);

impl CatalogKeys {
    /// The list with one more key; `None` if it would be too long.
    pub fn with(mut self, key: &[u8]) -> Option<Self> {
        put_bytes(&mut self.0, key);
        (self.0.len() <= MAX_BYTES).then_some(self)
    }

    /// The keys.
    pub fn to_vec(&self) -> Vec<Bytes> {
        let mut input = Input::new(&self.0);
        std::iter::from_fn(|| input.bytes().ok()).map(Bytes::copy_from_slice).collect()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    pub(super) fn decode(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut list = Input::new(input.bytes()?);
        let mut keys = Self::default();
        while !list.is_empty() {
            keys = keys.with(list.bytes()?).ok_or(DecodeError("too many catalog keys"))?;
        }
        Ok(keys)
    }
}
