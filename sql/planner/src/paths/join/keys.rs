//! Join keys: the equalities that hashing or merging can decide.

use crate::binder::same_type_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{Order, Scalar};
use crate::paths::ascending;
use crate::paths::path::JoinKey;
use crate::rewrite::simplify::equality;

/// Splits the conditions of a join between the columns `left` and `right` into hash keys and the rest.
pub(super) fn hash_keys(conditions: Vec<Scalar>, left: &ColumnSet, right: &ColumnSet) -> (Vec<JoinKey>, Vec<Scalar>) {
    split(conditions, left, right, true)
}

/// The same for merge keys, which IS NOT DISTINCT FROM is not.
pub(super) fn merge_keys(conditions: Vec<Scalar>, left: &ColumnSet, right: &ColumnSet) -> (Vec<JoinKey>, Vec<Scalar>) {
    split(conditions, left, right, false)
}

/// The orders that a merge join needs of its left and its right side.
pub(crate) fn merge_orders(keys: &[JoinKey]) -> [Vec<Order>; 2] {
    let (left, right) = keys.iter().map(|key| (ascending(key.left.clone()), ascending(key.right.clone()))).unzip();
    [left, right]
}

fn split(
    conditions: Vec<Scalar>,
    left: &ColumnSet,
    right: &ColumnSet,
    takes_null_safe: bool,
) -> (Vec<JoinKey>, Vec<Scalar>) {
    let reads_only = |scalar: &Scalar, own: &ColumnSet, other: &ColumnSet| {
        let read = ColumnSet::of(scalar);
        read.intersects(own) && !read.intersects(other)
    };
    let (mut keys, mut rest) = (Vec::new(), Vec::new());
    for condition in conditions {
        let is_null_safe = matches!(condition, Scalar::Distinct { .. });
        let key = equi_sides(&condition)
            .filter(|_| takes_null_safe || !is_null_safe)
            .into_iter()
            .flat_map(|(a, b)| [(a, b), (b, a)])
            .find(|(a, b)| reads_only(a, left, right) && reads_only(b, right, left))
            .map(|(a, b)| JoinKey { left: a.clone(), right: b.clone(), is_null_safe });
        match key {
            Some(key) => keys.push(key),
            None => rest.push(condition),
        }
    }
    (keys, rest)
}

/// Both sides of an equality that a hash join can use.
pub(crate) fn equi_sides(scalar: &Scalar) -> Option<(&Scalar, &Scalar)> {
    match scalar {
        Scalar::Distinct { left, right, negated: true } => Some((left.as_ref(), right.as_ref())),
        scalar => {
            let (left, right) = equality(scalar)?;
            // Values of different types have different hashes.
            hash_compatible(left, right).then_some((left, right))
        }
    }
    .filter(|(left, right)| {
        !left.is_volatile() && !right.is_volatile() && !left.has_subquery() && !right.has_subquery()
    })
}

/// Whether equal values of both have equal hashes: numbers compare across widths by value, so only one
/// representation is safe.
fn hash_compatible(left: &Scalar, right: &Scalar) -> bool {
    use alluvium_types::BaseType as B;
    let (a, b) = (left.data_type(), right.data_type());
    let class = |base: B| match base {
        B::Text | B::Varchar | B::Name => 1,
        B::Int2 | B::Int4 | B::Int8 => 2,
        B::Oid | B::Regclass | B::Regtype | B::Regproc => 3,
        B::Float4 | B::Float8 => 4,
        _ => 0,
    };
    a.same_type(b) || !a.array && !b.array && class(a.base) != 0 && class(a.base) == class(b.base)
}

/// Brings an equality of a date with a timestamp, or of one with a time zone, to one type: then it can be hashed.
pub(crate) fn of_one_type(condition: &mut Scalar) {
    let Scalar::Call { function, args, .. } = condition else { return };
    if !function.is_equality() {
        return;
    }
    if let Some(operator) = same_type_operator(function) {
        *args = std::mem::take(args).into_iter().map(|arg| arg.widened(&operator)).collect();
        *function = operator;
    }
}
