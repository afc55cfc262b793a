//! Page splits.
//!
//! Where an entry goes to a page's right edge, the page stays as it is and a new page begins with the
//! entry; at a leaf's left edge the same, mirrored. So rows in ascending or descending order fill pages
//! and log little. Elsewhere the right half moves to a new page, and the log carries its image. But if the entry
//! extends a run of similar keys that fills most of the leaf, the leaf is split at the end of that run.
//!
//! A full page is first rebuilt, if storing the shared parts of its keys once makes enough room.

use super::prepare::Path;
use super::{PageWriter, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, EntryBytes, Fit, Page, PageBuilder, common_prefix_len};
use crate::record::RedoOp;

/// The number of entries below which a page is not rebuilt only to make searches cheaper.
const MIN_ENTRIES_TO_UNTIE: usize = 16;
/// The additional common bytes that mark keys as a run. The keys of a single column often share fewer bytes by chance.
const MIN_RUN_BYTES: usize = 3;

/// An entry that is about to be inserted.
#[derive(Clone, Copy)]
pub(super) struct NewEntry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub out_of_line: bool,
}

impl NewEntry<'_> {
    fn bytes(&self, prefix_len: usize) -> Result<EntryBytes<'_>, TreeError> {
        entry_for(prefix_len, self.key, self.value, self.out_of_line)
    }
}

/// Inserts an entry at `slot` of the page that `path` leads to, and splits the page if necessary. Returns whether the
/// tree's shape is unchanged. If it has changed, `path` is no longer valid.
pub(super) fn insert_entry<W: PageWriter>(
    writer: &mut W,
    tree: TreeId,
    path: &mut Path,
    number: PageNo,
    slot: usize,
    new: NewEntry<'_>,
) -> Result<bool, W::Error> {
    let page = writer.latest(number)?;
    let mut prefix_len = page.prefix().len();
    match page.fit(new.key, new.value.len()) {
        Fit::No => {
            if let Some(longer) = roomier_prefix(page, slot, &new) {
                writer.apply(number, &RedoOp::Rebuild { prefix_len: longer as u16 })?;
                writer.apply(number, &RedoOp::Insert { slot: slot as u16, entry: new.bytes(longer)? })?;
                return Ok(true);
            }
            let number = if path.is_empty() { push_down(writer, tree, path)? } else { number };
            split_insert(writer, tree, path, number, slot, new)?;
            return Ok(false);
        }
        Fit::AfterRebuild(shorter) => {
            prefix_len = shorter;
            writer.apply(number, &RedoOp::Rebuild { prefix_len: shorter as u16 })?;
        }
        Fit::Yes => {}
    }
    writer.apply(number, &RedoOp::insertion(slot as u16, new.bytes(prefix_len)?))?;
    if has_ties_to_resolve(writer.latest(number)?, slot) {
        writer.apply(number, &RedoOp::Rebuild { prefix_len: prefix_len as u16 })?;
    }
    Ok(true)
}

/// Returns whether [`insert_entry`] would split the page.
pub(super) fn must_split(page: &Page, slot: usize, new: &NewEntry<'_>) -> bool {
    page.fit(new.key, new.value.len()) == Fit::No && roomier_prefix(page, slot, new).is_none()
}

/// Returns whether a page that is not full should be rebuilt because the head of its new key equals an adjacent head. A
/// root may never fill, and yet every search reads it. The cost is bounded by examining a leaf only when its entries have doubled.
fn has_ties_to_resolve(page: &Page, slot: usize) -> bool {
    let count = page.slot_count();
    let is_due = if page.is_leaf() { count.is_power_of_two() } else { count.is_multiple_of(MIN_ENTRIES_TO_UNTIE) };
    is_due
        && count >= MIN_ENTRIES_TO_UNTIE
        && page.has_tied_head(slot)
        && page.size_with_prefix(page.prefix().len()) < page.used_bytes()
}

/// Returns the prefix length for a rebuild that gives a full page room for the new entry, and for more entries like it.
fn roomier_prefix(page: &Page, slot: usize, new: &NewEntry<'_>) -> Option<usize> {
    let first = page.first_key_slot();
    if slot < first || page.slot_count() <= first + 1 || !new.key.starts_with(page.prefix()) {
        return None;
    }
    let mut edge = Vec::new();
    let mut shared = page.shared_prefix_len(0..page.slot_count());
    for slot in [first, page.slot_count() - 1] {
        page.read_key(slot, &mut edge);
        shared = shared.min(common_prefix_len(&edge, new.key));
    }
    let room = page.new_entry_bytes(new.key.len(), new.value.len()).max(BODY_BYTES / 32);
    (page.size_with_prefix(shared) + room <= BODY_BYTES).then_some(shared)
}

