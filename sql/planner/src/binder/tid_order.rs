//! The uses of the order and of the block numbers of tids in a statement.
//!
//! In PostgreSQL, `ctid` mostly follows the order in which rows were written, and applications use that to keep the oldest of
//! several duplicates. Row ids have that order too, but primary keys do not, so such a statement would change other rows.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, Table};
use alluvium_types::BaseType;
use alluvium_types::functions::{Comparison, FunctionRef, Intrinsic};

use crate::logical::rel::{Rel, WindowFunction};
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar, SubqueryKind};

/// Fails with 0A000 if a condition reads the numbers of a tid, as `(ctid::text::point)[0] < 100` does. They are unrelated to the size of
/// the table, so a job that visits all its blocks would miss rows.
pub(super) fn refuse_block_conditions(rel: &mut Rel) -> Result<()> {
    let takes_numbers = |scalar: &Scalar| matches!(scalar, Scalar::Cast { expr, to, .. } if to.base == BaseType::Point && expr.any(&has_tid));
    let mut found = false;
    rel.for_each_rel_mut(&mut |rel| {
        if let Rel::Filter { predicates: conditions, .. } | Rel::Join { on: conditions, .. } = &*rel {
            found |= conditions.iter().any(|condition| condition.any(&takes_numbers));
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
