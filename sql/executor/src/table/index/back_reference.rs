//! Back references, which lead from a row to its entries in an index whose expressions or condition can change their result.
//!
//! The entries of a row are normally computed again when the row is replaced or deleted. But a user-defined function is only declared
//! immutable: its result can depend on the search path, on a setting or on a table, and its body can be replaced. A text search
//! configuration can be altered, and a row type can gain attributes. Computing the entries again would then leave the true ones behind,
//! and could remove those of another row. So such an index stores, for each row that has entries, one more item that lists them.
//!
//! ```text
//! key     BACK_REFERENCES · the row's key; abbreviated like any long key
//! value   for each entry, in ascending order: its kind u8 · length u16, little-endian · its key, without a row's key at its end
//! ```

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::access_method::BACK_REFERENCES;

use super::Entry;
use crate::table::long_key::stored_key;

const SHARED: u8 = 0;
const SHARED_ABBREVIATED: u8 = 1;
const EXCLUSIVE: u8 = 2;

/// Returns the key of a row's back reference, the index item that lists the row's entries.
pub(super) fn key(row_key: &[u8]) -> Vec<u8> {
    stored_key(&[BACK_REFERENCES, row_key].concat()).into_owned()
}

/// Appends an entry to the encoded list of a row's index entries (its back reference).
pub(super) fn append(value: &mut Vec<u8>, stands: Entry, entry: &[u8], row_key: &[u8]) {
    let (kind, kept) = match stands {
        Entry::Shared => (SHARED, entry.strip_suffix(row_key).expect("a shared entry ends with the key of its row")),
        Entry::SharedAbbreviated => (SHARED_ABBREVIATED, entry),
        Entry::Exclusive => (EXCLUSIVE, entry),
        Entry::Absent => unreachable!("a row that is absent from an index has no entry to refer to"),
    };
    let length = u16::try_from(kept.len()).expect("a key fits in a page");
    value.push(kind);
    value.extend_from_slice(&length.to_le_bytes());
    value.extend_from_slice(kept);
}

/// Decodes the list of a row's index entries (its back reference). Fails with XX001 if it is malformed.
pub(super) fn entries(mut value: &[u8], row_key: &[u8]) -> Result<Vec<(Entry, Vec<u8>)>> {
    let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "the back reference of an indexed row is malformed");
    let mut entries = Vec::new();
    while !value.is_empty() {
        let (&[kind, low, high], rest) = value.split_first_chunk().ok_or_else(damaged)?;
        let (kept, rest) = rest.split_at_checked(u16::from_le_bytes([low, high]).into()).ok_or_else(damaged)?;
        entries.push(match kind {
            SHARED => (Entry::Shared, [kept, row_key].concat()),
            SHARED_ABBREVIATED => (Entry::SharedAbbreviated, kept.to_vec()),
            EXCLUSIVE => (Entry::Exclusive, kept.to_vec()),
            _ => return Err(damaged()),
        });
        value = rest;
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_read_back_and_damage_is_refused() {
        let written = [
            (Entry::Shared, b"term:row".to_vec()),
            (Entry::SharedAbbreviated, b"long".to_vec()),
            (Entry::Exclusive, b"one".to_vec()),
        ];
        let mut value = Vec::new();
        written.iter().for_each(|(stands, entry)| append(&mut value, *stands, entry, b"row"));
        assert_eq!(&value[..8], b"\0\x05\0term:");
        assert_eq!(entries(&value, b"row").unwrap(), written);
        for damaged in [&value[..2], &value[..value.len() - 1], b"\x03\0\0"] {
            assert_eq!(entries(damaged, b"row").unwrap_err().state(), SqlState::DATA_CORRUPTED);
        }
    }
}
