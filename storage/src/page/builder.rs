//! [`PageBuilder`]: writes a whole slotted page from its entries, with the best stems.

use super::slot::stored_bytes;
use super::stem_plan::{EntryShape, StemPlan};
use super::stems::RankedKey;
use super::{BODY_BYTES, Page, PageKind, common_prefix_len};
use crate::ids::TreeId;
use crate::record::redo::RedoError;

/// The entries of a future page. Bulk loads, splits and the redo of a rebuild all lay out their pages with it.
#[derive(Debug)]
pub(crate) struct PageBuilder {
    level: u8,
    prefix: Vec<u8>,
    /// Whether the caller has chosen the prefix. Otherwise it is the longest that two or more keys have in common.
    is_prefix_fixed: bool,
    /// The whole key and the value of each entry.
    bytes: Vec<u8>,
    entries: Vec<Pending>,
    plan: StemPlan,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    start: usize,
    shape: EntryShape,
    out_of_line: bool,
}

/// The result of [`PageBuilder::offer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offered {
    Added,
    /// The entry was not added, because it belongs on the next page.
    Full,
    /// The entry was not added, because its key is not above the last key.
    OutOfOrder,
}

/// The number of entries that a page takes whatever its limit is, so that even a tree of the longest keys fans out.
const MIN_ENTRIES: usize = 3;

impl PageBuilder {
    /// Creates a builder that finds the page's prefix by itself.
    pub(crate) fn new(level: u8) -> Self {
        Self { is_prefix_fixed: false, ..Self::with_prefix(level, Vec::new()) }
    }

    /// Creates a builder for keys that all begin with `prefix`.
    pub(crate) fn with_prefix(level: u8, prefix: Vec<u8>) -> Self {
        let plan = StemPlan::of(prefix.len(), std::iter::empty());
        let bytes = Vec::with_capacity(BODY_BYTES);
        Self { level, prefix, is_prefix_fixed: true, bytes, entries: Vec::new(), plan }
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// The size of the page's body. It may exceed what a page holds.
    pub(crate) fn used_bytes(&self) -> usize {
        self.plan.used_bytes()
    }

    /// The size of the largest entry if it had no stem.
    pub(crate) fn largest_entry_bytes(&self) -> usize {
        self.entries.iter().map(|entry| self.bytes_without_stem(entry.shape)).max().unwrap_or(0)
    }

    /// The key and the stored value of each entry, and whether the value is out of line.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8], bool)> {
        self.entries.iter().map(|entry| {
            let value = &self.bytes[entry.start + entry.shape.key_len..][..entry.shape.value_len];
            (self.key(entry), value, entry.out_of_line)
        })
    }

    /// Returns the greatest key, which is empty if there is none.
    #[inline]
    pub(crate) fn last_key(&self) -> &[u8] {
        self.entries.last().map_or(&[], |last| self.key(last))
    }

    /// Adds an entry if its key is above all others and the page's body then has at most `limit_bytes`. One comparison with the last
    /// key gives both the order and the size.
    pub(crate) fn offer(&mut self, key: &[u8], value: &[u8], out_of_line: bool, limit_bytes: usize) -> Offered {
        let shape = self.shape(key, value.len());
        let count = self.entries.len();
        if count > self.first_key_slot() && key.get(shape.shared_len) <= self.last_key().get(shape.shared_len) {
            return Offered::OutOfOrder;
        }
        if count >= MIN_ENTRIES && !self.fits(shape, limit_bytes) {
            return Offered::Full;
        }
        self.push_shaped(shape, key, value, out_of_line);
        Offered::Added
    }

    /// Returns whether the page's body would have at most `limit_bytes` with one more entry.
    #[inline]
    fn fits(&self, shape: EntryShape, limit_bytes: usize) -> bool {
        let prefix_len = self.prefix_len_with(shape);
        let is_same_prefix = prefix_len == self.prefix.len();
        let fits_after = |used_bytes| used_bytes + self.bytes_without_stem(shape) <= limit_bytes;
        if is_same_prefix && (fits_after(self.plan.most_bytes()) || fits_after(self.used_bytes())) {
            return true;
        }
        // The page is nearly full, or the key changes its prefix.
        let mut plan = if is_same_prefix { self.plan.clone() } else { self.plan_with_prefix(prefix_len) };
        plan.push(shape);
        plan.used_bytes() <= limit_bytes
    }

