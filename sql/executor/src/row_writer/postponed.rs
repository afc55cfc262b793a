//! Updated rows that wait for a unique key.
//!
//! In `UPDATE t SET id = id + 1`, a row may need a key that a later row gives up. Such a row leaves the table and its indexes, which
//! frees its own keys, and returns when the statement has changed all its rows. Only a key that is still taken then is a duplicate, so
//! the order of the rows does not matter. AFTER triggers and the checks of foreign keys come later. Where a nested statement could run in
//! between, the update is [held](super::held) first.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::RowWriter;
use super::held::Holding;
use crate::Context;
use crate::capture::Capture;
use crate::spill::{RowBuffer, RowPosition};
use crate::table::{TableAccess, Written};

/// The updated rows of one UPDATE or MERGE whose write is postponed because their new unique keys are still in use.
pub(crate) struct PostponedRows {
    tables: Vec<(Arc<TableAccess>, Capture)>,
    /// One entry for each postponed row. It holds the table's position in `tables`, whether the row comes from another
    /// table, the interim key or NULL, the new key, the stored row and the columns.
    rows: RowBuffer,
}

impl PostponedRows {
    #[cold]
    fn place(self, cx: &Context) -> Result<()> {
        let mut position = RowPosition::default();
        let mut row = Row::new();
        while position.next(&self.rows, &mut row)? {
            cx.poll()?;
            let [
                Datum::Int8(table),
                Datum::Bool(is_new),
                interim,
                Datum::Bytea(key),
                Datum::Bytea(stored),
                columns @ ..,
            ] = &row[..]
            else {
                return Err(SqlError::internal("a postponed row is malformed"));
            };
            let (access, capture) = &self.tables[*table as usize];
            access.place(cx.write_context(), key, stored.clone(), columns)?;
            match capture {
                Some(capture) if *is_new => capture.insert_in_order(access, columns, cx)?,
                Some(capture) if capture.splits_at_once(cx) => capture.second_half(access, key, cx)?,
                _ => {}
            }
            if let Datum::Bytea(interim) = interim {
                access.note_move(cx.write_context(), interim, key)?;
            }
        }
        Ok(())
    }
}

impl Context {
    /// Runs `update`, and then writes the rows that it has postponed. 23505 for a duplicate key. `writer` is the statement's, and
    /// `may_be_observed` tells whether a nested statement can run between its rows.
    #[inline]
    pub(crate) fn with_postponed_rows<T>(
        &self,
        writer: &RowWriter,
        may_be_observed: bool,
        update: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // A query of WITH may run in the middle of another.
        let outer_rows = self.postponed.take();
        let outer_holding = self.holding.replace(if may_be_observed { Holding::On } else { Holding::Off });
        let mut outcome = update();
        // A duplicate key is reported before the check option of a view.
        let has_failed = |outcome: &Result<T>| {
            outcome.as_ref().is_err_and(|error| error.state() != SqlState::WITH_CHECK_OPTION_VIOLATION)
        };
        if let Holding::Updates(held) = self.holding.take()
            && !has_failed(&outcome)
        {
            outcome = held.write(writer, self).and(outcome);
        }
        self.holding.replace(outer_holding);
        let Some(rows) = self.postponed.replace(outer_rows).filter(|_| !has_failed(&outcome)) else { return outcome };
        rows.place(self)?;
        outcome.and_then(|value| self.order_cascades().map(|()| value))
    }

    /// Records the result of an update, and postpones the row's write if another row still has one of its unique keys.
    /// `old_key` is `None` if the row comes from another table.
    #[inline]
    pub(super) fn note_updated(
        &self,
        access: &Arc<TableAccess>,
        capture: &Capture,
        old_key: Option<&Bytes>,
        written: &Written,
        row: &[Datum],
    ) -> Result<()> {
        self.note_written(access, written);
        let Written { key, unplaced: Some(stored), .. } = written else { return Ok(()) };
        // Moves are followed one by one, so no two rows may have one key in between. No primary key begins with a zero byte.
        let interim = old_key.filter(|old| *old != key).map_or(Datum::Null, |old| {
            let interim = [&[0][..], &old[..]].concat();
            self.statement().note_move(access.tree(), old, &interim);
            Datum::Bytea(interim.into())
        });
        let new = || Box::new(PostponedRows { tables: Vec::new(), rows: RowBuffer::of(self) });
        let mut postponed = self.postponed.take().unwrap_or_else(new);
        let table = postponed.tables.iter().rposition(|(known, _)| Arc::ptr_eq(known, access)).unwrap_or_else(|| {
            postponed.tables.push((Arc::clone(access), capture.clone()));
            postponed.tables.len() - 1
        });
        let head = [
            Datum::Int8(table as i64),
            Datum::Bool(old_key.is_none()),
            interim,
            Datum::Bytea(key.clone()),
            Datum::Bytea(stored.clone()),
        ];
        postponed.rows.push(head.into_iter().chain(row.iter().cloned()).collect())?;
        self.postponed.set(Some(postponed));
        Ok(())
    }
}
