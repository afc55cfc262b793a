//! Scans in the order of a distance.
//!
//! The index gives candidates, and a lower bound of the distances of all other rows. Candidates wait in a queue until their true
//! distance is below that bound. When the index has no more, or the queue is full, the rest of the table is sorted. So the order
//! is exact, and every row is returned.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyBatch, KeyRange};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::access_method::{Distance, IndexCondition, Neighbours};
use alluvium_storage::key::{KeyOrder, KeyWriter, put_f64, put_i128};
use alluvium_types::{Datum, Row};

use super::scan::RowOutput;
use crate::entry_sorter::{EntrySorter, SortedEntries};
use crate::operators::{Factory, Need, Operator};
use crate::read_ahead::Window;
use crate::table::IndexAccess;
use crate::tally::index_path;
use crate::{CompiledExpr, Context, Reservation};

/// The memory of a queued row besides its key.
const QUEUED_BYTES: usize = 96;

/// A distance as bytes that sort like it, NULL last.
type DistanceKey = Vec<u8>;

/// The compiled scan.
pub(crate) struct NearestScanCode {
    pub(crate) output: RowOutput,
    pub(crate) index: IndexAccess,
    pub(crate) ordering: IndexCondition<CompiledExpr>,
    /// The distance expression, which reads an output row.
    pub(crate) distance: CompiledExpr,
}

struct NearestScan {
    code: Arc<NearestScanCode>,
    is_started: bool,
    /// The source of candidate rows, or `None` once no more are taken.
    candidates: Option<Box<dyn Neighbours>>,
    /// The keys of rows that have passed the filter, by distance. Only rows nearer than `bound` are returned from this
    /// queue.
    queue: BinaryHeap<Reverse<(DistanceKey, Vec<u8>)>>,
    bound: DistanceKey,
    memory: Reservation,
    window: Window,
    /// The keys of the rows whose distance is at least the last bound, sorted by distance.
    rest: Option<SortedEntries>,
}

fn encoded(distance: Option<Distance>) -> DistanceKey {
    let mut bytes = DistanceKey::new();
    let mut writer = KeyWriter::new(&mut bytes);
    match distance {
        None => writer.null(KeyOrder::ASCENDING),
        Some(Distance::Float(number)) => writer.value(KeyOrder::ASCENDING, |out| put_f64(out, number)),
        Some(Distance::Whole(number)) => writer.value(KeyOrder::ASCENDING, |out| put_i128(out, number)),
    };
    bytes
}

impl NearestScanCode {
    fn path(&self) -> AccessPath {
        index_path(self.output.access.table(), Some(self.index.index()))
    }

    /// Replaces `out` by the row of a key, if it passes the filter.
    fn fetch(&self, key: &[u8], cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        let value = cx.tally.in_table(self.path(), || cx.statement().get(self.output.access.tree(), key))?;
        let value = value.ok_or_else(|| self.index.dangling_entry())?;
        self.output.put(key, &value, Need::Row, cx, out)
    }

    fn distance_of(&self, row: &[Datum], cx: &Context) -> Result<DistanceKey> {
        Ok(encoded(Distance::of(&self.distance.eval(row, cx)?)))
    }

    /// The keys of all rows that are not nearer than `bound`, by distance.
    fn sort_rest(&self, bound: &[u8], cx: &Context, row: &mut Row) -> Result<SortedEntries> {
        let mut sorter = EntrySorter::within(cx.work_memory(), cx.spill_space());
        let mut cursor = self
            .output
            .begin_scan(cx, || cx.statement().scan(self.output.access.tree(), KeyRange::ALL, Direction::Forward))?;
        while self.output.advance(&mut *cursor, cx)? {
            cx.poll()?;
            if self.output.put(cursor.key(), cursor.value(), Need::Row, cx, row)? {
                let distance = self.distance_of(row, cx)?;
                if distance.as_slice() >= bound {
                    sorter.push(&distance, cursor.key())?;
                }
            }
        }
        sorter.sorted_unless(cx.statement().interrupt())
    }
}

impl Factory for NearestScanCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(NearestScan {
            code: self,
            is_started: false,
            candidates: None,
            queue: BinaryHeap::new(),
            bound: DistanceKey::new(),
            memory: cx.work_memory(),
            window: Window::new(true),
            rest: None,
        })
    }
}

impl NearestScan {
    /// Queues the next nearest-neighbour candidates and raises the distance bound. Returns false if no more candidates
    /// should be fetched.
    fn queue_more(&mut self, candidates: &mut dyn Neighbours, cx: &Context, row: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let mut keys = KeyBatch::default();
        let wanted = self.window.advance(&*cx.exec().store).unwrap_or(1);
        while keys.len() < wanted
            && let Some(key) = cx.tally.in_index(code.path(), || candidates.next(cx.statement()))?
        {
            cx.tally.count_entry(code.path(), true);
            keys.push(code.output.access.tree(), &key);
        }
        if keys.len() > 1 {
            code.output.load_rows(&keys, cx)?;
        }
        for (_, key) in keys.iter() {
            if code.fetch(key, cx, row)? {
                if !self.memory.try_grow(key.len() + QUEUED_BYTES) {
                    return Ok(false);
                }
                self.queue.push(Reverse((code.distance_of(row, cx)?, key.to_vec())));
            }
        }
        self.bound = encoded(Some(candidates.least_distance()));
        Ok(!keys.is_empty())
    }

    /// The key of the next row. `row` is scratch space.
    fn next_key(&mut self, cx: &Context, row: &mut Row) -> Result<Option<Vec<u8>>> {
        loop {
            if let Some(rest) = &mut self.rest {
                return Ok(rest.next_entry()?.map(|(_, key)| key.to_vec()));
            }
            if self.queue.peek().is_some_and(|Reverse((distance, _))| *distance < self.bound)
                && let Some(Reverse((_, key))) = self.queue.pop()
            {
                self.memory.shrink(key.len() + QUEUED_BYTES);
                return Ok(Some(key));
            }
            if let Some(mut candidates) = self.candidates.take() {
                self.candidates = self.queue_more(&mut *candidates, cx, row)?.then_some(candidates);
            } else {
                self.queue = BinaryHeap::new();
                self.memory.release();
                self.rest = Some(self.code.sort_rest(&self.bound, cx, row)?);
            }
        }
    }
}

impl Operator for NearestScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !std::mem::replace(&mut self.is_started, true) {
            let NearestScanCode { index, ordering, .. } = &*self.code;
            let reader = index.reader(cx.statement(), cx.eval(), cx.exec().work_mem_bytes);
            let ordering = ordering.try_map(|value| value.eval(&[], cx))?;
            let path = self.code.path();
            cx.count_index_search(path);
            self.candidates = cx.tally.in_index(path, || index.method().nearest(reader, &ordering))?;
        }
        while let Some(key) = self.next_key(cx, out)? {
            if self.code.fetch(&key, cx, out)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