    /// Adds an entry whose key is above all others. The first key of an internal page is ignored.
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8], out_of_line: bool) {
        self.push_shaped(self.shape(key, value.len()), key, value, out_of_line);
    }

    #[inline(always)]
    fn push_shaped(&mut self, shape: EntryShape, key: &[u8], value: &[u8], out_of_line: bool) {
        let prefix_len = self.prefix_len_with(shape);
        if prefix_len != self.prefix.len() {
            key[..prefix_len].clone_into(&mut self.prefix);
            self.plan = self.plan_with_prefix(prefix_len);
        }
        self.plan.push(shape);
        self.entries.push(Pending { start: self.bytes.len(), shape, out_of_line });
        self.bytes.extend_from_slice(&key[..shape.key_len]);
        self.bytes.extend_from_slice(value);
    }

    /// Removes all entries, and keeps their memory for the next page.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
        self.plan = self.plan_with_prefix(self.prefix.len());
    }

    /// Replaces the contents of `page`, except for its LSN. If the entries do not fit, the page is unchanged.
    pub(crate) fn write_to(&self, page: &mut Page, flags: u8, tree: TreeId) -> Result<(), RedoError> {
        if self.used_bytes() > BODY_BYTES {
            return Err(super::edit::NO_ROOM);
        }
        let kind = if self.level == 0 { PageKind::Leaf } else { PageKind::Internal };
        page.format_slotted(kind, self.level, flags, tree, &self.prefix)?;
        let stems = self.plan.clone().into_stems();
        page.put_stems(
            stems.iter().map(|stem| &self.key(&self.entries[stem.slots.start])[self.prefix.len()..stem.end]),
        );
        let mut passed = 0;
        for (slot, (key, value, out_of_line)) in self.entries().enumerate() {
            passed += usize::from(stems.get(passed).is_some_and(|stem| stem.slots.end == slot));
            let key = match stems.get(passed) {
                Some(stem) if stem.slots.contains(&slot) => RankedKey { rank: 2 * passed + 1, rest: &key[stem.end..] },
                _ if slot < self.first_key_slot() => RankedKey { rank: 0, rest: &[] },
                _ => RankedKey { rank: 2 * passed, rest: &key[self.prefix.len()..] },
            };
            page.push_last(key, value, out_of_line);
        }
        assert_eq!(page.used_bytes(), self.used_bytes(), "a page has the size that was planned");
        Ok(())
    }

    fn first_key_slot(&self) -> usize {
        usize::from(self.level > 0)
    }

    fn key(&self, entry: &Pending) -> &[u8] {
        &self.bytes[entry.start..entry.start + entry.shape.key_len]
    }

    /// Returns the shape that an entry would have as the next one.
    #[inline(always)]
    fn shape(&self, key: &[u8], value_len: usize) -> EntryShape {
        let key_len = if self.entries.len() < self.first_key_slot() { 0 } else { key.len() };
        let shared_len = common_prefix_len(self.last_key(), key);
        EntryShape { key_len, shared_len, value_len }
    }

    fn prefix_len_with(&self, next: EntryShape) -> usize {
        if self.is_prefix_fixed {
            self.prefix.len()
        } else if self.entries.len() <= self.first_key_slot() + 1 {
            // The first key alone has no prefix, and the second key sets it.
            next.shared_len
        } else {
            next.shared_len.min(self.prefix.len())
        }
    }

    fn plan_with_prefix(&self, prefix_len: usize) -> StemPlan {
        StemPlan::of(prefix_len, self.entries.iter().map(|entry| entry.shape))
    }

    fn bytes_without_stem(&self, entry: EntryShape) -> usize {
        stored_bytes(entry.key_len.saturating_sub(self.prefix.len()), entry.value_len)
    }
}
