//! Proofs that a subtree has at most one row, in all or for given values of some columns. They rest on its form and on unique
//! keys, never on estimates.

use super::equality::equated;
use super::keys::includes_key;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

impl Planner<'_> {
    /// Whether a subtree is certain to have at most one row each time that it runs.
    pub(crate) fn is_single_row(&self, rel: &Rel) -> bool {
        self.is_unique_on(rel, &ColumnSet::default())
    }

    /// Whether at most one row of a subtree meets the conditions of a join, for any row of the other side.
    pub(crate) fn has_single_match(&self, rel: &Rel, conditions: &[Scalar]) -> bool {
        self.has_unique_match(rel, conditions, &ColumnSet::default())
    }

    /// Returns whether the rows of one execution of `rel` are unique on `columns`, under the strict equality of each
    /// column's type family. Rows with a NULL in one of the columns may repeat.
    fn is_unique_on(&self, rel: &Rel, columns: &ColumnSet) -> bool {
        match rel {
            Rel::Values { rows, .. } => rows.len() <= 1,
            Rel::Cte { id, .. } => self.derived.single_ctes.contains(id),
            Rel::Scan(scan) => includes_key(&self.context.catalog, scan, columns),
            Rel::System { view, columns: own, .. } => view.unique_name().is_some_and(|at| columns.contains(own[at])),
            Rel::Filter { input, predicates } => self.has_unique_match(input, predicates, columns),
            Rel::Join { kind: JoinKind::Semi | JoinKind::Anti, left, .. } => self.is_unique_on(left, columns),
            Rel::Join { kind: JoinKind::Inner, left, right, on }
                if is_table(right)
                    && self.is_unique_on(right, columns)
                    && !ColumnSet::free(right).intersects(&ColumnSet::output(left)) =>
            {
                self.has_unique_match(left, on, columns)
            }
            Rel::Join { kind: JoinKind::Inner | JoinKind::Left, left, right, on } => {
                self.is_unique_on(left, columns) && self.has_unique_match(right, on, columns)
            }
            Rel::Map { input, exprs } => {
                let mut below = columns.clone();
                let copied = exprs.iter().filter(|(id, _)| columns.contains(*id));
                copied.filter_map(|(_, expr)| plain_column(expr)).for_each(|id| below.insert(id));
                self.is_unique_on(input, &below)
            }
            Rel::Aggregate { keys, sets: None, input, .. } => {
                self.fixes_all(rel, keys.iter().map(|(id, _)| *id).collect(), columns) || self.is_single_row(input)
            }
            Rel::Distinct { input, columns: keys, on: None } => {
                self.fixes_all(rel, keys.iter().copied().collect(), columns) || self.is_single_row(input)
            }
            Rel::Distinct { input, on: Some(on), .. } => {
                let keys: Option<ColumnSet> = on.iter().map(plain_column).collect();
                keys.is_some_and(|keys| self.fixes_all(rel, keys, columns)) || self.is_unique_on(input, columns)
            }
            Rel::SetOp { all: false, columns: keys, .. } => keys.iter().all(|id| columns.contains(*id)),
            Rel::Limit { limit: Some(Scalar::Literal { value, .. }), ties, .. }
                if ties.is_empty() && value.as_i64().is_some_and(|limit| limit <= 1) =>
            {
                true
            }
            Rel::Barrier { input, .. }
            | Rel::Window { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::With { input, .. } => self.is_unique_on(input, columns),
            // A lock may return newer values than those of the snapshot.
            Rel::Lock { input, .. } => self.is_single_row(input),
            Rel::Insert(insert) => self.is_single_row(&insert.input),
            Rel::Update(update) => self.is_single_row(&update.input),
            Rel::Delete(delete) => self.is_single_row(&delete.input),
            _ => false,
        }
    }

    /// Tests uniqueness like [`Planner::is_unique_on`], but only among the rows that meet `conditions`. All columns
    /// outside the subtree are treated as fixed.
    fn has_unique_match(&self, rel: &Rel, conditions: &[Scalar], columns: &ColumnSet) -> bool {
        self.is_unique_on(rel, &fixed_columns(conditions, &ColumnSet::output(rel), columns))
    }

    /// Whether each of `keys` is among `columns`, or is constant.
    fn fixes_all(&self, rel: &Rel, keys: ColumnSet, columns: &ColumnSet) -> bool {
        let open = keys.minus(columns);
        open.is_empty() || open.is_subset(&self.constant_columns(rel))
    }
}

/// The `given` columns, and those of `own` that conditions equate with a value that reads none of `own`.
fn fixed_columns(conditions: &[Scalar], own: &ColumnSet, given: &ColumnSet) -> ColumnSet {
    let mut fixed = given.clone();
    for (id, value) in conditions.iter().flat_map(equated) {
        if own.contains(id) && !value.is_volatile() && !ColumnSet::of(value).intersects(own) {
            fixed.insert(id);
        }
    }
    fixed
}

fn plain_column(scalar: &Scalar) -> Option<ColumnId> {
    if let Scalar::Column { id, .. } = scalar { Some(*id) } else { None }
}

/// Returns whether a subtree only filters a table. Other subtrees are not examined twice, because that would double the
/// work at each level of joins.
fn is_table(rel: &Rel) -> bool {
    match rel {
        Rel::Filter { input, .. } | Rel::Barrier { input, .. } => is_table(input),
        other => matches!(other, Rel::Scan(_)),
    }
}
