//! [`RowFunction`]: the compiled expressions of a pass, which turn a stored row into the new row and test it.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_catalog::relations::sequence::step;
use alluvium_catalog::{Oid, Sequence};
use alluvium_executor::RowExpressions;
use alluvium_planner::plan::Expr;
use alluvium_types::cast::cast;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::SequencePosition;
use alluvium_types::{DataType, Datum, Row};

use super::plan::{Pass, Test, volatile_function};

/// The positions of the sequences that a statement creates, by their OIDs in the rehearsal. The partitions of a table share them.
#[derive(Default)]
pub(super) struct Counters(pub BTreeMap<Oid, SequencePosition>);

impl Counters {
    fn next(&mut self, sequence: &Sequence, first: SequencePosition) -> Result<i64> {
        let position = self.0.entry(sequence.oid).or_insert(first);
        *position = SequencePosition { last_value: step(sequence, *position)?, is_called: true };
        Ok(position.last_value)
    }
}

/// The expressions of one pass. Each method must be given that pass.
pub(super) struct RowFunction {
    eval: Arc<EvalContext>,
    /// The expressions in the order of [`Pass::exprs`].
    exprs: RowExpressions,
    key_steps: Vec<usize>,
    follows_clock: bool,
}

impl RowFunction {
    pub fn new(pass: &Pass, eval: &Arc<EvalContext>) -> Result<Self> {
        let exprs = RowExpressions::new(&Vec::from_iter(pass.exprs().cloned()), eval)?;
        Ok(Self { eval: Arc::clone(eval), exprs, key_steps: pass.key_steps(), follows_clock: false })
    }

    /// Lets a row that violates a constraint at the statement's time be judged again at the present time. A writer that has passed
    /// the statement has had a later `now()`.
    pub fn following_clock(self) -> Self {
        Self { follows_clock: true, ..self }
    }

    /// Evaluates an expression as if the transaction began now.
    fn evaluate_now(&self, expr: &Expr, row: &[Datum]) -> Result<Datum> {
        let now_us = (self.eval.clock)();
        let mut eval = EvalContext::clone(&self.eval);
        eval.set_timestamps(now_us, now_us);
        RowExpressions::new(std::slice::from_ref(expr), &Arc::new(eval))?.evaluate(0, row)
    }

    /// Returns whether an expression gets a second evaluation. The call of a volatile function must not be repeated.
    fn may_repeat(&self, expr: &Expr) -> bool {
        self.follows_clock && volatile_function([expr]).is_none()
    }

    /// Computes the value of one step. Its conversion to a domain may test a constraint.
    fn value(&self, pass: &Pass, step: usize, row: &[Datum]) -> Result<Datum> {
        let expr = &pass.computed[step].expr;
        match self.exprs.evaluate(step, row) {
            Err(error) if error.state() == SqlState::CHECK_VIOLATION && self.may_repeat(expr) => {
                self.evaluate_now(expr, row)
            }
            outcome => outcome,
        }
    }

    /// Turns a row of the source into a row of the target. `earlier` is the copy of an earlier version of the row, whose volatile
    /// defaults are kept.
    pub fn compute(&self, pass: &Pass, row: &mut Row, earlier: Option<&Row>, counters: &mut Counters) -> Result<()> {
        add_new_columns(pass, row);
        for (step, computed) in pass.computed.iter().enumerate() {
            let at = computed.column;
            row[at] = match (earlier, &computed.counter) {
                (Some(earlier), _)
                    if at >= pass.source.columns.len() && pass.target.columns[at].generated.is_none() =>
                {
                    earlier[at].clone()
                }
                (_, Some((sequence, first))) => {
                    let value = Datum::Int8(counters.next(sequence, *first)?);
                    cast(&value, DataType::INT8, pass.target.columns[at].data_type, false, &self.eval)?
                }
                _ => self.value(pass, step, row)?,
            };
        }
        Ok(())
    }

    /// Computes only the columns of the target's storage key in a row of the source.
    pub fn compute_key(&self, pass: &Pass, row: &mut Row) -> Result<()> {
        add_new_columns(pass, row);
        for step in &self.key_steps {
            row[pass.computed[*step].column] = self.value(pass, *step, row)?;
        }
        Ok(())
    }

    /// Fails with the error of the first condition that a row of the target violates.
    pub fn check(&self, pass: &Pass, row: &[Datum]) -> Result<()> {
        let mut first = pass.computed.len();
        for condition in &pass.conditions {
            let end = first + condition.test.exprs().len();
            let holds = match &condition.test {
                Test::Check(expr) => {
                    let obeys = |value| !matches!(value, Datum::Bool(false));
                    obeys(self.exprs.evaluate(first, row)?)
                        || self.may_repeat(expr) && obeys(self.evaluate_now(expr, row)?)
                }
                Test::Partition(level) => {
                    let key = (first..end).map(|at| self.exprs.evaluate(at, row)).collect::<Result<Row>>()?;
                    level.partitions.route(&key)? == Some(level.partition)
                }
            };
            if !holds {
                return Err(condition.error.clone());
            }
            first = end;
        }
        Ok(())
    }
}

fn add_new_columns(pass: &Pass, row: &mut Row) {
    let stored = pass.source.columns.len();
    row.truncate(stored);
    row.extend(pass.target.columns[stored..].iter().map(|column| column.missing.clone()));
}
