//! Pushdown through barriers. An operand that may fail passes one only behind a [`Precheck`], which evaluates it before any row is read.
//! Its error therefore does not depend on hidden rows.
//!
//! The error of a constant is always raised: PostgreSQL raises it when it estimates the predicate. Any other is raised only if a
//! visible row meets the other conditions. The precheck's *probe* searches for such a row, and runs only after an error.
//!
//! No operand is evaluated again below its precheck: even a stable one may fail the second time, after `set_config`, or raise a notice.
//! An operand that reads no outer row keeps its place in the predicate, for estimates and for the columnar engine. It is *marked*
//! there, and is lowered to a reference to the precheck's column.

use std::sync::Arc;

use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::framework::operand::PRECHECKED_OPERAND;
use alluvium_types::{DataType, Datum};

use super::ctes::locks_at_any_level;
use super::leakproof::{
    has_fallible_part, has_precheckable_operands, is_comparison, is_leakproof, is_leakproof_node, is_single_scan,
    leaky_columns,
};
use super::projection_pull_up::run_once;
use super::simplify::equality;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Precheck, Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::physical::subquery::nests_deeper;

/// The maximum number of predicates in one filter that get a probe. Each probe plans the security barrier once more.
/// Further predicates stay above the barrier.
const MAX_PROBES: usize = 4;
/// The maximum depth of subqueries inside a security barrier that gets probes. A probe is a copy of the query that
/// searches for a visible row, so each level multiplies the copies below it.
const MAX_NESTING: usize = 4;

/// The kind of fallible operands to evaluate before a security barrier reads any row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operands {
    /// Uncorrelated subqueries.
    Subqueries,
    /// Expressions of the left row of a lookup, as in `v.id = x.id + 1`.
    Outer,
}

impl Planner<'_> {
    /// Pushes leakproof predicates below a security barrier. It skips those that need a probe, which is a search for a
    /// visible row after an operand has failed.
    pub(super) fn push_barrier(
        &mut self,
        input: Rel,
        mut precheck: Precheck,
        is_policy: bool,
        predicates: Vec<Scalar>,
    ) -> Rel {
        let leaky = leaky_columns(&input);
        let is_ordered = is_single_scan(&input);
        let (mut go, stay): (Vec<_>, Vec<_>) = predicates.into_iter().partition(|predicate| {
            is_leakproof(predicate, &leaky)
                && (is_ordered || !predicate.has_subquery() && has_precheckable_operands(predicate))
        });
        if let Some(probe) = &mut precheck.probe {
            // The input is a barrier too, and takes the operands.
            *probe = Arc::new(self.push(Rel::clone(probe), go.clone()));
        } else if !is_ordered {
            go.iter_mut().for_each(|predicate| self.share_operands(predicate, &mut precheck));
        }
        Rel::Barrier { input: Box::new(self.push(input, go)), precheck, is_policy }.filtered(stay)
    }

    /// Pushes the predicates that need a probe below the security barriers of a tree. The probe runs after an operand
    /// has failed, and the error is raised only if it finds a visible row.
    pub(crate) fn add_prechecks(&mut self, rel: &mut Rel, operands: Operands) {
        if matches!(&*rel, Rel::Filter { input, .. } if matches!(**input, Rel::Barrier { .. }))
            && !nests_deeper(rel, MAX_NESTING)
            && let Rel::Filter { input, predicates } = rel
        {
            *rel = self.prechecked(input.take(), std::mem::take(predicates), operands);
        }
        rel.for_each_input_mut(&mut |input| self.add_prechecks(input, operands));
    }

    /// Applies predicates to a security barrier. Each predicate that is pushed below it gets a precheck node, which
    /// evaluates its fallible operands first.
    fn prechecked(&mut self, mut barrier: Rel, mut predicates: Vec<Scalar>, operands: Operands) -> Rel {
        let own = ColumnSet::output(&barrier);
        let leaky = leaky_columns(&barrier);
        let mut prechecks = Vec::new();
        let unindexed = unindexed_columns(&barrier);
        let may_pass = |predicate: &Scalar| match operands {
            Operands::Subqueries => {
                has_subquery_operand(predicate, &leaky) && !locks_without_search(predicate, &unindexed)
            }
            Operands::Outer => has_outer_operand(predicate, &own, &leaky),
        };
        // Before paths are made, EXISTS can still be decorrelated, which would leave a probe without its outer columns.
        let is_probed =
            |predicate: &Scalar| !predicate.is_volatile() && (operands == Operands::Outer || is_local(predicate, &own));
        while prechecks.len() < MAX_PROBES {
            // Equalities come first, so that the probes of the others search by them.
            let passing = (0..predicates.len()).filter(|at| may_pass(&predicates[*at]));
            let Some(at) = passing.min_by_key(|at| equality(&predicates[*at]).is_none()) else { break };
            let mut predicate = predicates.remove(at);
            let others = predicates.iter().filter(|other| is_probed(other)).cloned().collect();
            let mut precheck =
                Precheck { probe: Some(Arc::new(barrier.clone().filtered(others))), ..Precheck::default() };
            match operands {
                Operands::Subqueries => {
                    self.share_operands(&mut predicate, &mut precheck);
                    barrier.for_each_input_mut(&mut |input| *input = self.push(input.take(), vec![predicate.clone()]));
                }
                Operands::Outer => {
                    self.move_operands(&mut predicate, &mut precheck);
                    barrier = self.push(barrier, vec![predicate]);
                }
            }
            prechecks.push(precheck);
        }
        let nested = prechecks.into_iter().rfold(barrier, |input, precheck| Rel::Barrier {
            input: Box::new(input),
            precheck,
            is_policy: false,
        });
        nested.filtered(predicates)
    }

    /// Moves the fallible operands of a predicate into a precheck, and puts the precheck's columns in their place.
    fn move_operands(&mut self, predicate: &mut Scalar, precheck: &mut Precheck) {
        predicate.for_each_child_mut(&mut |operand| {
            if has_fallible_part(operand) {
                let id = self.columns.add(operand.data_type(), "operand");
                precheck.columns.push(id);
                precheck.operands.push(std::mem::replace(operand, self.columns.scalar(id)));
            }
        });
    }

    /// Adds the fallible operands of a leakproof predicate to a precheck, and marks them with its columns. Those that call a routine
    /// become subqueries, which the columnar engine takes for constants.
    fn share_operands(&mut self, predicate: &mut Scalar, precheck: &mut Precheck) {
        predicate.for_each_child_mut(&mut |operand| {
            if !has_fallible_part(operand) {
                return;
            }
            if operand.any(&is_routine) {
                *operand = run_once(operand.clone(), &mut self.columns);
            }
            let data_type = operand.data_type();
            let id = self.columns.add(data_type, "operand");
            let column = Scalar::Literal { value: Datum::Int8(id as i64), data_type: DataType::INT8 };
            let function = FunctionRef::builtin(&PRECHECKED_OPERAND);
            let args = vec![column, operand.clone()];
            precheck.columns.push(id);
            precheck.operands.push(std::mem::replace(operand, Scalar::Call { function, args, data_type }));
        });
    }
}

