//! The result of a function in SQL: the conversion of its last statement's rows to the declared type.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Function, RoutineKind};
use alluvium_executor::table::check_domain;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::cast::{CastContext, can_cast, cast};
use alluvium_types::functions::{EvalContext, Routine};
use alluvium_types::{DataType, Datum, Parts, Record, Row, RowType};

/// The way in which a row of the last statement becomes a value of the result.
pub(super) enum ResultForm {
    /// The row is discarded.
    Void,
    /// The row's only column, which has this type, is the value.
    Value(DataType),
    /// The row's only column is itself a composite value.
    Row,
    /// The row's columns are the fields of the value.
    Fields(Arc<RowType>),
}

fn has_user_cast(from: DataType, to: DataType, eval: &EvalContext) -> bool {
    let catalog = Catalog::of_types(eval).filter(|catalog| catalog.has_casts());
    let found = catalog.and_then(|catalog| catalog.cast_between(from, to.beneath()));
    found.is_some_and(|found| found.context <= CastContext::Assignment)
}

fn is_assignable(from: DataType, to: DataType, eval: &EvalContext) -> bool {
    can_cast(from, to, CastContext::Assignment) || has_user_cast(from, to, eval)
}

fn assign(value: Datum, from: DataType, to: DataType, eval: &EvalContext) -> Result<Datum> {
    if from == to {
        return Ok(value);
    }
    if has_user_cast(from, to, eval) {
        return alluvium_plpgsql::convert(value, from, to, eval);
    }
    let value = if value.is_null() { value } else { cast(&value, from, to, false, eval)? };
    check_domain(&value, to, eval).map(|()| value)
}

impl ResultForm {
    /// Determines the form from `columns`, the result columns of the last statement. Fails with 42P13 if they do not
    /// match the declared result.
    pub fn of(
        function: &Function,
        call: &Routine,
        columns: Option<&[OutputColumn]>,
        eval: &EvalContext,
    ) -> Result<Self> {
        let name = |data_type: DataType| data_type.name(eval);
        let mismatch = |detail: &str| {
            let message = format!("return type mismatch in function declared to return {}", name(call.result));
            Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
        };
        let columns = match columns {
            _ if call.result == DataType::VOID => return Ok(Self::Void),
            None => {
                return mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE/MERGE RETURNING.");
            }
            Some(columns) => columns,
        };
        match columns {
            [only] if call.result.is_record() => {
                let is_row = only.data_type.is_record() && is_assignable(only.data_type, call.result, eval);
                if is_row && function.kind != RoutineKind::Procedure {
                    return Ok(Self::Row);
                }
            }
            _ if call.result.is_record() => {}
            [only] if is_assignable(only.data_type, call.result, eval) => return Ok(Self::Value(only.data_type)),
            [only] => return mismatch(&format!("Actual return type is {}.", name(only.data_type))),
            _ => return mismatch("Final statement must return exactly one column."),
        }
        if let Some(wanted) = &call.row_type {
            for (at, (column, (_, to))) in columns.iter().zip(&wanted.columns).enumerate() {
                if !is_assignable(column.data_type, *to, eval) {
                    let from = name(column.data_type);
                    let to = name(*to);
                    return mismatch(&format!("Final statement returns {from} instead of {to} at column {}.", at + 1));
                }
            }
            if columns.len() != wanted.columns.len() {
                let amount = if columns.len() > wanted.columns.len() { "many" } else { "few" };
                return mismatch(&format!("Final statement returns too {amount} columns."));
            }
        }
        let columns = columns.iter().map(|column| (column.name.clone(), column.data_type)).collect();
        Ok(Self::Fields(Arc::new(RowType::new(None, columns))))
    }

    /// Converts a row of the last statement to a result value.
    pub fn value(&self, mut row: Row, call: &Routine, eval: &EvalContext) -> Result<Datum> {
        let value = match self {
            Self::Void => return Ok(Datum::Null),
            Self::Value(from) => return assign(row.swap_remove(0), *from, call.result, eval),
            Self::Fields(given) => convert_row(given, row, call, eval)?,
            Self::Row => match row.swap_remove(0) {
                Datum::Record(record) => {
                    let Record { row_type, values, .. } = Arc::unwrap_or_clone(record);
                    convert_row(&row_type, values, call, eval)?
                }
                null => null,
            },
        };
        if call.result.is_domain() {
            check_domain(&value, call.result, eval)?;
        }
        Ok(value)
    }
}

/// Converts a row to the call's row type, if the call has one.
fn convert_row(given: &Arc<RowType>, values: Row, call: &Routine, eval: &EvalContext) -> Result<Datum> {
    let Some(wanted) = &call.row_type else { return Parts::of(values)?.into_record(given) };
    let mismatch = |detail: String| {
        let message = "function return row and query-specified return row do not match";
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
    };
    let count = values.len();
    let expected = wanted.columns.len();
    if count != expected {
        let plural = if count == 1 { "" } else { "s" };
        return mismatch(format!("Returned row contains {count} attribute{plural}, but query expects {expected}."));
    }
    let mut fields = Parts::with_capacity(count)?;
    for ((value, (_, from)), (_, to)) in values.into_iter().zip(&given.columns).zip(&wanted.columns) {
        if !is_assignable(*from, *to, eval) {
            let from = from.name(eval);
            let to = to.name(eval);
            let at = fields.len() + 1;
            return mismatch(format!("Returned type {from} at ordinal position {at}, but query expects {to}."));
        }
        fields.push(assign(value, *from, *to, eval)?)?;
    }
    fields.into_record(wanted)
}
