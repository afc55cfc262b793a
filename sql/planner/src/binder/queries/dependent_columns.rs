//! Columns that depend on a locked row: those of the nullable side of an outer join, and those that a lateral subquery computes.
//!
//! A row that changed while its lock was awaited keeps its join partners, as in PostgreSQL. Their columns are therefore read
//! through expressions that test the join condition or compute the value again. For an unchanged row these give the same value.
//!
//! An expression keeps its first result if it is volatile, has a subquery, or exceeds [`Scalar::MAX_COPIED_SIZE`]. So does a
//! computed column with a COLLATE clause, which would become explicit in the expressions that read it.

use std::collections::HashMap;

use alluvium_base::error::Result;

use super::output_names::Item;
use crate::binder::Columns;
use crate::binder::collation::is_marker;
use crate::binder::expressions::constant;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{LockItem, Rel};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;
use crate::rewrite::condition_order::order_from;

/// The expressions that replace dependent columns in and above a lock.
pub(super) struct DependentColumns {
    locked: ColumnSet,
    replacements: HashMap<ColumnId, Scalar>,
}

impl DependentColumns {
    /// Collects them from the input of a lock, and applies them to its `recheck`, which gains the lateral subqueries' conditions.
    pub fn of(rel: &Rel, targets: &[LockItem], recheck: &mut Vec<Scalar>, columns: &Columns) -> Result<Self> {
        let locked = targets.iter().flat_map(|target| target.scan.first..=target.scan.key()).collect();
        let mut dependent = Self { locked, replacements: HashMap::new() };
        let lateral = dependent.collect(rel, columns)?;
        recheck.iter_mut().for_each(|condition| dependent.expand(condition));
        if !lateral.is_empty() {
            // A single AND keeps them behind the conditions of views and policies.
            if recheck.len() > 1 {
                order_from(recheck, 0);
            }
            recheck.extend(lateral);
            *recheck = vec![constant::and(std::mem::take(recheck))];
        }
        Ok(dependent)
    }

    /// Computes the items that read dependent columns above `lock`. They keep their row types and their origins.
    pub fn project(&self, lock: Rel, items: &mut [Item], columns: &mut Columns) -> Rel {
        let mut exprs = Vec::new();
        for Item { name, scalar } in items {
            if ColumnSet::of(scalar).iter().any(|id| self.replacements.contains_key(&id)) {
                let id = columns.add(scalar.data_type(), name);
                columns.describe_row(id, scalar);
                if let Scalar::Column { id: source, .. } = *scalar {
                    columns.infos[id].origin = columns.infos[source].origin;
                }
                self.expand(scalar);
                exprs.push((id, std::mem::replace(scalar, columns.scalar(id))));
            }
        }
        lock.mapped(exprs)
    }

    fn expand(&self, scalar: &mut Scalar) {
        scalar.rewrite(&mut |part| {
            if let Scalar::Column { id, .. } = *part
                && let Some(replacement) = self.replacements.get(&id)
            {
                *part = replacement.clone();
            }
        });
    }

    /// The expanded expression, if it depends on a locked row and can be evaluated again.
    fn repeated(&self, scalar: &Scalar) -> Option<Scalar> {
        if scalar.is_volatile() || scalar.has_subquery() {
            return None;
        }
        let mut copy = scalar.clone();
        self.expand(&mut copy);
        (copy.size() <= Scalar::MAX_COPIED_SIZE && ColumnSet::of(&copy).intersects(&self.locked)).then_some(copy)
    }

    /// Notes the replacements for a tree. Returns the conditions that its lateral subqueries put on locked rows.
    fn collect(&mut self, rel: &Rel, columns: &Columns) -> Result<Vec<Scalar>> {
        alluvium_base::stack::check()?;
        let is_locked = ColumnSet::output(rel).intersects(&self.locked);
        let mut conditions = Vec::new();
        match rel {
            Rel::Join { kind: JoinKind::Inner, left, right, .. } => {
                conditions = self.collect(left, columns)?;
                conditions.extend(self.collect(right, columns)?);
            }
            Rel::Join { kind: JoinKind::Left, left: preserved, right: nullable, on }
            | Rel::Join { kind: JoinKind::Right, left: nullable, right: preserved, on } => {
                conditions = self.collect(preserved, columns)?;
                let mut guard = self.collect(nullable, columns)?;
                guard.extend(on.iter().filter_map(|condition| self.repeated(condition)));
                order_from(&mut guard, 0);
                nullable.for_each_output(&mut |id| self.guard(id, &guard, columns));
            }
            Rel::Filter { input, .. } => conditions = self.collect(input, columns)?,
            // PostgreSQL keeps the row of a subquery that it neither locks nor merges into the query.
            Rel::Map { input, exprs } if is_locked || !exprs.iter().any(|(_, scalar)| scalar.is_volatile()) => {
                conditions = self.collect(input, columns)?;
                for (id, scalar) in exprs.iter().filter(|(_, scalar)| !scalar.any(&is_marker)) {
                    if let Some(definition) = self.repeated(scalar) {
                        self.replacements.insert(*id, definition);
                    }
                }
            }
            Rel::Barrier { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Lock { input, .. }
                if is_locked =>
            {
                conditions = self.collect(input, columns)?;
            }
            _ => {}
        }
        if !is_locked
            && let Rel::Filter { predicates, .. } | Rel::Join { kind: JoinKind::Inner, on: predicates, .. } = rel
        {
            conditions.extend(predicates.iter().filter_map(|condition| self.repeated(condition)));
        }
        Ok(conditions)
    }

    /// Makes a column of a nullable side NULL unless the conditions hold. Nothing is evaluated for an unmatched row.
    fn guard(&mut self, id: ColumnId, conditions: &[Scalar], columns: &Columns) {
        let definition = self.replacements.remove(&id);
        if conditions.is_empty() && definition.is_none() {
            return;
        }
        let column = columns.scalar(id);
        let data_type = column.data_type();
        let is_null = Scalar::IsNull { expr: Box::new(column.clone()), negated: false };
        // The first result is the column because IS NULL also holds for a row of NULLs.
        let branches =
            vec![(is_null, column.clone()), (constant::and(conditions.to_vec()), definition.unwrap_or(column))];
        self.replacements.insert(id, Scalar::Case { branches, otherwise: None, data_type });
    }
}
