//! Subqueries inside expressions.
//!
//! One that depends on nothing outside is run once and its answer kept: a value, a boolean, or for `IN` a
//! hash set. One that depends on enclosing rows is run for each, but not twice for identical values of the
//! columns that it reads, as long as it calls nothing volatile. Its operators are rewound after each run, and serve the next.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::FunctionRef;
use alluvium_types::value::hash::{RowSet, hash_row, row_bytes};
use alluvium_types::{DataType, Datum, Parts, Row};
use smallvec::SmallVec;

use super::CompiledExpr;
use super::eval::{array_of, call_predicate};
use super::in_set::{InSet, row_matches};
use crate::Context;
use crate::operators::{Node, Operator, is_of_environment};
use crate::spill::{RowBuffer, RowCursor};

/// The maximum number of cached results of a correlated subquery.
const REMEMBERED_ANSWERS: usize = 100_000;
/// The most memory of the result of `ARRAY(…)`, which is one value and cannot spill.
const MAX_ARRAY_BYTES: usize = 1 << 30;

/// The kind of a compiled subquery.
pub(crate) enum CompiledSubqueryKind {
    Scalar,
    Exists {
        negated: bool,
    },
    /// `left = ANY`, or with `negated` `left <> ALL`.
    In {
        left: Box<[CompiledExpr]>,
        negated: bool,
    },
    /// One column and any operator.
    Quantified {
        left: CompiledExpr,
        operator: FunctionRef,
        all: bool,
    },
    Array {
        element: DataType,
    },
}

/// A compiled subquery.
pub(crate) struct SubqueryCode {
    pub(crate) slot: usize,
    pub(crate) question: CompiledSubqueryKind,
    pub(crate) node: Node,
    /// Whether the subquery returns the same rows on every run within one execution.
    pub(crate) constant: bool,
    /// The columns of enclosing rows that the subquery reads, each as a depth (seen from inside) and an index. `None`
    /// means that results must not be cached.
    pub(crate) reads: Option<Box<[(usize, usize)]>>,
    /// For EXISTS, a lookup in the set of all keys, and the number of subquery runs after which the lookup is used
    /// instead.
    pub(crate) hashed: Option<(Box<SubqueryCode>, usize)>,
}

/// A subquery's state within one execution.
#[derive(Default)]
pub(crate) struct SubqueryState {
    /// The outcome of a subquery that runs once. An error is kept too, because the choice of a plan drops it and the plan asks again.
    /// A second run would double the work at each level of a recursive routine.
    answer: Option<Result<Datum>>,
    set: Option<Box<InSet>>,
    rows: Option<Box<RowBuffer>>,
    remembered: RowSet,
    answers: Vec<Datum>,
    /// The number of times that the subquery has run.
    pub(crate) runs: usize,
    /// EXISTS: the set of all keys could not be made, and is not tried again.
    has_failed_set: bool,
    /// The operators of the last run, unless that run has failed or is still in progress.
    idle: Option<Runner>,
}

/// The operators and the buffers that the runs of a subquery reuse.
struct Runner {
    /// The origin of the operator. Copies of a subquery may share their state, but are compiled separately.
    node: Node,
    operator: Option<Box<dyn Operator>>,
    outer: Row,
    out: Row,
}

/// The values by which a set or a cache is searched.
type Key = SmallVec<Datum, 4>;

/// Whether an error has a class with which built-in functions, casts and subqueries reject their operands.
fn is_caused_by_value(error: &SqlError) -> bool {
    ["0A", "21", "22", "3F", "42"].iter().any(|class| error.code().starts_with(class))
}

fn boolean(value: Option<bool>) -> Datum {
    value.map_or(Datum::Null, Datum::Bool)
}

