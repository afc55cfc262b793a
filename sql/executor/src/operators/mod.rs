//! The operators. Each file holds one: its compiled form (`…Code`, shared by executions) and its running one.

mod actuals;
mod aggregate;
mod append;
mod choice;
mod columnar;
mod cte;
mod distance_cutoff;
mod distinct;
mod filter;
mod incremental_sort;
pub(crate) mod joins;
mod limit;
mod look_ahead;
mod memoize;
mod nearest_page;
mod one_time_filter;
mod precheck;
mod project_set;
mod read_deferred;
mod reopened;
mod repeated;
pub(crate) mod scans;
mod set_operation;
mod sort;
mod window;
pub(crate) mod writes;

use std::sync::Arc;

pub(super) use aggregate::{AggregateCode, AggregateFunctionCode, GroupAggregateCode};
use alluvium_base::error::Result;
use alluvium_types::value::in_place::set_width;
use alluvium_types::{Datum, Row};
pub(super) use append::AppendCode;
pub(super) use choice::ChoiceCode;
pub(super) use columnar::{ColumnarCode, PartCode};
pub(super) use cte::{CteCode, CteScanCode, CteState, WithCode, WorkTableCode};
pub(super) use distinct::{DistinctCode, DistinctOnCode};
pub(super) use filter::{FilterCode, ProjectCode};
pub(super) use incremental_sort::IncrementalSortCode;
pub(super) use joins::hash_join::HashJoinCode;
pub(super) use joins::index_join::IndexJoinCode;
pub(super) use joins::kept_runs::KeptRunsCode;
pub(super) use joins::merge_join::MergeJoinCode;
pub(super) use joins::nested_loop::NestedLoopCode;
pub(super) use limit::LimitCode;
pub(super) use look_ahead::{LookAheadCode, Lookup, RowBound};
pub(super) use memoize::{MemoizeCache, MemoizeCode};
pub(super) use nearest_page::NearestPageCode;
pub(super) use one_time_filter::OneTimeFilterCode;
pub(super) use precheck::{PrecheckCode, is_of_environment};
pub(super) use project_set::{ProjectSetCode, ProjectSetItemCode};
pub(super) use read_deferred::ReadDeferredCode;
pub(super) use scans::function_scan::FunctionScanCode;
pub(super) use scans::index_only_scan::{EntryOutput, IndexOnlyScanCode};
pub(super) use scans::index_scan::{IndexScanCode, Searched};
pub(super) use scans::key_scan::KeyScanCode;
pub(super) use scans::nearest_scan::NearestScanCode;
pub(super) use scans::range_ends::SearchKey;
pub(super) use scans::row_search::RowSearchCode;
pub(super) use scans::scan::{RowOutput, SeqScanCode};
pub(super) use scans::values::{ColumnTest, ConstantCode, SystemScanCode, ValuesCode};
pub(super) use scans::vector_scan::VectorScanCode;
pub(super) use set_operation::SetOperationCode;
pub(super) use sort::{SortBound, SortCode, SortOrder};
pub(super) use window::{WindowCallCode, WindowCode, WindowFunctionCode};
pub(super) use writes::delete::DeleteCode;
pub(super) use writes::insert::{ConflictAction, ConflictUpdateCode, InsertCode};
pub(super) use writes::lock_rows::{LockRowsCode, LockTargetCode};
pub(super) use writes::merge::{MergeActionCode, MergeClauseCode, MergeCode};
pub(super) use writes::modify::{Command, ModifyCode};
pub(super) use writes::update::UpdateCode;

pub(super) use self::actuals::Counters;
use self::actuals::Measured;
use self::distance_cutoff::DistanceCutoff;
use self::reopened::Reopened;
use self::sort::Cutoff;
use super::{CompiledExpr, Context};

/// A running operator.
pub(super) trait Operator: Send {
    /// Replaces `out` by the next row; false at the end, and from then on.
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool>;

    /// Produces the next row like [`Operator::next`], but may omit values that the consumer does not need. The rows,
    /// expression errors and side effects are the same.
    fn next_for(&mut self, _need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next(cx, out)
    }

