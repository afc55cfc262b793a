//! Pull-up of projections. The computed columns of views and subqueries move above filters and joins, and their readers take
//! their definitions. The tables below can then be joined in any order, and a row that the query discards raises no error.
//!
//! ```text
//! a LEFT JOIN (SELECT k, v::int AS n, 1 AS one FROM b) ON a.k = b.k
//! SELECT v::int AS n, CASE WHEN b.k IS NOT NULL THEN 1 END AS one FROM a LEFT JOIN b ON a.k = b.k
//! ```
//!
//! A single row without a table is a projection too, and its join disappears. As in PostgreSQL, a select list with a volatile
//! expression stays where it is. So does a column whose reader would grow by more than [`Scalar::MAX_COPIED_SIZE`] nodes.

use std::mem::take;

use alluvium_types::functions::EvalContext;

use super::constant_folding::fold;
use super::simplify::{equality, rejects_null, with_type};
use crate::Planner;
use crate::binder::Columns;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;
use crate::proofs::casts::nearly_keeps_order;

/// Computed columns that were taken out of a tree. They read its output and outer columns, but not each other.
type Definitions = Vec<(ColumnId, Scalar)>;

impl Planner<'_> {
    /// Pulls up the projections of a statement. Returns whether an expression or a join has changed.
    pub(super) fn pull_up_projections(&mut self, rel: &mut Rel) -> bool {
        let columns = &mut self.columns;
        let eval = &*self.context.eval;
        let mut pull_up = PullUp { columns, eval, has_changed: false };
        rel.for_each_query_mut(&mut |query| pull_up.within(query));
        pull_up.has_changed
    }
}

struct PullUp<'a> {
    columns: &'a mut Columns,
    eval: &'a EvalContext,
    has_changed: bool,
}

