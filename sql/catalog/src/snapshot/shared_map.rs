//! [`SharedMap`]: a copy-on-write ordered map.
//!
//! Entries lie in chunks of at most [`CHUNK`], each behind an `Arc`. A copy costs one reference; changing an entry of a
//! copy costs the list of chunks and one chunk. It suits maps that are read often and changed rarely.

use std::cmp::Ordering;
use std::sync::Arc;

/// The maximum number of entries in a chunk of the map.
const CHUNK: usize = 64;

/// A list of entries, ascending by key.
type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A copy-on-write ordered map that is cheap to clone. It suits maps that are read often and changed rarely.
#[derive(Debug)]
pub(crate) struct SharedMap<K, V> {
    /// The chunks in ascending key order. No chunk is empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self { chunks: Arc::clone(&self.chunks), len: self.len }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K, V> SharedMap<K, V> {
    /// Returns the value of the entry for which `compare` returns `Equal`. `compare` orders a key relative to the key
    /// being sought.
    pub fn find(&self, compare: impl Fn(&K) -> Ordering) -> Option<&V> {
        let (chunk, position) = self.position(compare).ok()?;
        Some(&self.chunks[chunk][position].1)
    }

    /// Returns the adjacent entries for which `compare` returns `Equal`.
    pub fn find_all<'m>(&'m self, compare: impl Fn(&K) -> Ordering + 'm) -> impl Iterator<Item = (&'m K, &'m V)> + 'm {
        let below = |chunk: &Chunk<K, V>| chunk.last().is_some_and(|(key, _)| compare(key).is_lt());
        let chunks = &self.chunks[self.chunks.partition_point(below)..];
        let entries = Entries::of(chunks);
        let equal = entries.map(move |(key, value)| (compare(key), key, value)).skip_while(|(order, ..)| order.is_lt());
        equal.take_while(|(order, ..)| order.is_eq()).map(|(_, key, value)| (key, value))
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// All entries, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        Entries::of(&self.chunks)
    }

    /// All values, by key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Chunk and position of a key, or where it belongs.
    fn position(&self, compare: impl Fn(&K) -> Ordering) -> Result<(usize, usize), (usize, usize)> {
        let after = self.chunks.partition_point(|chunk| compare(&chunk[0].0).is_le());
        let chunk = after.saturating_sub(1);
        let Some(entries) = self.chunks.get(chunk) else { return Err((0, 0)) };
        match entries.binary_search_by(|(key, _)| compare(key)) {
            Ok(position) => Ok((chunk, position)),
            Err(position) => Err((chunk, position)),
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(|other| other.cmp(key))
    }

    /// Returns the entries that `other` may lack or hold with another value. The chunks that the two maps share are skipped, so the
    /// cost is small if one map is a changed copy of the other.
    pub fn unshared_with<'m>(&'m self, other: &'m Self) -> impl Iterator<Item = &'m (K, V)> {
        let is_shared = |chunk: &Chunk<K, V>| {
            let found = other.chunks.binary_search_by(|theirs| theirs[0].0.cmp(&chunk[0].0));
            found.is_ok_and(|at| Arc::ptr_eq(&other.chunks[at], chunk))
        };
        let chunks = if Arc::ptr_eq(&self.chunks, &other.chunks) { &[] } else { &self.chunks[..] };
        chunks.iter().filter(move |chunk| !is_shared(chunk)).flat_map(|chunk| chunk.iter())
    }

    /// The value of a key, to be changed.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, position) = self.position(|other| other.cmp(key)).ok()?;
        let chunk = &mut Arc::make_mut(&mut self.chunks)[chunk];
        Some(&mut Arc::make_mut(chunk)[position].1)
    }