/// Moves the root's contents to a new child page. Extends `path` to that page, and returns its number.
fn push_down<W: PageWriter>(writer: &mut W, tree: TreeId, path: &mut Path) -> Result<PageNo, W::Error> {
    let child = writer.allocate()?;
    let root = Box::new(writer.latest(tree.0)?.clone());
    writer.apply(child, &RedoOp::image_of(&root))?;
    if root.flags() != 0 {
        writer.apply(child, &RedoOp::SetFlags { flags: 0 })?;
    }
    let level = root.level().checked_add(1).ok_or(TreeError::Damaged {
        tree,
        page: tree.0,
        reason: "tree exceeds the maximum height",
    })?;
    writer.apply(tree.0, &RedoOp::Format { level, flags: root.flags(), tree, prefix: &[] })?;
    let entry = EntryBytes { suffix: &[], value: &child.0.to_le_bytes(), out_of_line: false };
    writer.apply(tree.0, &RedoOp::Insert { slot: 0, entry })?;
    path.push((tree.0, 0));
    Ok(child)
}

/// Inserts the new page `child` into its parent, directly after the slot that `path` followed. The child's keys begin
/// at `separator`.
pub(super) fn insert_child<W: PageWriter>(
    writer: &mut W,
    tree: TreeId,
    path: &mut Path,
    separator: &[u8],
    child: PageNo,
) -> Result<(), W::Error> {
    let (parent, slot) = path.pop().expect("the root was pushed down before a split");
    let value = child.0.to_le_bytes();
    let new = NewEntry { key: separator, value: &value, out_of_line: false };
    insert_entry(writer, tree, path, parent, slot + 1, new)?;
    Ok(())
}

fn split_insert<W: PageWriter>(
    writer: &mut W,
    tree: TreeId,
    path: &mut Path,
    number: PageNo,
    slot: usize,
    new: NewEntry<'_>,
) -> Result<(), W::Error> {
    let page = writer.latest(number)?;
    if page.is_leaf() && slot == 0 {
        return split_left_edge(writer, tree, path, number, new);
    }
    let plan = SplitPlan::choose(page, slot, &new);
    let count = page.slot_count();
    let separator = plan.separator(page, &new);
    let right_page = plan.right_page(page, &new)?;
    let right = writer.allocate()?;
    writer.apply(right, &RedoOp::image_of(&right_page))?;
    let moved_from = plan.first_moved();
    if moved_from < count {
        let moved = (count - moved_from) as u16;
        writer.apply(number, &RedoOp::Delete { slot: moved_from as u16, count: moved })?;
    }
    if !plan.new_goes_right() {
        let prefix = writer.latest(number)?.prefix();
        let shared = common_prefix_len(prefix, new.key);
        if shared < prefix.len() {
            writer.apply(number, &RedoOp::Rebuild { prefix_len: shared as u16 })?;
        }
        writer.apply(number, &RedoOp::Insert { slot: slot as u16, entry: new.bytes(shared)? })?;
    }
    lengthen_prefix(writer, number)?;
    insert_child(writer, tree, path, &separator, right)
}

/// Creates a leaf that holds only the new row, to the left of the current leaf.
fn split_left_edge<W: PageWriter>(
    writer: &mut W,
    tree: TreeId,
    path: &mut Path,
    number: PageNo,
    new: NewEntry<'_>,
) -> Result<(), W::Error> {
    // Not truncated: a shorter separator would send the next descending row to the full page again.
    let mut separator = Vec::new();
    writer.latest(number)?.read_key(0, &mut separator);
    let left = writer.allocate()?;
    writer.apply(left, &RedoOp::Format { level: 0, flags: 0, tree, prefix: &[] })?;
    writer.apply(left, &RedoOp::Insert { slot: 0, entry: new.bytes(0)? })?;
    lengthen_prefix(writer, number)?;
    let &(parent, slot) = path.last().expect("the root was pushed down before a split");
    let child = left.0.to_le_bytes();
    writer.apply(parent, &RedoOp::Update { slot: slot as u16, value: &child, out_of_line: false })?;
    insert_child(writer, tree, path, &separator, number)
}

/// Gives a page the longest prefix that its keys share, where that makes searches cheaper and fits. The
/// record is three bytes.
pub(super) fn lengthen_prefix<W: PageWriter>(writer: &mut W, number: PageNo) -> Result<(), W::Error> {
    let page = writer.latest(number)?;
    let shared = page.shared_prefix_len(0..page.slot_count());
    if shared > page.prefix().len() && page.size_with_prefix(shared) <= BODY_BYTES {
        writer.apply(number, &RedoOp::Rebuild { prefix_len: shared as u16 })?;
    }
    Ok(())
}

/// The split point of a page, which lies between the entries `cut - 1` and `cut`. The numbering includes the new entry
/// at `slot`.
struct SplitPlan {
    slot: usize,
    cut: usize,
}

