//! The choice of the stems with which the entries of a page take the fewest bytes.
//!
//! A *group* is a maximal run of two or more keys that begin with the same bytes. Groups nest like the nodes of a trie. A group
//! either gets one stem or leaves the choice to the groups inside it, whichever saves more. The keys arrive in order, so only the
//! groups around the last key are undecided.
//!
//! No other choice takes fewer bytes. Splits rely on that: entries that fitted one page also fit a page that is written anew.
//! Redo makes this choice when it rebuilds a page, so **any change to the result is a change of the stored format**.

use std::ops::Range;

use super::slot::{HEAD_BYTES, LENGTH_BYTES, key_heap_bytes, stored_bytes};
use super::{HEADER_BYTES, PREFIX_START};

/// The lengths that decide how an entry is stored. The keyless first entry of an internal page has a key of length zero.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryShape {
    pub key_len: usize,
    /// The length of the common prefix of this key and the key before it.
    pub shared_len: usize,
    pub value_len: usize,
}

/// A chosen stem.
#[derive(Clone, Debug)]
pub(super) struct Stem {
    pub slots: Range<usize>,
    /// The length of the page's prefix and the stem together.
    pub end: usize,
}

/// A group that the next key may still join.
#[derive(Clone, Copy, Debug)]
struct Group {
    first_slot: usize,
    /// The length of the common prefix of the keys.
    shared_len: usize,
    longest_key_len: usize,
    /// The bytes that a stem for the whole group would take out of the heap.
    removed_bytes: usize,
    /// The bytes that the stems of the finished groups inside this group save.
    inner_saved_bytes: usize,
}

impl Group {
    fn add(&mut self, key_len: usize, prefix_len: usize) {
        self.longest_key_len = self.longest_key_len.max(key_len);
        self.removed_bytes += key_heap_bytes(key_len - prefix_len) - key_heap_bytes(key_len - self.shared_len);
    }

    /// The best end for the group's stem. Bytes that fit the heads cost nothing there, but the stem must exclude the adjacent
    /// keys, which share `outer_len` bytes with the group.
    fn stem_end(&self, outer_len: usize) -> usize {
        self.longest_key_len.saturating_sub(HEAD_BYTES).clamp(outer_len + 1, self.shared_len)
    }

    /// The bytes that one stem for the whole group saves.
    fn saved_bytes(&self, outer_len: usize, prefix_len: usize) -> usize {
        self.removed_bytes.saturating_sub(LENGTH_BYTES + self.stem_end(outer_len) - prefix_len)
    }
}

/// The best stems for a growing sequence of entries, under a given prefix.
#[derive(Clone, Debug)]
pub(super) struct StemPlan {
    prefix_len: usize,
    key_lens: Vec<usize>,
    /// The groups around the last key, outermost first.
    open: Vec<Group>,
    /// The stems of finished groups. An open group may still replace those inside it.
    stems: Vec<Stem>,
    /// The size of the page's body if no key of an open group had a stem.
    bytes: usize,
}

impl StemPlan {
    /// Plans a page with these entries.
    pub(super) fn of(prefix_len: usize, entries: impl Iterator<Item = EntryShape>) -> Self {
        let bytes = PREFIX_START - HEADER_BYTES + prefix_len;
        let key_lens = Vec::with_capacity(entries.size_hint().0);
        let mut plan = Self { prefix_len, key_lens, open: Vec::new(), stems: Vec::new(), bytes };
        entries.for_each(|entry| plan.push(entry));
        plan
    }

    /// Adds an entry after the others.
    #[inline]
    pub(super) fn push(&mut self, entry: EntryShape) {
        let shared_len = entry.shared_len.max(self.prefix_len);
        // Otherwise the key joins the innermost group, as most consecutive numbers do.
        if shared_len != self.shared_len_at(self.open.len()) {
            self.finish_groups(shared_len);
        }
        for group in &mut self.open {
            group.add(entry.key_len, self.prefix_len);
        }
        self.key_lens.push(entry.key_len);
        let suffix_len = entry.key_len.saturating_sub(self.prefix_len);
        self.bytes += stored_bytes(suffix_len, entry.value_len);
    }

    /// Returns an upper bound on [`StemPlan::used_bytes`] that needs no calculation.
    pub(super) fn most_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the page's body with the best stems.
    pub(super) fn used_bytes(&self) -> usize {
        let saved = self.open.iter().enumerate().rev().fold(0, |inner, (depth, group)| {
            group.saved_bytes(self.shared_len_at(depth), self.prefix_len).max(group.inner_saved_bytes + inner)
        });
        self.bytes - saved
    }

    /// Returns the best stems in ascending order.
    pub(super) fn into_stems(mut self) -> Vec<Stem> {
        self.finish_groups(self.prefix_len);
        self.stems
    }

    /// The number of bytes that are shared within `depth` open groups.
    fn shared_len_at(&self, depth: usize) -> usize {
        self.open[..depth].last().map_or(self.prefix_len, |group| group.shared_len)
    }

    /// Decides the groups that end before a key which shares `shared_len` bytes with the last key, and opens the group
    /// of these two keys.
    fn finish_groups(&mut self, shared_len: usize) {
        let count = self.key_lens.len();
        let mut first_slot = count.saturating_sub(1);
        let mut saved = 0;
        while let Some(group) = self.open.pop_if(|group| group.shared_len > shared_len) {
            let outer_len = self.shared_len_at(self.open.len()).max(shared_len);
            let own = group.saved_bytes(outer_len, self.prefix_len);
            first_slot = group.first_slot;
            saved += group.inner_saved_bytes;
            if own > saved {
                saved = own;
                self.stems.truncate(self.stems.partition_point(|stem| stem.slots.start < first_slot));
                self.stems.push(Stem { slots: first_slot..count, end: group.stem_end(outer_len) });
            }
        }
        if shared_len > self.shared_len_at(self.open.len()) {
            let mut group =
                Group { first_slot, shared_len, longest_key_len: 0, removed_bytes: 0, inner_saved_bytes: 0 };
            self.key_lens[first_slot..].iter().for_each(|key_len| group.add(*key_len, self.prefix_len));
            self.open.push(group);
        }
        match self.open.last_mut() {
            Some(group) => group.inner_saved_bytes += saved,
            None => self.bytes -= saved,
        }
    }
}
