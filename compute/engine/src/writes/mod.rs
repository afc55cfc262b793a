//! [`Writes`]: all writes to one tree at one time, in memory and in runs on disk.

mod map;

use std::ops::{Bound, Range};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::TreeId;
use alluvium_storage::batch::CatalogKeys;
use alluvium_storage::spill::{Merge, Run, SpillError};
use bytes::Bytes;

use self::map::Position;
pub(crate) use self::map::TreeWrites;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    /// The new value.
    Put(Bytes),
    /// The key is gone.
    Delete,
}

impl Write {
    /// The value, if there is one.
    pub(crate) fn value(&self) -> Option<&Bytes> {
        match self {
            Write::Put(value) => Some(value),
            Write::Delete => None,
        }
    }

    pub(crate) fn of_spilled(value: Option<&[u8]>) -> Self {
        value.map_or(Write::Delete, |value| Write::Put(Bytes::copy_from_slice(value)))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.value().map_or(0, Bytes::len)
    }
}

#[cold]
pub(crate) fn spill_failed(error: SpillError) -> SqlError {
    match &error {
        SpillError::Limit { limit_bytes } => {
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "transaction is too large")
                .with_detail(format!("Uncommitted writes on disk would exceed {limit_bytes} bytes."))
                .with_hint("Split it into several transactions, or create and load the table in one transaction.")
        }
        SpillError::Share { used_bytes, free_bytes } => {
            let used = used_bytes / 1024;
            let free = free_bytes / 1024;
            SqlError::new(SqlState::DISK_FULL, "uncommitted writes exceed this transaction's share of the disk")
                .with_detail(format!("They would take {used}kB and leave {free}kB to other sessions."))
                .with_hint(
                    "A transaction may use at most half of the available disk space. Split it, or add disk space.",
                )
        }
        SpillError::Io(_) if error.is_disk_full() => SqlError::new(
            SqlState::DISK_FULL,
            format!("could not spill the writes of a large transaction to disk: {error}"),
        ),
        _ => SqlError::of_spill(error),
    }
}

/// Returns a key prefixed with its tree, as runs store it. A run holds the writes of all trees.
pub(crate) fn spilled_key(tree: TreeId, key: &[u8]) -> Vec<u8> {
    let mut spilled = Vec::with_capacity(TREE_BYTES + key.len());
    spilled.extend_from_slice(&tree.0.0.to_be_bytes());
    spilled.extend_from_slice(key);
    spilled
}

const TREE_BYTES: usize = 8;

/// An immutable view of all writes to one tree, in memory and in runs on disk.
#[derive(Clone)]
pub(crate) struct Writes {
    tree: TreeId,
    /// The newest writes.
    memory: Arc<TreeWrites>,
    /// Maps that an open statement keeps apart from `memory`, newest first. Newer than all runs.
    older: Vec<Arc<TreeWrites>>,
    /// The runs on disk, oldest first.
    runs: Vec<Arc<Run>>,
}

impl Writes {
    /// Combines in-memory maps, given newest first, with runs on disk. Returns `None` if there is neither a map nor a
    /// run.
    #[inline]
    pub(crate) fn new(
        tree: TreeId,
        mut maps: impl Iterator<Item = Arc<TreeWrites>>,
        runs: Vec<Arc<Run>>,
    ) -> Option<Self> {
        let memory = maps.next().or_else(|| (!runs.is_empty()).then(Arc::default))?;
        Some(Self { tree, memory, older: maps.collect(), runs })
    }

    /// Writes that are all in memory.
    pub(crate) fn of_memory(tree: TreeId, memory: TreeWrites) -> Self {
        Self { tree, memory: Arc::new(memory), older: Vec::new(), runs: Vec::new() }
    }

    /// Returns the tree that the writes apply to.
    pub(crate) fn tree(&self) -> TreeId {
        self.tree
    }

    /// Returns all writes, if they are in a single in-memory map.
    pub(crate) fn in_memory(&self) -> Option<&TreeWrites> {
        (self.runs.is_empty() && self.older.is_empty()).then_some(&self.memory)
    }

