//! Predicate pushdown. Moves predicates to the lowest operator that can evaluate them, turns outer joins whose NULL
//! rows are rejected into inner ones, and carries constants across equal columns ([`crate::proofs::equivalence`]).
//!
//! It may run again over its own result. A predicate then takes the same way as before, and is dropped where it meets its copy.

use super::constant_folding::fold;
use super::fallible::node_may_fail;
use super::one_time::{is_guard, lets_one_time_pass, lift_guards, lift_one_time, take_one_time};
use super::simplify::{conjuncts, implied_by_or, may_substitute, rejects_null, substitute};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{JoinKind, SetOperation};
use crate::proofs::equal_values::{depends_only_on, tells_equal_values_apart, uses_stricter_equality};

impl Planner<'_> {
    /// Pushes down the predicates of a statement and of its subqueries.
    pub(super) fn push_predicates(&mut self, rel: &mut Rel) {
        rel.for_each_query_mut(&mut |query| *query = self.optimize(query.take()));
    }

    /// Pushes down the predicates of a tree.
    pub(crate) fn optimize(&mut self, rel: Rel) -> Rel {
        self.push(rel, Vec::new())
    }

    /// Rewrites a tree under predicates that its output must meet. They may read columns from outside the tree. The queries
    /// of subqueries are left as they are.
    pub(crate) fn push(&mut self, rel: Rel, mut predicates: Vec<Scalar>) -> Rel {
        // The columnar engine has no one-time filters. It evaluates the constant conditions of a scan in advance.
        if predicates.is_empty() || lets_one_time_pass(&rel) || matches!(rel, Rel::Scan(_)) || self.is_for_columnar() {
            return self.push_into(rel, predicates);
        }
        let one_time = take_one_time(&mut predicates, &ColumnSet::output(&rel));
        self.push_into(rel, predicates).filtered(one_time)
    }

    /// Moves predicates into the inputs of the top operator, as far as that operator allows.
    fn push_into(&mut self, rel: Rel, predicates: Vec<Scalar>) -> Rel {
        match rel {
            Rel::Filter { input, predicates: own } => {
                // Among conditions of equal cost, those of a view or subquery come first: they may guard those of its reader.
                self.push(*input, merged(split_conjuncts(own), predicates))
            }
            Rel::Scan(_) | Rel::System { .. } => {
                let implied = self.implied_constants(&[&rel], &predicates, &[]);
                rel.filtered(predicates).filtered(implied.into_iter().map(|(_, condition)| condition).collect())
            }
            Rel::Barrier { input, precheck, is_policy } => self.push_barrier(*input, precheck, is_policy, predicates),
            Rel::Lock { .. } => self.push_lock(rel, Vec::new(), predicates),
            Rel::Map { input, exprs } if matches!(*input, Rel::Lock { .. }) => {
                self.push_lock(*input, exprs, predicates)
            }
            Rel::Map { input, exprs } => {
                let fixed: ColumnSet = exprs
                    .iter()
                    .filter(|(_, expr)| expr.is_volatile() || expr.has_subquery() || expr.is_group_value())
                    .map(|(id, _)| *id)
                    .collect();
                // As in PostgreSQL, even a volatile predicate spares its rejected rows their locks and a volatile select list.
                let takes_volatile = || {
                    let is_plain = !matches!(*input, Rel::Window { .. } | Rel::ProjectSet { .. });
                    input.locks_rows() || is_plain && exprs.iter().any(|(_, expr)| expr.is_volatile())
                };
                let (stay, go) = split(predicates, |p| {
                    ColumnSet::of(p).intersects(&fixed)
                        || p.is_volatile() && !takes_volatile()
                        || !may_substitute(p, &exprs)
                });
                let go = self.substituted(go, &exprs);
                let input = self.push(*input, go);
                Rel::Map { input: Box::new(input), exprs }.filtered(stay)
            }
            Rel::Join { kind, left, right, on } => self.push_join(kind, *left, *right, on, predicates),
            Rel::Aggregate { input, keys, aggregates, sets } => {
                let grouped: ColumnSet = keys.iter().map(|(id, _)| *id).collect();
                // A key that a grouping set omits is NULL in that set's groups, whatever the input rows hold.
                let is_omitted = |at: &usize| sets.iter().flatten().any(|set| !set.contains(at));
                let changed = (0..keys.len()).filter(|at| is_omitted(at) || keys[*at].1.is_volatile());
                let computed: ColumnSet =
                    aggregates.iter().map(|(id, _)| *id).chain(changed.map(|at| keys[at].0)).collect();
                // A predicate must read a key to pass, because a group without keys exists also if there are no rows.
                let (stay, go) = split(predicates, |p| {
                    let used = ColumnSet::of(p);
                    used.intersects(&computed)
                        || !used.intersects(&grouped)
                        || p.is_volatile()
                        || p.has_correlated_subquery()
                        || tells_equal_values_apart(p, &|id| grouped.contains(id))
                        || !may_substitute(p, &keys)
                });
                let go = self.substituted(go, &keys);
                let input = self.push(*input, go);
                Rel::Aggregate { input: Box::new(input), keys, aggregates, sets }.filtered(stay)
            }
            Rel::ProjectSet { input, sets } => {
                let produced: ColumnSet = sets.iter().map(|set| set.column).collect();
                let (stay, go) = split(predicates, |p| ColumnSet::of(p).intersects(&produced) || p.is_volatile());
                let input = self.push(*input, go);
                Rel::ProjectSet { input: Box::new(input), sets }.filtered(stay)
            }
            Rel::Distinct { input, columns, on: None } => {
                let (stay, go) = split(predicates, |p| p.is_volatile() || uses_stricter_equality(p));
                let input = self.push(*input, go);
                Rel::Distinct { input: Box::new(input), columns, on: None }.filtered(stay)
            }
            Rel::Distinct { mut input, columns, on: Some(on) } => {
                let stay = self.push_to_groups(&mut input, &[on.as_slice()], ColumnSet::default(), predicates);
                Rel::Distinct { input, columns, on: Some(on) }.filtered(stay)
            }
            Rel::Window { mut input, calls } => {
                let keys: Vec<&[Scalar]> = calls.iter().map(|(_, call)| call.partition_by.as_slice()).collect();
                let stay =
                    self.push_to_groups(&mut input, &keys, calls.iter().map(|(id, _)| *id).collect(), predicates);
                Rel::Window { input, calls }.filtered(stay)
            }
            Rel::Sort { input, keys } => {
                let input = self.push(*input, predicates);
                Rel::Sort { input: Box::new(input), keys }
            }
            Rel::With { ctes, input } => {
                let ctes = ctes
                    .into_iter()
                    .map(|mut cte| {
                        cte.query = self.optimize(cte.query);
                        cte.recursive = cte.recursive.map(|(term, output, all)| (self.optimize(term), output, all));
                        cte
                    })
                    .collect();
                let input = self.push(*input, predicates);
                Rel::With { ctes, input: Box::new(input) }
            }
            Rel::SetOp { operation, all, left, left_columns, right, right_columns, columns } => {
                let is_matched = |id| operation != SetOperation::Union && columns.contains(&id);
                // PostgreSQL moves nothing into EXCEPT, whose purpose may be to remove the rows on which a predicate fails.
                let is_except = operation == SetOperation::Except;
                let locks_rows = is_except && (left.locks_rows() || right.locks_rows());
                // Each row of UNION ALL comes from one branch, so a volatile predicate is still tested once for it.
                let takes_volatile =
                    || all && operation == SetOperation::Union && (left.locks_rows() || right.locks_rows());
                let (stay, go) = split(predicates, |p| {
                    p.is_volatile() && !takes_volatile()
                        || locks_rows
                        || is_except && p.any(&node_may_fail)
                        || p.has_subquery() && (p.has_correlated_subquery() || p.size() > Scalar::MAX_COPIED_SIZE)
                        || tells_equal_values_apart(p, &is_matched)
                        || !all && uses_stricter_equality(p)
                });
                let renamed = |to: &[ColumnId]| -> Vec<Scalar> {
                    let map: Vec<(ColumnId, Scalar)> =
                        columns.iter().zip(to).map(|(from, to)| (*from, self.columns.scalar(*to))).collect();
                    let mut moved = go.clone();
                    moved.iter_mut().for_each(|predicate| substitute(predicate, &map));
                    moved
                };
                let for_left = renamed(&left_columns);
                let for_right = renamed(&right_columns);
                let left = Box::new(self.push(*left, for_left));
                let right = Box::new(self.push(*right, for_right));
                let rel = Rel::SetOp { operation, all, left, left_columns, right, right_columns, columns };
                rel.filtered(stay)
            }
            mut other => {
                // Limits and DML: nothing passes; leaves: nothing to pass to.
                other.for_each_input_mut(&mut |input| *input = self.optimize(input.take()));
                other.filtered(predicates)
            }
        }
    }

    /// Pushes predicates into a grouping operator's input if they keep or discard whole groups under every list in
    /// `keys`. `own` holds the columns that the operator adds. Returns the remaining predicates.
    fn push_to_groups(
        &mut self,
        input: &mut Rel,
        keys: &[&[Scalar]],
        mut own: ColumnSet,
        predicates: Vec<Scalar>,
    ) -> Vec<Scalar> {
        input.for_each_output(&mut |id| own.insert(id));
        let (stay, go) =
            split(predicates, |p| p.is_volatile() || !keys.iter().all(|keys| depends_only_on(p, keys, &own)));
        *input = self.push(input.take(), go);
        stay
    }

    fn push_join(&mut self, kind: JoinKind, left: Rel, right: Rel, on: Vec<Scalar>, predicates: Vec<Scalar>) -> Rel {
        let left_columns = ColumnSet::output(&left);
        let right_columns = ColumnSet::output(&right);
        let rejects = |columns: &ColumnSet| predicates.iter().any(|p| rejects_null(p, columns));
        let keeps_left = matches!(kind, JoinKind::Left | JoinKind::Full) && !rejects(&right_columns);
        let keeps_right = matches!(kind, JoinKind::Right | JoinKind::Full) && !rejects(&left_columns);
        let kind = match (kind, keeps_left, keeps_right) {
            (JoinKind::Semi | JoinKind::Anti, ..) => kind,
            (JoinKind::Right, ..) | (_, false, true) => {
                return self.push_join(JoinKind::Left, right, left, on, predicates);
            }
            (_, false, false) => JoinKind::Inner,
            (_, true, false) => JoinKind::Left,
            (_, true, true) => JoinKind::Full,
        };
        let mut joined = left_columns.clone();
        joined.union_with(&right_columns);
        let lifts_left = kind != JoinKind::Full && !self.is_for_columnar();
        let lifts_right = lifts_left && matches!(kind, JoinKind::Inner | JoinKind::Semi);
        let mut on = split_conjuncts(on);
        let one_time = if lifts_right { take_one_time(&mut on, &joined) } else { Vec::new() };
        let mut placed = Placement::of(kind, &left_columns, &right_columns, on, predicates);
        if kind != JoinKind::Full {
            let below = [placed.left.as_slice(), placed.right.as_slice()];
            let implied = self.implied_constants(&[&left, &right], &placed.on, &below);
            for (id, condition) in implied {
                if right_columns.contains(id) {
                    placed.right.push(condition);
                } else if matches!(kind, JoinKind::Inner | JoinKind::Semi) {
                    placed.left.push(condition);
                }
            }
        }
        self.narrow_locks(kind, [&left, &right], &mut placed);
        let mut left = Box::new(self.push(left, placed.left));
        let mut right = Box::new(self.push(right, placed.right));
        let mut lifted = Vec::new();
        if lifts_left {
            lift_one_time(&mut left, &joined, &mut lifted);
        }
        if lifts_right {
            lift_one_time(&mut right, &joined, &mut lifted);
        }
        if kind == JoinKind::Left {
            lift_guards(&mut right, &joined, &mut placed.on);
        }
        Rel::Join { kind, left, right, on: placed.on }.filtered(merged(lifted, one_time)).filtered(placed.above)
    }

    /// Replaces the columns in predicates by their definitions. A constant column, as in a UNION ALL branch, may reduce
    /// a predicate to a constant.
    pub(super) fn substituted(&self, mut predicates: Vec<Scalar>, definitions: &[(ColumnId, Scalar)]) -> Vec<Scalar> {
        for predicate in &mut predicates {
            substitute(predicate, definitions);
            fold(predicate, &self.context.eval);
        }
        split_conjuncts(predicates)
    }
}

