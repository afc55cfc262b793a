//! Rechecks under READ COMMITTED, the counterpart of PostgreSQL's EvalPlanQual.
//!
//! When a locked row has changed since the snapshot, the input of the lock or write runs again. The locked tables give only their
//! new versions, and every other relation only the row that it contributed. No operator then has more than one row, so the tree
//! reduces to a list of steps over the input row, a [`Recheck`]:
//!
//! ```text
//! t LEFT JOIN u ON u.id = t.a WHERE t.b > 0      Filter t.b > 0
//!                                                BeginNullable
//!                                                  Filter u has contributed a row
//!                                                  Filter u.id = t.a
//!                                                EndNullable u.*
//! ```
//!
//! A function, a materialized CTE, and a subquery that is neither locked nor merged into the query each count as one relation.
//! The steps are derived before decorrelation, so the answer does not depend on which subqueries this planner joins.

mod schedule;
mod semi_join;
mod union_all;

use std::mem::take;

use alluvium_types::DataType;
use schedule::Schedule;

use crate::binder::Columns;
use crate::binder::expressions::constant;
use crate::binder::queries::table_sample::is_sampling;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{JoinKind, Recheck, RecheckStep, SetOperation};
use crate::proofs::nulls::never_null;
use crate::rewrite::condition_order::order;
use crate::rewrite::locking::has_subplan;
use crate::rewrite::simplify::{conjuncts, may_substitute, substitute, with_type};

/// Builds the READ COMMITTED recheck (like EvalPlanQual) of a row lock, UPDATE, DELETE or MERGE. This may add columns
/// to the input. Other operators are unchanged.
pub(crate) fn derive(rel: &mut Rel, columns: &mut Columns) {
    match rel {
        Rel::Lock { input, targets, recheck, .. } => {
            let is_locked = |scan: &Scan| targets.iter().any(|target| target.scan.first == scan.first);
            *recheck = Builder::new(&is_locked, columns).query(input);
        }
        Rel::Update(update) => {
            update.recheck = Builder::new(&only(update.target.first), columns).query(&mut update.input)
        }
        Rel::Delete(delete) => {
            delete.recheck = Builder::new(&only(delete.target.first), columns).query(&mut delete.input)
        }
        Rel::Merge(merge) => merge.recheck = Builder::new(&only(merge.target.first), columns).merge(&mut merge.input),
        _ => {}
    }
}

/// Appends a condition on the output of a row lock to the lock's READ COMMITTED recheck. Later planner passes may
/// submit the same condition again.
pub(crate) fn add_condition(recheck: &mut Recheck<Scalar>, condition: &Scalar) {
    let is_present = |step: &RecheckStep<Scalar>| match step {
        RecheckStep::Filter(own) | RecheckStep::UnionFilter(own) => own.same(condition),
        _ => false,
    };
    if recheck.steps.iter().any(is_present) {
        return;
    }
    // Of the columns that are computed last, only those that the condition needs precede it. It may guard the others.
    let mut needed = ColumnSet::of(condition);
    let mut before = Vec::new();
    let mut after = Vec::new();
    while let Some(step) = recheck.steps.pop_if(|step| matches!(step, RecheckStep::Compute(..))) {
        match &step {
            RecheckStep::Compute(id, value) if needed.contains(*id) => {
                needed.add(value);
                before.push(step);
            }
            _ => after.push(step),
        }
    }
    recheck.steps.extend(before.into_iter().rev());
    recheck.steps.push(RecheckStep::Filter(condition.clone()));
    recheck.steps.extend(after.into_iter().rev());
}

/// Returns a test that matches only the scan whose first column is `first`.
fn only(first: ColumnId) -> impl Fn(&Scan) -> bool {
    move |scan| scan.first == first
}

/// Flags that say whether a subtree lies below an outer join or a security barrier.
#[derive(Clone, Copy, Default)]
struct Above {
    /// Whether an outer join above may have filled the subtree's columns with NULL.
    has_outer_join: bool,
    has_barrier: bool,
}