    /// Returns an upper bound on the number of writes. Runs also hold the writes of other trees.
    pub(crate) fn max_entries(&self) -> u64 {
        let in_memory = self.older.iter().chain([&self.memory]).map(|map| map.len() as u64);
        in_memory.chain(self.runs.iter().map(|run| run.entries())).sum()
    }

    /// Returns the approximate size of the runs, which also hold the writes of other trees.
    pub(crate) fn disk_bytes(&self) -> usize {
        self.runs.iter().map(|run| run.disk_bytes()).sum()
    }

    /// Returns a shared reference to all writes, if they are in a single in-memory map.
    pub(crate) fn shared(&self) -> Option<Arc<TreeWrites>> {
        self.in_memory().map(|_| self.memory.clone())
    }

    /// Returns the written keys, possibly with duplicates, if no write is on disk.
    pub(crate) fn keys_in_memory(&self) -> Option<Vec<Bytes>> {
        let keys = self.older.iter().chain([&self.memory]).flat_map(|map| map.keys());
        self.runs.is_empty().then(|| keys.map(Bytes::copy_from_slice).collect())
    }

    /// Whether all keys are known to begin with a byte. The commit reports a run that cannot be read.
    pub(crate) fn all_begin_with(&self, byte: u8) -> bool {
        [true, false].into_iter().all(|forward| {
            let end = self.cursor(Bound::Unbounded, Bound::Unbounded, forward);
            end.is_ok_and(|end| end.peek().is_none_or(|(key, _)| key.starts_with(&[byte])))
        })
    }

    /// Returns the written keys in the form in which the log lists them, unless there are too many. An unreadable run
    /// is reported by the commit.
    pub(crate) fn catalog_keys(&self) -> Option<CatalogKeys> {
        let mut cursor = self.cursor(Bound::Unbounded, Bound::Unbounded, true).ok()?;
        let mut keys = CatalogKeys::default();
        while let Some((key, _)) = cursor.pop().ok()? {
            keys = keys.with(&key)?;
        }
        Some(keys)
    }

    /// A cursor over a range, before its first write.
    pub(crate) fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, forward: bool) -> Result<WritesCursor> {
        let open = |map: &Arc<TreeWrites>| MapCursor::new(map.clone(), lower, upper, forward);
        let memory = MemoryCursor { newest: open(&self.memory), older: self.older.iter().map(open).collect() };
        let runs = if self.runs.is_empty() { None } else { Some(self.merge(lower, upper, forward)?) };
        let mut cursor = WritesCursor { memory, runs, next: None };
        cursor.find()?;
        Ok(cursor)
    }

    fn merge(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, forward: bool) -> Result<RunsCursor> {
        let end = |bound: Bound<&[u8]>| bound.map(|key| spilled_key(self.tree, key));
        let lower = match end(lower) {
            Bound::Unbounded => Bound::Included(spilled_key(self.tree, &[])),
            bound => bound,
        };
        let upper = match end(upper) {
            Bound::Unbounded => {
                let next = TreeId(alluvium_storage::PageNo(self.tree.0.0 + 1));
                Bound::Excluded(spilled_key(next, &[]))
            }
            bound => bound,
        };
        // Newest first: of equal keys the first counts.
        let cursors = self.runs.iter().rev().map(|run| {
            let mut cursor = run.cursor();
            if forward {
                cursor.seek_from(lower.as_ref().map(|key| &key[..]))?;
            } else {
                cursor.seek_until(upper.as_ref().map(|key| &key[..]))?;
            }
            Ok(cursor)
        });
        let cursors = cursors.collect::<Result<Vec<_>, SpillError>>().map_err(spill_failed)?;
        let end = if forward { upper } else { lower };
        Ok(RunsCursor { merge: Merge::new(cursors, forward), end, forward })
    }
}

/// A cursor over a key range of the writes that were spilled to sorted runs.
struct RunsCursor {
    merge: Merge,
    /// The far end of the range.
    end: Bound<Vec<u8>>,
    forward: bool,
}