    /// Passes all remaining rows to `sink`. The rows, errors and side effects are those of a loop over [`Operator::next`], in the
    /// same order. An operator overrides this method if it is faster when it need not return after each row. `row` is scratch space.
    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        drain_singly(&mut |row| self.next(cx, row), row, sink)
    }

    /// Returns to the state before the first row, so that the next run sees new outer rows. The operator keeps its small
    /// buffers, but no cursor, value or reserved memory, because it may never run again.
    ///
    /// Returns false if the operator cannot rewind. [`Node::rewind`] then replaces it.
    #[must_use]
    fn rewind(&mut self) -> bool {
        false
    }
}

/// The consumer of [`Operator::drain`]. It borrows each row, so that the producer can overwrite the row with the next one.
pub(crate) type Sink<'a> = dyn FnMut(&[Datum]) -> Result<()> + 'a;

/// Passes the rows that `next` produces to `sink`.
#[inline(never)]
fn drain_singly(next: &mut dyn FnMut(&mut Row) -> Result<bool>, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
    while next(row)? {
        sink(row)?;
    }
    Ok(())
}

/// The part of the next row that its consumer will read.
#[derive(Clone, Copy)]
pub(crate) enum Need<'a> {
    Row,
    /// The row is only counted, as by OFFSET. It may have any width.
    Nothing,
    /// One column is always needed. If a top-N sort rejects the row by that column, the other columns may be NULL.
    UpTo(usize, &'a Cutoff<'a>),
    /// The row is needed unless a top-N sort rejects it by the distance of one column. All columns of a rejected row
    /// may be NULL.
    Within(usize, &'a DistanceCutoff<'a>),
}

/// A compiled operator.
pub(super) trait Factory: Send + Sync {
    /// Makes a running operator. Evaluates nothing.
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator>;
}

/// A compiled operator and which plan node it came from.
#[derive(Clone)]
pub(crate) struct Node {
    factory: Arc<dyn Factory>,
    /// The identity of the plan node. It is `None` for an operator that does part of another node's work and that
    /// EXPLAIN does not show.
    identity: Option<usize>,
}

impl Node {
    pub(super) fn new(factory: Arc<dyn Factory>, identity: usize) -> Self {
        Self { factory, identity: Some(identity) }
    }

    /// An operator that stands for no node of the plan.
    pub(super) fn hidden(factory: Arc<dyn Factory>) -> Self {
        Self { factory, identity: None }
    }

    /// Returns whether both nodes are the same compiled operator.
    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.factory, &other.factory)
    }

    /// Ends the run of an operator that this node has opened. Its next row is the first row of a new run.
    pub(super) fn rewind(&self, operator: &mut Box<dyn Operator>) {
        if !operator.rewind() {
            *operator = Box::new(Reopened::new(self.clone()));
        }
    }

    /// Starts the operator.
    pub(super) fn open(&self, cx: &Context) -> Box<dyn Operator> {
        let operator = Arc::clone(&self.factory).open(cx);
        match self.identity {
            Some(identity) if cx.is_measured() => Box::new(Measured::new(operator, identity)),
            _ => operator,
        }
    }
}

/// Evaluates `codes` over `row` into `out`, replacing what was there.
#[inline]
pub(super) fn eval_into(codes: &[CompiledExpr], row: &[Datum], cx: &Context, out: &mut Row) -> Result<()> {
    set_width(out, codes.len());
    for (code, place) in codes.iter().zip(&mut *out) {
        code.assign_to(row, cx, place)?;
    }
    alluvium_types::check_wide_row(out)
}

/// Evaluates the key of a row. A single column is borrowed from the row, and any other key is put into `scratch`.
#[inline(always)]
fn eval_key<'r>(codes: &[CompiledExpr], row: &'r [Datum], cx: &Context, scratch: &'r mut Row) -> Result<&'r [Datum]> {
    if let [CompiledExpr::Column(index)] = codes {
        return Ok(std::slice::from_ref(&row[*index]));
    }
    eval_into(codes, row, cx, scratch)?;
    Ok(scratch)
}

/// Returns whether a row meets the condition, or true if there is none. A row that fails is counted as removed.
#[inline(always)]
pub(super) fn passes(condition: Option<&CompiledExpr>, row: &[Datum], cx: &Context) -> Result<bool> {
    let Some(condition) = condition else { return Ok(true) };
    let is_true = condition.test(row, cx)?;
    if !is_true {
        cx.counters.removed.update(|count| count + 1);
    }
    Ok(is_true)
}
