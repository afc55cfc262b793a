//! Writes that change one leaf and no other page, and so can be applied to a private copy of it.

use super::prepare::{check_limits, is_inline};
use super::read::{check_child, check_root};
use super::split::entry_for;
use super::write::update_op;
use super::{LocatedPages, PageReader};
use crate::ids::TreeId;
use crate::page::{EntryValue, Fit, Page};
use crate::record::RedoOp;

/// The pages from the root to the leaf of the first key, and the number of keys that belong to that leaf. The keys ascend, and there
/// is at least one. A leaf below the root is not read.
pub fn leaf_run<R: PageReader>(reader: &R, tree: TreeId, keys: &[&[u8]]) -> Result<(LocatedPages, usize), R::Error> {
    let mut path = LocatedPages::new();
    let mut count = keys.len();
    path.push(tree.0);
    let mut page = reader.page(tree.0)?;
    check_root(&page, tree)?;
    while !page.is_leaf() {
        let slot = page.child_slot(keys[0]);
        let level = page.level();
        if slot + 1 < page.slot_count() {
            count = 1 + keys[1..count].partition_point(|key| page.compare_key(slot + 1, key).is_gt());
        }
        let child = page.child(slot);
        path.push(child);
        if level == 1 {
            break;
        }
        page = reader.page(child)?;
        check_child(&page, tree, child, level)?;
    }
    Ok((path, count))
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
