//! [`ScanFilter`]: the filter of a table scan, whose first terms are tested on stored rows.
//!
//! A filter is a list of terms that must all be true. A *condition* is a term that can be tested without decoding the row, and whose
//! test has neither an error nor a side effect that depends on the row. So a condition can be tested for a batch of rows at once,
//! before the consumer has asked for them.
//!
//! Only the leading terms become conditions. Every other term is thus evaluated for the same rows and in the same order as without
//! conditions, which row security relies on. A condition may leave a row *undecided*, for example if the value is stored out of line.
//! The whole filter is then evaluated on the decoded row.

mod condition;
mod selection;

use alluvium_base::error::Result;
use alluvium_types::Datum;

use self::condition::Condition;
pub(crate) use self::selection::{MAX_BATCH_ROWS, Selection, Tested};
use crate::table::ScanColumns;
use crate::{CompiledExpr, Context};

/// The compiled filter of a scan. A filter without terms passes every row.
pub(crate) struct ScanFilter {
    terms: Vec<CompiledExpr>,
    /// One condition for each of the first terms.
    conditions: Vec<Condition>,
    reads_settings: bool,
}

impl ScanFilter {
    pub(crate) fn new(terms: Vec<CompiledExpr>, columns: ScanColumns<'_>) -> Self {
        let conditions: Vec<_> = terms.iter().map_while(|term| Condition::of(term, columns)).collect();
        Self { reads_settings: conditions.iter().any(Condition::reads_settings), terms, conditions }
    }

    /// Returns whether a condition depends on settings. Settings can change whenever a row is returned or another term is
    /// evaluated, so a selection is then valid only up to the first row that it does not reject.
    #[inline]
    pub(crate) fn reads_settings(&self) -> bool {
        self.reads_settings
    }

    /// Tests the conditions on at most [`MAX_BATCH_ROWS`] stored rows. `left` is the left row of a join.
    ///
    /// An operand is evaluated only if a row reaches its condition. No row can pass the filter without that operand, so an error
    /// of the operand does not withhold an earlier row.
    #[inline]
    pub(crate) fn select(&self, rows: &[&[u8]], left: &[Datum], cx: &Context) -> Result<Selection> {
        let mut selection = Selection::all(rows.len());
        for (condition, term) in self.conditions.iter().zip(&self.terms) {
            if !selection.has_passing() {
                break;
            }
            cx.poll()?;
            condition.apply(term, rows, left, &mut selection, cx)?;
        }
        Ok(selection)
    }

    /// Returns the terms that remain to be evaluated on a decoded row.
    #[inline]
    pub(crate) fn remaining(&self, tested: Tested) -> &[CompiledExpr] {
        match tested {
            Tested::Nothing => &self.terms,
            Tested::Conditions => &self.terms[self.conditions.len()..],
        }
    }
}
