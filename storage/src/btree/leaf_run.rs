//! Writes that change one leaf and no other page, and so can be applied to a private copy of it.

use super::merge::LOW_BYTES;
use super::prepare::{check_limits, is_inline};
use super::read::check_child;
use super::split::entry_for;
use super::write::update_op;
use super::{LeafEdit, LeafRecords};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, Fit, Page};
use crate::record::RedoOp;

/// Applies the ascending writes of one leaf to a private copy of it, and returns their records. A value of `None` deletes.
///
/// The result is `None` if other pages must change too, because the leaf splits, is due for a merge, or has a written value out of line.
/// The same holds for a write that fails. The copy is then spoilt, and [`super::apply_sorted`] must handle the writes.
pub fn write_within_leaf(
    tree: TreeId,
    leaf: PageNo,
    copy: &mut Page,
    keys: &[&[u8]],
    values: &[Option<&[u8]>],
) -> Option<LeafRecords> {
    check_child(copy, tree, leaf, 1).ok()?;
    let mut edit = LeafEdit::new(tree, leaf);
    for (key, value) in keys.iter().zip(values) {
        check_limits(key, *value).ok()?;
        let is_written = match value {
            Some(value) => is_inline(key, value) && edit.put(copy, key, value, false).ok()?,
            None => edit.delete(copy, key).is_ok(),
        };
        if !is_written || edit.take_released().is_some() {
            return None;
        }
    }
    let records = edit.finish(copy).ok()?;
    let is_underfull = copy.slot_count() == 0 || copy.used_bytes() < LOW_BYTES;
    (!is_underfull || leaf == tree.0 || !values.contains(&None)).then_some(records)
}

/// Returns the single redo record that writes a row to its leaf. Returns `None` if the write needs more records or
/// exceeds a limit. [`super::apply_sorted`] handles those cases.
pub fn put_within_leaf<'w>(leaf: &Page, key: &'w [u8], value: &'w [u8]) -> Option<RedoOp<'w>> {
    if !is_inline(key, value) || check_limits(key, Some(value)).is_err() {
        return None;
    }
    match leaf.search(key) {
        Ok(slot) => {
            let EntryValue::Inline(old) = leaf.value(slot) else { return None };
            (leaf.value_growth_bytes(slot, value.len()) <= leaf.free_bytes()).then(|| update_op(slot, old, value))
        }
        Err(slot) if matches!(leaf.fit(key, value.len()), Fit::Yes) => {
            let entry = entry_for(leaf.prefix().len(), key, value, false).ok()?;
            Some(RedoOp::insertion(slot as u16, entry))
        }
        Err(_) => None,
    }
}
