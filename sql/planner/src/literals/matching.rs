//! Expressions that differ in one statement of a shape, but may be equal in another.
//!
//! A parameter equals no other constant, so a statement with parameters evaluates such expressions separately. That gives
//! the same answer, unless an expression is volatile, returns a set, or is replaced by NULL in a grouping set. It may give a
//! worse plan if the other expression belongs to an index.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Dml, Grouping, Select};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::functions::EvalContext;

use super::{for_each_part, is_parameter};
use crate::binder::Bound;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::stored::BoundIndex;

/// Returns whether a statement has ROLLUP, CUBE or GROUPING SETS.
pub(super) fn has_grouping_sets(statement: &Dml) -> Result<bool> {
    let mut found = HasGroupingSets(false);
    statement.walk(&mut found)?;
    Ok(found.0)
}

struct HasGroupingSets(bool);

impl Visitor for HasGroupingSets {
    fn select(&mut self, select: &Select) -> Result<()> {
        self.0 |= select.group_by.iter().any(|item| !matches!(item, Grouping::Expr(_)));
        Ok(())
    }
}

/// Returns whether a volatile expression has a parameter, in a statement that evaluates equal expressions only once.
pub(super) fn may_merge_volatile_calls(rel: &mut Rel) -> bool {
    let mut merges = false;
    let mut varies = false;
    rel.for_each_rel_mut(&mut |rel| {
        merges |= matches!(
            rel,
            Rel::Sort { .. }
                | Rel::Aggregate { .. }
                | Rel::Distinct { .. }
                | Rel::Window { .. }
                | Rel::ProjectSet { .. }
        );
        let has_volatile_sets = matches!(rel, Rel::ProjectSet { .. }) && rel.is_volatile();
        rel.for_each_scalar_mut(&mut |scalar| {
            if has_volatile_sets || scalar.is_volatile() {
                scalar.rewrite(&mut |part| varies |= is_parameter(part));
            }
        });
    });
    merges && varies
}

/// Returns whether a set-returning function has a parameter, in a statement that may group by such a function. A call in the
/// select list multiplies the groups only if it differs from the call in GROUP BY.
pub(super) fn may_merge_sets(rel: &mut Rel) -> bool {
    let mut has_groups = false;
    let mut projections = 0;
    let mut varies = false;
    rel.for_each_rel_mut(&mut |rel| {
        has_groups |= matches!(rel, Rel::Aggregate { .. });
        if matches!(rel, Rel::ProjectSet { .. }) {
            projections += 1;
            rel.for_each_scalar_mut(&mut |scalar| scalar.rewrite(&mut |part| varies |= is_parameter(part)));
        }
    });
    has_groups && projections > 1 && varies
}

/// Returns whether the statement applies a parameter to a column in the way in which an index applies a constant to it.
/// Examples are `data ->> $1` with an index on `data ->> 'name'`, and `age = $1` with an index `WHERE age > 17`.
pub(super) fn may_match_index(bound: &mut Bound, eval: &EvalContext) -> Result<bool> {
    // The table, the column and the result type of each operation of an index on a column and a constant.
    let mut operations = Vec::new();
    for (table, _) in &bound.columns.tables {
        for index in table.indexes.iter().filter(|index| !index.is_plain()) {
            let definition = BoundIndex::of(index, table, eval)?;
            for scalar in definition.expressions.iter().chain(&definition.predicate) {
                scalar.clone().rewrite(&mut |part| {
                    if has_operand(part, Scalar::is_constant) {
                        operations.extend(ColumnSet::of(part).iter().map(|at| (table.oid, at, part.data_type())));
                    }
                });
            }
        }
    }
    let mut found = false;
    for_each_part(&mut bound.query.rel, &mut |part| {
        if !operations.is_empty() && has_operand(part, |own| own.is_stable_constant() && own.any(&is_parameter)) {
            let read = ColumnSet::of(part);
            let mut columns = read.iter().filter_map(|id| bound.columns.table_column(id));
            found |= columns.any(|(table, at)| operations.contains(&(table.oid, at, part.data_type())));
        }
    });
    Ok(found)
}

fn has_operand(scalar: &Scalar, test: fn(&Scalar) -> bool) -> bool {
    let mut found = false;
    scalar.for_each_child(&mut |operand| found |= test(operand));
    found
}
