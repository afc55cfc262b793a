//! Expressions: only those that mean the same in both engines.

use std::sync::Arc;

use arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use datafusion_common::ScalarValue;
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, IsNotNullExpr, IsNullExpr, Literal, NotExpr, in_list, like,
};
use sql::error::Result;
use sql::functions::{Comparison, FunctionRef, Intrinsic};
use sql::plan::{Expr, SubqueryKind};
use sql::types::{BaseType, Datum};

use super::{Output, Physical, Translator, column, has_one_value, is_constant, is_text, untranslated};
use crate::copy::refused;
use crate::decimal::DecimalArithmetic;
use crate::function::{Function, Kind};
use crate::values::{null, scalar};

const DAY_US: i64 = 86_400_000_000;
/// Longer lists of conditions become a tree of chains, because a chain is evaluated by recursion.
const LONGEST_CHAIN: usize = 16;

fn type_of(expr: &Physical, schema: &SchemaRef) -> Result<DataType> {
    expr.data_type(schema).map_err(untranslated)
}

fn joined(mut terms: Vec<Physical>, operator: Operator) -> Result<Physical> {
    let both = |left, right| Arc::new(BinaryExpr::new(left, operator, right)) as Physical;
    while terms.len() > LONGEST_CHAIN {
        terms = terms.chunks(LONGEST_CHAIN).filter_map(|chain| chain.iter().cloned().reduce(both)).collect();
    }
    terms.into_iter().reduce(both).ok_or_else(|| refused("an empty list of conditions"))
}

pub(super) fn cast_to(expr: Physical, from: &DataType, to: &DataType) -> Physical {
    if from == to { expr } else { Arc::new(CastExpr::new(expr, to.clone(), None)) }
}

/// A decimal type for the values of both.
fn common(left: &DataType, right: &DataType) -> Result<DataType> {
    let digits = |of: &DataType| match of {
        DataType::Decimal128(precision, scale) => Some((i32::from(*precision) - i32::from(*scale), *scale)),
        DataType::Int16 => Some((5, 0)),
        DataType::Int32 => Some((10, 0)),
        DataType::Int64 => Some((19, 0)),
        _ => None,
    };
    if left == right {
        return Ok(left.clone());
    }
    if let (DataType::Date32, time @ DataType::Timestamp(..)) | (time @ DataType::Timestamp(..), DataType::Date32) =
        (left, right)
    {
        return Ok(time.clone());
    }
    let whole = |of: &DataType| matches!(of, DataType::Int16 | DataType::Int32 | DataType::Int64);
    if whole(left) && whole(right) {
        return Ok(DataType::Int64);
    }
    let (Some(left_digits), Some(right_digits)) = (digits(left), digits(right)) else {
        return Err(refused(format!("{left} is not compared with {right}")));
    };
    let scale = left_digits.1.max(right_digits.1);
    match left_digits.0.max(right_digits.0) + i32::from(scale) {
        precision @ ..=38 => Ok(DataType::Decimal128(precision as u8, scale)),
        precision @ ..=76 => Ok(DataType::Decimal256(precision as u8, scale)),
        _ => Err(refused("numbers of more than 76 digits")),
    }
}

/// A constant as one of another type, if it has the same value there.
pub(super) fn literal_as(expr: &Physical, to: &DataType) -> Option<Physical> {
    let value = expr.downcast_ref::<Literal>()?.value();
    if value.data_type() == *to {
        return Some(expr.clone());
    }
    let changed = match (value, to) {
        (value, _) if value.is_null() => ScalarValue::try_from(to).ok()?,
        (ScalarValue::Decimal128(Some(mantissa), _, from), DataType::Decimal128(precision, scale)) if from <= scale => {
            let mantissa = mantissa.checked_mul(10i128.checked_pow((scale - from).unsigned_abs().into())?)?;
            let fits = mantissa.unsigned_abs() < 10u128.checked_pow((*precision).into())?;
            fits.then_some(ScalarValue::Decimal128(Some(mantissa), *precision, *scale))?
        }
        (ScalarValue::Decimal128(Some(whole), _, 0), DataType::Int32) => {
            ScalarValue::Int32(Some((*whole).try_into().ok()?))
        }
        (ScalarValue::Decimal128(Some(whole), _, 0), DataType::Int64) => {
            ScalarValue::Int64(Some((*whole).try_into().ok()?))
        }
        (ScalarValue::Int16(Some(value)), DataType::Int64) => ScalarValue::Int64(Some((*value).into())),
        (ScalarValue::Int32(Some(value)), DataType::Int64) => ScalarValue::Int64(Some((*value).into())),
        (ScalarValue::Int64(Some(value)), DataType::Int32) => ScalarValue::Int32(Some((*value).try_into().ok()?)),
        _ => return None,
    };
    Some(Arc::new(Literal::new(changed)))
}

