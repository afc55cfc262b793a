//! [`Sorter`]: an external sort by key, in bounded memory.

use std::sync::Arc;

use super::arena::{Address, Arena};
use super::{BlockFile, Merge, Run, RunWriter, SpillError, SpillSpace};
use crate::page::prefetch::prefetch;
use crate::page::{common_prefix_len, compare_keys};

/// Runs read at once, a block of each in memory; beyond it they are first merged into longer ones.
const MERGE_RUNS: usize = 64;

const HEAD_BYTES: usize = size_of::<u64>();
/// The number of sorts by heads after which the remaining ties are sorted by their whole keys. So are groups of fewer than
/// [`LEAST_GROUP`] entries.
const MAX_ROUNDS: usize = 8;
const LEAST_GROUP: usize = 8;
/// The distance, in entries, at which prefetches run ahead of reads.
const PREFETCHED_ENTRIES: usize = 12;
/// The length up to which an entry is prefetched. The processor reads ahead by itself in longer entries.
const PREFETCHED_BYTES: usize = 512;

/// An entry in the sorter's memory.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The key's first bytes; during the sort, the first that may differ from those of its neighbours.
    head: u64,
    start: Address,
    key_len: u32,
    value_len: u32,
}

/// A stable external sort. It accepts entries in any order and returns them in key order.
#[derive(Debug)]
pub struct Sorter {
    space: Arc<SpillSpace>,
    limit_bytes: usize,
    bytes: Arena,
    places: Vec<Place>,
    runs: Vec<Arc<Run>>,
    /// The file that new runs are written to. Each pass of merges has its own, which releases the room of the pass before.
    file: Option<Arc<BlockFile>>,
    /// The runs before this one have been merged in the present pass.
    merged: usize,
}

impl Sorter {
    /// The memory overhead of an entry, in addition to its key and value.
    pub const ENTRY_BYTES: usize = size_of::<Place>();

    /// Creates a sorter that uses at most `limit_bytes` of memory, plus the size of the longest entry.
    pub fn new(limit_bytes: usize, space: Arc<SpillSpace>) -> Self {
        Self {
            space,
            limit_bytes,
            bytes: Arena::default(),
            places: Vec::new(),
            runs: Vec::new(),
            file: None,
            merged: 0,
        }
    }

    /// Returns whether an entry of `entry_bytes` fits in memory and nothing has been spilled to disk.
    pub fn has_room(&self, entry_bytes: usize) -> bool {
        self.runs.is_empty() && self.used_bytes() + entry_bytes + size_of::<Place>() <= self.limit_bytes
    }

    fn used_bytes(&self) -> usize {
        self.bytes.used_bytes() + self.places.len() * size_of::<Place>()
    }

    /// Returns whether the sorter has no entries.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty() && self.runs.is_empty()
    }

    /// Adds an entry.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), SpillError> {
        let added = key.len() + value.len() + size_of::<Place>();
        if self.used_bytes() + added > self.limit_bytes {
            self.spill()?;
        }
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("keys and values are shorter than 4 GiB");
        let start = self.bytes.push(key, value);
        self.places.push(Place { head: head(key), start, key_len: length(key), value_len: length(value) });
        Ok(())
    }

    fn sort(&mut self) {
        sort_from(0, MAX_ROUNDS, &mut self.places, &self.bytes);
    }

    fn writer(&mut self) -> Result<RunWriter, SpillError> {
        let file = match &mut self.file {
            Some(file) => file,
            empty => empty.insert(BlockFile::new(&self.space)?),
        };
        Ok(RunWriter::sequential(file))
    }

    /// Writes the entries in memory to a run. Their memory is kept for the next ones.
    pub fn spill(&mut self) -> Result<(), SpillError> {
        if self.places.is_empty() {
            return Ok(());
        }
        self.sort();
        let mut run = self.writer()?;
        for (number, place) in self.places.iter().enumerate() {
            prefetch_ahead(&self.bytes, &self.places, number);
            run.push(key(&self.bytes, place), Some(value(&self.bytes, place)))?;
        }
        self.runs.push(Arc::new(run.finish()?));
        self.places.clear();
        self.bytes.clear();
        Ok(())
    }

    /// Whether entries have been written to disk.
    pub fn has_spilled(&self) -> bool {
        !self.runs.is_empty()
    }

    /// The entries in key order.
    pub fn finish(self) -> Result<Sorted, SpillError> {
        Ok(self.finish_while(&|| true)?.expect("nothing stops it"))
    }

    /// Returns the entries in key order. Stops and returns `None` as soon as `goes_on` returns false during a merge of
    /// runs.
    pub fn finish_while(mut self, goes_on: &dyn Fn() -> bool) -> Result<Option<Sorted>, SpillError> {
        if self.runs.is_empty() {
            self.sort();
            return Ok(Some(Sorted(Inner::Memory { bytes: self.bytes, places: self.places, next: 0 })));
        }
        self.spill()?;
        self.bytes = Arena::default();
        self.places = Vec::new();
        self.file = None;
        while self.runs.len() > MERGE_RUNS {
            if self.merged + 1 >= self.runs.len() {
                self.merged = 0;
                self.file = None;
            }
            let count = MERGE_RUNS.min(self.runs.len() - MERGE_RUNS + 1).min(self.runs.len() - self.merged);
            let some = self.merged..self.merged + count;
            let mut merge = Merge::of_runs(&self.runs[some.clone()])?;
            let mut run = self.writer()?;
            while let Some((key, value)) = merge.entry() {
                if !goes_on() {
                    return Ok(None);
                }
                run.push(key, value)?;
                merge.advance()?;
            }
            // The result takes the place of its inputs, so that equal keys keep their order.
            self.runs.splice(some, [Arc::new(run.finish()?)]);
            self.merged += 1;
        }
        Ok(Some(Sorted(Inner::Merge { merge: Merge::of_runs(&self.runs)?, started: false })))
    }
}

