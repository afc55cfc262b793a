//! Conversion of a row to a named row type, field by field.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{CastContext, can_cast, cast};
use crate::functions::ValueContext;
use crate::{DataType, Datum, Parts, Record};

/// The reason why a row does not fit a row type.
#[derive(Clone, Copy, Debug)]
pub enum FieldMismatch {
    /// The numbers of fields differ. Holds the row's count and then the type's count.
    Count(usize, usize),
    /// A field cannot be cast. Holds the field's position, its type and the target type.
    Type(usize, DataType, DataType),
}

/// Creates error 42846 for a row that does not fit a row type.
pub fn cannot_cast_record(to: DataType, mismatch: FieldMismatch, context: &ValueContext) -> SqlError {
    let detail = match mismatch {
        FieldMismatch::Count(given, wanted) => {
            format!("Input has too {} columns.", if given < wanted { "few" } else { "many" })
        }
        FieldMismatch::Type(at, given, wanted) => {
            format!("Cannot cast type {} to {} in column {}.", given.name(context), wanted.name(context), at + 1)
        }
    };
    SqlError::new(SqlState::CANNOT_COERCE, format!("cannot cast type record to {}", to.name(context)))
        .with_detail(detail)
}

/// Converts a row to a named row type. The fields must satisfy their domains.
pub(super) fn convert(record: &Record, to: DataType, explicit: bool, context: &ValueContext) -> Result<Datum> {
    alluvium_base::stack::check()?;
    let row_type = context.row_type(to)?;
    let given = record.values.len();
    let wanted = row_type.columns.len();
    if given != wanted {
        return Err(cannot_cast_record(to, FieldMismatch::Count(given, wanted), context));
    }
    let allowed = if explicit { CastContext::Explicit } else { CastContext::Assignment };
    let mut values = Parts::with_capacity(wanted)?;
    for (at, ((value, from), (_, field_type))) in record.fields().zip(&row_type.columns).enumerate() {
        if !value.is_null() && !can_cast(from, *field_type, allowed) {
            return Err(cannot_cast_record(to, FieldMismatch::Type(at, from, *field_type), context));
        }
        let value = cast(value, from, *field_type, explicit, context)?;
        context.check_domain(&value, *field_type)?;
        values.push(value)?;
    }
    context.statement_row(values.into_record(&row_type)?)
}

/// Converts a row of a table to the row type of an ancestor table, matching columns by name.
pub(super) fn inherited_part(record: &Record, to: DataType, context: &ValueContext) -> Result<Datum> {
    let row_type = context.row_type(to)?;
    let value = |(name, _): &(String, DataType)| {
        let at = record.row_type.columns.iter().position(|(own, _)| own == name);
        at.map(|at| record.values[at].clone()).ok_or_else(|| SqlError::internal("a row lacks an inherited column"))
    };
    Parts::collect(row_type.columns.iter().map(value))?.into_record(&row_type)
}
