//! [`RowBuffer`]: rows in the order of their arrival. The first ones are in memory, the rest in a temporary file.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::value::in_place::assign_joined;
use alluvium_types::{Datum, Row};

use super::new_file;
use super::row_file::{RowCursor, RowFile};
use crate::memory::owned_bytes;
use crate::{Context, Reservation};

/// Rows to be read any number of times from any position, also while more are added.
pub(crate) struct RowBuffer {
    memory: Reservation,
    space: Arc<SpillSpace>,
    rows: Vec<Row>,
    file: Option<Box<RowFile>>,
    /// A counter that increases whenever spilled rows are discarded, which invalidates the caches of cursors.
    generation: u64,
}

impl RowBuffer {
    /// Creates a buffer for an operator. It uses up to `work_mem`, which counts against the server's memory limit.
    pub(crate) fn of(cx: &Context) -> Self {
        Self::within(cx.work_memory(), cx.spill_space())
    }

    /// A buffer with memory of its own, outside the server's limit.
    pub(crate) fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self::within(Reservation::private(limit_bytes), space)
    }

    pub(super) fn within(memory: Reservation, space: &Arc<SpillSpace>) -> Self {
        Self { memory, space: Arc::clone(space), rows: Vec::new(), file: None, generation: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len() + self.file.as_ref().map_or(0, |file| file.len())
    }

    /// Returns the estimated memory of the rows that are not in the file.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.used_bytes()
    }

    /// Forgets all rows.
    pub(crate) fn clear(&mut self) {
        self.rows.clear();
        self.memory.reuse();
        self.generation += u64::from(self.file.take().is_some());
    }

    /// Forgets all rows, and returns an empty row that has the allocation of one of them.
    pub(crate) fn recycle(&mut self) -> Row {
        let mut row = self.rows.pop().unwrap_or_default();
        row.clear();
        self.clear();
        row
    }

    /// Forgets all but the first rows.
    pub(crate) fn truncate(&mut self, rows: usize) {
        self.generation += 1;
        match &mut self.file {
            Some(file) if rows > self.rows.len() => file.truncate(rows - self.rows.len()),
            file => {
                *file = None;
                let kept = rows.min(self.rows.len());
                self.memory.shrink(self.rows.drain(kept..).map(|row| owned_bytes(&row)).sum());
            }
        }
    }

    /// Whether some rows are in a file.
    pub(crate) fn has_spilled(&self) -> bool {
        self.file.is_some()
    }

    /// Forgets the first rows, and numbers the others from 0. The time is proportional to the rows that remain.
    pub(crate) fn remove_first(&mut self, count: usize, cx: &Context) -> Result<()> {
        let in_memory = count.min(self.rows.len());
        self.memory.shrink(self.rows.drain(..in_memory).map(|row| owned_bytes(&row)).sum());
        let Some(file) = self.file.take() else { return Ok(()) };
        self.generation += 1;
        let mut cursor = RowCursor::default();
        for number in count - in_memory..file.len() {
            cx.poll()?;
            let mut row = Row::new();
            file.read(number, &mut cursor, &mut row)?;
            self.push(row)?;
        }
        Ok(())
    }

    pub(crate) fn push(&mut self, row: Row) -> Result<()> {
        match &mut self.file {
            Some(file) => file.push(&row),
            None if self.memory.try_grow(owned_bytes(&row)) => {
                self.rows.push(row);
                Ok(())
            }
            empty => empty.insert(Box::new(RowFile::new(new_file(&self.space)?))).push(&row),
        }
    }

    /// A row, which must exist.
    #[inline]
    pub(crate) fn row<'r>(&'r self, number: usize, cursor: &'r mut RowCursor) -> Result<&'r [Datum]> {
        match self.rows.get(number) {
            Some(row) => Ok(row),
            None => self.file_for(cursor).row(number - self.rows.len(), cursor),
        }
    }

    /// Replaces `out` by a row, which must exist.
    #[inline]
    pub(crate) fn get(&self, number: usize, cursor: &mut RowCursor, out: &mut Row) -> Result<()> {
        let Some(row) = self.rows.get(number) else {
            return self.file_for(cursor).read(number - self.rows.len(), cursor, out);
        };
        assign_joined(row, &[], out);
        Ok(())
    }

    fn file_for(&self, cursor: &mut RowCursor) -> &RowFile {
        if cursor.generation != self.generation {
            *cursor = RowCursor::default();
            cursor.generation = self.generation;
        }
        self.file.as_ref().expect("a row that is not in memory is in the file")
    }
}

/// A reader's place in a [`RowBuffer`], which may grow meanwhile.
#[derive(Default)]
pub(crate) struct RowPosition {
    next: usize,
    /// The file cursor, created when the first row is read from the file.
    cursor: Option<Box<RowCursor>>,
}

impl RowPosition {
    /// Replaces `out` by the next row; false when all rows there are have been read.
    #[inline]
    pub(crate) fn next(&mut self, buffer: &RowBuffer, out: &mut Row) -> Result<bool> {
        match buffer.rows.get(self.next) {
            Some(row) => assign_joined(row, &[], out),
            None if self.next >= buffer.len() => return Ok(false),
            None => buffer.get(self.next, self.cursor.get_or_insert_default(), out)?,
        }
        self.next += 1;
        Ok(true)
    }
}
