//! Writes that change one leaf and no other page, and so can be applied to a private copy of it.

use super::merge::LOW_BYTES;
use super::prepare::{check_limits, is_inline};
use super::read::check_child;
use super::{LeafEdit, LeafRecords};
use crate::ids::{PageNo, TreeId};
use crate::page::Page;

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
