//! [`InSet`]: the rows of an `IN` subquery that runs once, and the three-valued test for membership in them.

use alluvium_base::error::Result;
use alluvium_types::Datum;

use crate::Context;
use crate::spill::{RowBuffer, RowCursor, SpillingSet};

pub(super) struct InSet {
    /// Rows without NULL.
    rows: SpillingSet,
    /// The rows without NULL that were spilled, kept only if they have several columns. A key that contains a NULL is
    /// compared with each of them.
    spilled: RowBuffer,
    with_null: RowBuffer,
    /// Whether the subquery returned a row that is NULL in all columns. The IN test is then never false.
    has_null_row: bool,
    is_empty: bool,
}

impl InSet {
    pub(super) fn new(cx: &Context) -> Self {
        let spilled = RowBuffer::of(cx);
        let with_null = RowBuffer::of(cx);
        Self { rows: SpillingSet::new(cx), spilled, with_null, has_null_row: false, is_empty: true }
    }

    pub(super) fn insert(&mut self, row: &[Datum], cx: &Context) -> Result<()> {
        self.is_empty = false;
        if row.iter().all(Datum::is_null) {
            self.has_null_row = true;
        } else if row.iter().any(Datum::is_null) {
            self.with_null.push(row.to_vec())?;
        } else if self.rows.insert(row, cx)? && self.rows.has_spilled() && row.len() > 1 {
            self.spilled.push(row.to_vec())?;
        }
        Ok(())
    }

    pub(super) fn contains(&self, key: &[Datum], cx: &Context) -> Result<Option<bool>> {
        if self.is_empty {
            return Ok(Some(false));
        }
        let has_null = key.iter().any(Datum::is_null);
        if !has_null && self.rows.contains(key)? {
            return Ok(Some(true));
        }
        // No row is equal. The answer is unknown if a row differs from the key only where one of them is NULL.
        let in_memory = self.rows.in_memory();
        let mut numbers = 0..in_memory.len();
        let is_unknown = self.has_null_row
            || key.iter().all(Datum::is_null)
            || may_match(key, &self.with_null, cx)?
            || has_null
                && (numbers.any(|number| row_matches(key, in_memory.row(number)).is_none())
                    || may_match(key, &self.spilled, cx)?);
        Ok(if is_unknown { None } else { Some(false) })
    }
}

fn may_match(key: &[Datum], rows: &RowBuffer, cx: &Context) -> Result<bool> {
    let mut cursor = RowCursor::default();
    for number in 0..rows.len() {
        cx.poll()?;
        if row_matches(key, rows.row(number, &mut cursor)?).is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Row-wise `=`, three-valued.
pub(super) fn row_matches(a: &[Datum], b: &[Datum]) -> Option<bool> {
    let mut answer = Some(true);
    for (a, b) in a.iter().zip(b) {
        if a.is_null() || b.is_null() {
            answer = None;
        } else if super::compare(a, b).is_ne() {
            return Some(false);
        }
    }
    answer
}