impl SubqueryCode {
    pub(super) fn eval(&self, row: &[Datum], cx: &Context) -> Result<Datum> {
        match &self.question {
            CompiledSubqueryKind::In { left, negated } => {
                let key = left.iter().map(|code| code.eval(row, cx)).collect::<Result<Key>>()?;
                let found = if self.constant {
                    self.constant_set(cx)?;
                    let state = cx.subquery(self.slot).borrow();
                    state.set.as_ref().expect("the set has been made").contains(&key, cx)?
                } else {
                    self.find(&key, row, cx)?
                };
                Ok(boolean(found.map(|found| found != *negated)))
            }
            CompiledSubqueryKind::Quantified { left, operator, all } => {
                let left = left.eval(row, cx)?;
                self.quantified(&left, operator, *all, row, cx)
            }
            _ if self.constant => {
                if let Some(answer) = &cx.subquery(self.slot).borrow().answer {
                    return answer.clone();
                }
                let answer = self.ask(row, cx);
                if !answer.as_ref().is_err_and(is_of_environment) {
                    cx.subquery(self.slot).borrow_mut().answer = Some(answer.clone());
                }
                answer
            }
            CompiledSubqueryKind::Exists { negated } => match self.exists_in_set(row, cx)? {
                Some(found) => Ok(Datum::Bool(found != *negated)),
                None => self.remembered(row, cx),
            },
            _ => self.remembered(row, cx),
        }
    }