    /// Adds or replaces an entry, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let found = self.position(|other| other.cmp(&key));
        let chunks = Arc::make_mut(&mut self.chunks);
        let (chunk, position) = match found {
            Ok((chunk, position)) => {
                let entry = &mut Arc::make_mut(&mut chunks[chunk])[position];
                return Some(std::mem::replace(&mut entry.1, value));
            }
            Err(place) => place,
        };
        self.len += 1;
        let Some(entries) = chunks.get_mut(chunk) else {
            chunks.push(Arc::new(vec![(key, value)]));
            return None;
        };
        let entries = Arc::make_mut(entries);
        entries.insert(position, (key, value));
        if entries.len() > CHUNK {
            // Keys that come in ascending order leave full chunks behind.
            let at = if position + 1 == entries.len() { CHUNK } else { CHUNK / 2 };
            let upper = entries.split_off(at);
            chunks.insert(chunk + 1, Arc::new(upper));
        }
        None
    }

    /// Takes an entry away.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, position) = self.position(|other| other.cmp(key)).ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[chunk]);
        let (_, value) = entries.remove(position);
        self.len -= 1;
        let left = entries.len();
        if left == 0 {
            chunks.remove(chunk);
        } else if let Some(next) = chunks.get(chunk + 1)
            && left + next.len() <= CHUNK / 2
        {
            let next = chunks.remove(chunk + 1);
            Arc::make_mut(&mut chunks[chunk]).extend(next.iter().cloned());
        }
        Some(value)
    }
}

/// An iterator over the entries of some chunks.
///
/// `flat_map` would give the same entries. But it compiles the body of a loop three times, for each of the catalog's many searches.
struct Entries<'m, K, V> {
    current: std::slice::Iter<'m, (K, V)>,
    later: std::slice::Iter<'m, Chunk<K, V>>,
}

impl<'m, K, V> Entries<'m, K, V> {
    fn of(chunks: &'m [Chunk<K, V>]) -> Self {
        Self { current: Default::default(), later: chunks.iter() }
    }
}

impl<'m, K, V> Iterator for Entries<'m, K, V> {
    type Item = (&'m K, &'m V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.current.next() {
                return Some((key, value));
            }
            self.current = self.later.next()?.iter();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{CHUNK, SharedMap};

    /// Compares the map with a `BTreeMap` while it grows and shrinks. Copies taken along the way must keep their
    /// contents.
    #[test]
    fn behaves_as_an_ordered_map_and_copies_stay_as_they_were() {
        let mut map = SharedMap::default();
        let mut model = BTreeMap::new();
        let mut copies = Vec::new();
        let mut state = 1u64;
        for step in 0..20_000u64 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let key = if step % 3 == 0 { step } else { (state >> 33) % 2_000 };
            if step < 10_000 && !state.is_multiple_of(5) {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.len(), model.len());
            let hundred = |other: &u64| (other / 100).cmp(&(key / 100));
            assert!(map.find_all(hundred).eq(model.range(key / 100 * 100..key / 100 * 100 + 100)));
            if step % 4_000 == 0 {
                copies.push((map.clone(), model.clone()));
            }
        }
        if let Some(value) = map.get_mut(&9_999) {
            *value += 1;
            *model.get_mut(&9_999).unwrap() += 1;
        }
        copies.push((map, model));
        for (map, model) in &copies {
            assert!(map.iter().eq(model), "{} entries", model.len());
        }
    }

    #[test]
    fn a_copy_shares_all_but_the_chunks_that_have_changed() {
        let mut before = SharedMap::default();
        for key in 0..100 * CHUNK {
            before.insert(key, 0);
        }
        let mut after = before.clone();
        assert_eq!(before.unshared_with(&after).count(), 0);
        after.insert(700, 1);
        after.remove(&(20 * CHUNK));
        let unshared = Vec::from_iter(before.unshared_with(&after).map(|(key, _)| *key));
        assert!(unshared.contains(&700) && unshared.contains(&(20 * CHUNK)));
        assert_eq!(unshared.len(), 2 * CHUNK);
    }
}
