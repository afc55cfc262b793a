//! Conversions between the Arrow types that hold values of one SQL type, or of types that are compared with each other.
//!
//! A `numeric` may be held as integers, as decimals with any one scale, or as [`BYTES`]; a column of any type may be held as [`BYTES`].

use std::sync::Arc;

use alluvium_base::error::Result;
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_common::ScalarValue;
use datafusion_physical_expr::expressions::Literal;

use super::untranslated;
use crate::columns::values::{BYTES, comes_back, convert};
use crate::copies::layout::refused;
use crate::expressions::function::cast::cast;
use crate::expressions::function::{Function, Physical, no_result, number, time};

/// A translated expression with its types.
#[derive(Clone)]
pub(super) struct Operand {
    pub(super) expr: Physical,
    pub(super) form: DataType,
    pub(super) of: alluvium_types::DataType,
}

/// Properties of a number that a conversion must preserve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    Value,
    /// The value and also its display scale.
    Scale,
}

pub(super) fn type_of(expr: &Physical, schema: &SchemaRef) -> Result<DataType> {
    expr.data_type(schema).map_err(untranslated)
}

pub(super) fn cast_to(expr: Physical, from: &DataType, to: &DataType) -> Physical {
    if from == to {
        return expr;
    }
    let to = to.clone();
    Function::total("cast", vec![expr], to.clone(), move |arrays| Ok(cast(&arrays[0], &to)?))
}

pub(super) fn literal(value: ScalarValue) -> Physical {
    Arc::new(Literal::new(value))
}

/// The digits before and after the point that integers or decimals of a type can have.
pub(super) fn digits(of: &DataType) -> Option<(i32, i32)> {
    match of {
        DataType::Decimal128(precision, scale) => Some((i32::from(*precision) - i32::from(*scale), (*scale).into())),
        DataType::Int16 => Some((5, 0)),
        DataType::Int32 => Some((10, 0)),
        DataType::Int64 => Some((19, 0)),
        _ => None,
    }
}

/// Returns the decimal type with `whole` digits before the decimal point and `scale` digits after it. `whole` is
/// reduced if the digits do not fit.
pub(super) fn decimal(whole: i32, scale: i32) -> DataType {
    DataType::Decimal128((whole + scale).clamp(1, 38) as u8, scale as i8)
}

/// Returns an Arrow type that can hold the values of both types.
fn common(left: &DataType, right: &DataType, keep: Keep) -> Result<DataType> {
    Ok(match (left, right, digits(left).zip(digits(right))) {
        _ if left == right => left.clone(),
        _ if left.is_nested() || right.is_nested() => {
            return Err(refused("JSON documents are read with different sets of paths"));
        }
        _ if *left == BYTES || *right == BYTES => BYTES,
        _ if left.is_integer() && right.is_integer() => DataType::Int64,
        _ if left.is_floating() && right.is_floating() => DataType::Float64,
        (DataType::Date32, DataType::Timestamp(..), _) | (DataType::Timestamp(..), DataType::Date32, _) => {
            time::TIMESTAMP
        }
        (.., Some((left, right))) => {
            let whole = left.0.max(right.0);
            let scale = left.1.max(right.1);
            if whole + scale > 38 || keep == Keep::Scale && left.1 != right.1 { BYTES } else { decimal(whole, scale) }
        }
        _ => return Err(refused(format!("cannot compare {left} with {right}"))),
    })
}

/// Converts a constant to another Arrow type, if that preserves its value.
pub(super) fn literal_as(expr: &Physical, to: &DataType) -> Option<Physical> {
    let value = expr.downcast_ref::<Literal>()?.value();
    let (mantissa, from) = match *value {
        _ if value.data_type() == *to => return Some(expr.clone()),
        _ if value.is_null() => return ScalarValue::try_from(to).ok().map(literal),
        ScalarValue::Int16(whole) => (whole?.into(), 0),
        ScalarValue::Int32(whole) => (whole?.into(), 0),
        ScalarValue::Int64(whole) => (whole?.into(), 0),
        ScalarValue::Decimal128(mantissa, _, scale) => (mantissa?, scale),
        _ => return None,
    };
    Some(literal(match (from, to) {
        (0, DataType::Int16) => ScalarValue::Int16(Some(mantissa.try_into().ok()?)),
        (0, DataType::Int32) => ScalarValue::Int32(Some(mantissa.try_into().ok()?)),
        (0, DataType::Int64) => ScalarValue::Int64(Some(mantissa.try_into().ok()?)),
        (_, DataType::Decimal128(precision, scale)) if from <= *scale => {
            let mantissa: i128 = mantissa.checked_mul(10i128.checked_pow((scale - from).unsigned_abs().into())?)?;
            let fits = mantissa.unsigned_abs() < 10u128.checked_pow((*precision).into())?;
            fits.then_some(ScalarValue::Decimal128(Some(mantissa), *precision, *scale))?
        }
        _ => return None,
    }))
}

