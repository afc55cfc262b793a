//! Join keys: the equalities that hashing or merging can decide.

use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{Order, Scalar};
use crate::paths::ascending;
use crate::paths::path::JoinKey;
use crate::proofs::equality::equi_sides;

/// Splits the conditions of a join between the columns `left` and `right` into hash keys and the rest.
pub(super) fn hash_keys(conditions: Vec<Scalar>, left: &ColumnSet, right: &ColumnSet) -> (Vec<JoinKey>, Vec<Scalar>) {
    split(conditions, left, right, true)
}

/// Splits join conditions into merge keys and the rest. IS NOT DISTINCT FROM cannot be a merge key.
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
    let mut keys = Vec::new();
    let mut rest = Vec::new();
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
