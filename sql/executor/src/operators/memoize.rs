//! Memoize: a cache of the right side of a lateral join, by the outer values that it reads.
//!
//! The operator may be opened many times, so the cache is in the [`Context`] and ends with the execution. Only the operator that was
//! started last is read. The cache has up to `work_mem`, and is emptied when it is full.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{Datum, Row};

use super::{Factory, Node, Operator, eval_into};
use crate::memory::hashed_bytes;
use crate::{CompiledExpr, Context, Reservation};

/// The number of cache misses after which the hit count is checked.
const TRIAL_MISSES: usize = 1 << 14;
/// The minimum number of hits per `TRIAL_MISSES` misses. With fewer hits, caching stops.
const LEAST_HITS: usize = TRIAL_MISSES / 32;

/// The compiled operator.
pub(crate) struct MemoizeCode {
    pub(crate) slot: usize,
    pub(crate) input: Node,
    pub(crate) keys: Vec<CompiledExpr>,
    /// Whether the consumer only looks for one match, and so tolerates duplicate rows. An incomplete cache entry is
    /// then read first. If it has no match, the input restarts from the beginning. The cached rows cannot be skipped,
    /// because the row order may differ between runs.
    pub(crate) allows_repeats: bool,
}

/// The rows that have been read for one key.
#[derive(Default)]
struct Entry {
    rows: Vec<Row>,
    is_complete: bool,
}

/// The state of one Memoize within an execution.
pub(crate) struct MemoizeCache {
    keys: RowSet,
    /// The cache entry of each key.
    entries: Vec<Entry>,
    memory: Reservation,
    hits: usize,
    misses: usize,
    is_disabled: bool,
}

impl MemoizeCache {
    pub(crate) fn new(memory: Reservation) -> Self {
        Self { keys: RowSet::default(), entries: Vec::new(), memory, hits: 0, misses: 0, is_disabled: false }
    }

    /// The entry of a key, which is added if it is new. `None`: the key is not cached.
    fn entry(&mut self, key: &[Datum]) -> Option<usize> {
        let hash = hash_row(key);
        if let Some(entry) = self.keys.find_identical(hash, key) {
            self.hits += 1;
            return Some(entry);
        }
        self.misses += 1;
        if self.misses == TRIAL_MISSES {
            self.is_disabled = self.hits < LEAST_HITS;
            self.hits = 0;
            self.misses = 0;
        }
        if self.is_disabled || !self.memory.try_grow(hashed_bytes(key) + 2 * size_of::<Entry>()) {
            self.clear();
            return None;
        }
        self.entries.push(Entry::default());
        Some(self.keys.insert_hashed(hash, key))
    }

    /// Forgets the rows of an incomplete entry.
    fn restart(&mut self, entry: usize) {
        self.memory.shrink(self.entries[entry].rows.drain(..).map(|row| hashed_bytes(&row)).sum());
    }

    /// Adds a row to an entry. False: the cache was full, and the entry is gone.
    fn push(&mut self, entry: usize, row: &[Datum]) -> bool {
        let fits = self.memory.try_grow(hashed_bytes(row));
        if fits {
            self.entries[entry].rows.push(row.to_vec());
        } else {
            self.clear();
        }
        fits
    }

    fn clear(&mut self) {
        self.keys = RowSet::default();
        self.entries = Vec::new();
        self.memory.release();
    }
}

struct Memoize {
    code: Arc<MemoizeCode>,
    /// The entry that is read or filled.
    entry: Option<usize>,
    /// The next row of the entry; `None` before the key has been looked up.
    next: Option<usize>,
    /// The input, which is opened at the first cache miss.
    input: Option<Box<dyn Operator>>,
    /// Whether the rows of this run come from the input.
    is_running: bool,
}

impl Factory for MemoizeCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        if cx.memoized(self.slot).is_disabled {
            return self.input.open(cx);
        }
        Box::new(Memoize { code: self, entry: None, next: None, input: None, is_running: false })
    }
}

impl Memoize {
    /// The answer of [`Operator::next`], if the cache has it.
    fn next_cached(&mut self, cx: &Context, out: &mut Row) -> Result<Option<bool>> {
        if self.next.is_none() && !cx.memoized(self.code.slot).is_disabled {
            eval_into(&self.code.keys, &[], cx, out)?;
            self.entry = cx.memoized(self.code.slot).entry(out);
        }
        let next = self.next.get_or_insert(0);
        let Some(number) = self.entry else { return Ok(None) };
        let mut cache = cx.memoized(self.code.slot);
        let entry = &cache.entries[number];
        if let Some(row) = entry.rows.get(*next).filter(|_| entry.is_complete || self.code.allows_repeats) {
            out.clone_from(row);
            *next += 1;
            return Ok(Some(true));
        }
        if entry.is_complete {
            return Ok(Some(false));
        }
        cache.restart(number);
        Ok(None)
    }
}

impl Operator for Memoize {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        if !self.is_running
            && let Some(has_row) = self.next_cached(cx, out)?
        {
            return Ok(has_row);
        }
        self.is_running = true;
        let has_row = self.input.get_or_insert_with(|| self.code.input.open(cx)).next(cx, out)?;
        if let Some(entry) = self.entry {
            let mut cache = cx.memoized(self.code.slot);
            if !has_row {
                cache.entries[entry].is_complete = true;
            } else if !cache.push(entry, out) {
                self.entry = None;
            }
        }
        Ok(has_row)
    }

    fn rewind(&mut self) -> bool {
        if std::mem::take(&mut self.is_running)
            && let Some(input) = &mut self.input
        {
            self.code.input.rewind(input);
        }
        self.entry = None;
        self.next = None;
        true
    }
}