/// Folds an expression that reads no column into a literal. If the evaluation fails, the expression is left unchanged,
/// because it might not be needed for any row.
pub(super) fn folded(expr: Physical) -> Physical {
    let one_row = RecordBatch::try_from_iter([("", arrow::array::new_null_array(&DataType::Null, 1))]).ok();
    let values = one_row.and_then(|row| expr.evaluate(&row).ok()?.into_array(1).ok());
    values.and_then(|values| ScalarValue::try_from_array(&values, 0).ok()).map_or(expr, literal)
}

impl Operand {
    pub(super) fn new(expr: Physical, of: alluvium_types::DataType, schema: &SchemaRef) -> Result<Operand> {
        Ok(Operand { form: type_of(&expr, schema)?, expr, of: of.beneath() })
    }

    pub(super) fn constant(&self) -> Option<&ScalarValue> {
        self.expr.downcast_ref::<Literal>().map(Literal::value)
    }

    /// Converts the operand to an Arrow type that [`common`] has returned for it.
    pub(super) fn converted(&self, to: &DataType) -> Operand {
        let value = self.expr.clone();
        let of = self.of;
        let expr = literal_as(&value, to).unwrap_or_else(|| match &self.form {
            form if form == to => value,
            _ if *to == BYTES && self.is_numeric() => number::to_bytes(value),
            form if *to == BYTES || *form == BYTES => {
                let to = to.clone();
                Function::total(format!("{of:?} converted"), vec![value], to.clone(), move |arrays| {
                    Ok(convert(&arrays[0], of, &to).map_err(|_| no_result())?)
                })
            }
            DataType::Date32 => time::midnight(value),
            form => cast_to(value, form, to),
        });
        let is_computed = self.constant().is_some() && !expr.children().is_empty();
        Operand { expr: if is_computed { folded(expr) } else { expr }, form: to.clone(), of }
    }

    /// Converts an integer or decimal operand to a decimal.
    pub(super) fn as_decimal(&self) -> Option<Operand> {
        let (whole, scale) = digits(&self.form)?;
        Some(self.converted(&decimal(whole, scale)))
    }

    /// Whether Arrow's equality and order of the values are SQL's.
    pub(super) fn is_own_key(&self) -> bool {
        crate::columns::keys::is_own_key(&self.form)
    }

    /// Returns values whose equality and order in Arrow match those of the operand in SQL.
    pub(super) fn key(&self, schema: &SchemaRef) -> Result<Physical> {
        let key = crate::columns::keys::key(self.expr.clone(), self.of, schema)?;
        Ok(if self.constant().is_some() && !self.is_own_key() { folded(key) } else { key })
    }
}

/// Converts the operands to one Arrow type. Constants take the type of the other operands where possible.
pub(super) fn alike(operands: &[Operand], keep: Keep) -> Result<Vec<Operand>> {
    let scale = |form: &DataType| digits(form).map(|(_, scale)| scale);
    let (constants, variables): (Vec<_>, Vec<_>) = operands.iter().partition(|operand| operand.constant().is_some());
    let mut found: Option<DataType> = None;
    for operand in variables.into_iter().chain(constants) {
        found = match found {
            _ if operand.constant().is_some_and(ScalarValue::is_null) => found,
            None => Some(operand.form.clone()),
            Some(to) => {
                let keeps = keep == Keep::Value || scale(&to) == scale(&operand.form);
                let gives_way = keeps && literal_as(&operand.expr, &to).is_some();
                Some(if gives_way { to } else { common(&to, &operand.form, keep)? })
            }
        };
    }
    let Some(first) = operands.first() else { return Ok(Vec::new()) };
    let mut to = found.unwrap_or_else(|| first.form.clone());
    let kind = |operand: &Operand| (operand.of.base, operand.of.array);
    if to == BYTES && operands.iter().any(|operand| kind(operand) != kind(first)) {
        return Err(refused("values of different types are compared"));
    }
    // Text arrays hold a `char` without its trailing blanks. These count in its output, but not in comparisons.
    if to == BYTES && operands.iter().any(|operand| operand.form == DataType::Utf8View && !comes_back(operand.of)) {
        if keep == Keep::Scale {
            return Err(refused("a char without a length"));
        }
        to = DataType::Utf8View;
    }
    Ok(operands.iter().map(|operand| operand.converted(&to)).collect())
}
