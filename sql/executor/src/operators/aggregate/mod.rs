//! GROUP BY and grouping sets, by hashing. Rows of groups for which there is no memory spill to partitions, which get passes of their own.

mod call;
mod sorted;
mod total;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::value::arena::RowArena;
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{Datum, Row};
pub(crate) use call::AggregateFunctionCode;
use call::{CallInput, CallOutput, CallState, GroupedRow};
pub(crate) use sorted::GroupAggregateCode;

use super::{Factory, Node, Operator, eval_into, eval_key};
use crate::memory::hashed_bytes;
use crate::spill::{Partition, Partitions, Source};
use crate::{CompiledExpr, Context, Reservation};

pub(crate) struct AggregateCode {
    pub(crate) input: Node,
    pub(crate) keys: Vec<CompiledExpr>,
    pub(crate) calls: Vec<AggregateFunctionCode>,
    /// Which keys each grouping set groups by.
    pub(crate) sets: Vec<Vec<bool>>,
}

impl AggregateCode {
    /// Reads the next row of a source and evaluates its keys; false at the end.
    #[inline]
    fn read(&self, source: &mut Source, row: &mut Row, keys: &mut Row, cx: &Context) -> Result<bool> {
        if !source.next(cx, row)? {
            return Ok(false);
        }
        cx.poll()?;
        eval_into(&self.keys, row, cx, keys).map(|()| true)
    }
}

struct Aggregate {
    code: Arc<AggregateCode>,
    input: Option<Box<dyn Operator>>,
    /// The finished groups of the latest pass, one entry per grouping set. The last entry is output next.
    sets: Vec<CompleteGroups>,
    calls: Vec<CallOutput>,
    /// The memory of the groups.
    memory: Reservation,
    /// The spilled rows of the remaining groups, each partition with the grouping set that it is grouped by.
    parts: Vec<(usize, Partition)>,
}

impl Factory for AggregateCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        if self.keys.is_empty() && self.sets.len() == 1 {
            return Box::new(total::Total::new(self, cx));
        }
        let input = self.input.open(cx);
        Box::new(Aggregate::new(self, Some(input), cx))
    }
}

/// The groups of one grouping set.
struct Groups {
    /// Position of the set.
    set: usize,
    keys: RowSet,
    /// The aggregate states. Each group has one state for each call.
    states: RowArena<CallState>,
    /// The memory of the states of one group.
    group_bytes: usize,
    spilled: Partitions,
}

/// The groups of one grouping set that have not been put out.
struct CompleteGroups {
    set: usize,
    /// The position of the next group to output.
    next: usize,
    keys: RowArena<Datum>,
    states: RowArena<CallState>,
}

/// A number that orders the groups of all sets. A hash table has fewer than 2³² groups.
#[inline]
fn group_number(set: usize, group: usize) -> i64 {
    ((set << 32) | group) as i64
}

impl Groups {
    fn new(code: &AggregateCode, set: usize, level: u32) -> Self {
        let group_bytes = code.calls.iter().map(AggregateFunctionCode::state_bytes).sum();
        let mut groups = Self {
            set,
            group_bytes,
            keys: RowSet::default(),
            states: RowArena::default(),
            spilled: Partitions::new(level),
        };
        // Without keys there is a group even without rows.
        if !code.sets[set].contains(&true) {
            groups.states.push(code.calls.iter().map(AggregateFunctionCode::group_state));
        }
        groups
    }

    /// The group that a row belongs to; none when the row is spilled. `key` is scratch.
    #[inline(always)]
    fn of(
        &mut self,
        code: &AggregateCode,
        row: &[Datum],
        keys: &[Datum],
        key: &mut Row,
        memory: &mut Reservation,
        cx: &Context,
    ) -> Result<Option<usize>> {
        let set = &code.sets[self.set];
        if !set.contains(&true) {
            return Ok(Some(0));
        }
        let key = if set.contains(&false) {
            key.clear();
            let members = keys.iter().zip(set);
            key.extend(members.map(|(value, member)| if *member { value.clone() } else { Datum::Null }));
            key
        } else {
            keys
        };
        let hash = hash_row(key);
        if let Some(group) = self.keys.find_hashed(hash, key) {
            return Ok(Some(group));
        }
        // Once a row was spilled, another of its group may come: no group is begun any more.
        if !self.spilled.is_empty() || !memory.try_grow(hashed_bytes(key) + self.group_bytes) {
            self.spilled.push(hash, row, cx)?;
            return Ok(None);
        }
        self.states.push(code.calls.iter().map(AggregateFunctionCode::group_state));
        Ok(Some(self.keys.insert_hashed(hash, key)))
    }
}