impl PullUp<'_> {
    /// Moves projections to the top of a tree.
    fn within(&mut self, rel: &mut Rel) {
        let definitions = self.lift(rel, false);
        compute(rel, definitions);
    }

    /// Removes the computed columns that can be pulled up from a tree, and returns their definitions. `is_joined` says
    /// whether they will reach a join.
    fn lift(&mut self, rel: &mut Rel, is_joined: bool) -> Definitions {
        match rel {
            Rel::Values { .. } if is_joined => self.lift_row(rel),
            Rel::Join { .. } => self.lift_join(rel),
            Rel::Filter { .. } => self.lift_input(rel, is_joined),
            Rel::Map { .. } => {
                let mut definitions = self.lift_input(rel, is_joined);
                if let Rel::Map { exprs, .. } = rel {
                    if exprs.iter().any(|(_, expr)| expr.is_volatile() || expr.is_group_value()) {
                        exprs.append(&mut definitions);
                    } else {
                        definitions.append(exprs);
                    }
                }
                rel.skip_if_empty();
                definitions
            }
            Rel::Aggregate { .. } => {
                self.lift_input(rel, false);
                Vec::new()
            }
            _ => {
                rel.for_each_input_mut(&mut |input| self.within(input));
                Vec::new()
            }
        }
    }

    /// Lifts the columns of an operator's only input above the operator.
    fn lift_input(&mut self, rel: &mut Rel, is_joined: bool) -> Definitions {
        let mut definitions = Vec::new();
        let mut pinned = ColumnSet::default();
        rel.for_each_input_mut(&mut |input| definitions = self.lift(input, is_joined));
        rel.for_each_scalar_mut(&mut |reader| self.inline(reader, &definitions, &mut pinned));
        rel.for_each_input_mut(&mut |input| put_back(input, &mut definitions, &pinned));
        definitions
    }

    /// Pulls up the expressions of a single-row VALUES list or of a scalar function in FROM. A slow function must not
    /// be re-evaluated for each reference. Its call therefore becomes a run-once subquery if the arguments are
    /// constant, and otherwise stays in place.
    fn lift_row(&mut self, rel: &mut Rel) -> Definitions {
        let Rel::Values { rows, columns } = rel else { return Vec::new() };
        let [row] = rows.as_mut_slice() else { return Vec::new() };
        row.iter_mut().for_each(|value| fold(value, self.eval));
        if !row.iter().all(|value| value.is_stable_constant() || is_quick(value) && !value.is_volatile()) {
            return Vec::new();
        }
        let mut definitions = Vec::with_capacity(row.len());
        for (id, value) in take(columns).into_iter().zip(take(row)) {
            definitions.push((id, if is_quick(&value) { value } else { run_once(value, self.columns) }));
        }
        definitions
    }

    fn lift_join(&mut self, rel: &mut Rel) -> Definitions {
        let Rel::Join { kind, left, right, on } = rel else { return Vec::new() };
        let mut definitions = self.lift(left, true);
        if !definitions.is_empty() {
            let is_nullable = matches!(kind, JoinKind::Right | JoinKind::Full);
            let mut pinned = if is_nullable { not_strict(&definitions, left) } else { ColumnSet::default() };
            on.iter_mut().for_each(|condition| self.inline_in_join(condition, &definitions, &mut pinned));
            right.for_each_scalar_deep_mut(&mut |reader| self.inline_in_join(reader, &definitions, &mut pinned));
            put_back(left, &mut definitions, &pinned);
        }
        let from_right = self.lift(right, true);
        if *kind == JoinKind::Left && on.is_empty() && right.is_unit() {
            *kind = JoinKind::Inner;
        }
        if !from_right.is_empty() {
            definitions.extend(self.lift_right(*kind, right, on, from_right));
        }
        self.has_changed |= remove_unit(rel);
        definitions
    }

    /// Lifts the columns that were taken out of the right side of a join above the join.
    fn lift_right(
        &mut self,
        kind: JoinKind,
        right: &mut Rel,
        on: &mut [Scalar],
        mut definitions: Definitions,
    ) -> Definitions {
        let guarded = match kind {
            JoinKind::Left | JoinKind::Full => not_strict(&definitions, right),
            _ => ColumnSet::default(),
        };
        let has_match = if kind == JoinKind::Left { self.match_test(on, &definitions, &guarded, right) } else { None };
        let mut pinned = if has_match.is_some() { ColumnSet::default() } else { guarded.clone() };
        // An outer column makes a volatile subquery run again for each row.
        if right.is_volatile() {
            let own = ColumnSet::output(right);
            let lateral = definitions.iter().filter(|(_, expr)| !ColumnSet::of(expr).is_subset(&own));
            lateral.for_each(|(id, _)| pinned.insert(*id));
        }
        // The distinct keys of a semi join may come first in the join order, and must be columns for that.
        if kind == JoinKind::Semi && on.iter().all(|condition| equality(condition).is_some()) {
            on.iter().for_each(|condition| pinned.add(condition));
        }
        on.iter_mut().for_each(|condition| self.inline_in_join(condition, &definitions, &mut pinned));
        put_back(right, &mut definitions, &pinned);
        let above = |(id, expr): (ColumnId, Scalar)| match &has_match {
            Some(has_match) if guarded.contains(id) => {
                let data_type = expr.data_type();
                (id, Scalar::Case { branches: vec![(has_match.clone(), expr)], otherwise: None, data_type })
            }
            _ => (id, expr),
        };
        if matches!(kind, JoinKind::Semi | JoinKind::Anti) {
            Vec::new()
        } else {
            definitions.into_iter().map(above).collect()
        }
    }

    /// Returns a test that is true for exactly the matched rows of a left join. It tests a right column that the join
    /// conditions require to be non-NULL, either directly or through a definition that is not in `guarded`.
    fn match_test(
        &self,
        on: &[Scalar],
        definitions: &[(ColumnId, Scalar)],
        guarded: &ColumnSet,
        right: &Rel,
    ) -> Option<Scalar> {
        let own = ColumnSet::output(right);
        let mut found = None;
        for condition in on {
            condition.for_each_column(&mut |id| {
                if found.is_none() && !guarded.contains(id) && rejects_null(condition, &ColumnSet::from_iter([id])) {
                    found = match definition_of(id, definitions) {
                        Some(strict) => ColumnSet::of(strict).first(),
                        None => own.contains(id).then_some(id),
                    };
                }
            });
        }
        found.map(|id| Scalar::IsNull { expr: Box::new(self.columns.scalar(id)), negated: true })
    }

    /// Inlines definitions like [`PullUp::inline`], into an expression that is evaluated for pairs of rows. A
    /// correlated subquery would run for each pair, and a subquery cannot be a hash join key.
    fn inline_in_join(&mut self, reader: &mut Scalar, definitions: &[(ColumnId, Scalar)], pinned: &mut ColumnSet) {
        let is_key = equality(reader).is_some() || matches!(reader, Scalar::Distinct { .. });
        let stays = |expr: &Scalar| if is_key { expr.has_subquery() } else { expr.has_correlated_subquery() };
        reader.for_each_column(&mut |id| {
            if definition_of(id, definitions).is_some_and(stays) {
                pinned.insert(id);
            }
        });
        self.inline(reader, definitions, pinned);
    }

    /// Replaces column references in `reader` by their definitions, except for the `pinned` columns, which cannot be
    /// pulled up. If `reader` would grow too large, the columns are added to `pinned` instead.
    fn inline(&mut self, reader: &mut Scalar, definitions: &[(ColumnId, Scalar)], pinned: &mut ColumnSet) {
        if definitions.is_empty() {
            return;
        }
        let mut copied = Vec::new();
        let mut growth = 0;
        reader.for_each_column(&mut |id| {
            if growth <= Scalar::MAX_COPIED_SIZE
                && !pinned.contains(id)
                && let Some(definition) = definition_of(id, definitions)
            {
                growth += definition.size() - 1;
                copied.push(definition);
            }
        });
        if copied.is_empty() {
            return;
        }
        if growth > Scalar::MAX_COPIED_SIZE || !reader.stays_shallow_with(copied) {
            pinned.add(reader);
            return;
        }
        self.has_changed = true;
        reader.rewrite(&mut |part| {
            if let Scalar::Column { id, data_type } = *part
                && !pinned.contains(id)
                && let Some(definition) = definition_of(id, definitions)
            {
                *part = with_type(definition.clone(), data_type);
            }
        });
    }
}