/// Fractional digits of an expression's numbers; none for NULL and for what is no decimal.
fn scale_of(expr: &Physical, schema: &SchemaRef) -> Result<Option<i32>> {
    let is_null = expr.downcast_ref::<Literal>().is_some_and(|literal| literal.value().is_null());
    match type_of(expr, schema)? {
        DataType::Decimal128(_, scale) if !is_null => Ok(Some(scale.into())),
        // `extract` gives numbers without any.
        DataType::Int16 | DataType::Int32 | DataType::Int64 if !is_null => Ok(Some(0)),
        _ => Ok(None),
    }
}

impl Translator<'_> {
    /// An expression by operators over arrays, where there are any that mean the same, or by the row engine.
    pub(super) fn expr(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        self.over_arrays(expr, outputs, schema)
            .or_else(|refusal| self.by_rows(expr, outputs, schema).map_err(|_| refusal))
    }

    fn over_arrays(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        sql::stack::check()?;
        if let Some(found) = self.of_other_types(expr, outputs, schema)? {
            return Ok(found);
        }
        let inner = |expr: &Expr| self.expr(expr, outputs, schema);
        let all = |exprs: &[Expr]| exprs.iter().map(inner).collect::<Result<Vec<_>>>();
        Ok(match expr {
            Expr::Column { index, data_type } => {
                let at = outputs[*index].column()?;
                match data_type.base {
                    // A sum of integers has 128 bits here. Arithmetic on it must overflow where that of bigint does.
                    BaseType::Int8 => cast_to(column(schema, at), schema.field(at).data_type(), &DataType::Int64),
                    _ => column(schema, at),
                }
            }
            _ if is_constant(expr) => self.constant(expr, expr.data_type())?,
            Expr::Subquery(subquery) if !subquery.correlated && matches!(subquery.kind, SubqueryKind::Scalar) => {
                self.constant(expr, subquery.data_type)?
            }
            Expr::And(terms) => joined(all(terms)?, Operator::And)?,
            Expr::Or(terms) => joined(all(terms)?, Operator::Or)?,
            Expr::Not(term) => Arc::new(NotExpr::new(inner(term)?)),
            Expr::IsNull { expr, negated: false } => Arc::new(IsNullExpr::new(inner(expr)?)),
            Expr::IsNull { expr, negated: true } => Arc::new(IsNotNullExpr::new(inner(expr)?)),
            Expr::Case { branches, otherwise, .. } => {
                match self.case(branches, otherwise.as_deref(), outputs, schema)? {
                    (case, None) => case,
                    (_, Some(_)) => return Err(refused("numbers whose digits differ from row to row")),
                }
            }
            Expr::InList { expr, list, negated } => {
                let value = inner(expr)?;
                let of = type_of(&value, schema)?;
                self.no_floats(&of)?;
                let item = |item: &Expr| {
                    let item = inner(item)?;
                    literal_as(&item, &of).ok_or_else(|| refused("a list of something else than constants"))
                };
                let list = list.iter().map(item).collect::<Result<Vec<_>>>()?;
                in_list(value, list, negated, schema).map_err(untranslated)?
            }
            Expr::Cast { expr, to, .. } => self.cast(expr, *to, outputs, schema)?,
            Expr::Call { function, args, .. } => self.call(function, args, outputs, schema)?,
            _ => return Err(refused("an expression that only the row engine has")),
        })
    }

    /// CASE, and the number of fractional digits of each result where these differ: `THEN price ELSE 0` is shown with two, or none.
    pub(super) fn case(
        &self,
        branches: &[(Expr, Expr)],
        otherwise: Option<&Expr>,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<(Physical, Option<Physical>)> {
        let inner = |expr: &Expr| self.expr(expr, outputs, schema);
        let when = branches.iter().map(|(when, _)| inner(when)).collect::<Result<Vec<_>>>()?;
        let results = branches.iter().map(|(_, then)| then).chain(otherwise).map(inner).collect::<Result<Vec<_>>>()?;
        let scales = results.iter().map(|result| scale_of(result, schema)).collect::<Result<Vec<_>>>()?;
        let mut known = scales.iter().flatten();
        let first = known.next();
        let varies = known.any(|scale| Some(scale) != first);
        let build = |mut results: Vec<Physical>| -> Result<Physical> {
            let otherwise = if otherwise.is_some() { results.pop() } else { None };
            let branches = when.iter().cloned().zip(results).collect();
            Ok(Arc::new(CaseExpr::try_new(None, branches, otherwise).map_err(untranslated)?))
        };
        let shown = |scale: &Option<i32>| Arc::new(Literal::new(ScalarValue::Int32(*scale))) as Physical;
        let value = build(self.alike(results, schema)?)?;
        if !varies {
            return Ok((value, None));
        }
        // NULL has no digits, whichever branch it comes from.
        let is_there: Physical = Arc::new(IsNotNullExpr::new(value.clone()));
        let scales = vec![(is_there, build(scales.iter().map(shown).collect())?)];
        Ok((value, Some(Arc::new(CaseExpr::try_new(None, scales, None).map_err(untranslated)?))))
    }

    fn constant(&self, expr: &Expr, of: sql::types::DataType) -> Result<Physical> {
        let value = match self.value_of(expr)? {
            Some(Datum::Null) | None => null(of),
            // Other types share these representations, but not their operators.
            Some(value) => null(of).and(scalar(&value)),
        };
        let value = value.ok_or_else(|| refused(format!("a constant of type {:?} has no columnar form", of.base)))?;
        Ok(Arc::new(Literal::new(value)))
    }

    fn no_floats(&self, of: &DataType) -> Result<()> {
        match of.is_floating() || *of == crate::values::BYTES {
            true => Err(refused("values that the row engine compares")),
            false => Ok(()),
        }
    }

    /// Results of one type.
    fn alike(&self, mut exprs: Vec<Physical>, schema: &SchemaRef) -> Result<Vec<Physical>> {
        // Constants give way where they can.
        let mut to: Option<DataType> = None;
        for is_constant in [false, true] {
            for expr in exprs.iter().filter(|expr| expr.downcast_ref::<Literal>().is_some() == is_constant) {
                let gives_way = to.as_ref().is_some_and(|to| literal_as(expr, to).is_some());
                let is_null = expr.downcast_ref::<Literal>().is_some_and(|literal| literal.value().is_null());
                if !gives_way && !is_null {
                    let of = type_of(expr, schema)?;
                    to = Some(to.map_or(Ok(of.clone()), |to| common(&to, &of))?);
                }
            }
        }
        let Some(to) = to else { return Ok(exprs) };
        for expr in &mut exprs {
            let from = type_of(expr, schema)?;
            *expr = literal_as(expr, &to).unwrap_or_else(|| cast_to(expr.clone(), &from, &to));
        }
        Ok(exprs)
    }

    fn cast(&self, expr: &Expr, to: sql::types::DataType, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        // Lengths, precisions and domains round or check the value.
        if to.modifier != -1 || to.custom != 0 || to.array {
            return Err(refused("a conversion that only the row engine has"));
        }
        let value = self.expr(expr, outputs, schema)?;
        let from = type_of(&value, schema)?;
        let changed = match (to.base, &from) {
            (BaseType::Numeric, DataType::Int16) => DataType::Decimal128(5, 0),
            (BaseType::Numeric, DataType::Int32) => DataType::Decimal128(10, 0),
            (BaseType::Numeric, DataType::Int64) => DataType::Decimal128(19, 0),
            (BaseType::Numeric, DataType::Decimal128(..)) => from.clone(),
            (BaseType::Int4, DataType::Int16) => DataType::Int32,
            (BaseType::Int8, DataType::Int16 | DataType::Int32) => DataType::Int64,
            (BaseType::Text | BaseType::Varchar, DataType::Utf8View) => from.clone(),
            (BaseType::Timestamp, DataType::Date32) => DataType::Timestamp(TimeUnit::Microsecond, None),
            _ => return Err(refused("a conversion that only the row engine has")),
        };
        Ok(cast_to(value, &from, &changed))
    }

    /// A date beside midnight of another: both as dates.
    fn as_dates(&self, args: &[Expr], outputs: &[Output], schema: &SchemaRef) -> Result<Option<Vec<Physical>>> {
        let [date, constant] = args else { return Ok(None) };
        let expr = match date {
            Expr::Cast { expr, to, .. } if to.custom == 0 => expr,
            _ => date,
        };
        if expr.data_type().base != BaseType::Date || !is_constant(constant) {
            return Ok(None);
        }
        let us = match self.value_of(constant)? {
            Some(Datum::Timestamp(us)) if us % DAY_US == 0 => us,
            _ => return Ok(None),
        };
        let day = i32::try_from(us / DAY_US).map_err(|_| refused("a time beyond all dates"))?;
        let day = Expr::Literal { value: Datum::Date(day), data_type: sql::types::DataType::DATE };
        Ok(Some(vec![self.expr(expr, outputs, schema)?, self.expr(&day, outputs, schema)?]))
    }

    fn call(&self, function: &FunctionRef, args: &[Expr], outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        let unsupported = || refused(format!("function {} is the row engine's", function.name()));
        let intrinsic = function.intrinsic().ok_or_else(unsupported)?;
        let comparison = function.comparison().map(|comparison| match comparison {
            Comparison::Equal => Operator::Eq,
            Comparison::NotEqual => Operator::NotEq,
            Comparison::Less => Operator::Lt,
            Comparison::LessOrEqual => Operator::LtEq,
            Comparison::Greater => Operator::Gt,
            Comparison::GreaterOrEqual => Operator::GtEq,
        });
        if let (Some(operator), [left, right]) = (comparison, args) {
            // A time with a zone beside one without depends on the session's zone.
            let has_zone = |arg: &Expr| arg.data_type().base == BaseType::Timestamptz;
            if has_zone(left) != has_zone(right) {
                return Err(refused("times with and without a zone"));
            }
            let side = |arg: &Expr| match arg {
                // Equal numbers are equal however many digits are shown.
                Expr::Column { index, .. } if let Output::Scaled { sum, .. } = outputs[*index] => {
                    Ok(column(schema, sum))
                }
                _ => self.expr(arg, outputs, schema),
            };
            let both = match self.as_dates(args, outputs, schema)? {
                Some(dates) => dates,
                None => args.iter().map(side).collect::<Result<_>>()?,
            };
            let both = self.alike(both, schema)?;
            self.no_floats(&type_of(&both[0], schema)?)?;
            let [left, right] = <[Physical; 2]>::try_from(both).map_err(|_| refused("not two sides"))?;
            return Ok(Arc::new(BinaryExpr::new(left, operator, right)));
        }
        let values = args.iter().map(|arg| self.expr(arg, outputs, schema)).collect::<Result<Vec<_>>>()?;
        let arithmetic = match intrinsic {
            Intrinsic::Add => Some(Operator::Plus),
            Intrinsic::Subtract => Some(Operator::Minus),
            Intrinsic::Multiply => Some(Operator::Multiply),
            Intrinsic::Modulo => Some(Operator::Modulo),
            _ => None,
        };
        if let (Some(operator), [left, right]) = (arithmetic, &values[..]) {
            let (of_left, of_right) = (type_of(left, schema)?, type_of(right, schema)?);
            let decimals = matches!((&of_left, &of_right), (DataType::Decimal128(..), DataType::Decimal128(..)));
            let integers = of_left == of_right && matches!(of_left, DataType::Int32 | DataType::Int64);
            if integers || decimals && operator != Operator::Modulo {
                let result = BinaryExpr::new(left.clone(), operator, right.clone()).with_fail_on_overflow(true);
                return Ok(if decimals { Arc::new(DecimalArithmetic::new(result)) } else { Arc::new(result) });
            }
        }
        let is_text = |at: usize| function.args().get(at).is_some_and(|of| of.base != BaseType::Bpchar && is_text(*of));
        let whole = |at: usize| match args.get(at).filter(|arg| has_one_value(arg)).map(|arg| self.value_of(arg)) {
            Some(Ok(Some(Datum::Int4(value)))) => usize::try_from(value).ok(),
            _ => None,
        };
        let call = |kind: Kind| Ok(Arc::new(Function { kind, argument: values[0].clone() }) as Physical);
        match (intrinsic, args) {
            // Arrow accepts a pattern that ends in its escape character.
            (Intrinsic::Like | Intrinsic::NotLike, [_, Expr::Literal { value: Datum::Text(pattern), .. }])
                if is_text(0) && !pattern.ends_with('\\') =>
            {
                like(intrinsic == Intrinsic::NotLike, false, values[0].clone(), values[1].clone(), schema)
                    .map_err(untranslated)
            }
            (Intrinsic::Substring, [_, _, _]) if is_text(0) => match (whole(1), whole(2)) {
                (Some(from @ 1..), Some(length)) => call(Kind::Substring { skipped: from - 1, length }),
                _ => Err(refused("a part of a text that is not the same for all rows")),
            },
            (Intrinsic::Left, [_, _]) if is_text(0) => match whole(1) {
                Some(length) => call(Kind::Substring { skipped: 0, length }),
                None => Err(refused("a part of a text that is not the same for all rows")),
            },
            (Intrinsic::Ascii, [_]) if is_text(0) => call(Kind::Ascii),
            (Intrinsic::Extract, [Expr::Literal { value: Datum::Text(field), .. }, of])
                if matches!(of.data_type().base, BaseType::Date | BaseType::Timestamp) =>
            {
                let kind = match &**field {
                    "year" => Kind::Year,
                    "month" => Kind::Month,
                    "day" => Kind::Day,
                    "hour" if of.data_type().base == BaseType::Timestamp => Kind::Hour,
                    "minute" if of.data_type().base == BaseType::Timestamp => Kind::Minute,
                    _ => return Err(refused("a field of a date that only the row engine knows")),
                };
                Ok(Arc::new(Function { kind, argument: values[1].clone() }))
            }
            _ => Err(unsupported()),
        }
    }
}
