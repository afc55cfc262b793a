//! The equalities that agree with the identity of values, by which rows are hashed, sorted, grouped and kept unique.
//!
//! They are the built-in `=` within a family of types that compare without a conversion. Such an equality is transitive, and a value
//! equals at most one of several distinct values. That of a timestamp with a timestamp with time zone has neither property.

use alluvium_types::{BaseType, DataType};

use super::casts::exact_column;
use crate::binder::same_type_operator;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::rewrite::simplify::equality;

/// Returns the operands of an equality or IS NOT DISTINCT FROM, if hashing or grouping can evaluate it.
pub(crate) fn equi_sides(condition: &Scalar) -> Option<(&Scalar, &Scalar)> {
    let (left, right) = match condition {
        Scalar::Distinct { left, right, negated: true } => (left.as_ref(), right.as_ref()),
        other => equality(other).filter(|(left, right)| hash_alike(left.data_type(), right.data_type()))?,
    };
    let is_key = |side: &Scalar| !side.is_volatile() && !side.has_subquery();
    (is_key(left) && is_key(right)).then_some((left, right))
}

/// Returns both sides of a strict equality that hashing or grouping can evaluate. NULL never satisfies a strict
/// equality.
pub(crate) fn strict_equi_sides(condition: &Scalar) -> Option<(&Scalar, &Scalar)> {
    equi_sides(condition).filter(|_| !matches!(condition, Scalar::Distinct { .. }))
}

/// Converts both sides of an equality between different date and timestamp types to one type. [`equi_sides`] then
/// recognizes the equality.
pub(crate) fn of_one_type(condition: &mut Scalar) {
    if equality(condition).is_some() {
        comparison_of_one_type(condition);
    }
}

/// Converts both sides of a comparison between different date and timestamp types to one type. The conversion preserves
/// the result and cannot fail.
pub(crate) fn comparison_of_one_type(condition: &mut Scalar) {
    let Scalar::Call { function, args, .. } = condition else { return };
    if function.comparison().is_some()
        && let Some(operator) = same_type_operator(function)
    {
        *args = std::mem::take(args).into_iter().map(|arg| arg.widened(operator.args()[0])).collect();
        *function = operator;
    }
}

/// Returns each side of a strict equality that is a column, paired with the other side. Both sides must belong to one
/// type family. The column may have a cast that preserves its value.
pub(crate) fn equated(condition: &Scalar) -> impl Iterator<Item = (ColumnId, &Scalar)> {
    let sides = equality(condition).filter(|(a, b)| is_one_family(a.data_type(), b.data_type()));
    sides.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]).filter_map(|(own, other)| {
        let (id, data_type) = exact_column(own)?;
        is_one_family(data_type, own.data_type()).then_some((id, other))
    })
}

/// Whether two types are of one family. Anonymous records are not, because the types of their fields are unknown.
pub(super) fn is_one_family(a: DataType, b: DataType) -> bool {
    hash_alike(a, b) && !a.is_pseudo_record()
}

/// Whether equal values of two types have equal hashes.
fn hash_alike(a: DataType, b: DataType) -> bool {
    let family = |of: DataType| match of.base {
        _ if of.array => of,
        BaseType::Int2 | BaseType::Int4 => DataType::INT8,
        BaseType::Float4 => DataType::FLOAT8,
        BaseType::Varchar | BaseType::Name => DataType::TEXT,
        BaseType::Regclass | BaseType::Regtype | BaseType::Regproc | BaseType::Regnamespace => DataType::OID,
        _ => of,
    };
    family(a).same_type(family(b))
}
