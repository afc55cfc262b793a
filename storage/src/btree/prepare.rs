//! Determines the resources that a change needs, before its first record.

use smallvec::SmallVec;

use super::overflow::collect_overflow;
use super::read::{check_child, check_root};
use super::{MAX_VALUE_BYTES, PageReader, PageWriter, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::meta::META_CAPACITY;
use crate::page::{
    BODY_BYTES, EntryValue, FLAG_OVERFLOW, MAX_INLINE_ENTRY_BYTES, MAX_INLINE_VALUE_BYTES, MAX_KEY_BYTES, OverflowRef,
    common_prefix_len, overflow_pages,
};

/// Inner pages from the root down, each with the slot of the child taken.
pub(super) type Path = SmallVec<(PageNo, usize), 4>;

/// A leaf and how it is reached.
#[derive(Clone, Debug)]
pub struct Located {
    pub(super) path: Path,
    /// The leaf's page number.
    pub leaf: PageNo,
}

impl Located {
    /// Returns the pages above the leaf, from the root down. While none of them changes, the same keys belong to the leaf. The leaf
    /// alone does not tell that, because a split at its edge changes only its parent.
    pub fn inner_pages(&self) -> impl Iterator<Item = PageNo> {
        self.path.iter().map(|(page, _)| *page)
    }

    /// Reads the leaf, through a reader at the LSN at which it was located.
    pub fn read_leaf<'r, R: PageReader>(&self, reader: &'r R, tree: TreeId) -> Result<R::Ref<'r>, R::Error> {
        let leaf = reader.page(self.leaf)?;
        check_child(&leaf, tree, self.leaf, 1)?;
        Ok(leaf)
    }
}

/// A validated change, which can no longer fail because of a missing page or an invalid key or value. It remains valid
/// until the writer changes the tree by other means.
#[derive(Debug)]
pub struct Prepared {
    pub(super) tree: TreeId,
    /// Every leaf to be touched, with the number of its first write.
    pub(super) leaves: SmallVec<(usize, Located), 1>,
    /// The number of writes.
    pub(super) writes: usize,
    new_pages: usize,
}

impl Prepared {
    /// The tree to be changed.
    pub fn tree(&self) -> TreeId {
        self.tree
    }

    /// Returns an upper bound on the number of pages that the change initializes. The caller must have room for that
    /// many.
    pub fn new_pages_bound(&self) -> usize {
        self.new_pages
    }

    /// The leaves to be touched, in key order.
    pub fn leaf_pages(&self) -> impl Iterator<Item = PageNo> + '_ {
        self.leaves.iter().map(|(_, located)| located.leaf)
    }

    /// Returns an upper bound on the number of existing pages that the change modifies. It counts the leaves, their
    /// ancestors, a sibling to merge with for each of these, the meta page and a free-list page.
    pub fn changed_pages_bound(&self) -> usize {
        2 + self.leaves.iter().map(|(_, located)| 2 * (1 + located.path.len())).sum::<usize>()
    }
}

/// Checks, before the first record, that a sorted run of writes to a tree can be applied: keys and values
/// within their limits, every page in memory. Keys must ascend strictly; a value of `None` deletes.
pub fn prepare<'w, W: PageWriter>(
    writer: &W,
    tree: TreeId,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>)>,
) -> Result<Prepared, W::Error> {
    prepare_located(writer, tree, writes.into_iter().map(|(key, value)| (key, value, None)))
}

/// Checks writes like [`prepare`], but does not descend for a write that comes with its leaf. The caller guarantees that the
/// [pages above that leaf](Located::inner_pages) have not changed since it was located.
pub fn prepare_located<'w, W: PageWriter>(
    writer: &W,
    tree: TreeId,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>, Option<&'w Located>)>,
) -> Result<Prepared, W::Error> {
    // Every batch may take page numbers.
    writer.latest(crate::page::meta::META_PAGE)?;
    let mut prepared = Prepared { tree, leaves: SmallVec::new(), writes: 0, new_pages: 0 };
    let mut growth = Growth::default();
    let mut height = 0;
    let has_overflow = writer.latest(tree.0)?.flags() & FLAG_OVERFLOW != 0;
    for (number, (key, value, known)) in writes.into_iter().enumerate() {
        check_limits(key, value)?;
        prepared.writes += 1;
        let current = prepared.leaves.last().map(|(_, located)| located);
        // A root has no page above it that would show its split.
        let known = known.filter(|known| !known.path.is_empty());
        let is_covered =
            |current: &Located| known.map_or_else(|| covers(writer, current, key), |known| known.leaf == current.leaf);
        if !current.is_some_and(is_covered) {
            prepared.new_pages += growth.new_pages(height);
            let located = match known {
                Some(known) => check_child(writer.latest(known.leaf)?, tree, known.leaf, 1).map(|()| known.clone())?,
                None => locate_leaf(writer, tree, key)?,
            };
            height = located.path.len();
            growth = Growth::default();
            prepared.leaves.push((number, located));
        }
        if value.is_none() && !has_overflow {
            // The deletion needs no room, and frees no overflow pages.
            continue;
        }
        let leaf_number = prepared.leaves.last().map(|(_, located)| located.leaf).expect("just located");
        let leaf = writer.latest(leaf_number)?;
        let found = leaf.search(key).ok();
        if let Some(slot) = found
            && let EntryValue::Overflow(reference) = leaf.value(slot)
        {
            growth.freed_pages += check_heads(writer, tree, reference)?;
        }
        growth.count(leaf, found, key, value);
    }
    prepared.new_pages += growth.new_pages(height);
    Ok(prepared)
}

