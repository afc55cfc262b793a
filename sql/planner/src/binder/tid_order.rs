//! The uses of the order and of the block numbers of tids in a statement.
//!
//! In PostgreSQL, `ctid` mostly follows the order in which rows were written, and applications use that to keep the oldest of
//! several duplicates. Row ids have that order too, but primary keys do not, so such a statement would change other rows.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, Table};
use alluvium_types::BaseType;
use alluvium_types::functions::{Comparison, FunctionRef, Intrinsic};

use crate::logical::rel::{Rel, WindowFunction};
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar, SubqueryKind};

/// Returns the error for a statement that chooses the rows that it writes by the order of `ctid`.
#[cold]
pub fn write_in_ctid_order() -> SqlError {
    SqlError::unsupported("a write that depends on the order of ctid")
        .with_detail("A ctid follows the primary key of its row, and not the order in which rows were written.")
        .with_hint("Choose the rows by a column, such as the primary key or a timestamp.")
}

/// The columns of a statement whose values are computed from tids.
#[derive(Default)]
struct Lineage {
    /// The columns that are computed from a tid in any way, such as its text.
    derived: BTreeSet<ColumnId>,
    /// Those among them that have passed through the cast to `point`.
    numbers: BTreeSet<ColumnId>,
    /// The output columns of each WITH query.
    ctes: BTreeMap<usize, Vec<ColumnId>>,
}

/// Returns whether an expression reads one of `columns`, directly or as the result of a subquery.
fn reads(scalar: &Scalar, columns: &BTreeSet<ColumnId>) -> bool {
    scalar.any(&|part| match part {
        Scalar::Column { id, .. } => columns.contains(id),
        Scalar::Subquery(subquery) if !matches!(subquery.kind, SubqueryKind::Exists { .. }) => {
            subquery.output.iter().any(|id| columns.contains(id))
        }
        _ => false,
    })
}

impl Lineage {
    fn of(rel: &mut Rel) -> Self {
        let mut lineage = Self::default();
        // A WITH query is visited after the references to it, so one pass is not enough.
        loop {
            let known = lineage.size();
            rel.for_each_rel_mut(&mut |rel| lineage.follow(rel));
            if lineage.size() == known {
                return lineage;
            }
        }
    }

    fn size(&self) -> usize {
        self.derived.len() + self.numbers.len() + self.ctes.len()
    }

    fn is_derived(&self, scalar: &Scalar) -> bool {
        scalar.any(&has_tid) || reads(scalar, &self.derived)
    }

    fn has_numbers(&self, scalar: &Scalar) -> bool {
        let takes_numbers = |part: &Scalar| matches!(part, Scalar::Cast { expr, to, .. } if to.base == BaseType::Point && self.is_derived(expr));
        scalar.any(&takes_numbers) || reads(scalar, &self.numbers)
    }

    fn follow(&mut self, rel: &Rel) {
        match rel {
            Rel::Map { exprs, .. } => exprs.iter().for_each(|(id, value)| self.compute(*id, value)),
            Rel::Values { rows, columns } => {
                rows.iter().flat_map(|row| columns.iter().zip(row)).for_each(|(id, value)| self.compute(*id, value));
            }
            Rel::Aggregate { keys, aggregates, .. } => {
                keys.iter().for_each(|(id, value)| self.compute(*id, value));
                for (id, call) in aggregates {
                    call.args.iter().for_each(|value| self.compute(*id, value));
                }
            }
            Rel::SetOp { left_columns, right_columns, columns, .. } => {
                self.copy(left_columns, columns);
                self.copy(right_columns, columns);
            }
            Rel::With { ctes, .. } => self.ctes.extend(ctes.iter().map(|cte| (cte.id, cte.output.clone()))),
            Rel::Cte { id, columns, .. } => self.copy(&self.ctes.get(id).cloned().unwrap_or_default(), columns),
            _ => {}
        }
    }

    fn compute(&mut self, id: ColumnId, value: &Scalar) {
        self.derived.extend(self.is_derived(value).then_some(id));
        self.numbers.extend(self.has_numbers(value).then_some(id));
    }

