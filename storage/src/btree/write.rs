//! Changing trees: rows put and deleted in key order.

use super::PageWriter;
use super::append::{Appender, MIN_APPENDED_WRITES};
use super::leaf_edit::Deletions;
use super::merge::settle_leaf;
use super::overflow::{free_overflow, write_overflow};
use super::prepare::{Located, Prepared, covers, is_inline, locate_leaf, prepare};
use super::split::{NewEntry, insert_entry};
use crate::ids::TreeId;
use crate::page::{EntryValue, FLAG_OVERFLOW, OverflowRef, Page, common_prefix_len};
use crate::record::RedoOp;
use crate::row::split_counters;

/// Applies the writes that `prepared` was made from: the same, in the same order. A value of `None`
/// deletes; deleting a missing key does nothing.
///
/// An error here came after a record may have been applied, and cannot be undone: the
/// tree is damaged, or the caller's contract broken.
pub fn apply_sorted<'w, W: PageWriter>(
    writer: &mut W,
    prepared: &Prepared,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>)>,
) -> Result<(), W::Error> {
    apply(writer, prepared, writes, true)
}

/// Applies sorted writes like [`apply_sorted`], but locates every leaf again. Used when other leaves of the tree were
/// replaced after `prepared` was made.
pub fn apply_sorted_afresh<'w, W: PageWriter>(
    writer: &mut W,
    prepared: &Prepared,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>)>,
) -> Result<(), W::Error> {
    apply(writer, prepared, writes, false)
}

fn apply<'w, W: PageWriter>(
    writer: &mut W,
    prepared: &Prepared,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>)>,
    intact: bool,
) -> Result<(), W::Error> {
    let mut run =
        Run { writer, tree: prepared.tree, at: None, deleted: false, deletions: Deletions::default(), intact };
    let mut leaves = prepared.leaves.iter().peekable();
    let mut appender: Option<Appender> = None;
    for (number, (key, value)) in writes.into_iter().enumerate() {
        let next_leaf = leaves.next_if(|&&(first, _)| first == number);
        if let Some(open) = &mut appender {
            if let Some(value) = value.filter(|value| open.accepts(key, value)) {
                open.push(run.writer, key, value)?;
                continue;
            }
            appender.take().expect("it is open").finish(run.writer)?;
        }
        if let Some((_, located)) = next_leaf {
            run.leave_leaf()?;
            // What was located holds as long as the tree's shape does.
            if run.intact {
                run.at = Some(located.clone());
            }
        }
        run.find(key)?;
        let end = leaves.peek().map_or(prepared.writes, |(first, _)| *first);
        match value {
            Some(value) if number + MIN_APPENDED_WRITES <= end => appender = run.put_or_append(key, value)?,
            Some(value) => run.put(key, value)?,
            None => run.delete(key)?,
        }
    }
    if let Some(open) = appender {
        open.finish(run.writer)?;
    }
    run.leave_leaf()
}

/// Calls [`prepare`] and then [`apply_sorted`]. The caller must hold all pages in memory.
pub fn write_sorted<'w, W: PageWriter>(
    writer: &mut W,
    tree: TreeId,
    writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>), IntoIter: Clone>,
) -> Result<(), W::Error> {
    let writes = writes.into_iter();
    let prepared = prepare(writer, tree, writes.clone())?;
    apply_sorted(writer, &prepared, writes)
}

/// A sorted run of writes in progress.
struct Run<'a, W: PageWriter> {
    writer: &'a mut W,
    tree: TreeId,
    /// The current leaf. `None` after the tree's shape has changed.
    at: Option<Located>,
    /// Whether a row of the current leaf was deleted. If so, the leaf is checked for underflow when the run leaves it.
    deleted: bool,
    /// The entries of the current leaf whose deletion is not applied yet.
    deletions: Deletions,
    /// The tree's shape (everything above the leaves' rows) is as it was when the run was prepared.
    intact: bool,
}

