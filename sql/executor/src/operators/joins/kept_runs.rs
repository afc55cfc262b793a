//! Kept runs: the rows of a volatile right side of a lateral join, by the identity of the left rows that it reads.
//!
//! Unlike [`crate::operators::memoize`], this operator exists to avoid side effects. Its rows therefore spill, and it does not
//! give up when hits are rare. It forgets its runs only if their keys alone exceed the memory of a hash table. The join drops the
//! operator when it is rewound itself, because the same left rows must then cause new runs.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{Datum, Row};

use crate::memory::hashed_bytes;
use crate::operators::{Factory, Node, Operator, eval_into};
use crate::spill::{RowBuffer, RowCursor};
use crate::{CompiledExpr, Context, Reservation};

/// The compiled [`alluvium_planner::plan::Node::Memoize`] of a volatile input.
pub(crate) struct KeptRunsCode {
    pub(crate) input: Node,
    pub(crate) keys: Vec<CompiledExpr>,
}

/// The source of the rows for the present left row.
enum State {
    /// The key has not been looked up yet.
    Undecided,
    Running,
    /// The numbers of the kept rows that remain to be returned.
    Reading(Range<usize>),
}

struct KeptRuns {
    code: Arc<KeptRunsCode>,
    input: Box<dyn Operator>,
    state: State,
    /// The key of each run, in the order of the runs.
    keys: RowSet,
    /// The number of the first row after each complete run.
    ends: Vec<usize>,
    /// The memory of `keys` and `ends`.
    memory: Reservation,
    rows: RowBuffer,
    cursor: RowCursor,
}

impl Factory for KeptRunsCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(KeptRuns {
            input: self.input.open(cx),
            state: State::Undecided,
            keys: RowSet::default(),
            ends: Vec::new(),
            memory: cx.hash_table_memory(),
            rows: RowBuffer::of(cx),
            cursor: RowCursor::default(),
            code: self,
        })
    }
}

impl KeptRuns {
    /// Finds the run of a key, or begins one.
    fn look_up(&mut self, key: &[Datum]) -> State {
        let hash = hash_row(key);
        if let Some(run) = self.keys.find_identical(hash, key) {
            let start = run.checked_sub(1).map_or(0, |previous| self.ends[previous]);
            return State::Reading(start..self.ends[run]);
        }
        let bytes = hashed_bytes(key) + 2 * size_of::<usize>();
        if !self.memory.try_grow(bytes) {
            // The newest run is always kept, which serves the left rows that repeat one row in succession.
            self.keys = RowSet::default();
            self.ends = Vec::new();
            self.rows.clear();
            self.memory.release();
            self.memory.grow(bytes);
        }
        let run = self.keys.insert_hashed(hash, key);
        assert_eq!(run, self.ends.len(), "the join has not read the previous run to its end");
        State::Running
    }
}

impl Operator for KeptRuns {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        if matches!(self.state, State::Undecided) {
            eval_into(&self.code.keys, &[], cx, out)?;
            self.state = self.look_up(out);
        }
        if let State::Reading(numbers) = &mut self.state {
            let Some(number) = numbers.next() else { return Ok(false) };
            self.rows.get(number, &mut self.cursor, out)?;
            return Ok(true);
        }
        if self.input.next(cx, out)? {
            self.rows.push(out.clone())?;
            return Ok(true);
        }
        self.ends.push(self.rows.len());
        self.code.input.rewind(&mut self.input);
        self.state = State::Reading(0..0);
        Ok(false)
    }

    fn rewind(&mut self) -> bool {
        self.state = State::Undecided;
        true
    }
}
