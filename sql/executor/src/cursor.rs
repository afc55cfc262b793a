//! The rows of a cursor, and the walks over them.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use crate::{Keep, Scroll, Scrolled, Source};

/// The rows of a cursor, and its current position.
pub struct CursorRows {
    scroll: Scroll,
    /// The number of the current row, from 1. Zero is before the first row, and the row count plus one is after the
    /// last.
    at: u64,
    eval: Arc<EvalContext>,
    /// The tables that the cursor's query keeps in use.
    tables: Option<Arc<[Oid]>>,
    /// A fetch has failed: the execution cannot go on.
    failed: bool,
    /// The number of trailing columns that hold the key of the table row. They are not returned to the caller.
    pub key_columns: usize,
    /// The key of the current row.
    key: Option<Vec<Datum>>,
}

/// A movement of a cursor.
#[derive(Clone, Copy, Debug)]
pub enum Walk {
    /// Moves forward by this number of rows.
    Forward(u64),
    /// Moves backward by this number of rows.
    Backward(u64),
    /// Moves to one row, counted from the first (1) or the last (-1).
    Absolute(i64),
    /// Moves to one row, counted from the current row.
    Relative(i64),
}

/// The way in which a cursor movement ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Walked {
    /// Output must be written to the client before the movement continues.
    Paused,
    /// All rows asked for have been given, or there are no more.
    End,
}

impl CursorRows {
    /// Creates the rows of a cursor. `at` is the number of rows that `source` has already returned.
    pub fn new(source: Source, at: u64, keep: Keep, eval: Arc<EvalContext>, tables: Option<Arc<[Oid]>>) -> Self {
        let scroll = match source {
            Source::Execution(execution) => Scroll::new(execution, at, keep),
            Source::Change(_) => unreachable!("a change is finished by the fetch that starts it"),
            Source::Finished(finished) => Scroll::finished(finished),
        };
        Self { scroll, at, eval, tables, failed: false, key_columns: 0, key: None }
    }

    /// Computes and shows further rows with the settings of the statement that fetches them.
    #[inline]
    pub fn follow_settings(&mut self, eval: &Arc<EvalContext>) {
        if !Arc::ptr_eq(&self.eval, eval) {
            self.scroll.follow_settings(eval);
            self.eval = eval.clone();
        }
    }

    /// Reads the remaining rows, and ends the query.
    pub fn finish(&mut self) -> Result<()> {
        self.tables = None;
        self.scroll.finish().map(drop).inspect_err(|_| self.failed = true)
    }

    /// Advances to the next row of a FETCH or MOVE, and puts it into `row`; false at the end.
    #[inline]
    pub fn step(&mut self, walk: &mut Walk, row: &mut Row) -> Result<bool> {
        let walked = self.walk(walk, &mut |found, _| {
            found.clone_into(row);
            Ok(false)
        })?;
        Ok(walked == Walked::Paused)
    }

    /// Returns the estimated memory of the rows that are kept.
    pub fn memory_bytes(&self) -> usize {
        self.scroll.buffered_bytes()
    }

    /// Returns the key of the table row on which the cursor is positioned.
    pub fn key(&self) -> Option<Vec<Datum>> {
        self.key.clone()
    }

    /// Moves the cursor as `walk` specifies, and passes the rows to `give`. `walk` is updated to hold the remaining
    /// movement.
    #[inline]
    pub fn walk(
        &mut self,
        walk: &mut Walk,
        give: &mut dyn FnMut(&[Datum], &EvalContext) -> Result<bool>,
    ) -> Result<Walked> {
        self.try_walk(walk, give).inspect_err(|_| self.fail())
    }

    /// Makes the cursor unusable, because a fetch has failed after it may have passed rows.
    pub fn fail(&mut self) {
        self.failed = true;
        self.key = None;
        self.tables = None;
    }

    fn try_walk(
        &mut self,
        walk: &mut Walk,
        give: &mut dyn FnMut(&[Datum], &EvalContext) -> Result<bool>,
    ) -> Result<Walked> {
        let mut row = Row::new();
        loop {
            let to = match walk {
                Walk::Forward(0) | Walk::Backward(0) => return Ok(Walked::End),
                Walk::Forward(left) => {
                    *left -= 1;
                    self.at.saturating_add(1)
                }
                Walk::Backward(left) => {
                    *left -= 1;
                    self.at.saturating_sub(1)
                }
                Walk::Absolute(number) => {
                    let to = match u64::try_from(*number) {
                        Ok(number) => number,
                        Err(_) => (self.scroll.finish()? + 1).saturating_sub(number.unsigned_abs()),
                    };
                    *walk = Walk::Forward(0);
                    to
                }
                Walk::Relative(distance) => {
                    let to = self.at.saturating_add_signed(*distance);
                    *walk = Walk::Forward(0);
                    to
                }
            };
            self.key = None;
            if !self.go_to(to, &mut row)? {
                return Ok(Walked::End);
            }
            if self.key_columns > 0 {
                self.key = Some(row.split_off(row.len() - self.key_columns));
            }
            if !give(&row, &self.eval)? {
                return Ok(Walked::Paused);
            }
        }
    }

    /// Moves to row number `to`, and returns whether that row exists. If it does not, the cursor is left before the
    /// first row or after the last.
    fn go_to(&mut self, to: u64, row: &mut Row) -> Result<bool> {
        if to == 0 && (self.at == 0 || self.scroll.is_scrollable()) {
            self.at = 0;
            return Ok(false);
        }
        match self.scroll.row(to, row)? {
            Scrolled::Row => self.at = to,
            Scrolled::End => {
                self.at = self.scroll.finish()? + 1;
                return Ok(false);
            }
            Scrolled::Gone => {
                let message = "cursor can only scan forward";
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("Declare it with SCROLL option to enable backward scan."));
            }
        }
        Ok(true)
    }

    /// Returns whether a fetch has failed, after which the cursor cannot be used.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.failed
    }

    /// Returns whether the cursor can move backward.
    #[inline]
    pub fn is_scrollable(&self) -> bool {
        self.scroll.is_scrollable()
    }
}
