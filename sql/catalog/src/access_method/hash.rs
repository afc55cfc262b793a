//! The hash method: an entry begins with a hash of the row's value. The hash must be collision resistant, because searches do not
//! compare the values again.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use sha2::{Digest, Sha256};

use super::{AccessMethod, KeyColumn, Ranges};

const HASH_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct Hash;

impl AccessMethod for Hash {
    fn put_entries(
        &self,
        keys: &[KeyColumn],
        values: &mut dyn Iterator<Item = &Datum>,
        out: &mut Vec<u8>,
        each: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let start = out.len();
        keys.iter().zip(values).try_for_each(|(key, value)| key.encode(value, out))?;
        let hash: [u8; HASH_BYTES] = Sha256::digest(&out[start..]).into();
        out.truncate(start);
        out.extend_from_slice(&hash);
        each(out)
    }

    fn row_key<'e>(&self, _: &[KeyColumn], entry: &'e [u8]) -> Result<&'e [u8]> {
        let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "an entry of a hash index is too short");
        entry.get(HASH_BYTES..).ok_or_else(damaged)
    }

    fn ranges(&self) -> Ranges {
        Ranges::Equality
    }
}