/// The growth of one leaf under its writes.
#[derive(Default)]
struct Growth {
    free_bytes: usize,
    added_bytes: usize,
    overflow_pages: usize,
    freed_pages: usize,
    /// The number of keys that lack the leaf's common prefix. Each may need a page of its own.
    strangers: usize,
    added_entries: usize,
    /// The bytes by which the old and the added entries would grow if each stored the leaf's prefix itself.
    prefix_bytes: usize,
}

impl Growth {
    fn count(&mut self, leaf: &crate::page::Page, found: Option<usize>, key: &[u8], value: Option<&[u8]>) {
        self.free_bytes = leaf.free_bytes();
        let Some(value) = value else { return };
        let mut stored = value.len();
        if !is_inline(key, value) {
            stored = OverflowRef::ENCODED_BYTES;
            self.overflow_pages += overflow_pages(value.len());
        }
        let prefix = leaf.prefix();
        match found {
            Some(slot) => self.added_bytes += leaf.value_growth_bytes(slot, stored),
            None => {
                self.added_bytes += leaf.new_entry_bytes(key.len(), stored);
                self.strangers += usize::from(common_prefix_len(prefix, key) < prefix.len());
                self.added_entries += 1;
                self.prefix_bytes = (leaf.slot_count() + self.added_entries) * prefix.len();
            }
        }
    }

    /// Returns an upper bound on the number of new pages. Freed pages occasionally become free-list pages. A split
    /// either leaves a third of a page on each side, or isolates one key. Each new page adds one separator, and a new
    /// root level adds one more page.
    fn new_pages(&self, height: usize) -> usize {
        let out_of_line = self.overflow_pages + self.freed_pages.div_ceil(META_CAPACITY);
        if self.added_bytes <= self.free_bytes && self.strangers == 0 {
            return out_of_line;
        }
        // Nearly all keys of a long ascending run are strangers. They begin one page at each edge of the leaf, and at worst
        // they take the prefix from all entries.
        let for_strangers = self.strangers.min(2 + self.prefix_bytes.div_ceil(BODY_BYTES / 3));
        let leaves = 2 + for_strangers + (BODY_BYTES + self.added_bytes) / (BODY_BYTES / 3);
        out_of_line + 2 * leaves + height + 1
    }
}

/// Whether a value is kept in the leaf.
#[inline]
pub(crate) fn is_inline(key: &[u8], value: &[u8]) -> bool {
    value.len() <= MAX_INLINE_VALUE_BYTES && key.len() + value.len() <= MAX_INLINE_ENTRY_BYTES
}

/// Checks the size limits of a key and its value.
#[inline]
pub fn check_limits(key: &[u8], value: Option<&[u8]>) -> Result<(), TreeError> {
    if key.len() > MAX_KEY_BYTES {
        return Err(TreeError::KeyTooLong { bytes: key.len(), limit_bytes: MAX_KEY_BYTES });
    }
    match value {
        Some(value) if value.len() > MAX_VALUE_BYTES => {
            Err(TreeError::ValueTooLong { bytes: value.len(), limit_bytes: MAX_VALUE_BYTES })
        }
        _ => Ok(()),
    }
}

/// Descends to the leaf of `key`; every page on the way must be in memory.
pub(super) fn locate_leaf<W: PageWriter>(writer: &W, tree: TreeId, key: &[u8]) -> Result<Located, W::Error> {
    let mut path = Path::new();
    let mut number = tree.0;
    let mut page = writer.latest(number)?;
    check_root(page, tree)?;
    while !page.is_leaf() {
        let slot = page.child_slot(key);
        let level = page.level();
        path.push((number, slot));
        number = page.child(slot);
        page = writer.latest(number)?;
        check_child(page, tree, number, level)?;
    }
    Ok(Located { path, leaf: number })
}

/// Returns whether `key` still belongs to the located leaf, that is, lies below the separator to the right of the path.
/// `key` must be above the preceding keys. The inner pages must not have changed since the leaf was located.
pub(super) fn covers<W: PageWriter>(writer: &W, located: &Located, key: &[u8]) -> bool {
    for &(number, slot) in located.path.iter().rev() {
        let Some(page) = writer.resident(number) else { return false };
        if slot + 1 < page.slot_count() {
            return page.compare_key(slot + 1, key).is_gt();
        }
    }
    true
}

/// Checks that the head pages of an out-of-line value are in memory, which freeing the value requires. Returns the
/// number of pages that will be freed.
fn check_heads<W: PageWriter>(writer: &W, tree: TreeId, reference: OverflowRef) -> Result<usize, W::Error> {
    let mut pages = Vec::new();
    collect_overflow(|head| writer.latest(head), tree, reference, &mut pages)?;
    Ok(pages.len())
}
