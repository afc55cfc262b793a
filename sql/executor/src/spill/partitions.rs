//! Grace-hash partitioning for hash tables that exceed their memory.
//!
//! Rows with equal keys come to the same partition, so that each partition can be worked on by itself, with a
//! fraction of the memory; one that is still too much is partitioned again by another function of the hash. (Grace hash
//! join: Kitsuregawa, Tanaka and Moto-oka, 1983; hybrid hashing of aggregates as in PostgreSQL 13.)

use std::hash::BuildHasher;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::spill::BlockFile;
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{Datum, Row};
use foldhash::quality::FixedState;

use super::new_file;
use super::row_file::{RowCursor, RowFile};
use crate::memory::hashed_bytes;
use crate::operators::{Operator, Sink};
use crate::{Context, Reservation};

/// The number of partitions at each level.
pub(crate) const PARTITIONS: usize = 16;
/// The recursion depth at which a spilled hash partition is no longer split, regardless of its hashes.
const LAST_LEVEL: u32 = 16;

/// The spilled rows of one recursion level, partitioned by the hash of their keys. The partitions share a temporary
/// file.
pub(crate) struct Partitions {
    level: u32,
    file: Option<Arc<BlockFile>>,
    /// The rows of each partition, with their hash as long as all of them have the same hash.
    parts: Vec<Option<(RowFile, Option<u64>)>>,
}

/// One hash partition of spilled rows.
#[derive(Clone)]
pub(crate) struct Partition {
    rows: Arc<RowFile>,
    /// The level at which the rows are partitioned again if there are too many.
    pub(crate) level: u32,
    /// Whether partitioning again would leave all rows in one partition.
    pub(crate) is_indivisible: bool,
}

impl Partition {
    /// Returns the partition's rows in insertion order.
    pub(crate) fn read(&self) -> Source {
        Source::Partition { rows: Arc::clone(&self.rows), next: 0, cursor: Box::default() }
    }
}

impl Partitions {
    /// Empty partitions. They take no memory and no file before the first row.
    pub(crate) fn new(level: u32) -> Self {
        Self { level, file: None, parts: Vec::new() }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.file.is_none()
    }

    /// Spills a row whose key has this hash.
    pub(crate) fn push(&mut self, hash: u64, row: &[Datum], cx: &Context) -> Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            empty => {
                self.parts.resize_with(PARTITIONS, || None);
                empty.insert(new_file(cx.spill_space())?)
            }
        };
        let number = FixedState::default().hash_one((self.level, hash)) as usize % PARTITIONS;
        let (rows, only) = self.parts[number].get_or_insert_with(|| (RowFile::new(Arc::clone(file)), Some(hash)));
        only.take_if(|only| *only != hash);
        rows.push(row)
    }

    /// Takes the partitions, by number; none for those without rows.
    pub(crate) fn finish(&mut self) -> Result<[Option<Partition>; PARTITIONS]> {
        self.file = None;
        let level = self.level + 1;
        let mut partitions = [const { None }; PARTITIONS];
        for (partition, part) in partitions.iter_mut().zip(std::mem::take(&mut self.parts)) {
            let Some((mut rows, only)) = part else { continue };
            rows.seal()?;
            let is_indivisible = only.is_some() || level >= LAST_LEVEL;
            *partition = Some(Partition { rows: Arc::new(rows), level, is_indivisible });
        }
        Ok(partitions)
    }
}

/// Finds the first occurrences among any number of rows.
///
/// Rows that are new when the memory is used up are spilled; [`Deduplicator::next_part`] gives them back.
pub(crate) struct Deduplicator {
    seen: RowSet,
    memory: Reservation,
    spilled: Partitions,
    parts: Vec<Partition>,
}

impl Deduplicator {
    pub(crate) fn new(cx: &Context) -> Self {
        Self { seen: RowSet::default(), memory: cx.hash_table_memory(), spilled: Partitions::new(0), parts: Vec::new() }
    }

    /// Whether the row is new and can be put out now.
    #[inline]
    pub(crate) fn admit(&mut self, row: &[Datum], cx: &Context) -> Result<bool> {
        let hash = hash_row(row);
        if self.seen.find_hashed(hash, row).is_some() {
            return Ok(false);
        }
        // Once a row was spilled, another of the same value may come: none is admitted any more.
        if self.spilled.is_empty() && self.memory.try_grow(hashed_bytes(row)) {
            self.seen.insert_hashed(hash, row);
            return Ok(true);
        }
        self.spilled.push(hash, row, cx)?;
        Ok(false)
    }

    /// Returns the next spilled partition, once all rows have been offered. Its rows must be offered again, and none of
    /// them equals a row admitted so far.
    pub(crate) fn next_part(&mut self, cx: &Context) -> Result<Option<Source>> {
        self.parts.extend(self.spilled.finish()?.into_iter().flatten());
        self.seen = RowSet::default();
        self.memory = cx.hash_table_memory();
        let Some(part) = self.parts.pop() else { return Ok(None) };
        self.spilled = Partitions::new(part.level);
        Ok(Some(part.read()))
    }
}

/// The origin of an operator's rows: another operator, and later a partition.
pub(crate) enum Source {
    Input(Box<dyn Operator>),
    Partition {
        rows: Arc<RowFile>,
        next: usize,
        cursor: Box<RowCursor>,
    },
    /// A row that was read ahead, and the rest.
    Peeked(Row, Box<Source>),
    Nothing,
}

impl Source {
    /// The rows of a partition that may be empty.
    pub(crate) fn of(partition: Option<&Partition>) -> Self {
        partition.map_or(Self::Nothing, Partition::read)
    }

    /// Passes all remaining rows to `sink`, as [`Operator::drain`] does.
    pub(crate) fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        loop {
            if let Source::Input(input) = self {
                return input.drain(cx, row, sink);
            }
            if !self.next(cx, row)? {
                return Ok(());
            }
            sink(row)?;
        }
    }

    /// Whether there is another row, which is kept for [`Source::next`].
    pub(crate) fn peek(&mut self, cx: &Context) -> Result<bool> {
        let mut row = Row::new();
        let has_row = self.next(cx, &mut row)?;
        if has_row {
            let rest = std::mem::replace(self, Self::Nothing);
            *self = Self::Peeked(row, Box::new(rest));
        }
        Ok(has_row)
    }

    #[inline]
    pub(crate) fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        match self {
            Source::Input(input) => input.next(cx, out),
            Source::Partition { rows, next, cursor } if *next < rows.len() => {
                cx.poll()?;
                *next += 1;
                rows.read(*next - 1, cursor, out).map(|()| true)
            }
            Source::Peeked(row, rest) => {
                std::mem::swap(out, row);
                let rest = std::mem::replace(&mut **rest, Self::Nothing);
                *self = rest;
                Ok(true)
            }
            Source::Partition { .. } | Source::Nothing => Ok(false),
        }
    }
}
