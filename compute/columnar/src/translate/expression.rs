//! Expressions: only those that mean the same in both engines.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::keyed_text;
use alluvium_planner::plan::Expr;
use alluvium_types::datetime::DAY_US;
use alluvium_types::functions::{Comparison, FunctionRef, Intrinsic, PreparedFunction};
use alluvium_types::{BaseType, Category, Datum};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::{BinaryExpr, CaseExpr, IsNotNullExpr, IsNullExpr, NotExpr, in_list, like};

use super::forms::{Keep, Operand, alike, literal, literal_as};
use super::paths::path_column;
use super::{
    Output, Physical, Translator, column, columns_of, expr_depth, has_one_value, is_constant, is_text, untranslated,
};
use crate::columns::values::{BYTES, null, scalar};
use crate::copies::layout::refused;
use crate::expressions::function::{coalesce, collated, float, number, text};
use crate::expressions::stoppable::stoppable;
use crate::operators::scan::is_by_rows;

/// The maximum number of conditions in one chain. Longer lists become a tree of chains, because a chain is evaluated by
/// recursion.
const LONGEST_CHAIN: usize = 16;
/// The maximum depth of GREATEST or LEAST. Each level of them doubles the work.
const DEEPEST_EXTREMUM: usize = 6;

pub(super) fn joined(mut terms: Vec<Physical>, operator: Operator) -> Result<Physical> {
    let both = |left, right| Arc::new(BinaryExpr::new(left, operator, right)) as Physical;
    while terms.len() > LONGEST_CHAIN {
        terms = terms.chunks(LONGEST_CHAIN).filter_map(|chain| chain.iter().cloned().reduce(both)).collect();
    }
    terms.into_iter().reduce(both).ok_or_else(|| refused("an empty list of conditions"))
}

/// `CASE WHEN condition THEN value END`.
pub(super) fn only_if(condition: Physical, value: Physical) -> Result<Physical> {
    Ok(Arc::new(CaseExpr::try_new(None, vec![(condition, value)], None).map_err(untranslated)?))
}

pub(super) fn is_not_null(value: &Physical) -> Physical {
    Arc::new(IsNotNullExpr::new(value.clone()))
}

pub(super) fn exprs_of(operands: &[Operand]) -> Vec<Physical> {
    operands.iter().map(|operand| operand.expr.clone()).collect()
}