/// If an operand is marked as evaluated ahead of a security barrier, returns the column that holds its result and its
/// original expression.
pub(crate) fn prechecked_operand(scalar: &Scalar) -> Option<(ColumnId, &Scalar)> {
    let Scalar::Call { function, args, .. } = scalar else { return None };
    let [Scalar::Literal { value: Datum::Int8(id), .. }, value] = args.as_slice() else { return None };
    function.is(&PRECHECKED_OPERAND).then_some((*id as ColumnId, value))
}

fn is_routine(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } if !function.is_builtin())
}

/// Whether a predicate is a leakproof comparison with an uncorrelated subquery.
fn has_subquery_operand(predicate: &Scalar, leaky: &ColumnSet) -> bool {
    predicate.has_subquery() && is_leakproof(predicate, leaky) && has_precheckable_operands(predicate)
}

/// Whether a predicate locks rows and cannot be an index condition. A precheck would wait for locks that no visible row needs.
fn locks_without_search(predicate: &Scalar, unindexed: &ColumnSet) -> bool {
    predicate.any(&|part| matches!(part, Scalar::Subquery(subquery) if locks_at_any_level(&subquery.query)))
        && !predicate.any(&|part| matches!(part, Scalar::Column { id, .. } if !unindexed.contains(*id)))
}

/// The columns of a tree's tables that are known to be a key of no index.
fn unindexed_columns(rel: &Rel) -> ColumnSet {
    let mut found = ColumnSet::default();
    if let Rel::Scan(Scan { table, first, inherit: false, .. }) = rel {
        let indexes = table.primary_key.iter().map(|_| None).chain(table.indexes.iter().map(|index| Some(&**index)));
        let keys: Vec<usize> = indexes.flat_map(|index| table.entry_columns(index)).map(|key| key.column).collect();
        (0..table.columns.len()).filter(|at| !keys.contains(at)).for_each(|at| found.insert(first + at));
    }
    rel.for_each_input(&mut |input| found.union_with(&unindexed_columns(input)));
    found
}

/// Whether a predicate is a comparison that is leakproof, given the values of operands that read none of the columns `own`.
fn has_outer_operand(predicate: &Scalar, own: &ColumnSet, leaky: &ColumnSet) -> bool {
    let reads_own = |scalar: &Scalar| ColumnSet::of(scalar).intersects(own);
    let mut may_pass = is_comparison(predicate) && is_leakproof_node(predicate, leaky) && reads_own(predicate);
    predicate.for_each_child(&mut |operand| {
        may_pass &= !reads_own(operand) || is_leakproof(operand, leaky) && !has_fallible_part(operand);
    });
    may_pass && has_fallible_part(predicate) && !predicate.has_subquery() && !predicate.is_volatile()
}

/// Whether a predicate reads only these columns.
fn is_local(predicate: &Scalar, own: &ColumnSet) -> bool {
    !predicate.any(&|part| match part {
        Scalar::Column { id, .. } => !own.contains(*id),
        Scalar::Subquery(subquery) => !ColumnSet::free(&subquery.query).is_subset(own),
        _ => false,
    })
}