impl SplitPlan {
    fn choose(page: &Page, slot: usize, new: &NewEntry<'_>) -> Self {
        let count = page.slot_count();
        if slot == count {
            return Self { slot, cut: count };
        }
        if !new.key.starts_with(page.prefix()) {
            // Below all others, and too unlike them to share a page: it stays with the first child.
            return Self { slot, cut: slot + 1 };
        }
        let sizes = page.split_sizes(slot, new.key, new.value.len());
        let even = (1..=count).min_by_key(|cut| sizes[cut - 1].into_iter().max()).expect("a full page has entries");
        if slot >= even && ends_run(page, slot, new.key) {
            // The next entries of the run then go to a right edge, and fill their pages.
            let [left_bytes, _] = sizes[slot];
            return Self { slot, cut: if left_bytes <= BODY_BYTES { slot + 1 } else { slot } };
        }
        Self { slot, cut: even }
    }

    fn new_goes_right(&self) -> bool {
        self.slot >= self.cut
    }

    /// Returns the first existing entry that moves to the right page.
    fn first_moved(&self) -> usize {
        if self.new_goes_right() { self.cut } else { self.cut - 1 }
    }

    /// Writes the key of entry `index` to `key`. The numbering includes the new entry.
    fn key(&self, page: &Page, new: &NewEntry<'_>, index: usize, key: &mut Vec<u8>) {
        if index == self.slot {
            key.clear();
            key.extend_from_slice(new.key);
        } else {
            page.read_key(if index < self.slot { index } else { index - 1 }, key);
        }
    }

    /// The right page's separator key; between leaves, the shortest that distinguishes them.
    fn separator(&self, page: &Page, new: &NewEntry<'_>) -> Vec<u8> {
        let mut right = Vec::new();
        self.key(page, new, self.cut, &mut right);
        if page.is_leaf() {
            let mut left = Vec::new();
            self.key(page, new, self.cut - 1, &mut left);
            right.truncate(separator_len(&left, &right));
        }
        right
    }

    /// Builds the right page.
    fn right_page(&self, page: &Page, new: &NewEntry<'_>) -> Result<Box<Page>, TreeError> {
        let total = page.slot_count() + 1;
        // The first entry of an internal page goes without its key.
        let first_key = self.cut + page.first_key_slot();
        let mut prefix = Vec::new();
        let mut key = Vec::new();
        if first_key + 1 < total {
            self.key(page, new, first_key, &mut prefix);
            self.key(page, new, total - 1, &mut key);
            prefix.truncate(common_prefix_len(&prefix, &key));
        } else {
            prefix.extend_from_slice(page.prefix());
            if self.new_goes_right() {
                prefix.truncate(common_prefix_len(&prefix, new.key));
            }
        }
        let mut builder = PageBuilder::with_prefix(page.level(), prefix);
        for index in self.cut..total {
            let (value, out_of_line) = match index.cmp(&self.slot) {
                std::cmp::Ordering::Less => page.raw_value(index),
                std::cmp::Ordering::Equal => (new.value, new.out_of_line),
                std::cmp::Ordering::Greater => page.raw_value(index - 1),
            };
            self.key(page, new, index, &mut key);
            builder.push(&key, value, out_of_line);
        }
        let mut right = Page::unused();
        builder.write_to(&mut right, 0, page.tree()).map_err(|error| TreeError::Inconsistent(error.0))?;
        Ok(right)
    }
}

/// Returns whether a new key at `slot` of a leaf has clearly more in common with all keys before it than with the key after it.
/// That is the case for the newest row with some indexed value, if row keys ascend.
fn ends_run(page: &Page, slot: usize, key: &[u8]) -> bool {
    let mut other = Vec::new();
    let mut shared_with = |slot: usize| {
        page.read_key(slot, &mut other);
        common_prefix_len(&other, key)
    };
    page.is_leaf() && shared_with(0) >= shared_with(slot) + MIN_RUN_BYTES
}

/// Returns the length of the shortest prefix of `right` that is greater than `left`. `left` must be less than `right`.
pub(crate) fn separator_len(left: &[u8], right: &[u8]) -> usize {
    (common_prefix_len(left, right) + 1).min(right.len())
}

/// Returns an entry in the form that a redo record uses for a page with a key prefix of `prefix_len` bytes.
pub(super) fn entry_for<'e>(
    prefix_len: usize,
    key: &'e [u8],
    value: &'e [u8],
    out_of_line: bool,
) -> Result<EntryBytes<'e>, TreeError> {
    let suffix = key.get(prefix_len..).ok_or(TreeError::Inconsistent("key is shorter than its page's prefix"))?;
    Ok(EntryBytes { suffix, value, out_of_line })
}