struct Builder<'a> {
    is_locked: &'a dyn Fn(&Scan) -> bool,
    columns: &'a mut Columns,
    /// The recheck steps collected for the innermost nullable side of an outer join, or for the whole recheck outside
    /// such a side.
    schedule: Schedule,
    /// The computed columns. Expressions that read them inline their definitions. The columns are stored last, so they
    /// raise no error for a rejected row.
    definitions: Vec<(ColumnId, Scalar)>,
    /// Extra columns in which the input must copy some of its columns. They keep the snapshot's values during a
    /// recheck.
    old_values: Vec<(ColumnId, Scalar)>,
    /// The columns that depend on the row of a UNION ALL.
    union_columns: ColumnSet,
}

impl<'a> Builder<'a> {
    fn new(is_locked: &'a dyn Fn(&Scan) -> bool, columns: &'a mut Columns) -> Self {
        Self {
            is_locked,
            columns,
            schedule: Schedule::default(),
            definitions: Vec::new(),
            old_values: Vec::new(),
            union_columns: ColumnSet::default(),
        }
    }

    fn query(mut self, input: &mut Rel) -> Recheck<Scalar> {
        self.tree(input, Above::default());
        self.finish(input)
    }

    /// Builds the recheck for MERGE. It tests only whether the source and target rows still join, because MERGE has
    /// actions for both rows if they do not.
    fn merge(mut self, input: &mut Rel) -> Recheck<Scalar> {
        let Rel::Join { kind, left: source, right: target, on } = input else {
            unreachable!("the input of MERGE joins its source and its target");
        };
        self.tree(target, Above::default());
        self.note_unions(source);
        if matches!(kind, JoinKind::Right | JoinKind::Full) {
            let has_source = self.has_contributed(source);
            self.filter_if(has_source, on);
        } else {
            on.iter().for_each(|condition| self.filter(condition.clone()));
        }
        self.finish(input)
    }

    fn finish(mut self, input: &mut Rel) -> Recheck<Scalar> {
        let marked = take(&mut self.schedule).finish().into_iter().map(|step| match step {
            RecheckStep::Filter(condition) if self.reads_union(&condition) => RecheckStep::UnionFilter(condition),
            other => other,
        });
        let mut steps: Vec<_> = marked.collect();
        if !self.old_values.is_empty() {
            *input = input.take().mapped(self.old_values);
        }
        steps.extend(self.definitions.into_iter().map(|(id, value)| RecheckStep::Compute(id, value)));
        Recheck { steps }
    }

    /// Adds the steps that re-evaluate a subtree for a concurrently updated row.
    fn tree(&mut self, rel: &mut Rel, above: Above) {
        let may_change = self.has_locked_table(rel)
            || is_merged(rel) && (above.has_outer_join && has_no_from(rel) || !ColumnSet::free(rel).is_empty());
        if !may_change {
            return self.relation(rel, above);
        }
        match rel {
            Rel::Filter { input, predicates } => {
                self.tree(input, above);
                self.conditions(predicates, &[&**input], above);
            }
            Rel::Map { input, exprs } => {
                self.tree(input, above);
                exprs.iter().for_each(|(id, value)| self.compute(*id, value.clone()));
            }
            Rel::Join { kind: JoinKind::Inner, left, right, on } => {
                self.tree(left, above);
                self.tree(right, above);
                self.conditions(on, &[&**left, &**right], above);
            }
            Rel::Join { kind: JoinKind::Left, left: preserved, right: nullable, on }
            | Rel::Join { kind: JoinKind::Right, left: nullable, right: preserved, on } => {
                self.tree(preserved, above);
                let repeated = self.repeated(on, &[&**nullable]);
                self.nullable(nullable, above, |side| {
                    repeated.into_iter().for_each(|condition| side.filter(condition))
                });
            }
            Rel::Join { kind: JoinKind::Full, left, right, on } => {
                // Of two rows that no longer join, the locked one is the result.
                let (kept, other) = if self.has_locked_table(left) { (left, right) } else { (right, left) };
                let has_kept = self.nullable(kept, above, |_| {});
                let has_other = self.nullable(other, above, |side| side.filter_if(has_kept.clone(), on));
                self.filter(Scalar::Or(vec![has_kept, has_other]));
            }
            Rel::Barrier { input, .. } => {
                self.tree(input, Above { has_barrier: true, ..above });
                self.schedule.fence();
            }
            // A window above a locked table numbers the rows of a sample. The row keeps its number.
            Rel::Limit { input, .. } | Rel::Lock { input, .. } | Rel::Window { input, .. } => {
                self.tree(input, above);
                self.schedule.fence();
            }
            Rel::Sort { input, .. } => self.tree(input, above),
            Rel::SetOp { operation: SetOperation::Union, all: true, .. } => self.union_all(rel, above),
            // The binder allows no other operator above a locked table.
            _ => self.relation(rel, above),
        }
    }