/// One pass over input rows, which groups them by some of the grouping sets.
struct Pass {
    sets: Vec<Groups>,
    calls: Vec<CallInput>,
    /// Scratch space for the key of one grouping set.
    key: Row,
    /// Scratch space for the arguments of a call.
    args: Row,
}

impl Pass {
    fn new(code: &AggregateCode, sets: Vec<Groups>) -> Self {
        let calls = code.calls.iter().map(|_| CallInput::default()).collect();
        Self { sets, calls, key: Row::new(), args: Row::new() }
    }

    /// Folds a row into its group of each set.
    #[inline(always)]
    fn add(
        &mut self,
        code: &AggregateCode,
        row: &[Datum],
        keys: &[Datum],
        memory: &mut Reservation,
        cx: &Context,
    ) -> Result<()> {
        for groups in &mut self.sets {
            let Some(group) = groups.of(code, row, keys, &mut self.key, memory, cx)? else { continue };
            let input = GroupedRow { row, group: group_number(groups.set, group) };
            let states = groups.states.row_mut(group);
            for ((call, deferred), state) in code.calls.iter().zip(&mut self.calls).zip(states) {
                deferred.update(call, state, input, &mut self.args, memory, cx)?;
            }
        }
        Ok(())
    }
}

impl Aggregate {
    fn new(code: Arc<AggregateCode>, input: Option<Box<dyn Operator>>, cx: &Context) -> Self {
        Self { code, input, sets: Vec::new(), calls: Vec::new(), memory: cx.hash_table_memory(), parts: Vec::new() }
    }

    /// Groups all rows of a source by some of the grouping sets.
    fn fold(&mut self, mut source: Source, sets: Vec<Groups>, cx: &Context) -> Result<()> {
        let code = Arc::clone(&self.code);
        let mut pass = Pass::new(&code, sets);
        let mut keys = Row::new();
        source.drain(cx, &mut Row::new(), &mut |row| {
            cx.poll()?;
            pass.add(&code, row, eval_key(&code.keys, row, cx, &mut keys)?, &mut self.memory, cx)
        })?;
        // Sorts of the calls may need the memory of the input.
        drop(source);
        self.complete(pass, cx)
    }

    /// Ends a pass, and prepares the output of its groups.
    fn complete(&mut self, pass: Pass, cx: &Context) -> Result<()> {
        let code = &*self.code;
        let Pass { mut sets, calls, .. } = pass;
        self.calls = calls.into_iter().map(|call| call.finish(cx)).collect::<Result<_>>()?;
        for groups in &mut sets {
            if !groups.spilled.is_empty() {
                self.parts.extend(groups.spilled.finish()?.into_iter().flatten().map(|part| (groups.set, part)));
            }
        }
        self.sets.extend(sets.into_iter().rev().map(|Groups { set, keys, states, .. }| {
            let members = &code.sets[set];
            let mut keys = keys.into_rows();
            if !members.contains(&true) {
                keys.push(members.iter().map(|_| Datum::Null));
            }
            CompleteGroups { set, next: 0, keys, states }
        }));
        Ok(())
    }

    /// Makes the next pass; false when there are no more.
    fn fold_next(&mut self, cx: &Context) -> Result<bool> {
        if let Some(input) = self.input.take() {
            let sets = (0..self.code.sets.len()).map(|set| Groups::new(&self.code, set, 0)).collect();
            return self.fold(Source::Input(input), sets, cx).map(|()| true);
        }
        self.memory.release();
        let Some((set, part)) = self.parts.pop() else { return Ok(false) };
        self.fold(part.read(), vec![Groups::new(&self.code, set, part.level)], cx).map(|()| true)
    }
}

impl Operator for Aggregate {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        loop {
            cx.poll()?;
            let Some(groups) = self.sets.last_mut() else {
                if self.fold_next(cx)? {
                    continue;
                }
                return Ok(false);
            };
            if groups.next == groups.keys.len() {
                self.sets.pop();
                continue;
            }
            out.clear();
            out.reserve(self.code.keys.len() + self.code.calls.len());
            out.extend(groups.keys.take(groups.next));
            let states = groups.states.take(groups.next);
            for ((call, deferred), state) in self.code.calls.iter().zip(&mut self.calls).zip(states) {
                out.push(deferred.result(call, state, group_number(groups.set, groups.next), cx)?);
            }
            groups.next += 1;
            return Ok(true);
        }
    }
}