impl<W: PageWriter> Run<'_, W> {
    /// Makes the leaf of `key` the current leaf.
    fn find(&mut self, key: &[u8]) -> Result<(), W::Error> {
        let covered = self.at.as_ref().is_some_and(|located| self.intact || covers(self.writer, located, key));
        if !covered {
            self.leave_leaf()?;
            self.at = Some(locate_leaf(self.writer, self.tree, key)?);
        }
        Ok(())
    }

    /// Merges or frees the current leaf if deletions have left it underfull. This is not done after each row, so that a
    /// run of deletions does not move rows that it is about to delete.
    fn leave_leaf(&mut self) -> Result<(), W::Error> {
        self.apply_deletions()?;
        if let Some(located) = self.at.take().filter(|_| std::mem::take(&mut self.deleted)) {
            self.intact &= settle_leaf(self.writer, self.tree, located)?;
        }
        Ok(())
    }

    fn apply_deletions(&mut self) -> Result<(), W::Error> {
        let Some(op) = self.deletions.take() else { return Ok(()) };
        self.writer.apply(self.at.as_ref().expect("deletions belong to the current leaf").leaf, &op)
    }

    fn leaf(&self) -> Result<(&Located, &Page), W::Error> {
        let located = self.at.as_ref().expect("a leaf was found");
        Ok((located, self.writer.latest(located.leaf)?))
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), W::Error> {
        self.apply_deletions()?;
        if is_inline(key, value) {
            return self.put_stored(key, value, false);
        }
        let reference = self.write_large(value)?.encode();
        self.put_stored(key, &reference, true)
    }

    /// Writes a row that many others follow. If the row begins a new leaf, returns the appender that holds it.
    fn put_or_append(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Appender>, W::Error> {
        self.apply_deletions()?;
        let located = self.at.as_ref().expect("a leaf was found");
        let appender = Appender::begin(self.writer, self.tree, located, key, value)?;
        match appender {
            Some(_) => self.note_split(),
            None => self.put(key, value)?,
        }
        Ok(appender)
    }

    /// Forgets the current leaf after its split. Even if it has lost rows by deletion, it is full enough.
    fn note_split(&mut self) {
        self.at = None;
        self.deleted = false;
        self.intact = false;
    }

    fn write_large(&mut self, value: &[u8]) -> Result<OverflowRef, W::Error> {
        let flags = self.writer.latest(self.tree.0)?.flags();
        if flags & FLAG_OVERFLOW == 0 {
            self.writer.apply(self.tree.0, &RedoOp::SetFlags { flags: flags | FLAG_OVERFLOW })?;
        }
        write_overflow(self.writer, self.tree, value)
    }

    /// Writes a value that is already in its stored form. `key` must belong to the current leaf.
    fn put_stored(&mut self, key: &[u8], value: &[u8], out_of_line: bool) -> Result<(), W::Error> {
        let (located, leaf) = self.leaf()?;
        let number = located.leaf;
        let slot = match leaf.search(key) {
            Err(slot) => slot,
            Ok(slot) => {
                let (old, _) = leaf.raw_value(slot);
                let fits = leaf.value_growth_bytes(slot, value.len()) <= leaf.free_bytes();
                let outdated = match leaf.value(slot) {
                    EntryValue::Overflow(reference) => Some(reference),
                    EntryValue::Inline(_) => None,
                };
                let op = if out_of_line || outdated.is_some() {
                    RedoOp::Update { slot: slot as u16, value, out_of_line }
                } else {
                    update_op(slot, old, value)
                };
                if fits {
                    self.writer.apply(number, &op)?;
                } else {
                    // It has outgrown the page: out, and in again as a new entry.
                    self.writer.apply(number, &RedoOp::Delete { slot: slot as u16, count: 1 })?;
                }
                if let Some(reference) = outdated {
                    free_overflow(self.writer, self.tree, reference)?;
                }
                if fits {
                    return Ok(());
                }
                slot
            }
        };
        let located = self.at.as_mut().expect("a leaf was found");
        let new = NewEntry { key, value, out_of_line };
        if !insert_entry(self.writer, self.tree, &mut located.path, number, slot, new)? {
            self.note_split();
        }
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), W::Error> {
        let (located, leaf) = self.leaf()?;
        let Some(slot) = self.deletions.find(leaf, key) else { return Ok(()) };
        let number = located.leaf;
        let value = leaf.value(slot);
        let reference = match value {
            EntryValue::Overflow(reference) => Some(reference),
            EntryValue::Inline(_) => None,
        };
        if let Some(earlier) = self.deletions.add(slot) {
            self.writer.apply(number, &earlier)?;
        }
        if let Some(reference) = reference {
            free_overflow(self.writer, self.tree, reference)?;
        }
        self.deleted = true;
        Ok(())
    }
}

