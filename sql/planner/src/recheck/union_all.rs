//! Rechecks of a lateral UNION ALL. A row is computed again by the branch that gave it, so the union gains columns that tell the
//! branch and carry the rows of its relations.
//!
//! PostgreSQL runs the whole union again instead, also one that is not lateral. The conditions whose answers may differ for that
//! reason become [`RecheckStep::UnionFilter`].

use std::mem::{replace, take};

use alluvium_types::DataType;

use super::{Above, Builder, is_merged};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{Recheck, RecheckStep};
use crate::rewrite::simplify::with_type;

/// One branch of a UNION ALL in a recheck, expressed in the union's columns.
struct Branch {
    /// The test whether this branch produced the row and still produces it.
    has_row: Scalar,
    /// The new values of the branch's output.
    values: Vec<Scalar>,
    /// The branch's columns that the recheck reads, each with the new column of the union that carries it.
    carried: Vec<(ColumnId, ColumnId)>,
}

impl Builder<'_> {
    /// Adds the steps that re-evaluate a UNION ALL for a concurrently updated row.
    pub(super) fn union_all(&mut self, rel: &mut Rel, above: Above) {
        let Rel::SetOp { left, left_columns, right, right_columns, columns, .. } = rel else {
            unreachable!("a union is a set operation");
        };
        let first = self.branch(left, left_columns, above);
        let second = self.branch(right, right_columns, above);
        self.union_columns.add(&first.has_row);
        self.union_columns.add(&second.has_row);
        self.filter(Scalar::Or(vec![first.has_row.clone(), second.has_row.clone()]));
        for (at, id) in columns.iter().enumerate() {
            let data_type = self.columns.scalar(*id).data_type();
            let case = |branch: &Branch| (branch.has_row.clone(), with_type(branch.values[at].clone(), data_type));
            self.compute(*id, Scalar::Case { branches: vec![case(&first), case(&second)], otherwise: None, data_type });
        }
        left_columns.extend(first.carried.iter().map(|(own, _)| *own));
        left_columns.extend(self.pad(left, &second));
        right_columns.extend(self.pad(right, &first));
        right_columns.extend(second.carried.iter().map(|(own, _)| *own));
        columns.extend(first.carried.iter().chain(&second.carried).map(|(_, carrier)| *carrier));
    }

    /// Notes the columns that come from a UNION ALL in a relation that keeps its row. Returns whether it has such a union.
    pub(super) fn note_unions(&mut self, rel: &Rel) -> bool {
        if !is_merged(rel) {
            return false;
        }
        if let Rel::SetOp { columns, .. } = rel {
            columns.iter().for_each(|id| self.union_columns.insert(*id));
            return true;
        }
        let mut found = false;
        rel.for_each_input(&mut |input| found |= self.note_unions(input));
        if let Rel::Map { exprs, .. } = rel {
            exprs.iter().for_each(|(id, value)| self.note_computed(*id, value));
        }
        found
    }

    /// Notes a computed column if it depends on the row of a UNION ALL.
    pub(super) fn note_computed(&mut self, id: ColumnId, value: &Scalar) {
        if self.reads_union(value) {
            self.union_columns.insert(id);
        }
    }

    /// Returns whether an expression depends on the row of a UNION ALL.
    pub(super) fn reads_union(&self, scalar: &Scalar) -> bool {
        !self.union_columns.is_empty() && ColumnSet::of(scalar).intersects(&self.union_columns)
    }

    /// Adds one UNION ALL branch to the recheck. It is treated like the nullable side of an outer join, and is empty if
    /// the other branch produced the row.
    fn branch(&mut self, rel: &mut Rel, output: &[ColumnId], above: Above) -> Branch {
        let around = take(&mut self.schedule);
        let old_values = take(&mut self.old_values);
        let first_definition = self.definitions.len();
        let present = self.columns.add(DataType::BOOL, "present");
        self.schedule.filter_now(self.columns.scalar(present));
        self.tree(rel, Above { has_outer_join: false, ..above });
        let mut values: Vec<Scalar> = output.iter().map(|id| self.columns.scalar(*id)).collect();
        values.iter_mut().for_each(|value| self.expand(value));
        self.definitions.truncate(first_definition);
        let mut added = replace(&mut self.old_values, old_values);
        added.push((present, Scalar::bool(true)));
        *rel = rel.take().mapped(added);

        let matched = self.columns.add(DataType::BOOL, "matched");
        let mut recheck: Recheck<Scalar> = Recheck { steps: vec![RecheckStep::BeginNullable] };
        recheck.steps.extend(replace(&mut self.schedule, around).finish());
        recheck.steps.push(RecheckStep::EndNullable { columns: Vec::new(), matched });
        let mut read = ColumnSet::default();
        recheck.iter().chain(&values).for_each(|scalar| read.add(scalar));
        let own = ColumnSet::output(rel);
        let carried: Vec<(ColumnId, ColumnId)> =
            own.iter().filter(|id| read.contains(*id)).map(|id| (id, self.column_like(id))).collect();
        rename(&mut recheck, &mut values, &carried);
        self.schedule.change(recheck.steps);
        Branch { has_row: self.columns.scalar(matched), values, carried }
    }

    /// Gives a branch a NULL for each column that the other one carries.
    fn pad(&mut self, rel: &mut Rel, other: &Branch) -> Vec<ColumnId> {
        let ids: Vec<ColumnId> = other.carried.iter().map(|(id, _)| self.column_like(*id)).collect();
        let nulls = ids.iter().map(|id| (*id, Scalar::null(self.columns.scalar(*id).data_type())));
        *rel = rel.take().mapped(nulls.collect());
        ids
    }

    /// A new column of the same type.
    fn column_like(&mut self, id: ColumnId) -> ColumnId {
        let data_type = self.columns.scalar(id).data_type();
        self.columns.add(data_type, "carried")
    }
}

/// Replaces the first column of each pair by the second. The pairs are sorted.
fn rename(recheck: &mut Recheck<Scalar>, values: &mut [Scalar], pairs: &[(ColumnId, ColumnId)]) {
    let renamed = |id: ColumnId| pairs.binary_search_by_key(&id, |pair| pair.0).map_or(id, |at| pairs[at].1);
    for scalar in recheck.iter_mut().chain(values) {
        scalar.rewrite(&mut |part| {
            if let Scalar::Column { id, .. } = part {
                *id = renamed(*id);
            }
        });
    }
    for step in &mut recheck.steps {
        match step {
            RecheckStep::Compute(id, _) => *id = renamed(*id),
            RecheckStep::EndNullable { columns, .. } => columns.iter_mut().for_each(|id| *id = renamed(*id)),
            RecheckStep::Filter(_) | RecheckStep::UnionFilter(_) | RecheckStep::BeginNullable => {}
        }
    }
}
