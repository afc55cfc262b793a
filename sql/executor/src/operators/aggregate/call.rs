//! One aggregate call over all groups of a pass.
//!
//! Most calls fold each row into the state of its group at once. The arguments of the others are deferred: they go to one sorter for all
//! groups, and are folded when their group is put out. These are calls with DISTINCT or ORDER BY, and calls whose states grow with their
//! input, such as `array_agg`, from the moment that memory runs out.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::Result;
use alluvium_storage::key::KeyOrder;
use alluvium_types::functions::{AggregateRef, AggregateState, InlineState};
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{DataType, Datum, Row};

use crate::expr::TextExtremum;
use crate::memory::hashed_bytes;
use crate::operators::{SortOrder, eval_into, passes};
use crate::spill::{RowSorter, SortedRows};
use crate::{CompiledExpr, Context, Reservation};

/// The approximate memory of the box of a state that is not inline.
const BOXED_STATE_BYTES: usize = 72;

/// One compiled aggregate call.
pub(crate) struct AggregateFunctionCode {
    pub(crate) function: AggregateRef,
    pub(crate) args: Vec<CompiledExpr>,
    /// The declared types of the arguments.
    pub(crate) types: Vec<DataType>,
    /// Whether some arguments are the sort keys of values of the declared types.
    pub(crate) has_keys: bool,
    /// The empty state of a call of `min` or `max` that gets texts in place of their sort keys.
    pub(crate) text_extremum: Option<TextExtremum>,
    pub(crate) distinct: bool,
    pub(crate) filter: Option<CompiledExpr>,
    /// ORDER BY inside the call.
    pub(crate) order: Vec<(CompiledExpr, KeyOrder)>,
    /// The state that each new group copies, if the function has an inline state. It is set on first use.
    pub(crate) empty: OnceLock<Option<InlineState>>,
}

impl AggregateFunctionCode {
    /// An empty state.
    pub(crate) fn state(&self) -> Box<dyn AggregateState> {
        if let Some(empty) = &self.text_extremum {
            return Box::new(empty.clone());
        }
        let mut state = if self.has_keys { self.function.state_over_keys() } else { self.function.state() };
        state.declare(&self.types);
        state
    }

    /// Evaluates the arguments into `args`; false if FILTER rejects the row.
    #[inline]
    pub(crate) fn arguments(&self, row: &[Datum], cx: &Context, args: &mut Row) -> Result<bool> {
        if !passes(self.filter.as_ref(), row, cx)? {
            return Ok(false);
        }
        eval_into(&self.args, row, cx, args).map(|()| true)
    }

    fn inline_state(&self) -> Option<&InlineState> {
        self.empty.get_or_init(|| self.state().to_inline()).as_ref()
    }

    /// Returns the approximate memory of the state of a new group.
    pub(super) fn state_bytes(&self) -> usize {
        size_of::<CallState>() + self.inline_state().map_or(BOXED_STATE_BYTES, |_| 0)
    }

    /// The state of a new group.
    pub(super) fn group_state(&self) -> CallState {
        if self.distinct || !self.order.is_empty() {
            return CallState::Sorted { values: 0 };
        }
        if let Some(empty) = self.inline_state() {
            return CallState::Inline(empty.clone());
        }
        let state = self.state();
        // A state that can give a result without being consumed is a summary of its input.
        if state.resumable() { CallState::Summary(state) } else { CallState::Growing(state, 0) }
    }

    /// Returns the sort order for input rows that are buffered before aggregation. Such a row holds the arguments, the
    /// group number and the ORDER BY keys.
    fn deferred_order(&self) -> SortOrder {
        let group = self.args.len();
        let keys = self.order.iter().enumerate().map(|(at, (_, order))| (group + 1 + at, *order));
        // Equal arguments become neighbours.
        let args = (0..if self.distinct { group } else { 0 }).map(|at| (at, KeyOrder::ASCENDING));
        SortOrder::of_columns([(group, KeyOrder::ASCENDING)].into_iter().chain(keys).chain(args).collect())
    }
}

/// The state of one call over one group.
#[derive(Default)]
pub(super) enum CallState {
    /// The group has been put out.
    #[default]
    Finished,
    /// The state of a basic aggregate, which has at most one argument. Its rows are never deferred.
    Inline(InlineState),
    Summary(Box<dyn AggregateState>),
    /// A state that can grow, so its memory is counted after each row. The number is the least size of its deferred rows, in bytes.
    Growing(Box<dyn AggregateState>, usize),
    /// All rows are deferred until they are sorted. The state counts the rows whose last argument is not NULL.
    Sorted {
        values: usize,
    },
}

/// The input rows that an aggregate call buffers, so that they can be sorted before aggregation.
#[derive(Default)]
pub(super) struct CallInput(Option<Box<Deferred>>);

struct Deferred {
    sorter: RowSorter,
    /// DISTINCT: rows that have not gone to the sorter yet. This removes most duplicates before the sort.
    recent: RowSet,
    memory: Reservation,
}

impl Deferred {
    fn flush(&mut self, cx: &Context) -> Result<()> {
        let mut rows = std::mem::take(&mut self.recent).into_rows();
        let mut row = Row::new();
        for number in 0..rows.len() {
            row.clear();
            row.extend(rows.take(number));
            cx.poll()?;
            self.sorter.push(&mut row, cx)?;
        }
        self.memory.reuse();
        Ok(())
    }
}