/// Wraps a value that reads no row in a subquery, so that all copies of the value share one evaluation.
pub(crate) fn run_once(value: Scalar, columns: &mut Columns) -> Scalar {
    let data_type = value.data_type();
    let output = vec![columns.add(data_type, "value")];
    let query = Rel::Values { rows: vec![vec![value]], columns: output.clone() };
    Scalar::Subquery(Box::new(Subquery { kind: SubqueryKind::Scalar, query, output, data_type, is_subplan: false }))
}

fn definition_of(id: ColumnId, definitions: &[(ColumnId, Scalar)]) -> Option<&Scalar> {
    definitions.iter().find(|(column, _)| *column == id).map(|(_, definition)| definition)
}

fn compute(rel: &mut Rel, definitions: Definitions) {
    if !definitions.is_empty() {
        *rel = rel.take().mapped(definitions);
    }
}

/// Moves the definitions of the `pinned` columns, which cannot be pulled up, back into `rel`.
fn put_back(rel: &mut Rel, definitions: &mut Definitions, pinned: &ColumnSet) {
    compute(rel, definitions.extract_if(.., |(id, _)| pinned.contains(*id)).collect());
}

/// Returns the computed columns that could yield a non-NULL value or an error when an outer join fills `side` with
/// NULLs. Above the join, they must be evaluated conditionally.
fn not_strict(definitions: &[(ColumnId, Scalar)], side: &Rel) -> ColumnSet {
    let own = ColumnSet::output(side);
    let is_lax = |part: &Scalar| match part {
        Scalar::Column { id, .. } => !own.contains(*id),
        Scalar::Call { function, .. } => !function.is_strict(),
        Scalar::Literal { .. } | Scalar::Parameter { .. } | Scalar::Cast { .. } | Scalar::Not(_) => false,
        _ => true,
    };
    definitions.iter().filter(|(_, expr)| expr.any(&is_lax) || expr.is_stable_constant()).map(|(id, _)| *id).collect()
}

fn is_quick(value: &Scalar) -> bool {
    !value.any(&|part| match part {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.is_quick(),
        Scalar::Cast { expr, to, .. } => !nearly_keeps_order(expr.data_type(), *to),
        other => matches!(other, Scalar::Subquery(_)),
    })
}

/// Replaces an inner join with a single empty row by a filter over the other side. Returns whether the join was
/// replaced.
fn remove_unit(rel: &mut Rel) -> bool {
    let Rel::Join { kind: JoinKind::Inner, left, right, on } = rel else { return false };
    let conditions_of = |side: &mut Rel| match side {
        Rel::Filter { input, predicates } if input.is_unit() && !predicates.iter().any(Scalar::is_volatile) => {
            Some(take(predicates))
        }
        other => other.is_unit().then(Vec::new),
    };
    let (other, conditions) = if let Some(conditions) = conditions_of(right) {
        (left.take(), conditions)
    } else if let Some(conditions) = conditions_of(left) {
        (right.take(), conditions)
    } else {
        return false;
    };
    *rel = other.filtered(conditions).filtered(take(on));
    true
}
