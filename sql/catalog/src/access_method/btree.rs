//! The B-tree method: an entry begins with the row's values.

use alluvium_base::error::Result;
use alluvium_storage::key::KeyReader;
use alluvium_types::Datum;

use super::{AccessMethod, KeyColumn, Ranges};

#[derive(Debug)]
pub(super) struct BTree;

impl AccessMethod for BTree {
    fn put_entries(
        &self,
        keys: &[KeyColumn],
        values: &mut dyn Iterator<Item = &Datum>,
        out: &mut Vec<u8>,
        each: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        keys.iter().zip(values).try_for_each(|(key, value)| key.encode(value, out))?;
        each(out)
    }

    fn row_key<'e>(&self, keys: &[KeyColumn], entry: &'e [u8]) -> Result<&'e [u8]> {
        let mut reader = KeyReader::new(entry);
        keys.iter().try_for_each(|key| key.skip(&mut reader))?;
        Ok(reader.rest())
    }

    fn ranges(&self) -> Ranges {
        Ranges::Ordered
    }
}