/// The shortest record that turns `old` into `new`. An equal value is logged too: its commit needs an LSN of its own, by which
/// write conflicts with older snapshots are found.
pub(super) fn update_op<'v>(slot: usize, old: &[u8], new: &'v [u8]) -> RedoOp<'v> {
    let slot = slot as u16;
    // A later version of a row. The record is exact for any other value that looks like one.
    if let (Some((old, before)), Some((new, after))) = (split_counters(old), split_counters(new))
        && let Ok(revisions @ 1..) = u16::try_from(after[1].wrapping_sub(before[1]))
    {
        let (front, back) = common_ends(old, new);
        let removed = (old.len() - front - back) as u16;
        let middle = &new[front..new.len() - back];
        let steps = (after[0].wrapping_sub(before[0]).cast_signed(), revisions);
        return RedoOp::Revise { slot, offset: front as u16, removed, middle, steps };
    }
    let (front, back) = common_ends(old, new);
    let middle = &new[front..new.len() - back];
    // A splice names two lengths more.
    if middle.len() + 4 >= new.len() {
        return RedoOp::Update { slot, value: new, out_of_line: false };
    }
    RedoOp::Splice { slot, keep_front: front as u16, keep_back: back as u16, middle }
}

/// The lengths of the common prefix, and of the common suffix of the rest.
fn common_ends(old: &[u8], new: &[u8]) -> (usize, usize) {
    let front = common_prefix_len(old, new);
    let most = old.len().min(new.len()) - front;
    (front, old.iter().rev().zip(new.iter().rev()).take(most).take_while(|(old, new)| old == new).count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::btree::write_within_leaf;
    use crate::ids::PageNo;
    use crate::record::Record;
    use crate::record::redo::redo;
    use crate::row::RowVersion;

    #[test]
    fn a_version_takes_few_bytes_of_log() {
        const ORIGIN: u32 = 50_000_000;
        let mut page = Page::unused();
        redo(&mut page, &RedoOp::Format { level: 0, flags: 0, tree: TreeId(PageNo(1)), prefix: &[] }).unwrap();
        let cases: [(&[u8], u32, u32, &[u8]); 5] = [
            (b"abc", ORIGIN, 0, b"\x0b\0\x01k\x07abc\x80\xf0\xfa\x02"),
            (b"axc", ORIGIN + 9, 1, b"\x0d\0\x01\x01x\x12"),
            (b"axc", ORIGIN - 1, 2, b"\x0d\0\x07\0\x13"),
            (b"ayzc", ORIGIN, 5, b"\x0c\0\x01\x02yz\x02\x01\x03"),
            (b"c", ORIGIN, 6, b"\x0c\0\0\0\0\x03\x01"),
        ];
        for (columns, writer, revision, expected) in cases {
            let mut value = columns.to_vec();
            RowVersion { origin: ORIGIN, writer, revision }.encode(&mut value);
            let records = write_within_leaf(page.tree(), PageNo(1), &mut page.clone(), &[b"k"], &[Some(&value)]);
            let bytes = records.unwrap().encoded;
            assert_eq!(&bytes[1..], expected);
            redo(&mut page, &Record::decode_exact(&bytes).unwrap().op).unwrap();
            assert_eq!(page.raw_value(0).0, value);
        }
    }
}
