//! [`TreeWrites`]: a sorted map from keys to writes, which allocates no memory for a single key.
//!
//! The map is a list of short sorted *chunks*, each with one buffer for the bytes of its keys. A key above all others, which is the usual case
//! in a load or a range deletion, is looked up or appended after one comparison. The map is sorted at all times, because a loop may
//! write a row and scan a range by turns.

use std::ops::Bound;

use alluvium_storage::page::{compare_keys, key_head};
use smallvec::SmallVec;

use super::Write;

/// The maximum number of entries in a chunk. An insertion moves half of them on average.
const CHUNK_ENTRIES: usize = 64;
/// The least amount by which the buffer of a chunk grows. It otherwise grows by a quarter, since unused capacity is not accounted for.
const MIN_GROWTH_BYTES: usize = 256;

/// A tree's writes by key, in memory.
#[derive(Clone, Default)]
pub(crate) struct TreeWrites {
    /// The chunks in key order. None is empty.
    chunks: SmallVec<Chunk, 1>,
    len: usize,
}

#[derive(Clone, Default)]
struct Chunk {
    /// The [head](key_head) of the first key, which spares most searches a look into the chunk.
    head: u128,
    /// The bytes of the keys, in any order and without gaps.
    keys: Vec<u8>,
    entries: Vec<Entry>,
}

#[derive(Clone)]
struct Entry {
    key_start: u32,
    key_len: u32,
    write: Write,
}

/// The place of an entry in a map that does not change. The end of the map is the first entry of the chunk after the last.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    chunk: usize,
    entry: usize,
}

impl Entry {
    #[inline]
    fn key<'k>(&self, keys: &'k [u8]) -> &'k [u8] {
        &keys[self.key_start as usize..][..self.key_len as usize]
    }
}

impl Chunk {
    /// Builds a chunk from entries whose keys are in another buffer.
    fn of(mut entries: Vec<Entry>, source: &[u8]) -> Self {
        let mut keys = Vec::with_capacity(entries.iter().map(|entry| entry.key_len as usize).sum());
        for entry in &mut entries {
            let key = entry.key(source);
            entry.key_start = keys.len() as u32;
            keys.extend_from_slice(key);
        }
        Self { head: key_head(entries[0].key(&keys)), keys, entries }
    }

    fn insert(&mut self, at: usize, key: &[u8], write: Write) {
        if self.keys.capacity() - self.keys.len() < key.len() {
            self.keys.reserve_exact(key.len().max(self.keys.len() / 4).max(MIN_GROWTH_BYTES));
        }
        let key_start = u32::try_from(self.keys.len()).expect("keys are short");
        self.keys.extend_from_slice(key);
        self.entries.insert(at, Entry { key_start, key_len: key.len() as u32, write });
        if at == 0 {
            self.head = key_head(key);
        }
    }
}

impl TreeWrites {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the greatest key.
    #[inline]
    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        let chunk = self.chunks.last()?;
        Some(chunk.entries.last()?.key(&chunk.keys))
    }

    /// Returns the position of a key, or else the place for it, which may be the end of a chunk.
    fn search(&self, key: &[u8]) -> Result<Position, Position> {
        let Some(last_key) = self.last_key() else { return Err(Position::default()) };
        if compare_keys(last_key, key).is_lt() {
            let chunk = self.chunks.len() - 1;
            return Err(Position { chunk, entry: self.chunks[chunk].entries.len() });
        }
        let head = key_head(key);
        let is_reached = |chunk: &Chunk| {
            chunk.head.cmp(&head).then_with(|| compare_keys(chunk.entries[0].key(&chunk.keys), key)).is_le()
        };
        let chunk = self.chunks[1..].partition_point(is_reached);
        let Chunk { keys, entries, .. } = &self.chunks[chunk];
        let position = |entry| Position { chunk, entry };
        entries.binary_search_by(|entry| compare_keys(entry.key(keys), key)).map(position).map_err(position)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Write> {
        self.search(key).ok().map(|position| self.at(position).1)
    }

    /// Sets the write of a key, and returns the one that it replaces.
    pub(crate) fn insert(&mut self, key: &[u8], write: Write) -> Option<Write> {
        let Position { mut chunk, mut entry } = match self.search(key) {
            Ok(found) => {
                return Some(std::mem::replace(&mut self.chunks[found.chunk].entries[found.entry].write, write));
            }
            Err(place) => place,
        };
        if self.chunks.is_empty() {
            self.chunks.push(Chunk::default());
        } else if entry == CHUNK_ENTRIES && chunk + 1 == self.chunks.len() {
            // Ascending keys leave full chunks behind.
            self.chunks.push(Chunk { entries: Vec::with_capacity(CHUNK_ENTRIES), ..Chunk::default() });
            chunk += 1;
            entry = 0;
        } else if self.chunks[chunk].entries.len() == CHUNK_ENTRIES {
            let Chunk { keys, mut entries, .. } = std::mem::take(&mut self.chunks[chunk]);
            self.chunks.insert(chunk + 1, Chunk::of(entries.split_off(CHUNK_ENTRIES / 2), &keys));
            self.chunks[chunk] = Chunk::of(entries, &keys);
            if entry > CHUNK_ENTRIES / 2 {
                chunk += 1;
                entry -= CHUNK_ENTRIES / 2;
            }
        }
        self.chunks[chunk].insert(entry, key, write);
        self.len += 1;
        None
    }

    /// Removes a key, and returns its write.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Write> {
        let Position { chunk, entry } = self.search(key).ok()?;
        let Chunk { head, keys, entries } = &mut self.chunks[chunk];
        let Entry { key_start, key_len, write } = entries.remove(entry);
        self.len -= 1;
        if entries.is_empty() {
            self.chunks.remove(chunk);
            return Some(write);
        }
        keys.drain(key_start as usize..(key_start + key_len) as usize);
        entries.iter_mut().filter(|entry| entry.key_start > key_start).for_each(|entry| entry.key_start -= key_len);
        *head = key_head(entries[0].key(keys));
        if entries.len() <= entries.capacity() / 4 {
            entries.shrink_to_fit();
            keys.shrink_to_fit();
        }
        Some(write)
    }

    /// Returns the keys and their writes in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &Write)> + Clone {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter().map(|entry| (entry.key(&chunk.keys), &entry.write)))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|(key, _)| key)
    }

    /// Passes the keys and their writes to `take` in ascending order, and frees the map as it goes.
    pub(crate) fn consume(self, mut take: impl FnMut(&[u8], Write)) {
        for Chunk { keys, entries, .. } in self.chunks {
            entries.into_iter().for_each(|entry| take(entry.key(&keys), entry.write));
        }
    }

    /// Returns the positions of the keys between two bounds. The range is empty if the bounds are inverted.
    pub(super) fn range(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> std::ops::Range<Position> {
        let from = |key| self.normalized(self.search(key).unwrap_or_else(|place| place));
        let above = |key| self.search(key).map_or_else(|place| self.normalized(place), |found| self.after(found));
        let start = match lower {
            Bound::Included(key) => from(key),
            Bound::Excluded(key) => above(key),
            Bound::Unbounded => Position::default(),
        };
        let end = match upper {
            Bound::Included(key) => above(key),
            Bound::Excluded(key) => from(key),
            Bound::Unbounded => Position { chunk: self.chunks.len(), entry: 0 },
        };
        start..end
    }

    #[inline]
    pub(super) fn at(&self, position: Position) -> (&[u8], &Write) {
        let chunk = &self.chunks[position.chunk];
        let entry = &chunk.entries[position.entry];
        (entry.key(&chunk.keys), &entry.write)
    }

    pub(super) fn after(&self, position: Position) -> Position {
        self.normalized(Position { entry: position.entry + 1, ..position })
    }

    pub(super) fn before(&self, position: Position) -> Position {
        match position {
            Position { chunk, entry: 0 } => {
                Position { chunk: chunk - 1, entry: self.chunks[chunk - 1].entries.len() - 1 }
            }
            Position { chunk, entry } => Position { chunk, entry: entry - 1 },
        }
    }

    /// Replaces the end of a chunk by the start of the next.
    fn normalized(&self, place: Position) -> Position {
        let is_end = self.chunks.get(place.chunk).is_some_and(|chunk| place.entry == chunk.entries.len());
        if is_end { Position { chunk: place.chunk + 1, entry: 0 } } else { place }
    }
}