    fn has_locked_table(&self, rel: &Rel) -> bool {
        let mut found = matches!(rel, Rel::Scan(scan) if (self.is_locked)(scan));
        rel.for_each_input(&mut |input| found = found || self.has_locked_table(input));
        found
    }

    /// Adds a relation to the recheck without re-evaluating it. The input row already contains the relation's row, if
    /// there is one.
    fn relation(&mut self, rel: &mut Rel, above: Above) {
        let has_union = self.note_unions(rel);
        if above.has_outer_join && !rel.is_unit() {
            let has_row = self.has_contributed(rel);
            if has_union {
                self.union_columns.add(&has_row);
            }
            self.schedule.filter_now(has_row);
        }
    }

    /// Builds a condition that is true if the input row contains a row of `rel`, rather than NULLs from an outer join.
    fn has_contributed(&mut self, rel: &mut Rel) -> Scalar {
        let marker = never_null(rel).unwrap_or_else(|| {
            let id = self.columns.add(DataType::BOOL, "present");
            *rel = rel.take().mapped(vec![(id, Scalar::bool(true))]);
            id
        });
        Scalar::IsNull { expr: Box::new(self.columns.scalar(marker)), negated: true }
    }

    /// Adds a nullable side of an outer join, and the conditions that `join` adds to it. Returns the test whether it has a row.
    fn nullable(&mut self, rel: &mut Rel, above: Above, join: impl FnOnce(&mut Self)) -> Scalar {
        let around = take(&mut self.schedule);
        let first_definition = self.definitions.len();
        self.tree(rel, Above { has_outer_join: true, ..above });
        join(self);
        let matched = self.columns.add(DataType::BOOL, "matched");
        let mut steps = vec![RecheckStep::BeginNullable];
        steps.extend(std::mem::replace(&mut self.schedule, around).finish());
        steps.push(RecheckStep::EndNullable { columns: ColumnSet::output(rel).iter().collect(), matched });
        self.schedule.change(steps);
        let has_row = self.columns.scalar(matched);
        for (_, value) in &mut self.definitions[first_definition..] {
            let data_type = value.data_type();
            *value = Scalar::Case { branches: vec![(has_row.clone(), value.clone())], otherwise: None, data_type };
        }
        has_row
    }

    /// Adds the conditions of a filter or an inner join over `inputs`.
    fn conditions(&mut self, conditions: &[Scalar], inputs: &[&Rel], above: Above) {
        for condition in self.repeated(conditions, inputs).into_iter().filter(|condition| !is_sampling(condition)) {
            // PostgreSQL does not join the subqueries of policies. Below an outer join, the old row may have failed the condition.
            let joined = match &condition {
                Scalar::Subquery(subquery) if !subquery.is_subplan && !above.has_outer_join && !above.has_barrier => {
                    self.semi_join(subquery, inputs)
                }
                _ => None,
            };
            self.filter(joined.unwrap_or(condition));
        }
    }