    /// The answer to EXISTS from the set of all keys. `None` if the subquery must be run for this row.
    fn exists_in_set(&self, row: &[Datum], cx: &Context) -> Result<Option<bool>> {
        let Some((set, after)) = &self.hashed else { return Ok(None) };
        let is_due = |state: &SubqueryState| state.runs >= *after && !state.has_failed_set;
        if !is_due(&cx.subquery(self.slot).borrow()) {
            return Ok(None);
        }
        match set.eval(row, cx) {
            Ok(found) => Ok(Some(matches!(found, Datum::Bool(true)))),
            // The value may be in a row that no outer row asks for. Otherwise the run for that outer row raises the error again.
            Err(error) if is_caused_by_value(&error) => {
                cx.subquery(self.slot).borrow_mut().has_failed_set = true;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the subquery's result for this row, from the cache if the same outer values occurred before.
    fn remembered(&self, row: &[Datum], cx: &Context) -> Result<Datum> {
        let Some(reads) = &self.reads else { return self.ask(row, cx) };
        let column = |&(depth, index): &(usize, usize)| {
            if depth == 1 { row[index].clone() } else { cx.outer(depth - 1, index) }
        };
        let key: Key = reads.iter().map(column).collect();
        let hash = hash_row(&key);
        {
            let state = cx.subquery(self.slot).borrow();
            if let Some(found) = state.remembered.find_identical(hash, &key) {
                return Ok(state.answers[found].clone());
            }
        }
        let answer = self.ask(row, cx)?;
        let mut state = cx.subquery(self.slot).borrow_mut();
        if state.answers.len() < REMEMBERED_ANSWERS && cx.try_charge(row_bytes(&key) * 2 + answer.heap_bytes()) {
            state.remembered.insert_hashed(hash, &key);
            state.answers.push(answer.clone());
        }
        Ok(answer)
    }

    /// Runs the subquery; `each` gets its rows until it gives false.
    fn run(&self, row: &[Datum], cx: &Context, mut each: impl FnMut(&mut Row) -> Result<bool>) -> Result<()> {
        let state = cx.subquery(self.slot);
        state.borrow_mut().runs += 1;
        let idle = state.borrow_mut().idle.take().filter(|idle| idle.node.is(&self.node));
        let mut runner = idle.unwrap_or_else(|| Runner {
            node: self.node.clone(),
            operator: None,
            outer: Row::new(),
            out: Row::new(),
        });
        self.copy_outer(row, &mut runner.outer);
        cx.push_outer(runner.outer);
        let operator = runner.operator.get_or_insert_with(|| self.node.open(cx));
        let out = &mut runner.out;
        let result = (|| {
            while operator.next(cx, out)? {
                if !each(out)? {
                    break;
                }
            }
            Ok(())
        })();
        runner.outer = cx.pop_outer();
        if result.is_ok() && !self.constant {
            self.node.rewind(operator);
            runner.outer.clear();
            runner.out.clear();
            state.borrow_mut().idle = Some(runner);
        }
        result
    }

    /// Copies the columns of the enclosing row that the subquery may read into the empty row `outer`. The others are NULL.
    fn copy_outer(&self, row: &[Datum], outer: &mut Row) {
        if self.constant {
            return;
        }
        let Some(reads) = &self.reads else { return outer.extend_from_slice(row) };
        for &(depth, index) in reads {
            if depth == 1
                && let Some(value) = row.get(index)
            {
                outer.resize_with(outer.len().max(index + 1), Datum::default);
                outer[index] = value.clone();
            }
        }
    }

    /// Evaluates a scalar, EXISTS or ARRAY subquery.
    fn ask(&self, row: &[Datum], cx: &Context) -> Result<Datum> {
        match &self.question {
            CompiledSubqueryKind::Exists { negated } => {
                let mut exists = false;
                self.run(row, cx, |_| {
                    exists = true;
                    Ok(false)
                })?;
                Ok(Datum::Bool(exists != *negated))
            }
            CompiledSubqueryKind::Array { element } => {
                let mut values = Vec::new();
                let mut memory = cx.hash_table_memory();
                let mut total_bytes = 0;
                self.run(row, cx, |found| {
                    let bytes = size_of::<Datum>() + found[0].heap_bytes();
                    if !memory.try_grow(bytes) {
                        memory.grow(bytes);
                    }
                    total_bytes += bytes;
                    if total_bytes > MAX_ARRAY_BYTES {
                        let message = format!("array size exceeds the maximum allowed ({MAX_ARRAY_BYTES})");
                        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
                    }
                    values.push(std::mem::take(&mut found[0]));
                    Ok(true)
                })?;
                array_of(Parts::of(values)?, *element)
            }
            _ => {
                let mut answer = None;
                self.run(row, cx, |found| {
                    if answer.is_some() {
                        let message = "more than one row returned by a subquery used as an expression";
                        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
                    }
                    answer = Some(std::mem::take(&mut found[0]));
                    Ok(true)
                })?;
                Ok(answer.unwrap_or_default())
            }
        }
    }

    fn constant_set(&self, cx: &Context) -> Result<()> {
        if cx.subquery(self.slot).borrow().set.is_some() {
            return Ok(());
        }
        let mut set = Box::new(InSet::new(cx));
        self.run(&[], cx, |found| {
            cx.poll()?;
            set.insert(found, cx).map(|()| true)
        })?;
        cx.subquery(self.slot).borrow_mut().set = Some(set);
        Ok(())
    }

    fn find(&self, key: &[Datum], row: &[Datum], cx: &Context) -> Result<Option<bool>> {
        let mut answer = Some(false);
        self.run(row, cx, |found| {
            match row_matches(key, found) {
                Some(true) => {
                    answer = Some(true);
                    return Ok(false);
                }
                Some(false) => {}
                None => answer = None,
            }
            Ok(true)
        })?;
        Ok(answer)
    }

    fn quantified(
        &self,
        left: &Datum,
        operator: &FunctionRef,
        all: bool,
        row: &[Datum],
        cx: &Context,
    ) -> Result<Datum> {
        let mut answer = Some(all);
        let mut check = |value: &Datum| -> Result<bool> {
            match call_predicate(operator, left, value, cx)? {
                Some(holds) if holds != all => {
                    answer = Some(!all);
                    return Ok(false);
                }
                Some(_) => {}
                None => answer = None,
            }
            Ok(true)
        };
        if !self.constant {
            self.run(row, cx, |found| check(&found[0]))?;
            return Ok(boolean(answer));
        }
        if cx.subquery(self.slot).borrow().rows.is_none() {
            let mut values = Box::new(RowBuffer::of(cx));
            self.run(&[], cx, |found| values.push(vec![std::mem::take(&mut found[0])]).map(|()| true))?;
            cx.subquery(self.slot).borrow_mut().rows = Some(values);
        }
        let state = cx.subquery(self.slot).borrow();
        let values = state.rows.as_ref().expect("the rows have been read");
        let mut cursor = RowCursor::default();
        for number in 0..values.len() {
            cx.poll()?;
            if !check(&values.row(number, &mut cursor)?[0])? {
                break;
            }
        }
        Ok(boolean(answer))
    }
}
