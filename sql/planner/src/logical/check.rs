//! The check of a logical tree between rewrites. It names a fault where it is made, also in a part that is never lowered.

use std::fmt;

use alluvium_types::DataType;

use super::column_set::ColumnSet;
use super::rel::Rel;
use super::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::plan::JoinKind;

/// A broken invariant of a logical tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TreeFault {
    /// An operator reads a column that none of its inputs produces.
    UnavailableColumn(ColumnId),
    /// A row of VALUES does not have one value for each column.
    ValuesWidth,
    /// Both sides of a join produce the same column.
    SharedColumn,
    /// An input of a set operation has a different number of columns than the result.
    SetOperationWidth,
    /// A filter or join condition has a type other than boolean.
    NonBooleanCondition,
}

impl fmt::Display for TreeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnavailableColumn(id) => write!(f, "column {id} is not available where it is read"),
            Self::ValuesWidth => f.write_str("a row of VALUES has another width"),
            Self::SharedColumn => f.write_str("the sides of a join share a column"),
            Self::SetOperationWidth => f.write_str("a side of a set operation has another width"),
            Self::NonBooleanCondition => f.write_str("a condition is not boolean"),
        }
    }
}

impl std::error::Error for TreeFault {}

/// Checks that every column is available where it is read, that the sides of a join share none, that lists of columns agree in
/// length, and that conditions are boolean. The error describes the first fault.
pub fn check(rel: &Rel, output: &[ColumnId]) -> Result<(), TreeFault> {
    let mut checker = Checker { fault: None };
    checker.tree(rel, &ColumnSet::default());
    checker.puts_out(rel, output);
    checker.fault.map_or(Ok(()), Err)
}

struct Checker {
    fault: Option<TreeFault>,
}

impl Checker {
    fn require(&mut self, holds: bool, fault: TreeFault) {
        if !holds && self.fault.is_none() {
            self.fault = Some(fault);
        }
    }

    fn column(&mut self, id: ColumnId, available: &ColumnSet) {
        self.require(available.contains(id), TreeFault::UnavailableColumn(id));
    }

    fn puts_out(&mut self, rel: &Rel, columns: &[ColumnId]) {
        let available = ColumnSet::output(rel);
        columns.iter().for_each(|id| self.column(*id, &available));
    }

    /// Checks a subtree. `outer` holds the columns of the enclosing queries and of the left sides of lateral joins.
    fn tree(&mut self, rel: &Rel, outer: &ColumnSet) {
        let is_lateral = matches!(rel, Rel::Join { kind, .. } if !matches!(kind, JoinKind::Right | JoinKind::Full));
        let mut available = outer.clone();
        rel.for_each_input(&mut |input| {
            self.tree(input, if is_lateral { &available } else { outer });
            input.for_each_output(&mut |id| available.insert(id));
        });
        available.add_written_rows(rel);
        rel.for_each_scalar(&mut |scalar| self.scalar(scalar, &available));
        self.operator(rel);
    }

    fn operator(&mut self, rel: &Rel) {
        match rel {
            Rel::Values { rows, columns } => {
                self.require(rows.iter().all(|row| row.len() == columns.len()), TreeFault::ValuesWidth);
            }
            Rel::Filter { predicates, .. } => self.conditions(predicates),
            Rel::Join { left, right, on, .. } => {
                let is_disjoint = !ColumnSet::output(left).intersects(&ColumnSet::output(right));
                self.require(is_disjoint, TreeFault::SharedColumn);
                self.conditions(on);
            }
            Rel::Distinct { input, columns, on: None } => self.puts_out(input, columns),
            Rel::SetOp { left, left_columns, right, right_columns, columns, .. } => {
                for (side, own) in [(left, left_columns), (right, right_columns)] {
                    self.require(own.len() == columns.len(), TreeFault::SetOperationWidth);
                    self.puts_out(side, own);
                }
            }
            Rel::With { ctes, .. } => {
                for cte in ctes {
                    self.puts_out(&cte.query, &cte.output);
                    if let Some((term, output, _)) = &cte.recursive {
                        self.puts_out(term, output);
                    }
                }
            }
            Rel::Lock { input, targets, .. } => {
                targets.iter().for_each(|target| self.puts_out(input, &[target.scan.key()]));
            }
            Rel::Update(update) => self.puts_out(&update.input, &[update.target.key()]),
            Rel::Delete(delete) => self.puts_out(&delete.input, &[delete.target.key()]),
            Rel::Merge(merge) => self.puts_out(&merge.input, &[merge.target.key()]),
            _ => {}
        }
    }

    fn conditions(&mut self, conditions: &[Scalar]) {
        let is_boolean = |of: DataType| of.same_type(DataType::BOOL) || of.is_unknown();
        self.require(conditions.iter().map(Scalar::data_type).all(is_boolean), TreeFault::NonBooleanCondition);
    }

    fn scalar(&mut self, scalar: &Scalar, available: &ColumnSet) {
        match scalar {
            Scalar::Column { id, .. } => self.column(*id, available),
            Scalar::Subquery(subquery) => {
                self.tree(&subquery.query, available);
                if !matches!(subquery.kind, SubqueryKind::Exists { .. }) {
                    self.puts_out(&subquery.query, &subquery.output);
                }
            }
            _ => {}
        }
        scalar.for_each_child(&mut |child| self.scalar(child, available));
    }
}