impl<K: AsRef<[u8]>> Extend<(K, Write)> for TreeWrites {
    fn extend<I: IntoIterator<Item = (K, Write)>>(&mut self, writes: I) {
        for (key, write) in writes {
            self.insert(key.as_ref(), write);
        }
    }
}

impl<K: AsRef<[u8]>> FromIterator<(K, Write)> for TreeWrites {
    fn from_iter<I: IntoIterator<Item = (K, Write)>>(writes: I) -> Self {
        let mut map = Self::new();
        map.extend(writes);
        map
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::hash::BuildHasher;
    use std::ops::RangeBounds;

    use super::*;
    use crate::writes::Writes;

    #[test]
    fn the_map_behaves_like_a_standard_one() {
        let draw =
            |step: u64, purpose: u64| foldhash::quality::FixedState::default().hash_one((step, purpose)) as usize;
        // There are empty keys, keys with equal heads, and keys that differ only by zeros at their end.
        let key = |bits: usize| [vec![0; bits % 3 * 9], vec![(bits >> 8) as u8; (bits >> 16) % 3]].concat();
        let bound = |bits: usize| {
            [Bound::Included(key(bits)), Bound::Excluded(key(bits)), Bound::Unbounded][(bits >> 32) % 3].clone()
        };
        let mut map = TreeWrites::new();
        let mut model = BTreeMap::new();
        for step in 0..24_000_u64 {
            let key = key(draw(step, 0));
            assert_eq!(map.get(&key), model.get(&key));
            if step % 12_000 < 3000 && draw(step, 1) % 5 > 0 {
                let write = Write::Put(step.to_be_bytes().to_vec().into());
                assert_eq!(map.insert(&key, write.clone()), model.insert(key, write));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert_eq!((map.len(), map.last_key()), (model.len(), model.keys().next_back().map(Vec::as_slice)));
            if step % 100 == 0 {
                assert!(map.iter().eq(model.iter().map(|(key, write)| (&key[..], write))));
                let range = (bound(draw(step, 2)), bound(draw(step, 3)));
                let [lower, upper] = [&range.0, &range.1].map(|end| end.as_ref().map(Vec::as_slice));
                let mut expected: Vec<_> = model.keys().filter(|key| range.contains(*key)).cloned().collect();
                for forward in [true, false] {
                    let mut cursor =
                        Writes::of_memory(Default::default(), map.clone()).cursor(lower, upper, forward).unwrap();
                    let found = std::iter::from_fn(|| cursor.pop().unwrap()).map(|(key, _)| key.to_vec());
                    assert_eq!(found.collect::<Vec<_>>(), expected);
                    expected.reverse();
                }
            }
        }
    }

    #[test]
    fn many_keys_share_a_buffer() {
        let chunks = |factor: u32| {
            TreeWrites::from_iter((0..6400).map(|key| (factor.wrapping_mul(key).to_be_bytes(), Write::Delete)))
                .chunks
                .len()
        };
        assert_eq!(chunks(1), 100);
        assert!(chunks(u32::MAX) <= 200 && chunks(2_654_435_761) <= 200);
    }
}
