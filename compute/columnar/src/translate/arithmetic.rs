//! Arithmetic, rounding and casts.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::Expr;
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, Datum, Numeric};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::BinaryExpr;

use super::expression::exprs_of;
use super::forms::{Operand, cast_to, decimal, digits};
use super::{Output, Physical, Translator, is_text};
use crate::columns::values::BYTES;
use crate::copies::layout::refused;
use crate::expressions::decimal::DecimalArithmetic;
use crate::expressions::function::{float, number, text};

/// The maximum scale of numbers that are held as decimals. A larger scale would leave too few digits before the decimal
/// point.
const MAX_SCALE: i32 = 20;

/// The Arrow type of an integer type.
fn integer_form(of: alluvium_types::DataType) -> Option<DataType> {
    match of.base {
        _ if of.array => None,
        BaseType::Int2 => Some(DataType::Int16),
        BaseType::Int4 => Some(DataType::Int32),
        BaseType::Int8 => Some(DataType::Int64),
        _ => None,
    }
}

impl Operand {
    /// Returns whether the operand is an SQL integer. The Arrow type alone does not show this, because enums are held
    /// as integers too.
    pub(super) fn is_integer(&self) -> bool {
        integer_form(self.of).is_some() && self.form.is_integer()
    }

    pub(super) fn is_numeric(&self) -> bool {
        self.of.base == BaseType::Numeric && !self.of.array
    }

    /// Returns whether the operand is held as strings that are its whole values. Those of a `char(n)` lack their blanks.
    pub(super) fn is_plain_text(&self) -> bool {
        self.form == DataType::Utf8View && is_text(self.of) && self.of.base != BaseType::Bpchar
    }

    /// Floats as `double precision`.
    pub(super) fn as_float(&self) -> Option<Physical> {
        self.form.is_floating().then(|| self.converted(&DataType::Float64).expr)
    }
}

fn checked(operator: Intrinsic, left: &Operand, right: &Operand) -> Option<BinaryExpr> {
    let operator = match operator {
        Intrinsic::Add => Operator::Plus,
        Intrinsic::Subtract => Operator::Minus,
        Intrinsic::Multiply => Operator::Multiply,
        Intrinsic::Divide => Operator::Divide,
        Intrinsic::Modulo => Operator::Modulo,
        _ => return None,
    };
    Some(BinaryExpr::new(left.expr.clone(), operator, right.expr.clone()).with_fail_on_overflow(true))
}

/// An operation on decimals whose results all have one scale.
fn of_decimals(operator: Intrinsic, left: &Operand, right: &Operand) -> Option<Physical> {
    let left = left.as_decimal()?;
    let right = right.as_decimal()?;
    let has_one_scale = match operator {
        Intrinsic::Multiply => digits(&left.form)?.1 + digits(&right.form)?.1 <= MAX_SCALE,
        _ => matches!(operator, Intrinsic::Add | Intrinsic::Subtract),
    };
    let result = checked(operator, &left, &right).filter(|_| has_one_scale)?;
    Some(Arc::new(DecimalArithmetic::new(result)))
}

/// Returns the Arrow type of numbers after rounding to `scale`. Byte-encoded numerics keep that encoding, because they
/// may be NaN or arbitrarily large.
fn rounded_form(form: &DataType, scale: i32) -> DataType {
    match digits(form) {
        Some((whole, _)) if scale <= MAX_SCALE && whole + scale <= 38 => decimal(whole + 1, scale.max(0)),
        _ => BYTES,
    }
}

