//! Integer arithmetic whose intermediate results stay in registers.
//!
//! A tree of operators over integer columns, parameters and constants has no side effects. It is first computed on plain
//! `i64`; a NULL, an overflow or a division by zero abandons that, and the operators' functions give the value or the error.

use alluvium_types::{BaseType, DataType, Datum};

use super::{Arithmetic, CompiledExpr};
use crate::Context;

/// The maximum depth of one tree of integer operators. When a computation is abandoned, each level tries the levels
/// below it again.
const MAX_LEVELS: u8 = 12;

/// An integer type, narrowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Width {
    Int2,
    Int4,
    Int8,
}

impl Width {
    pub(super) fn of(data_type: DataType) -> Option<Self> {
        match data_type.base {
            _ if data_type.array => None,
            BaseType::Int2 => Some(Width::Int2),
            BaseType::Int4 => Some(Width::Int4),
            BaseType::Int8 => Some(Width::Int8),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn holds(self, value: i64) -> bool {
        match self {
            Width::Int2 => i16::try_from(value).is_ok(),
            Width::Int4 => i32::try_from(value).is_ok(),
            Width::Int8 => true,
        }
    }

    /// Converts `value` to a datum of this integer type. The value must be within the type's range.
    #[inline]
    pub(super) fn datum(self, value: i64) -> Datum {
        match self {
            Width::Int2 => Datum::Int2(value as i16),
            Width::Int4 => Datum::Int4(value as i32),
            Width::Int8 => Datum::Int8(value),
        }
    }
}

/// The root of a tree of integer operators.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IntegerTree {
    pub(super) width: Width,
    levels: u8,
}

impl IntegerTree {
    /// The tree of an operator over two operands; `None` if one is not an integer, or may have side effects.
    pub(crate) fn over(
        left: &CompiledExpr,
        left_type: DataType,
        right: &CompiledExpr,
        right_type: DataType,
    ) -> Option<Self> {
        let width = Width::of(left_type)?.max(Width::of(right_type)?);
        let levels = levels(left)?.max(levels(right)?) + 1;
        (levels <= MAX_LEVELS).then_some(IntegerTree { width, levels })
    }
}

fn levels(operand: &CompiledExpr) -> Option<u8> {
    match operand {
        CompiledExpr::Column(_) | CompiledExpr::Literal(_) | CompiledExpr::Parameter(_) => Some(0),
        CompiledExpr::Arithmetic { integers, .. } => integers.map(|tree| tree.levels),
        _ => None,
    }
}

impl CompiledExpr {
    /// The value of a tree of integer operators. `None` for any other expression, and where the computation is abandoned.
    pub(crate) fn integer(&self, row: &[Datum], cx: &Context) -> Option<i64> {
        let CompiledExpr::Arithmetic { operation, integers: Some(tree), left, right, .. } = self else { return None };
        let left = left.integer_operand(row, cx)?;
        let right = right.integer_operand(row, cx)?;
        operation.on_integers(left, right).filter(|value| tree.width.holds(*value))
    }

    #[inline(always)]
    fn integer_operand(&self, row: &[Datum], cx: &Context) -> Option<i64> {
        let value = match self {
            CompiledExpr::Column(index) => &row[*index],
            CompiledExpr::Literal(value) => value,
            CompiledExpr::Parameter(index) => cx.parameter(*index).ok()?,
            _ => return self.integer(row, cx),
        };
        match value {
            Datum::Int4(value) => Some(i64::from(*value)),
            Datum::Int8(value) => Some(*value),
            Datum::Int2(value) => Some(i64::from(*value)),
            _ => None,
        }
    }
}

impl Arithmetic {
    /// Applies the operator to two integers. Returns `None` on overflow and on division by zero.
    #[inline]
    pub(super) fn on_integers(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Arithmetic::Add => left.checked_add(right),
            Arithmetic::Subtract => left.checked_sub(right),
            Arithmetic::Multiply => left.checked_mul(right),
            Arithmetic::Divide => left.checked_div(right),
            Arithmetic::Modulo => left.checked_rem(right),
        }
    }
}
