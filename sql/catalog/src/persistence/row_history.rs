//! The versions of catalog rows that a transaction has written. ROLLBACK TO may return to any of them, so all are kept.
//!
//! A role with many memberships, or a table with many grants, is one long row that each statement changes a little. Whole versions would
//! take quadratic memory. So a long version is reduced to its difference from the one before, once it has been applied.

use std::collections::HashMap;

use alluvium_storage::page::common_prefix_len;
use bytes::Bytes;

use super::object::HEADER_BYTES;

/// The size from which the versions of a row are reduced.
const LONG_ROW_BYTES: usize = 2 << 10;

/// One change of a row.
pub(crate) enum RowChange {
    Put(Bytes),
    /// The new body consists of the first `prefix` bytes of the body before, of `middle`, and of that body's last `suffix` bytes.
    Edit {
        /// It holds the length of the body, so versions seldom share it.
        header: [u8; HEADER_BYTES],
        prefix: usize,
        middle: Box<[u8]>,
        suffix: usize,
    },
    Delete,
}

/// The newest versions of long rows among the changes that have been applied, in order and from the first on.
#[derive(Default)]
pub(crate) struct AppliedRows(HashMap<Bytes, Bytes>);

impl AppliedRows {
    /// Returns the value of a row after its next change, and may reduce the change.
    pub(crate) fn apply(&mut self, key: &Bytes, change: &mut RowChange) -> Option<Bytes> {
        let before = self.0.remove(key);
        let value = match (&*change, before) {
            (RowChange::Delete, _) => return None,
            (RowChange::Put(value), None) => value.clone(),
            (RowChange::Put(value), Some(before)) => {
                let value = value.clone();
                let (&header, body) = value.split_first_chunk().expect("a row has a header");
                let before = &before[HEADER_BYTES..];
                let prefix = common_prefix_len(before, body);
                let ends = before[prefix..].iter().rev().zip(body[prefix..].iter().rev());
                let suffix = ends.take_while(|(old, new)| old == new).count();
                *change = RowChange::Edit { header, prefix, middle: body[prefix..body.len() - suffix].into(), suffix };
                value
            }
            (RowChange::Edit { header, prefix, middle, suffix }, before) => {
                let before = &before.expect("the version before an edit has been applied")[HEADER_BYTES..];
                [&header[..], &before[..*prefix], middle, &before[before.len() - suffix..]].concat().into()
            }
        };
        if value.len() >= LONG_ROW_BYTES {
            self.0.insert(key.clone(), value.clone());
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reduced_changes_give_the_same_values_again() {
        let row = |text: String| {
            let body = serde_json::to_vec(&text).unwrap();
            Some(Bytes::from([&[1][..], &(body.len() as u32).to_be_bytes(), &body].concat()))
        };
        let long = |middle: &str| row(format!("{0}{middle}{0}", "a".repeat(LONG_ROW_BYTES)));
        let values =
            [long("b"), long("bb"), long(""), long("a"), long("a"), row("c".into()), long("d"), None, long("e")];
        let mut changes = values.clone().map(|value| value.map_or(RowChange::Delete, RowChange::Put));
        for _ in 0..2 {
            let mut applied = AppliedRows::default();
            assert_eq!(changes.each_mut().map(|change| applied.apply(&"key".into(), change)), values);
        }
        assert!(
            changes[1..6].iter().all(|change| matches!(change, RowChange::Edit { middle, .. } if middle.len() < 2))
        );
    }
}
