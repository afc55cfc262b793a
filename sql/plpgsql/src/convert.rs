//! Conversions of PL/pgSQL: an assignment cast where there is one, and otherwise through text.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{CastMethod, Catalog};
use alluvium_executor::table::check_domain;
use alluvium_planner::binder::scalar_function;
use alluvium_types::cast::{CastContext, can_cast, cast};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Parts, Record, RowType, text};

use crate::interpreter::Typed;

/// Converts a value to another type with an assignment cast, or else through text. Domain constraints are checked.
#[inline]
pub fn convert(value: Datum, from: DataType, to: DataType, eval: &EvalContext) -> Result<Datum> {
    if from == to { Ok(value) } else { convert_other(value, from, to, eval) }
}

fn convert_other(value: Datum, from: DataType, to: DataType, eval: &EvalContext) -> Result<Datum> {
    let beneath = to.beneath();
    let converted = match &value {
        _ if let Some(converted) = by_user_cast(&value, from, beneath, eval)? => converted,
        Datum::Null => value,
        Datum::Record(_) if to.is_record() && to.is_pseudo_record() => value,
        Datum::Record(record) if to.is_record() => fit_row(fields_of(record), &eval.row_type(to)?, eval)?,
        _ if from.same_type(to) || can_cast(from.beneath(), beneath, CastContext::Assignment) => {
            cast(&value, from.beneath(), beneath, false, eval)?
        }
        _ => {
            let parsed = text::parse(&text::to_string(&value, from, eval)?, beneath, eval)?;
            cast(&parsed, beneath.with_modifier(-1), beneath, false, eval)?
        }
    };
    check_domain(&converted, to, eval).map(|()| converted)
}

/// The result of a user-defined cast by a function, if an assignment may use one.
fn by_user_cast(value: &Datum, from: DataType, to: DataType, eval: &EvalContext) -> Result<Option<Datum>> {
    let Some(catalog) = Catalog::of_types(eval).filter(|catalog| catalog.has_casts()) else { return Ok(None) };
    let found = catalog.cast_between(from, to).filter(|found| found.context <= CastContext::Assignment);
    let Some(CastMethod::Function(oid)) = found.map(|found| found.method) else { return Ok(None) };
    let types = [from, DataType::INT4, DataType::BOOL];
    let function = scalar_function(catalog, oid, &types)?;
    if value.is_null() && function.is_strict() {
        return Ok(Some(Datum::Null));
    }
    let arguments = [value.clone(), Datum::Int4(to.modifier), Datum::Bool(false)];
    let count = function.args().len();
    let converted = function.call(eval, &arguments[..count], &types[..count])?;
    cast(&converted, to.with_modifier(-1), to, false, eval).map(Some)
}

/// The fields of a row, with their types.
pub(crate) fn fields_of(record: &Record) -> impl Iterator<Item = Typed> {
    record.fields().map(|(value, data_type)| (value.clone(), data_type))
}

/// Builds a row of the given type from values by position. Missing values become NULL, and extra values are ignored.
pub(crate) fn fit_row(mut values: impl Iterator<Item = Typed>, to: &Arc<RowType>, eval: &EvalContext) -> Result<Datum> {
    let mut fields = Parts::with_capacity(to.columns.len())?;
    for (_, data_type) in &to.columns {
        let (value, from) = values.next().unwrap_or(NULL);
        fields.push(convert(value, from, *data_type, eval)?)?;
    }
    fields.into_record(to)
}

/// NULL, before it has a type.
pub(crate) const NULL: Typed = (Datum::Null, DataType::UNKNOWN);

/// 42804 with `message` unless a result has the expected columns. Results are not converted.
pub(crate) fn check_structure(
    given: impl ExactSizeIterator<Item = DataType>,
    expected: &[(String, DataType)],
    message: &str,
    eval: &EvalContext,
) -> Result<()> {
    let counts = (given.len(), expected.len());
    let detail = match given.zip(expected).enumerate().find(|(_, (given, expected))| !given.same_type(expected.1)) {
        Some((at, (given, (column, expected)))) => {
            let given = given.name(eval);
            let expected = expected.name(eval);
            let place = format!("column \"{column}\" (position {})", at + 1);
            format!("Returned type {given} does not match expected type {expected} in {place}.")
        }
        None if counts.0 == counts.1 => return Ok(()),
        None => {
            format!("Number of returned columns ({}) does not match expected column count ({}).", counts.0, counts.1)
        }
    };
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
}
