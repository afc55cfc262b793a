//! [`Spool`]: rows that are written and then read once, such as the result of a set-returning routine.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::Row;

use super::{RowBuffer, RowPosition};
use crate::Reservation;

/// Rows that are written and then read once. Those beyond a limit go to a temporary file.
pub struct Spool {
    rows: RowBuffer,
    position: RowPosition,
}

impl Spool {
    /// Creates an empty spool that keeps up to `limit_bytes` in memory.
    pub fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self { rows: RowBuffer::new(limit_bytes, space), position: RowPosition::default() }
    }

    /// Creates an empty spool that keeps rows in memory as long as `memory` can grow.
    pub fn within(memory: Reservation, space: &Arc<SpillSpace>) -> Self {
        Self { rows: RowBuffer::within(memory, space), position: RowPosition::default() }
    }

    /// Appends a row.
    pub fn push(&mut self, row: Row) -> Result<()> {
        self.rows.push(row)
    }
}

impl Iterator for Spool {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut row = Row::new();
        self.position.next(&self.rows, &mut row).map(|found| found.then_some(row)).transpose()
    }
}
