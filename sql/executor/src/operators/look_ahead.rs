//! Read-ahead for correlated subqueries and lateral joins: loads what their index searches will find for the coming outer rows.
//!
//! The operator passes its input on unchanged, and has no node in the plan.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::{Datum, Row};

use super::scans::index_scan::Searched;
use super::scans::scan::RowOutput;
use super::{Factory, Node, Operator};
use crate::Context;
use crate::read_ahead::{FIRST_ROWS_IF_LIMITED, LookAheadBuffer};

/// Read-ahead is used for a subquery that runs for at least one in this many rows. CASE, OR and cached results can make
/// it run less often.
const LEAST_SHARE: usize = 8;
/// The number of rows after which a subquery's frequency is measured again.
const MEASURED_ROWS: usize = 64;

/// The number of rows that a consumer takes: the sum of a constant and of the parameters in its LIMIT and OFFSET.
#[derive(Clone, Copy)]
pub(crate) struct RowBound {
    pub(crate) constant: usize,
    pub(crate) parameters: [Option<usize>; 2],
}

impl RowBound {
    /// The bound of a consumer that takes all rows.
    pub(crate) const ALL: Self = Self::of(usize::MAX);

    /// Returns a bound without parameters.
    pub(crate) const fn of(constant: usize) -> Self {
        Self { constant, parameters: [None; 2] }
    }

    /// Returns the number of rows in an execution with these parameters. The LIMIT itself reports an invalid value.
    pub(crate) fn rows(self, values: &[Datum]) -> usize {
        let counts = self.parameters.into_iter().flatten().map(|index| match values.get(index) {
            Some(Datum::Int8(count)) => *count,
            Some(Datum::Int4(count)) => i64::from(*count),
            Some(Datum::Int2(count)) => i64::from(*count),
            _ => i64::from(FIRST_ROWS_IF_LIMITED),
        });
        counts.map(|count| usize::try_from(count).unwrap_or(0)).fold(self.constant, usize::saturating_add)
    }
}

/// An index search of a subquery or a lateral join, with its keys as expressions over the outer row.
pub(crate) struct Lookup {
    pub(crate) searched: Searched,
    pub(crate) output: RowOutput,
    /// The number of table rows that one search is expected to return, at most.
    pub(crate) most_rows: RowBound,
    /// The number of rows to load even if fewer are returned, because a filter may reject some.
    pub(crate) least_rows: usize,
    /// The slot of the subquery. `None` for a lateral join, which runs for every row.
    pub(crate) subquery: Option<usize>,
}

/// The compiled operator. Its input has no side effects.
pub(crate) struct LookAheadCode {
    pub(crate) input: Node,
    pub(crate) lookups: Vec<Lookup>,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

/// The counts of output rows and subquery executions at the start of a measurement of how often the subquery runs.
#[derive(Clone, Copy)]
struct Mark {
    rows: usize,
    runs: usize,
}

struct LookAhead {
    code: Arc<LookAheadCode>,
    input: Box<dyn Operator>,
    ahead: LookAheadBuffer,
    rows: usize,
    /// The start of the current measurement for each lookup. The list is filled at the first load.
    marks: Vec<Mark>,
}

impl Factory for LookAheadCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let input = self.input.open(cx);
        if !cx.allows_read_ahead {
            return input;
        }
        Box::new(LookAhead {
            input,
            ahead: LookAheadBuffer::new(self.is_limited),
            code: self,
            rows: 0,
            marks: Vec::new(),
        })
    }
}

impl Lookup {
    /// Returns whether the lookup has run often enough since `mark`. The mark advances if so, or after `MEASURED_ROWS`.
    fn is_frequent(&self, mark: &mut Mark, rows: usize, cx: &Context) -> bool {
        let Some(slot) = self.subquery else { return true };
        let runs = cx.subquery(slot).borrow().runs;
        let is_frequent = (runs - mark.runs) * LEAST_SHARE >= rows - mark.rows;
        if is_frequent || rows - mark.rows >= MEASURED_ROWS {
            *mark = Mark { rows, runs };
        }
        is_frequent
    }
}

impl Operator for LookAhead {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let load = |coming: &[Row]| {
            self.marks.resize(self.code.lookups.len(), Mark { rows: 0, runs: 0 });
            let mut covered = None;
            for (lookup, mark) in self.code.lookups.iter().zip(&mut self.marks) {
                if lookup.is_frequent(mark, self.rows, cx) {
                    let coming = &coming[..covered.unwrap_or(coming.len())];
                    let rows = lookup.most_rows.rows(&cx.exec().params).max(lookup.least_rows);
                    covered = Some(lookup.searched.load(&lookup.output, coming, rows, cx)?);
                }
            }
            Ok(covered.unwrap_or(1))
        };
        let has_row = self.ahead.next(cx, out, |row| self.input.next(cx, row), load)?;
        self.rows += 1;
        Ok(has_row)
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        self.ahead = LookAheadBuffer::new(self.code.is_limited);
        self.rows = 0;
        self.marks.clear();
        true
    }
}
