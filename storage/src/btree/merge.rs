//! Page merges: empty pages are freed, and nearly empty ones merged with a sibling.
//!
//! A sibling that is not in memory is left alone: a commit does not wait for a fetch in order to save space.
//! The writer is told of such a leaf, so that it can be [packed](super::pack) later.

use super::prepare::{Located, Path};
use super::read::check_child;
use super::{PageWriter, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, Page, common_prefix_len};
use crate::record::{EntryRun, RedoOp, put_entry};

/// The used size below which a page is merged with a sibling.
pub(super) const LOW_BYTES: usize = BODY_BYTES / 4;
/// The maximum used size of a merged page. A fuller page might be split again by the next insert.
const MERGED_BYTES: usize = BODY_BYTES * 7 / 10;

/// Merges or frees a leaf, if necessary, after rows were deleted from it. Returns whether the tree's shape is
/// unchanged.
pub(super) fn settle_leaf<W: PageWriter>(writer: &mut W, tree: TreeId, located: Located) -> Result<bool, W::Error> {
    let Located { mut path, leaf: mut number } = located;
    let mut intact = true;
    while let Some(&(parent, slot)) = path.last() {
        let page = writer.latest(number)?;
        if page.slot_count() == 0 {
            writer.apply(parent, &RedoOp::Delete { slot: slot as u16, count: 1 })?;
            writer.free(&[number])?;
        } else if page.used_bytes() >= LOW_BYTES {
            break;
        } else if !merge_with_sibling(writer, tree, &path)? {
            report_unmerged(writer, tree, parent, slot)?;
            break;
        }
        intact = false;
        number = parent;
        path.pop();
    }
    if !intact {
        lower_root(writer, tree)?;
    }
    Ok(intact)
}

/// Tells the writer of a nearly empty leaf, in a slot of `parent`, if one of its siblings could not be examined.
fn report_unmerged<W: PageWriter>(writer: &mut W, tree: TreeId, parent: PageNo, slot: usize) -> Result<(), W::Error> {
    let parent = writer.latest(parent)?;
    let mut nearby = slot.saturating_sub(1)..parent.slot_count().min(slot + 2);
    if parent.level() == 1 && nearby.any(|slot| writer.resident(parent.child(slot)).is_none()) {
        let mut key = Vec::new();
        writer.latest(parent.child(slot))?.read_key(0, &mut key);
        writer.note_sparse_leaf(tree, key);
    }
    Ok(())
}

/// Reduces the tree's height. A root without children becomes an empty leaf, and a root with one child takes over that
/// child's content.
pub(super) fn lower_root<W: PageWriter>(writer: &mut W, tree: TreeId) -> Result<(), W::Error> {
    loop {
        let root = writer.latest(tree.0)?;
        let level = root.level();
        let flags = root.flags();
        if level == 0 || root.slot_count() > 1 {
            return Ok(());
        }
        if root.slot_count() == 0 {
            return writer.apply(tree.0, &RedoOp::Format { level: 0, flags, tree, prefix: &[] });
        }
        let child = root.child(0);
        let Some(page) = writer.resident(child) else { return Ok(()) };
        check_child(page, tree, child, level)?;
        let content = Box::new(page.clone());
        writer.apply(tree.0, &RedoOp::image_of(&content))?;
        if flags != 0 {
            writer.apply(tree.0, &RedoOp::SetFlags { flags })?;
        }
        writer.free(&[child])?;
    }
}

/// Two adjacent pages with the same parent, and the plan for merging them.
struct Pair {
    left: PageNo,
    right: PageNo,
    /// The right page's slot in the parent.
    right_slot: usize,
    /// Whether the right page is merged into the left page, as opposed to the reverse.
    into_left: bool,
    /// Prefix of the joined page.
    prefix_len: usize,
}

/// Joins the page at the path's end with the sibling to its right or else its left. False when neither
/// is in memory or has the room.
fn merge_with_sibling<W: PageWriter>(writer: &mut W, tree: TreeId, path: &Path) -> Result<bool, W::Error> {
    let &(parent, slot) = path.last().expect("a page with siblings has a parent");
    let count = writer.latest(parent)?.slot_count();
    for right_slot in [slot + 1, slot] {
        if (1..count).contains(&right_slot)
            && let Some(pair) = measure(writer, tree, parent, right_slot)?
        {
            join(writer, parent, &pair)?;
            return Ok(true);
        }
    }
    Ok(false)
}