impl Translator<'_> {
    /// `+`, `-`, `*`, `/` or `%`, if there is a kernel for the operands.
    pub(super) fn arithmetic(
        &self,
        operator: Intrinsic,
        operands: &[Operand],
        args: &[Expr],
        result: alluvium_types::DataType,
    ) -> Option<Physical> {
        let [left, right] = operands else { return None };
        match integer_form(result) {
            Some(form) if left.is_integer() && right.is_integer() => {
                Some(Arc::new(checked(operator, &left.converted(&form), &right.converted(&form))?))
            }
            _ if left.is_numeric() && right.is_numeric() => {
                of_decimals(operator, left, right).or_else(|| number::arithmetic(operator, exprs_of(operands)))
            }
            _ if result.base == BaseType::Float8 => {
                float::arithmetic(operator, vec![left.as_float()?, right.as_float()?])
            }
            _ => self.time_arithmetic(operator, [left, right], args.get(1)?),
        }
    }

    /// `abs`, `ceil`, `floor`, `round` or `trunc`, if there is a kernel for the arguments.
    pub(super) fn rounded(
        &self,
        function: Intrinsic,
        args: &[Expr],
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Option<Physical>> {
        let places = match args.get(1).map(|places| self.known(places)) {
            None => 0,
            Some(Some(Datum::Int4(places))) => places,
            Some(_) => return Ok(None),
        };
        let value = match &args[0] {
            Expr::Call { function: inner, args: both, data_type }
                if function != Intrinsic::Absolute && inner.intrinsic() == Some(Intrinsic::Divide) =>
            {
                let operands = self.operands(both, outputs, schema)?;
                if let Some(quotient) = rounded_quotient(function, places, &operands) {
                    return Ok(Some(quotient));
                }
                let Some(quotient) = self.arithmetic(Intrinsic::Divide, &operands, both, *data_type) else {
                    return Ok(None);
                };
                Operand::new(quotient, *data_type, schema)?
            }
            value => self.operand(value, outputs, schema)?,
        };
        if value.form == DataType::Float64 {
            return Ok(float::rounded(function, value.expr));
        }
        let scale = match (function, digits(&value.form)) {
            _ if !value.is_numeric() => return Ok(None),
            (Intrinsic::Absolute, Some((_, scale))) => scale,
            _ => places,
        };
        let operation = move |value: Numeric| number::rounded(function, places, &value);
        Ok(Some(number::unary(
            format!("{function:?} {places}"),
            value.expr,
            rounded_form(&value.form, scale),
            operation,
        )))
    }

    /// Translates a quotient that is cast to a `numeric` with a scale, and rounds it at once. Returns `None` for other casts.
    pub(super) fn cast_quotient(
        &self,
        expr: &Expr,
        to: alluvium_types::DataType,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Option<Operand>> {
        let Expr::Call { function, args, data_type } = expr else { return Ok(None) };
        let is_numeric = to.base == BaseType::Numeric && *data_type == alluvium_types::DataType::NUMERIC;
        let Some((_, scale)) = Numeric::precision_and_scale(to.modifier) else { return Ok(None) };
        if !is_numeric || function.intrinsic() != Some(Intrinsic::Divide) {
            return Ok(None);
        }
        let operands = self.operands(args, outputs, schema)?;
        let quotient = rounded_quotient(Intrinsic::Round, scale, &operands)
            .or_else(|| self.arithmetic(Intrinsic::Divide, &operands, args, *data_type));
        quotient.map(|quotient| Operand::new(quotient, *data_type, schema)).transpose()
    }

    pub(super) fn cast(&self, value: Operand, to: alluvium_types::DataType) -> Result<Physical> {
        // Domains check the value, and lengths and precisions other than those of numerics are not applied here.
        let is_plain = to.custom == 0 && !to.array && (to.modifier == -1 || to.base == BaseType::Numeric);
        let found = is_plain.then(|| self.plain_cast(value, to)).flatten();
        found.ok_or_else(|| refused("a cast requires the row engine"))
    }

    fn plain_cast(&self, value: Operand, to: alluvium_types::DataType) -> Option<Physical> {
        let is_exact = value.is_integer() || value.is_numeric();
        if let Some(form) = integer_form(to) {
            return Some(match &value.form {
                from if is_exact && from.is_integer() || *from == DataType::Boolean => cast_to(value.expr, from, &form),
                _ if value.is_numeric() => cast_to(number::to_integer(value.expr), &DataType::Int64, &form),
                _ => cast_to(float::to_integer(value.as_float()?), &DataType::Int64, &form),
            });
        }
        match (to.base, Numeric::precision_and_scale(to.modifier)) {
            (BaseType::Numeric, None) if value.is_numeric() => Some(value.expr),
            (BaseType::Numeric, None) if value.is_integer() => Some(value.as_decimal()?.expr),
            (BaseType::Numeric, Some((precision @ ..=38, scale)))
                if matches!(value.form, DataType::Decimal128(_, own) if i32::from(own) == scale)
                    && scale <= precision =>
            {
                Some(number::within(value.expr, decimal(precision - scale, scale)))
            }
            (BaseType::Numeric, Some((_, scale))) if value.is_numeric() || value.is_integer() => {
                let name = format!("numeric of {}", to.modifier);
                let form = rounded_form(&value.form, scale);
                Some(number::unary(name, value.expr, form, move |number| number.apply_modifier(to.modifier).ok()))
            }
            (BaseType::Float8, _) if value.is_integer() => Some(value.converted(&DataType::Float64).expr),
            (BaseType::Float8, _) if value.is_numeric() => Some(number::to_float(value.expr)),
            (BaseType::Float8, _) => value.as_float(),
            (BaseType::Text | BaseType::Varchar, _) if value.form == DataType::Utf8View && is_text(value.of) => {
                Some(value.expr)
            }
            (BaseType::Text | BaseType::Varchar, _) if value.is_integer() => {
                Some(text::of_integer(value.converted(&DataType::Int64).expr))
            }
            _ => self.time_cast(value, to.base),
        }
    }
}

fn rounded_quotient(function: Intrinsic, places: i32, operands: &[Operand]) -> Option<Physical> {
    let both =
        operands.iter().map(|operand| operand.as_decimal().filter(Operand::is_numeric)).collect::<Option<Vec<_>>>()?;
    let scale = u16::try_from(places).ok().filter(|_| places <= MAX_SCALE)?;
    let whole = digits(&both[0].form)?.0 + digits(&both[1].form)?.1 + 1;
    (whole + places <= 38).then(|| number::rounded_quotient(function, scale, exprs_of(&both), decimal(whole, places)))
}