/// The conditions of a join and the predicates above it, divided by where each will be evaluated.
#[derive(Default)]
pub(super) struct Placement {
    pub left: Vec<Scalar>,
    pub right: Vec<Scalar>,
    pub on: Vec<Scalar>,
    pub above: Vec<Scalar>,
}

impl Placement {
    /// Decides where the conditions of a join and the predicates above it are evaluated. `left` and `right` are the
    /// columns of the two sides.
    fn of(kind: JoinKind, left: &ColumnSet, right: &ColumnSet, on: Vec<Scalar>, predicates: Vec<Scalar>) -> Self {
        let needs = |scalar: &Scalar, side: &ColumnSet| scalar.is_volatile() || ColumnSet::of(scalar).intersects(side);
        let mut placed = Self::default();
        match kind {
            JoinKind::Inner => {
                for condition in merged(on, predicates) {
                    if !needs(&condition, right) {
                        placed.left.push(condition);
                    } else if !needs(&condition, left) {
                        placed.right.push(condition);
                    } else {
                        for (side, list) in [(left, &mut placed.left), (right, &mut placed.right)] {
                            if let Some(implied) = implied_by_or(&condition, side).filter(|_| !condition.is_volatile())
                            {
                                conjuncts(implied, list);
                            }
                        }
                        placed.on.push(condition);
                    }
                }
            }
            JoinKind::Left | JoinKind::Semi | JoinKind::Anti => {
                (placed.above, placed.left) = split(predicates, |p| needs(p, right));
                // PostgreSQL has no one-time filter for the condition of an outer join. It tests a guard there for each match.
                let is_for_matches = |c: &Scalar| kind != JoinKind::Semi && is_guard(c, right);
                (placed.on, placed.right) = split(on, |c| needs(c, left) || is_for_matches(c));
                if kind == JoinKind::Semi {
                    placed.left.extend(placed.on.extract_if(.., |c| !needs(c, right)));
                }
            }
            JoinKind::Right | JoinKind::Full => (placed.on, placed.above) = (on, predicates),
        }
        placed
    }
}

fn split_conjuncts(predicates: Vec<Scalar>) -> Vec<Scalar> {
    let mut all = Vec::with_capacity(predicates.len());
    predicates.into_iter().for_each(|predicate| conjuncts(predicate, &mut all));
    all
}

/// The conditions of an operator, followed by those of the predicates from above that it does not have yet.
fn merged(mut own: Vec<Scalar>, mut predicates: Vec<Scalar>) -> Vec<Scalar> {
    predicates.retain(|predicate| !own.iter().any(|present| present.same(predicate)));
    own.append(&mut predicates);
    own
}

fn split(predicates: Vec<Scalar>, stays: impl Fn(&Scalar) -> bool) -> (Vec<Scalar>, Vec<Scalar>) {
    predicates.into_iter().partition(|predicate| stays(predicate))
}