/// Sorts entries whose keys share their first `depth` bytes. It sorts by the abbreviated keys (heads) at that depth,
/// and then sorts each group of ties by the following bytes. Comparisons thus read only `places`, whereas reading a key
/// would miss the CPU cache.
fn sort_from(depth: usize, rounds: usize, places: &mut [Place], bytes: &Arena) {
    // What came first lies first. One wide number is compared without a branch.
    places.sort_unstable_by_key(|place| u128::from(place.head) << u64::BITS | u128::from(place.start.rank()));
    let depth = depth + HEAD_BYTES;
    for group in places.chunk_by_mut(|a, b| a.head == b.head).filter(|group| group.len() > 1) {
        if group.iter().all(|place| place.key_len as usize <= depth) {
            // The heads have covered these keys, so they can differ only in the number of zeros at their ends.
            group.sort_unstable_by_key(|place| (place.key_len, place.start));
            continue;
        }
        group.iter().take(PREFETCHED_ENTRIES).for_each(|place| prefetch_entry(bytes, place));
        if group.len() < LEAST_GROUP || rounds == 1 {
            group.sort_unstable_by(|a, b| compare_keys(key(bytes, a), key(bytes, b)).then(a.start.cmp(&b.start)));
            continue;
        }
        let depth = depth + shared_len(depth, group, bytes);
        for number in 0..group.len() {
            prefetch_ahead(bytes, group, number);
            group[number].head = head(key(bytes, &group[number]).get(depth..).unwrap_or_default());
        }
        sort_from(depth, rounds - 1, group, bytes);
    }
}

/// Returns the number of bytes after `depth` that all keys of a group have in common. The entries of one indexed value thus take one
/// round, however long that value is.
fn shared_len(depth: usize, group: &[Place], bytes: &Arena) -> usize {
    let rest = |place| key(bytes, place).get(depth..).unwrap_or_default();
    let mut shared = rest(&group[0]);
    for (number, place) in group.iter().enumerate() {
        prefetch_ahead(bytes, group, number);
        shared = &shared[..common_prefix_len(shared, rest(place))];
        if shared.is_empty() {
            break;
        }
    }
    shared.len()
}

/// Prefetches an entry that is read some steps after the entry `next`. Sorted entries lie all over `bytes`, and their cache misses
/// thus overlap with the work on earlier entries.
#[inline]
fn prefetch_ahead(bytes: &Arena, places: &[Place], next: usize) {
    if let Some(place) = places.get(next + PREFETCHED_ENTRIES) {
        prefetch_entry(bytes, place);
    }
}

#[inline]
fn prefetch_entry(bytes: &Arena, place: &Place) {
    let entry = bytes.get(place.start, (place.key_len as usize + place.value_len as usize).min(PREFETCHED_BYTES));
    prefetch(entry);
    // An entry is not aligned, so its end may lie in a further cache line.
    if let Some(last) = entry.last() {
        prefetch(last);
    }
}

fn head(key: &[u8]) -> u64 {
    if let Some(head) = key.first_chunk() {
        return u64::from_be_bytes(*head);
    }
    let mut head = [0; HEAD_BYTES];
    let length = key.len();
    head[..length].copy_from_slice(key);
    u64::from_be_bytes(head)
}

#[inline]
fn key<'a>(bytes: &'a Arena, place: &Place) -> &'a [u8] {
    bytes.get(place.start, place.key_len as usize)
}

#[inline]
fn value<'a>(bytes: &'a Arena, place: &Place) -> &'a [u8] {
    let key_len = place.key_len as usize;
    &bytes.get(place.start, key_len + place.value_len as usize)[key_len..]
}

/// The output of a sorter: its entries in key order.
#[derive(Debug)]
pub struct Sorted(Inner);

#[derive(Debug)]
enum Inner {
    Memory { bytes: Arena, places: Vec<Place>, next: usize },
    Merge { merge: Merge, started: bool },
}

impl Sorted {
    /// The next key and value.
    // Not an iterator: what it answers is borrowed.
    #[allow(clippy::should_implement_trait)]
    #[inline]
    pub fn next(&mut self) -> Result<Option<(&[u8], &[u8])>, SpillError> {
        match &mut self.0 {
            Inner::Memory { bytes, places, next } => {
                let Some(place) = places.get(*next) else { return Ok(None) };
                prefetch_ahead(bytes, places, *next);
                *next += 1;
                Ok(Some((key(bytes, place), value(bytes, place))))
            }
            Inner::Merge { merge, started } => {
                if std::mem::replace(started, true) {
                    merge.advance()?;
                }
                Ok(merge.entry().map(|(key, value)| (key, value.unwrap_or_default())))
            }
        }
    }
}
