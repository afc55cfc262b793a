//! The check of a logical tree between rewrites. It names a fault where it is made, also in a part that is never lowered.

use alluvium_types::DataType;

use super::column_set::ColumnSet;
use super::rel::Rel;
use super::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::plan::JoinKind;

/// Checks that every column is available where it is read, that the sides of a join share none, that lists of columns agree in
/// length, and that conditions are boolean. The error describes the first fault.
pub fn check(rel: &Rel, output: &[ColumnId]) -> Result<(), String> {
    let mut checker = Checker { fault: None };
    checker.tree(rel, &ColumnSet::default());
    checker.puts_out(rel, output);
    checker.fault.map_or(Ok(()), Err)
}

struct Checker {
    fault: Option<String>,
}

impl Checker {
    fn require(&mut self, holds: bool, fault: &str) {
        if !holds && self.fault.is_none() {
            self.fault = Some(fault.to_owned());
        }
    }

    fn column(&mut self, id: ColumnId, available: &ColumnSet) {
        if !available.contains(id) {
            self.fault.get_or_insert_with(|| format!("column {id} is not available where it is read"));
        }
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
                self.require(rows.iter().all(|row| row.len() == columns.len()), "a row of VALUES has another width");
            }
            Rel::Filter { predicates, .. } => self.conditions(predicates),
            Rel::Join { left, right, on, .. } => {
                let is_disjoint = !ColumnSet::output(left).intersects(&ColumnSet::output(right));
                self.require(is_disjoint, "the sides of a join share a column");
                self.conditions(on);
            }
            Rel::Distinct { input, columns, on: None } => self.puts_out(input, columns),
            Rel::SetOp { left, left_columns, right, right_columns, columns, .. } => {
                for (side, own) in [(left, left_columns), (right, right_columns)] {
                    self.require(own.len() == columns.len(), "a side of a set operation has another width");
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
        self.require(conditions.iter().map(Scalar::data_type).all(is_boolean), "a condition is not boolean");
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