fn measure<W: PageWriter>(
    writer: &W,
    tree: TreeId,
    parent: PageNo,
    right_slot: usize,
) -> Result<Option<Pair>, W::Error> {
    let page = writer.latest(parent)?;
    let left_number = page.child(right_slot - 1);
    let right_number = page.child(right_slot);
    let (Some(left), Some(right)) = (writer.resident(left_number), writer.resident(right_number)) else {
        return Ok(None);
    };
    check_child(left, tree, left_number, page.level())?;
    check_child(right, tree, right_number, page.level())?;
    if left.slot_count() == 0 || right.slot_count() == 0 || left.used_bytes() + right.used_bytes() > MERGED_BYTES {
        return Ok(None);
    }
    let mut separator = Vec::new();
    page.read_key(right_slot, &mut separator);
    let mut first = Vec::new();
    let mut last = Vec::new();
    key_or(left, left.first_key_slot(), &separator, &mut first);
    key_or(right, (right.slot_count() - 1).max(right.first_key_slot()), &separator, &mut last);
    let shared = common_prefix_len(&first, &last);
    // Between internal pages the separator comes down as the key of the right page's first child.
    let pulled_down = if left.is_leaf() { 0 } else { separator.len() };
    let into_left = !left.is_leaf() || right.used_bytes() <= left.used_bytes();
    let (source, target) = if into_left { (right, left) } else { (left, right) };
    let prefix_len = shared.min(target.prefix().len());
    let is_rebuilt = prefix_len < target.prefix().len();
    let kept = if is_rebuilt { target.size_with_prefix(prefix_len) } else { target.used_bytes() };
    let bytes = kept + source.size_without_stems(prefix_len) + pulled_down;
    let pair = Pair { left: left_number, right: right_number, right_slot, into_left, prefix_len };
    Ok((bytes <= MERGED_BYTES).then_some(pair))
}

fn key_or(page: &Page, slot: usize, otherwise: &[u8], key: &mut Vec<u8>) {
    if slot < page.slot_count() {
        page.read_key(slot, key);
    } else {
        key.extend_from_slice(otherwise);
    }
}

fn join<W: PageWriter>(writer: &mut W, parent: PageNo, pair: &Pair) -> Result<(), W::Error> {
    let (from, to) = if pair.into_left { (pair.right, pair.left) } else { (pair.left, pair.right) };
    let mut separator = Vec::new();
    writer.latest(parent)?.read_key(pair.right_slot, &mut separator);
    let source = writer.latest(from)?;
    let target = writer.latest(to)?;
    let run = encode_entries(source, &separator, pair.prefix_len)?;
    let entries = EntryRun::new(source.slot_count(), &run);
    let slot = if pair.into_left { target.slot_count() } else { 0 };
    if target.prefix().len() > pair.prefix_len {
        writer.apply(to, &RedoOp::Rebuild { prefix_len: pair.prefix_len as u16 })?;
    }
    writer.apply(to, &RedoOp::InsertRun { slot: slot as u16, entries })?;
    if !pair.into_left {
        let value = to.0.to_le_bytes();
        let left_slot = pair.right_slot as u16 - 1;
        writer.apply(parent, &RedoOp::Update { slot: left_slot, value: &value, out_of_line: false })?;
    }
    writer.apply(parent, &RedoOp::Delete { slot: pair.right_slot as u16, count: 1 })?;
    writer.free(&[from])
}

/// Encodes all entries of `page` for a destination page whose key prefix has `prefix_len` bytes. The first child gets
/// the key `first_key`.
fn encode_entries(page: &Page, first_key: &[u8], prefix_len: usize) -> Result<Vec<u8>, TreeError> {
    let mut run = Vec::with_capacity(BODY_BYTES);
    let mut key = Vec::new();
    for slot in 0..page.slot_count() {
        if slot < page.first_key_slot() {
            key.clear();
            key.extend_from_slice(first_key);
        } else {
            page.read_key(slot, &mut key);
        }
        let (value, out_of_line) = page.raw_value(slot);
        put_entry(&mut run, super::split::entry_for(prefix_len, &key, value, out_of_line)?);
    }
    Ok(run)
}