impl RunsCursor {
    fn peek(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let (spilled, value) = self.merge.entry()?;
        let within = match (&self.end, self.forward) {
            (Bound::Included(end), true) => spilled <= &end[..],
            (Bound::Excluded(end), true) => spilled < &end[..],
            (Bound::Included(end), false) => spilled >= &end[..],
            (Bound::Excluded(end), false) => spilled > &end[..],
            (Bound::Unbounded, _) => true,
        };
        within.then(|| (&spilled[TREE_BYTES..], value))
    }
}

/// A position in a tree's writes, within a range and in one direction.
pub(crate) struct WritesCursor {
    memory: MemoryCursor,
    runs: Option<RunsCursor>,
    next: Option<(Box<[u8]>, Write)>,
}

impl WritesCursor {
    /// Returns the current write.
    pub(crate) fn peek(&self) -> Option<(&[u8], &Write)> {
        self.next.as_ref().map(|(key, write)| (&**key, write))
    }

    /// Returns the current write and advances the cursor.
    pub(crate) fn pop(&mut self) -> Result<Option<(Box<[u8]>, Write)>> {
        let taken = self.next.take();
        self.find()?;
        Ok(taken)
    }

    fn find(&mut self) -> Result<()> {
        let Some(runs) = &mut self.runs else {
            self.next = self.memory.pop();
            return Ok(());
        };
        let order = match (self.memory.peek(), runs.peek()) {
            (_, None) => {
                self.next = self.memory.pop();
                return Ok(());
            }
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some(memory), Some((spilled, _))) if runs.forward => memory.cmp(spilled),
            (Some(memory), Some((spilled, _))) => spilled.cmp(memory),
        };
        if order.is_gt() {
            self.next = runs.peek().map(|(key, value)| (key.into(), Write::of_spilled(value)));
        } else {
            self.next = self.memory.pop();
        }
        // What is in memory is newer than the same key in a run.
        if order.is_ge() { runs.merge.advance_key().map_err(spill_failed) } else { Ok(()) }
    }
}

/// A position among the writes in memory.
struct MemoryCursor {
    newest: MapCursor,
    /// The cursors of the older maps, newest first.
    older: Vec<MapCursor>,
}

impl MemoryCursor {
    fn peek(&self) -> Option<&[u8]> {
        let keys = self.older.iter().chain([&self.newest]).filter_map(MapCursor::peek);
        if self.newest.forward { keys.min() } else { keys.max() }
    }

    #[inline]
    fn pop(&mut self) -> Option<(Box<[u8]>, Write)> {
        if self.older.is_empty() {
            return self.newest.pop();
        }
        let key = Box::<[u8]>::from(self.peek()?);
        let mut found = None;
        for map in std::iter::once(&mut self.newest).chain(&mut self.older).filter(|map| map.peek() == Some(&key)) {
            found = found.or(map.pop());
        }
        found
    }
}

/// A position in one map.
struct MapCursor {
    writes: Arc<TreeWrites>,
    remaining: Range<Position>,
    forward: bool,
}

impl MapCursor {
    fn new(writes: Arc<TreeWrites>, lower: Bound<&[u8]>, upper: Bound<&[u8]>, forward: bool) -> Self {
        Self { remaining: writes.range(lower, upper), writes, forward }
    }

    fn position(&self) -> Option<Position> {
        let Range { start, end } = self.remaining;
        (start < end).then(|| if self.forward { start } else { self.writes.before(end) })
    }

    fn peek(&self) -> Option<&[u8]> {
        Some(self.writes.at(self.position()?).0)
    }

    fn pop(&mut self) -> Option<(Box<[u8]>, Write)> {
        let position = self.position()?;
        if self.forward {
            self.remaining.start = self.writes.after(position);
        } else {
            self.remaining.end = position;
        }
        let (key, write) = self.writes.at(position);
        Some((key.into(), write.clone()))
    }
}
