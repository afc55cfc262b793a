//! The order of ON UPDATE CASCADE after an update with [postponed rows](super::postponed).
//!
//! Cascades run one key at a time. If 1 has become 2 and 2 has become 3, the references to 2 must change first, or those to 1 would
//! change twice. Old keys are distinct and so are new ones, so the changes form chains, each of which is followed from its free end.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::Datum;
use bytes::Bytes;

use crate::Context;
use crate::entry_sorter::EntrySorter;
use crate::spill::{RowBuffer, RowCursor};

/// An old key and a different new one, which is `None` if it has a NULL.
pub(super) type KeyChange = (Vec<u8>, Option<Vec<u8>>);

/// Calls `emit` for each index below `count`, ordered so that one change vacates a key before another takes it. Indexes
/// for which `change` returns `None` come first. Fails with 0A000 if the changes form a cycle.
pub(super) fn in_cascade_order(
    count: usize,
    mut change: impl FnMut(usize) -> Result<Option<KeyChange>>,
    mut emit: impl FnMut(usize) -> Result<()>,
    cx: &Context,
) -> Result<()> {
    let sorter = || EntrySorter::within(cx.work_memory(), cx.spill_space());
    let mut by_old = sorter();
    let mut by_new = sorter();
    let mut left = 0_usize;
    for number in 0..count {
        cx.poll()?;
        let Some((old, new)) = change(number)? else {
            emit(number)?;
            continue;
        };
        by_old.push(&old, &number.to_le_bytes())?;
        new.map_or(Ok(()), |new| by_new.push(&new, &number.to_le_bytes()))?;
        left += 1;
    }
    let mut by_old = KeyMap::new(by_old, cx)?;
    let mut by_new = KeyMap::new(by_new, cx)?;
    for first in 0..count {
        cx.poll()?;
        let Some((_, new)) = change(first)? else { continue };
        let is_free = new.map_or(Ok(None), |new| by_old.get(&new))?.is_none();
        let mut next = is_free.then_some(first);
        while let Some(number) = next {
            cx.poll()?;
            left = left.checked_sub(1).ok_or_else(|| SqlError::internal("a referenced key has changed twice"))?;
            emit(number)?;
            next = change(number)?.map_or(Ok(None), |(old, _)| by_new.get(&old))?;
        }
    }
    if left == 0 { Ok(()) } else { Err(SqlError::unsupported("ON UPDATE CASCADE of keys that one statement swaps")) }
}

/// A map from keys to numbers that uses bounded memory. Lookups use binary search over sorted rows.
struct KeyMap {
    rows: RowBuffer,
    cursor: RowCursor,
}

impl KeyMap {
    fn new(entries: EntrySorter, cx: &Context) -> Result<Self> {
        let mut rows = RowBuffer::of(cx);
        entries.finish(|key, number| {
            cx.poll()?;
            let number = usize::from_le_bytes(number.try_into().expect("a number was stored"));
            rows.push(vec![Datum::Bytea(Bytes::copy_from_slice(key)), Datum::Int8(number as i64)])
        })?;
        Ok(Self { rows, cursor: RowCursor::default() })
    }

    fn get(&mut self, wanted: &[u8]) -> Result<Option<usize>> {
        let mut low = 0_usize;
        let mut high = self.rows.len();
        while low < high {
            let middle = low.midpoint(high);
            let [Datum::Bytea(key), Datum::Int8(number)] = self.rows.row(middle, &mut self.cursor)? else {
                return Err(SqlError::internal("a sorted key is malformed"));
            };
            match key[..].cmp(wanted) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(Some(*number as usize)),
                Ordering::Greater => high = middle,
            }
        }
        Ok(None)
    }
}