    fn copy(&mut self, from: &[ColumnId], to: &[ColumnId]) {
        for (from, to) in from.iter().zip(to) {
            self.derived.extend(self.derived.contains(from).then_some(*to));
            self.numbers.extend(self.numbers.contains(from).then_some(*to));
        }
    }
}

/// Fails with 0A000 if a condition reads the numbers of a tid, as `(ctid::text::point)[0] < 100` does. They are unrelated to the size of
/// the table, so a job that visits all its blocks would miss rows.
pub(super) fn refuse_block_conditions(rel: &mut Rel) -> Result<()> {
    let lineage = Lineage::of(rel);
    let mut found = false;
    rel.for_each_rel_mut(&mut |rel| {
        if let Rel::Filter { predicates: conditions, .. } | Rel::Join { on: conditions, .. } = &*rel {
            found |= conditions.iter().any(|condition| lineage.has_numbers(condition));
        }
    });
    if found {
        return Err(SqlError::unsupported("a condition on the block number of ctid")
            .with_hint("Divide the table by ranges of its primary key."));
    }
    Ok(())
}

/// Returns whether one of the scans with the key columns `keys` reads rows that are stored by a primary key, even a dropped one.
pub(super) fn reads_keyed_rows(rel: &mut Rel, keys: &[ColumnId], catalog: &Catalog) -> bool {
    let is_keyed = |table: &Table| table.primary_key.is_some() || table.has_opaque_keys;
    let mut found = false;
    rel.for_each_rel_mut(&mut |rel| {
        if let Rel::Scan(scan) = &*rel
            && keys.contains(&scan.key())
        {
            found |= is_keyed(&scan.table)
                || scan.inherit && catalog.descendants(scan.table.oid).iter().any(|member| is_keyed(member));
        }
    });
    found
}

/// Returns whether a tree or one of its subqueries sorts tids, or asks which of two tids is the greater one.
pub(super) fn orders_tids(rel: &mut Rel) -> bool {
    let mut found = false;
    rel.for_each_rel_mut(&mut |rel| {
        rel.for_each_scalar(&mut |scalar| found |= scalar.any(&compares));
        found |= match &*rel {
            Rel::Sort { keys, .. } => sorts(keys),
            Rel::Aggregate { aggregates, .. } => aggregates.iter().any(|(_, call)| aggregates_in_order(call)),
            Rel::Window { calls, .. } => calls.iter().any(|(_, call)| {
                sorts(&call.order_by)
                    || matches!(&call.function, WindowFunction::Aggregate(call) if aggregates_in_order(call))
            }),
            _ => false,
        };
    });
    found
}

/// Returns whether a value is a tid, an array of tids, or a row that is built from one.
fn has_tid(scalar: &Scalar) -> bool {
    match scalar {
        Scalar::Record { fields, .. } => fields.iter().any(has_tid),
        _ => scalar.data_type().base == BaseType::Tid,
    }
}

fn sorts(keys: &[Order]) -> bool {
    keys.iter().any(|key| has_tid(&key.expr))
}

fn aggregates_in_order(call: &Aggregate) -> bool {
    let is_extremum = matches!(call.function.intrinsic(), Some(Intrinsic::Min | Intrinsic::Max));
    (is_extremum && call.data_type.base == BaseType::Tid) || sorts(&call.order_by)
}

fn compares(scalar: &Scalar) -> bool {
    match scalar {
        Scalar::Call { function, args, .. } => is_ordering(function) && args.iter().any(has_tid),
        Scalar::Extremum { args, .. } => args.iter().any(has_tid),
        Scalar::Quantified { expr, operator, .. } => is_ordering(operator) && has_tid(expr),
        Scalar::Subquery(subquery) => match &subquery.kind {
            SubqueryKind::Quantified { left, operators, .. } => {
                left.iter().zip(operators).any(|(value, operator)| is_ordering(operator) && has_tid(value))
            }
            _ => false,
        },
        _ => false,
    }
}

fn is_ordering(operator: &FunctionRef) -> bool {
    use Comparison::{Greater, GreaterOrEqual, Less, LessOrEqual};
    matches!(operator.intrinsic(), Some(Intrinsic::Compare(Less | LessOrEqual | Greater | GreaterOrEqual)))
}
