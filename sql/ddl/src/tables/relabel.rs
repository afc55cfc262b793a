//! Changes of a column's type that leave its stored values as they are.

use alluvium_planner::plan::Expr;
use alluvium_types::datetime::is_always_utc;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType};

/// Returns whether every value of type `from` is the same value of type `to`, with the same stored form.
pub(crate) fn same_values(from: DataType, to: DataType) -> bool {
    let text = |base| matches!(base, BaseType::Text | BaseType::Varchar);
    if from == to {
        return true;
    }
    // A domain has rules to look at.
    if from.array || to.array || to.has_domain() {
        return false;
    }
    let is_same_kind = text(from.base) && text(to.base) || from.same_type(to) && from.base != BaseType::Bpchar;
    is_same_kind && widens(from, to)
}

/// Whether the change is between `timestamp` and `timestamptz` in a session whose time zone is UTC. The stored values then stay,
/// but expressions over them may change.
pub(crate) fn same_instants(from: DataType, to: DataType, eval: &EvalContext) -> bool {
    use BaseType::{Timestamp, Timestamptz};
    matches!((from.base, to.base), (Timestamp, Timestamptz) | (Timestamptz, Timestamp))
        && !(from.array || to.array || to.has_domain())
        && widens(from, to)
        && is_always_utc(&eval.time_zone())
}

/// Whether the modifier of `to` admits, unchanged, all values that the one of `from` does.
fn widens(from: DataType, to: DataType) -> bool {
    /// The bits of a `numeric` modifier, less its offset of 4, that hold the scale.
    const SCALE: i32 = 0xFFFF;
    let is_larger = (0..=to.modifier).contains(&from.modifier);
    match to.base {
        _ if to.modifier < 0 => true,
        BaseType::Numeric => is_larger && (from.modifier - 4) & SCALE == (to.modifier - 4) & SCALE,
        BaseType::Varchar | BaseType::Varbit => is_larger,
        BaseType::Time | BaseType::Timetz | BaseType::Timestamp | BaseType::Timestamptz => {
            is_larger || to.modifier == 6
        }
        _ => false,
    }
}

/// Returns whether an expression is a column under casts that change none of its values.
pub(super) fn only_relabels(mut expr: &Expr, column: usize) -> bool {
    while let Expr::Cast { expr: operand, to, .. } = expr
        && same_values(operand.data_type(), *to)
    {
        expr = operand;
    }
    matches!(expr, Expr::Column { index, .. } if *index == column)
}

/// Returns whether an expression only converts a column between integer types, so that its values and their order stay.
pub(super) fn converts_integer(mut expr: &Expr, column: usize) -> bool {
    let is_integer = |of: DataType| !of.array && matches!(of.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
    while let Expr::Cast { expr: operand, to, .. } = expr
        && is_integer(*to)
    {
        expr = operand;
    }
    matches!(expr, Expr::Column { index, data_type } if *index == column && is_integer(*data_type))
}
