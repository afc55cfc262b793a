//! [`Scroll`]: the rows of a scrollable cursor.

use alluvium_base::error::Result;
use alluvium_base::store::Statement;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;
use alluvium_types::value::hash::row_bytes;

use super::spill::{RowBuffer, RowCursor};
use super::{Execution, Finished};

/// Memory of a scrolling cursor's rows before they go to its file, bytes.
const MEMORY_BYTES: usize = 1 << 20;

/// Which rows a cursor keeps once they have been passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// No rows are kept (NO SCROLL).
    Nothing,
    /// All rows are kept as long as they fit in this many bytes of memory. This applies if neither SCROLL nor NO SCROLL
    /// was given.
    UpTo(usize),
    /// All rows are kept, in a temporary file if necessary (SCROLL).
    All,
}

/// The rows of a scrollable cursor. The execution runs only as far as rows are requested, and the returned rows are
/// kept.
pub struct Scroll {
    execution: Option<Execution>,
    keep: Keep,
    /// The number of discarded rows that precede `rows`.
    passed: u64,
    rows: RowBuffer,
    memory_bytes: usize,
    cursor: RowCursor,
}

/// The result of fetching a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrolled {
    Row,
    /// The requested row is beyond the end of the result.
    End,
    /// The cursor has passed the requested row and did not keep it.
    Gone,
}

impl Scroll {
    /// Wraps an execution, which does not run until a row is requested. `passed` is the number of rows that it has
    /// already returned.
    pub fn new(mut execution: Execution, passed: u64, keep: Keep) -> Self {
        execution.expect_suspension();
        let exec = execution.context.exec();
        let memory_bytes = if let Keep::UpTo(bytes) = keep { bytes.max(MEMORY_BYTES) } else { MEMORY_BYTES };
        let rows = RowBuffer::new(memory_bytes, &exec.spill_space);
        Self { execution: Some(execution), keep, passed, rows, memory_bytes: 0, cursor: RowCursor::default() }
    }

    /// Returns the estimated memory of the kept rows that are not in a temporary file.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.rows.memory_bytes()
    }

    /// Fetches row `number`, counted from 1, into `out`.
    pub fn row(&mut self, number: u64, out: &mut Row) -> Result<Scrolled> {
        loop {
            if number <= self.passed {
                return Ok(Scrolled::Gone);
            }
            let at = (number - self.passed - 1) as usize;
            if at < self.rows.len() {
                self.rows.get(at, &mut self.cursor, out)?;
                return Ok(Scrolled::Row);
            }
            let Some(execution) = &mut self.execution else { return Ok(Scrolled::End) };
            if !execution.next(out)? {
                self.execution = None;
            } else if self.keeps(out) {
                self.rows.push(out.clone())?;
            } else {
                self.passed += 1;
                if self.passed == number {
                    return Ok(Scrolled::Row);
                }
            }
        }
    }

    /// Returns whether a row should be kept. A row that exceeds the limit causes all earlier rows to be discarded too.
    fn keeps(&mut self, row: &Row) -> bool {
        self.memory_bytes += row_bytes(row);
        match self.keep {
            Keep::All => true,
            Keep::UpTo(bytes) if self.memory_bytes <= bytes => true,
            Keep::UpTo(_) | Keep::Nothing => {
                self.keep = Keep::Nothing;
                self.passed += self.rows.len() as u64;
                self.rows.clear();
                false
            }
        }
    }

    /// Runs to the end and ends the statement, so that the rows outlive its snapshot. Returns the number of rows.
    pub fn finish(&mut self) -> Result<u64> {
        let mut row = Row::new();
        while let Some(execution) = &mut self.execution {
            if execution.next(&mut row)? {
                self.rows.push(std::mem::take(&mut row))?;
            } else {
                self.execution = None;
            }
        }
        Ok(self.passed + self.rows.len() as u64)
    }

    /// Computes further rows with the settings of `later`.
    pub fn follow_settings(&mut self, later: &EvalContext) {
        if let Some(execution) = &mut self.execution {
            execution.context.follow_settings(later);
        }
    }

    /// Returns the statement in which the cursor is still reading, if any.
    pub fn statement(&self) -> Option<&Statement> {
        self.execution.as_ref().map(Execution::statement)
    }

    /// Whether passed rows can be asked for.
    pub fn is_scrollable(&self) -> bool {
        self.keep != Keep::Nothing
    }

    /// The rows of a statement that has done its work.
    pub fn finished(finished: Finished) -> Self {
        Self {
            execution: None,
            keep: Keep::All,
            passed: 0,
            rows: finished.rows,
            memory_bytes: 0,
            cursor: RowCursor::default(),
        }
    }
}
