//! The properties of casts that let a condition on a cast stand for one on its operand.
//!
//! The conversion of a local time to `timestamptz` has none of them. Where clocks go forward from 02:00 to 03:00, both 02:30 and
//! 03:30 become one instant, which is later than that of 03:15. A zone that has skipped a day does the same to dates.

use alluvium_types::BaseType::{
    self, Bpchar, Cidr, Date, Float4, Float8, Inet, Int2, Int4, Int8, Name, Numeric, Oid, Regclass, Regnamespace,
    Regproc, Regrole, Regtype, Text, Timestamp, Timestamptz, Varchar,
};
use alluvium_types::DataType;

use crate::logical::scalar::{ColumnId, Scalar};

/// Whether a cast keeps the order of values, and keeps different values different.
pub(crate) fn keeps_order(from: DataType, to: DataType) -> bool {
    match bases(from, to) {
        None => false,
        Some(_) if from.same_type(to) => true,
        Some(bases) => matches!(
            bases,
            (Text | Varchar | Name | Bpchar, Text | Varchar)
                | (Int2, Int4 | Int8 | Float4 | Float8 | Numeric)
                | (Int4, Int8 | Float8 | Numeric)
                | (Int8, Numeric)
                | (Float4, Float8)
                | (Regclass | Regnamespace | Regproc | Regrole | Regtype, Oid)
                | (Date, Timestamp)
                | (Cidr, Inet)
        ),
    }
}

/// Whether a cast [`keeps_order`] and succeeds for every value. Dates have a wider range than timestamps, and a domain has checks.
pub(crate) fn is_lossless(from: DataType, to: DataType) -> bool {
    let enters_domain = to.has_domain() && to.custom != from.custom;
    keeps_order(from, to) && (from.base, to.base) != (Date, Timestamp) && !enters_domain
}

/// Whether a cast [`keeps_order`] except around a change of the clocks. That is enough for an estimate, but not for a proof.
pub(crate) fn nearly_keeps_order(from: DataType, to: DataType) -> bool {
    keeps_order(from, to) || matches!(bases(from, to), Some((Date | Timestamp, Timestamptz)))
}

/// Returns the operand of a cast, if an index search on it finds every row where the cast satisfies a comparison with a
/// value of type `value`. [`alluvium_types::search_fit`] reports whether the search also finds extra rows.
pub(crate) fn searchable_operand(scalar: &Scalar, value: DataType) -> Option<&Scalar> {
    let (expr, to) = conversion(scalar)?;
    // A search of local times by an instant has a margin for changes of the clocks. A search by another local time has none.
    let has_margin = value.base == Timestamptz && nearly_keeps_order(expr.data_type(), to);
    (has_margin || keeps_order(expr.data_type(), to)).then_some(expr)
}

/// Returns the column if an expression is a column reference, possibly under a cast that [`keeps_order`].
pub(super) fn exact_column(scalar: &Scalar) -> Option<(ColumnId, DataType)> {
    column_under(scalar, keeps_order)
}

/// The column whose statistics describe a scalar: the scalar itself, or the operand of a cast that [`nearly_keeps_order`].
pub(crate) fn estimated_column(scalar: &Scalar) -> Option<(ColumnId, DataType)> {
    column_under(scalar, nearly_keeps_order)
}

fn column_under(scalar: &Scalar, accepts: fn(DataType, DataType) -> bool) -> Option<(ColumnId, DataType)> {
    let operand = match conversion(scalar) {
        Some((expr, to)) if accepts(expr.data_type(), to) => expr,
        _ => scalar,
    };
    if let Scalar::Column { id, data_type } = operand { Some((*id, *data_type)) } else { None }
}

/// The operand and the target type of a cast, or of the conversion that a comparison makes of a date or a timestamp.
pub(crate) fn conversion(scalar: &Scalar) -> Option<(&Scalar, DataType)> {
    match scalar {
        Scalar::Cast { expr, to, .. } => Some((expr, *to)),
        Scalar::Call { function, args, data_type } if function.is_widening() => Some((&args[0], *data_type)),
        _ => None,
    }
}

/// The base types of a cast. Nothing is known of arrays, or of a target with a modifier, which rounds or cuts values.
fn bases(from: DataType, to: DataType) -> Option<(BaseType, BaseType)> {
    (!from.array && !to.array && to.modifier < 0).then_some((from.base, to.base))
}