    /// The conditions on the rows of `inputs` that the recheck evaluates again.
    ///
    /// A volatile condition that passes the locking clause of a subquery becomes a part of that subquery. The subquery's row stays in the
    /// recheck as it is, and a second evaluation could reject it.
    fn repeated(&self, conditions: &[Scalar], inputs: &[&Rel]) -> Vec<Scalar> {
        let mut repeated = Vec::new();
        conditions.iter().for_each(|condition| conjuncts(condition.clone(), &mut repeated));
        repeated.retain(|condition| {
            let read = ColumnSet::of(condition);
            let may_pass = condition.is_volatile() && !read.is_empty();
            !(may_pass && inputs.iter().any(|input| self.reaches_other_lock(input, condition)))
        });
        repeated
    }

    /// Returns whether a condition on the output of `rel` is pushed below a locking clause that locks none of the
    /// tables being rechecked.
    fn reaches_other_lock(&self, rel: &Rel, condition: &Scalar) -> bool {
        match rel {
            Rel::Lock { .. } => {
                let own = ColumnSet::output(rel);
                let read = ColumnSet::of(condition);
                !self.has_locked_table(rel) && read.is_subset(&own) && !has_subplan(condition, &own)
            }
            Rel::Map { input, exprs } => {
                let read = ColumnSet::of(condition);
                let reads_volatile = exprs.iter().any(|(id, value)| read.contains(*id) && value.is_volatile());
                if reads_volatile || !may_substitute(condition, exprs) {
                    return false;
                }
                let mut below = condition.clone();
                substitute(&mut below, exprs);
                self.reaches_other_lock(input, &below)
            }
            Rel::Join { kind: JoinKind::Inner, left, right, .. } => {
                self.reaches_other_lock(left, condition) || self.reaches_other_lock(right, condition)
            }
            Rel::Filter { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Join { kind: JoinKind::Left, left: input, .. }
            | Rel::Join { kind: JoinKind::Right, right: input, .. } => self.reaches_other_lock(input, condition),
            _ => false,
        }
    }

    fn filter(&mut self, mut condition: Scalar) {
        self.expand(&mut condition);
        self.schedule.filter(condition);
    }

    /// Adds conditions that are evaluated only if `applies` is true.
    fn filter_if(&mut self, applies: Scalar, conditions: &[Scalar]) {
        let mut conditions = conditions.to_vec();
        order(&mut conditions);
        self.filter(constant::or(vec![constant::not(applies), constant::and(conditions)]));
    }

    fn compute(&mut self, id: ColumnId, mut value: Scalar) {
        self.expand(&mut value);
        self.note_computed(id, &value);
        if value.is_volatile() || value.size() > Scalar::MAX_COPIED_SIZE {
            self.schedule.change(vec![RecheckStep::Compute(id, value)]);
        } else {
            self.definitions.push((id, value));
        }
    }

    /// Replaces computed columns by their definitions.
    fn expand(&self, scalar: &mut Scalar) {
        if self.definitions.is_empty() {
            return;
        }
        scalar.rewrite(&mut |part| {
            if let Scalar::Column { id, data_type } = *part
                && let Some((_, value)) = self.definitions.iter().find(|(column, _)| *column == id)
            {
                *part = with_type(value.clone(), data_type);
            }
        });
    }
}

/// Whether PostgreSQL merges the top operator of a subquery into the query around it.
fn is_merged(rel: &Rel) -> bool {
    match rel {
        Rel::Join { .. } | Rel::SetOp { operation: SetOperation::Union, all: true, .. } => true,
        Rel::Map { exprs, .. } if exprs.iter().any(|(_, value)| value.is_volatile() || value.is_group_value()) => false,
        Rel::Map { .. } | Rel::Filter { .. } => {
            !matches!(source(rel), Rel::Aggregate { .. } | Rel::Window { .. } | Rel::ProjectSet { .. })
        }
        _ => false,
    }
}

/// Returns whether a tree is a SELECT without FROM. Such a query has its row in a recheck, even if an outer join did
/// not match it before.
fn has_no_from(rel: &Rel) -> bool {
    source(rel).is_unit()
}

/// The first operator below filters and projections.
fn source(mut rel: &Rel) -> &Rel {
    while let Rel::Map { input, .. } | Rel::Filter { input, .. } = rel {
        rel = input;
    }
    rel
}