/// Whether an expression reads one column, which holds text.
fn reads_one_text(expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> bool {
    let mut read = BTreeSet::new();
    columns_of(expr, &mut read);
    let is_text =
        |index: &usize| outputs[*index].column().is_ok_and(|at| *schema.field(at).data_type() == DataType::Utf8View);
    read.len() == 1 && read.iter().all(is_text)
}

impl Translator<'_> {
    /// Translates an expression to array operators that have the same semantics. If there are none, the row engine
    /// evaluates it.
    pub(super) fn expr(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        match self.over_arrays(expr, outputs, schema) {
            // The row engine computes all of it once for each distinct text, if it has to compute a part of it.
            Ok(found) if is_by_rows(&found) && reads_one_text(expr, outputs, schema) => {
                Ok(self.by_rows(expr, outputs, schema).unwrap_or(found))
            }
            found => found.or_else(|refusal| self.by_rows(expr, outputs, schema).map_err(|_| refusal)),
        }
    }

    pub(super) fn operand(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Operand> {
        Operand::new(self.expr(expr, outputs, schema)?, expr.data_type(), schema)
    }

    /// Translates an expression to values whose equality and order in Arrow match those of the expression in SQL.
    pub(super) fn key(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        self.operand(expr, outputs, schema)?.key(schema)
    }

    pub(super) fn operands<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Vec<Operand>> {
        exprs.into_iter().map(|expr| self.operand(expr, outputs, schema)).collect()
    }

    /// The value of an expression that is the same for all rows; none if it is not, or is not known yet.
    pub(super) fn known(&self, expr: &Expr) -> Option<Datum> {
        has_one_value(expr).then(|| self.value_of(expr).ok()?)?
    }

    pub(super) fn over_arrays(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        alluvium_base::supervision::descend()?;
        if let Some(path) = path_column(expr, outputs, schema)? {
            return Ok(path);
        }
        let inner = |expr: &Expr| self.expr(expr, outputs, schema);
        let all = |exprs: &[Expr]| exprs.iter().map(inner).collect::<Result<Vec<_>>>();
        let distinctness = |negated| if negated { Operator::IsNotDistinctFrom } else { Operator::IsDistinctFrom };
        Ok(match expr {
            Expr::Column { index, .. } => column(schema, outputs[*index].column()?),
            _ if has_one_value(expr) => self.constant(expr)?,
            Expr::And(terms) => joined(all(terms)?, Operator::And)?,
            Expr::Or(terms) => joined(all(terms)?, Operator::Or)?,
            Expr::Not(term) => Arc::new(NotExpr::new(inner(term)?)),
            Expr::IsNull { expr, negated: false } => Arc::new(IsNullExpr::new(inner(expr)?)),
            Expr::IsNull { expr, negated: true } => is_not_null(&inner(expr)?),
            Expr::BooleanTest { expr, value, negated } => {
                Arc::new(BinaryExpr::new(inner(expr)?, distinctness(!negated), literal((*value).into())))
            }
            Expr::Distinct { left, right, negated } => {
                compared(&self.operands([&**left, &**right], outputs, schema)?, distinctness(*negated), schema)?
            }
            Expr::Case { branches, otherwise, .. } => {
                let conditions = branches.iter().map(|(when, _)| inner(when)).collect::<Result<Vec<_>>>()?;
                let results = branches.iter().map(|(_, then)| then).chain(otherwise.as_deref());
                case(conditions, &alike(&self.operands(results, outputs, schema)?, Keep::Scale)?)?
            }
            Expr::Coalesce { args, .. } => {
                let values = alike(&self.operands(args, outputs, schema)?, Keep::Scale)?;
                // Columns and constants cannot fail in rows that do not need them.
                match args[1..].iter().all(|arg| matches!(arg, Expr::Column { .. }) || has_one_value(arg)) {
                    true => coalesce(exprs_of(&values), values[0].form.clone()),
                    false => case(exprs_of(&values[..args.len() - 1]).iter().map(is_not_null).collect(), &values)?,
                }
            }
            Expr::Extremum { args, greatest, data_type }
                if let Some(both) = args.as_array()
                    && matches!(data_type.category(), Category::Numeric | Category::DateTime)
                    && expr_depth(expr) <= DEEPEST_EXTREMUM =>
            {
                self.extremum(both, *greatest, outputs, schema)?
            }
            Expr::InList { expr, list, negated } => {
                let all = self.operands(std::iter::once(&**expr).chain(list), outputs, schema)?;
                let mut keys =
                    alike(&all, Keep::Value)?.iter().map(|operand| operand.key(schema)).collect::<Result<Vec<_>>>()?;
                let value = keys.remove(0);
                let of = super::forms::type_of(&keys[0], schema)?;
                if !keys.iter().all(|item| literal_as(item, &of).is_some()) {
                    return Err(refused("a list has non-constant elements"));
                }
                in_list(value, keys, negated, schema).map_err(untranslated)?
            }
            Expr::Quantified { expr, operator, array, all }
                if operator.comparison() == Some(if *all { Comparison::NotEqual } else { Comparison::Equal })
                    && let Some(Datum::Array(array)) = self.known(array)
                    && !array.elements.is_empty() =>
            {
                let item = |value: &Datum| Expr::Literal { value: value.clone(), data_type: array.element };
                let list = array.elements.iter().map(item).collect();
                if !array.element.same_type(expr.data_type()) {
                    return Err(refused("values of different types are compared"));
                }
                self.over_arrays(&Expr::InList { expr: expr.clone(), list, negated: *all }, outputs, schema)?
            }
            Expr::Cast { expr, to, .. } if let Some(quotient) = self.cast_quotient(expr, *to, outputs, schema)? => {
                self.cast(quotient, *to)?
            }
            Expr::Cast { expr, to, .. } => self.cast(self.operand(expr, outputs, schema)?, *to)?,
            // If the cast overflows, the row engine takes over.
            Expr::Call { function, args, data_type } if function.is_widening() => {
                self.cast(self.operand(&args[0], outputs, schema)?, *data_type)?
            }
            Expr::Call { function, args, .. }
                if let Some(found) = self.collated_comparison(function, args, outputs, schema) =>
            {
                found
            }
            Expr::Call { function, args, data_type } => self.call(function, args, *data_type, outputs, schema)?,
            _ => return Err(refused("an expression requires the row engine")),
        })
    }

    /// Translates a comparison of the sort keys of columns and constants as one of their texts.
    fn collated_comparison(
        &self,
        function: &FunctionRef,
        args: &[Expr],
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Option<Physical> {
        let comparison = function.comparison()?;
        let (_, collator) = args.iter().find_map(keyed_text)?;
        let text_of = |key: &Expr| {
            if let Expr::Literal { value: Datum::Collated(key), .. } = key {
                return scalar(&key.value).filter(|_| matches!(key.value, Datum::Text(_))).map(literal);
            }
            let (text, _) = keyed_text(key)?;
            let is_plain = matches!(text, Expr::Column { .. }) || has_one_value(text);
            let is_string = matches!(text.data_type().base, BaseType::Text | BaseType::Varchar);
            (is_plain && is_string).then(|| self.over_arrays(text, outputs, schema).ok())?
        };
        let texts: Vec<Physical> = args.iter().map(text_of).collect::<Option<_>>()?;
        let are_strings = texts.iter().all(|text| text.data_type(schema).is_ok_and(|form| form == DataType::Utf8View));
        are_strings.then(|| collated::comparison(comparison, texts, collator.clone()))
    }

    fn constant(&self, expr: &Expr) -> Result<Physical> {
        let of = expr.data_type();
        let value = match self.value_of(expr)? {
            Some(Datum::Null) | None => null(of),
            Some(value) => null(of).and(scalar(&value)),
        };
        value
            .map(literal)
            .ok_or_else(|| refused(format!("a constant of type {:?} has no columnar representation", of.base)))
    }

    /// Translates a date and a constant timestamp at midnight as two dates. Returns `None` for other arguments.
    fn as_dates(&self, args: &[Expr], outputs: &[Output], schema: &SchemaRef) -> Result<Option<Vec<Operand>>> {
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
        let day = i32::try_from(us / DAY_US).map_err(|_| refused("a timestamp is out of range"))?;
        let day = Expr::Literal { value: Datum::Date(day), data_type: alluvium_types::DataType::DATE };
        self.operands([expr, &day], outputs, schema).map(Some)
    }

    fn comparison(
        &self,
        comparison: Comparison,
        args: &[Expr],
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Physical> {
        let both = match self.as_dates(args, outputs, schema)? {
            Some(dates) => dates,
            None => self.operands(args, outputs, schema)?,
        };
        let are_numbers = both.iter().all(Operand::is_numeric);
        if are_numbers && alike(&both, Keep::Value)?[0].form == BYTES {
            return Ok(number::compare(comparison, exprs_of(&both)));
        }
        let operator = match comparison {
            Comparison::Equal => Operator::Eq,
            Comparison::NotEqual => Operator::NotEq,
            Comparison::Less => Operator::Lt,
            Comparison::LessOrEqual => Operator::LtEq,
            Comparison::Greater => Operator::Gt,
            Comparison::GreaterOrEqual => Operator::GtEq,
        };
        compared(&both, operator, schema)
    }

    fn call(
        &self,
        function: &FunctionRef,
        args: &[Expr],
        result: alluvium_types::DataType,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Physical> {
        use Intrinsic as I;
        let unsupported = || refused(format!("function {} requires the row engine", function.name()));
        let operands = || self.operands(args, outputs, schema);
        let has_kernel = matches!(
            function.intrinsic(),
            Some(I::Like | I::NotLike | I::Absolute | I::Ceiling | I::Floor | I::Round | I::Truncate)
        );
        if !has_kernel && function.can_be_prepared() {
            return self.prepared(function, args, outputs, schema)?.ok_or_else(unsupported);
        }
        let found = match function.intrinsic().ok_or_else(unsupported)? {
            I::Compare(comparison) => Some(self.comparison(comparison, args, outputs, schema)?),
            operator @ (I::Add | I::Subtract | I::Multiply | I::Divide | I::Modulo) => {
                self.arithmetic(operator, &operands()?, args, result)
            }
            function @ (I::Absolute | I::Ceiling | I::Floor | I::Round | I::Truncate) => {
                self.rounded(function, args, outputs, schema)?
            }
            I::AtTimeZone | I::DateBin | I::DatePart | I::DateTruncate | I::Extract => {
                self.time_function(function, args, outputs, schema)?
            }
            function @ (I::Like | I::NotLike | I::Concatenate | I::Ascii | I::Length | I::OctetLength) => {
                self.text_function(function, &operands()?, args, schema)?
            }
            _ => None,
        };
        found.ok_or_else(unsupported)
    }

    /// Translates a call of a text or a float with constants, if the function needs no single values once it is prepared.
    fn prepared(
        &self,
        function: &FunctionRef,
        args: &[Expr],
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Option<Physical>> {
        let Some(constants) = args[1..].iter().map(|arg| self.known(arg)).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        let prepared = match function.prepare(&constants) {
            Some(PreparedFunction::Float(map)) => {
                let name = format!("float {} {constants:?}", function.name());
                let value = self.operand(&args[0], outputs, schema)?.as_float();
                return Ok(value.map(|value| float::mapped(name, value, move |value| map(value).ok())));
            }
            Some(prepared) if is_text(args[0].data_type()) => prepared,
            _ => return Ok(None),
        };
        let value = self.operand(&args[0], outputs, schema)?;
        let is_costly = matches_regex(function);
        self.has_row_work.update(|has_row_work| has_row_work || is_costly);
        Ok(value.is_plain_text().then(|| text::prepared(prepared, value.expr, is_costly)).flatten())
    }

    /// Translates GREATEST or LEAST of two values. Each of them is translated twice, so they must not be deep.
    fn extremum(
        &self,
        [first, second]: &[Expr; 2],
        is_greatest: bool,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Physical> {
        let values = alike(&self.operands([second, first], outputs, schema)?, Keep::Scale)?;
        let comparison = if is_greatest { Comparison::Greater } else { Comparison::Less };
        let is_better = self.comparison(comparison, &[second.clone(), first.clone()], outputs, schema)?;
        let takes_second =
            coalesce(vec![is_better, Arc::new(IsNullExpr::new(values[1].expr.clone()))], DataType::Boolean);
        case(vec![takes_second], &values)
    }

    fn text_function(
        &self,
        function: Intrinsic,
        operands: &[Operand],
        args: &[Expr],
        schema: &SchemaRef,
    ) -> Result<Option<Physical>> {
        if !operands.iter().all(Operand::is_plain_text) {
            return Ok(None);
        }
        let value = operands[0].expr.clone();
        Ok(match (function, args) {
            // Arrow accepts a pattern that ends in its escape character.
            (Intrinsic::Like | Intrinsic::NotLike, [_, Expr::Literal { value: Datum::Text(pattern), .. }])
                if !pattern.ends_with('\\') && is_quick(pattern) =>
            {
                let negated = function == Intrinsic::NotLike;
                Some(stoppable(like(negated, false, value, operands[1].expr.clone(), schema).map_err(untranslated)?))
            }
            (Intrinsic::Concatenate, [_, _]) => Some(text::concatenation(exprs_of(operands))),
            (Intrinsic::Length, [_]) => Some(stoppable(text::length(value))),
            (Intrinsic::OctetLength, [_]) => Some(text::octet_length(value)),
            (Intrinsic::Ascii, [_]) => Some(text::ascii(value)),
            _ => None,
        })
    }
}

/// Whether Arrow's regular expression for a LIKE pattern has a small automaton. Otherwise matching takes time in proportion to the
/// pattern's length, and cannot be interrupted.
fn is_quick(pattern: &str) -> bool {
    pattern.len() <= 256 && pattern.matches('_').count() <= 8
}

/// Returns whether a function takes a regular expression.
fn matches_regex(function: &FunctionRef) -> bool {
    use Intrinsic::{NotRegexIMatch, NotRegexMatch, RegexIMatch, RegexMatch, Substring};
    match function.intrinsic() {
        Some(RegexMatch | RegexIMatch | NotRegexMatch | NotRegexIMatch) => true,
        Some(Substring) => is_text(function.args()[1]),
        _ => function.name().starts_with("regexp_"),
    }
}

/// CASE with a result for each condition, and maybe one more for ELSE.
fn case(conditions: Vec<Physical>, results: &[Operand]) -> Result<Physical> {
    let otherwise = results.get(conditions.len()).map(|result| result.expr.clone());
    let branches = conditions.into_iter().zip(exprs_of(results)).collect();
    Ok(Arc::new(CaseExpr::try_new(None, branches, otherwise).map_err(untranslated)?))
}

/// Two operands in one Arrow type, in which their keys can be compared.
pub(super) fn comparable(both: &[Operand]) -> Result<[Operand; 2]> {
    let [left, right] =
        <[Operand; 2]>::try_from(alike(both, Keep::Value)?).map_err(|_| refused("expected two operands"))?;
    // A time with a zone beside one without depends on the session's zone.
    match (left.of.base == BaseType::Timestamptz) == (right.of.base == BaseType::Timestamptz) {
        true => Ok([left, right]),
        false => Err(refused("timestamps with and without time zone are mixed")),
    }
}

fn compared(both: &[Operand], operator: Operator, schema: &SchemaRef) -> Result<Physical> {
    let [left, right] = comparable(both)?;
    let comparison = Arc::new(BinaryExpr::new(left.key(schema)?, operator, right.key(schema)?));
    // Two columns may both hold long values.
    let is_long = |side: &Operand| matches!(side.form, DataType::Utf8View | BYTES) && side.constant().is_none();
    Ok(if is_long(&left) && is_long(&right) { stoppable(comparison) } else { comparison })
}