/// An input row with its group.
#[derive(Clone, Copy)]
pub(super) struct GroupedRow<'r> {
    pub(super) row: &'r [Datum],
    /// The group number. Groups are output in the order of their numbers.
    pub(super) group: i64,
}

impl CallInput {
    /// Processes one input row. `args` is scratch space, and `memory` is the reservation for the groups.
    #[inline(always)]
    pub(super) fn update(
        &mut self,
        call: &AggregateFunctionCode,
        state: &mut CallState,
        input: GroupedRow<'_>,
        args: &mut Row,
        memory: &mut Reservation,
        cx: &Context,
    ) -> Result<()> {
        if let CallState::Inline(state) = state {
            if !passes(call.filter.as_ref(), input.row, cx)? {
                return Ok(());
            }
            return match call.args.first() {
                None => state.update(cx.eval(), &[]),
                Some(CompiledExpr::Column(index)) => state.update(cx.eval(), std::slice::from_ref(&input.row[*index])),
                Some(argument) => state.update(cx.eval(), &[argument.eval(input.row, cx)?]),
            };
        }
        self.update_boxed(call, state, input, args, memory, cx)
    }

    /// Continues [`CallInput::update`] for a state that is not inline.
    fn update_boxed(
        &mut self,
        call: &AggregateFunctionCode,
        state: &mut CallState,
        input: GroupedRow<'_>,
        args: &mut Row,
        memory: &mut Reservation,
        cx: &Context,
    ) -> Result<()> {
        if !call.arguments(input.row, cx, args)? {
            return Ok(());
        }
        match state {
            CallState::Summary(state) => return state.update(cx.eval(), args),
            CallState::Growing(state, _) if self.0.is_none() => {
                let before = state.memory_bytes();
                state.update(cx.eval(), args)?;
                let added = state.memory_bytes().saturating_sub(before);
                if added > 0 && !memory.try_grow(added) {
                    memory.grow(added);
                    self.deferred(call, cx);
                }
                return Ok(());
            }
            CallState::Growing(state, deferred_bytes) => {
                *deferred_bytes += state.least_added_bytes(args);
                alluvium_base::memory::check_value_bytes(*deferred_bytes)?;
            }
            CallState::Inline(_) | CallState::Finished => unreachable!("the state takes no list of arguments"),
            CallState::Sorted { values } => *values += usize::from(args.last().is_some_and(|last| !last.is_null())),
        }
        self.defer(call, input, args, cx)
    }

    fn deferred(&mut self, call: &AggregateFunctionCode, cx: &Context) -> &mut Deferred {
        self.0.get_or_insert_with(|| {
            let sorter = RowSorter::new(&Arc::new(call.deferred_order()), call.args.len() + 1, cx);
            Box::new(Deferred { sorter, recent: RowSet::default(), memory: cx.work_memory() })
        })
    }

    fn defer(
        &mut self,
        call: &AggregateFunctionCode,
        input: GroupedRow<'_>,
        row: &mut Row,
        cx: &Context,
    ) -> Result<()> {
        row.push(Datum::Int8(input.group));
        for (key, _) in &call.order {
            row.push(key.eval(input.row, cx)?);
        }
        let deferred = self.deferred(call, cx);
        if !call.distinct {
            return deferred.sorter.push(row, cx);
        }
        let hash = hash_row(row);
        if deferred.recent.find_hashed(hash, row).is_some() {
            return Ok(());
        }
        deferred.recent.insert_hashed(hash, row);
        if deferred.memory.try_grow(hashed_bytes(row)) { Ok(()) } else { deferred.flush(cx) }
    }

    /// Sorts the deferred rows.
    pub(super) fn finish(self, cx: &Context) -> Result<CallOutput> {
        let Some(mut deferred) = self.0 else { return Ok(CallOutput(None)) };
        deferred.flush(cx)?;
        let mut rows = deferred.sorter.finish(cx)?;
        let mut next = Row::new();
        let has_rows = rows.next(&mut next)?;
        Ok(CallOutput(has_rows.then(|| Box::new((rows, next)))))
    }
}

/// The buffered input rows of an aggregate call, sorted by group, together with the next such row. It holds `None`
/// after the last row.
pub(super) struct CallOutput(Option<Box<(SortedRows, Row)>>);

impl CallOutput {
    /// The result of the next group.
    pub(super) fn result(
        &mut self,
        call: &AggregateFunctionCode,
        state: CallState,
        group: i64,
        cx: &Context,
    ) -> Result<Datum> {
        let mut state = match state {
            CallState::Finished => unreachable!("a group is put out once"),
            CallState::Inline(mut state) => return state.finish(cx.eval()),
            CallState::Summary(state) | CallState::Growing(state, _) => state,
            CallState::Sorted { values } => {
                let mut state = call.state();
                if !call.distinct {
                    state.expect_values(values);
                }
                state
            }
        };
        let width = call.args.len();
        let mut last = Row::new();
        while let Some((rows, next)) = self.0.as_deref_mut()
            && next[width].as_i64() == Some(group)
        {
            cx.poll()?;
            if !call.distinct || last != *next {
                state.update(cx.eval(), &next[..width])?;
            }
            if call.distinct {
                std::mem::swap(&mut last, next);
            }
            if !rows.next(next)? {
                self.0 = None;
            }
        }
        state.finish(cx.eval())
    }
}
