//! Point reads that begin at the leaf of the last one, or at its parent. A tree never changes at one LSN, so page numbers are
//! enough to return there.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::LeafHint;
use alluvium_storage::btree::{PageReader, encloses};
use alluvium_storage::page::EntryValue;
use alluvium_storage::{Lsn, TreeId};

use super::read::get_at;
use crate::cache::{GuardedReader, PageCache, reclamation};

/// Reads a key, starting at the leaf of the previous read or at its parent. Implements
/// [`alluvium_base::store::Statement::get_near`]. Cache misses, overflow pages and damage are left to [`get_at`].
pub(super) fn get_near(
    cache: &Arc<PageCache>,
    tree: TreeId,
    at: Lsn,
    key: &[u8],
    hint: &mut LeafHint,
    out: &mut Vec<u8>,
) -> Result<bool> {
    if hint.version != (tree, at) {
        *hint = LeafHint { version: (tree, at), pages: [None; 2] };
    }
    let reader = GuardedReader::new(cache, at);
    if let Some(leaf) = find_leaf(&reader, key, hint) {
        let Ok(slot) = leaf.search(key) else { return Ok(false) };
        if let EntryValue::Inline(value) = leaf.value(slot) {
            out.extend_from_slice(value);
            return Ok(true);
        }
    }
    Ok(get_at(cache, tree, key, at)?.inspect(|value| out.extend_from_slice(value)).is_some())
}

/// The leaf of a key; `None` if a page on the way cannot be read or is not part of the tree.
fn find_leaf<'r, R: PageReader>(reader: &'r R, key: &[u8], hint: &mut LeafHint) -> Option<R::Ref<'r>> {
    // The guards of the pages nest in this one, which saves a memory barrier for each.
    let _guard = reclamation::pin();
    let tree = hint.version.0;
    let read = |number| {
        let page = reader.page(number).ok()?;
        (page.is_slotted() && page.tree() == tree && (page.is_leaf() || page.slot_count() > 0)).then_some(page)
    };
    let near = hint.pages.into_iter().flatten().find_map(|number| {
        let page = read(number)?;
        (number == tree.0 || encloses(&page, key)).then_some((number, page))
    });
    let (mut number, mut page) = near.or_else(|| Some((tree.0, read(tree.0)?)))?;
    while !page.is_leaf() {
        let level = page.level();
        hint.pages[1] = Some(number);
        number = page.child(page.child_slot(key));
        reader.prefetch_headers(&[number]);
        page = read(number).filter(|child| child.level().checked_add(1) == Some(level))?;
        if page.is_leaf() {
            page.prefetch_slots();
        }
    }
    hint.pages[0] = Some(number);
    Some(page)
}
