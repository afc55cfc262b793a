//! SQL's aggregates as expressions over [`Primitive`] ones, for groups and for windows.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::keyed_text;
use alluvium_planner::plan::{AggregateCall, Expr};
use alluvium_types::collation::key_holds_value;
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, Datum};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion_common::ScalarValue;
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::Column;

use super::by_rows::result_form;
use super::expression::{is_not_null, joined, only_if};
use super::forms::{Operand, cast_to, literal, type_of};
use super::sort::options;
use super::{Output, Physical, Translator, has_one_value, is_same, untranslated};
use crate::columns::values::{BYTES, comes_back};
use crate::copies::layout::refused;
use crate::expressions::function::{float, number};
use crate::operators::aggregates::Primitive;
use crate::operators::aggregates::finish::{self, Replay};

/// A call of a primitive aggregate, one of the building blocks from which SQL aggregates are computed.
#[derive(PartialEq)]
pub(super) struct Call {
    pub(super) primitive: Primitive,
    pub(super) arguments: Vec<Physical>,
    /// The type of the first argument.
    pub(super) form: DataType,
    pub(super) filter: Option<Physical>,
}

/// The deduplicated primitive aggregate calls that one operator computes.
pub(super) struct Calls {
    /// The schema of the columns that the calls read.
    input: SchemaRef,
    /// The operator's output columns: the initially given fields, followed by one for each call.
    fields: Vec<Field>,
    pub(super) calls: Vec<Call>,
    /// The position in `calls` that each invocation of `add` has resolved to.
    pub(super) added: Vec<usize>,
}

impl Calls {
    pub(super) fn new(input: SchemaRef, fields: Vec<Field>) -> Calls {
        Calls { input, fields, calls: Vec::new(), added: Vec::new() }
    }

    /// The operator's columns so far.
    pub(super) fn schema(&self) -> SchemaRef {
        Arc::new(Schema::new(self.fields.clone()))
    }

    /// The name of a call's column.
    pub(super) fn name(&self, call: usize) -> &str {
        self.fields[self.fields.len() - self.calls.len() + call].name()
    }

    /// Adds a call, and returns its column.
    pub(super) fn add(
        &mut self,
        primitive: Primitive,
        arguments: &[&Physical],
        filter: &Option<Physical>,
    ) -> Result<Physical> {
        // An argument must not fail in a row that the filter drops.
        let guarded = |value: &&Physical| match filter.clone().filter(|_| !value.children().is_empty()) {
            Some(filter) => only_if(filter, Physical::clone(value)),
            None => Ok(Physical::clone(value)),
        };
        let form = type_of(arguments[0], &self.input)?;
        let arguments = arguments.iter().map(guarded).collect::<Result<_>>()?;
        let given = self.fields.len() - self.calls.len();
        let call = Call { primitive, arguments, form, filter: filter.clone() };
        let at = self.calls.iter().position(|known| *known == call).unwrap_or_else(|| {
            self.fields.push(Field::new(format!("a{}", self.fields.len()), call.primitive.result(&call.form), true));
            self.calls.push(call);
            self.calls.len() - 1
        });
        self.added.push(at);
        Ok(Arc::new(Column::new(self.name(at), given + at)))
    }

    /// Adds an aggregate that counts rows, or non-NULL values if `value` is given, and returns its column.
    pub(super) fn count(&mut self, value: Option<&Physical>, filter: &Option<Physical>) -> Result<Physical> {
        // A column that is never NULL is counted as the rows are.
        let is_needed = |value: &&Physical| !value.children().is_empty() || value.nullable(&self.input).unwrap_or(true);
        let counted = value.filter(is_needed).cloned().unwrap_or_else(|| literal(ScalarValue::Int64(Some(1))));
        self.add(Primitive::Count, &[&counted], filter)
    }

    pub(super) fn sum(&mut self, value: &Operand, filter: &Option<Physical>) -> Result<Physical> {
        let summed = if value.form.is_integer() { value.converted(&DataType::Int64) } else { value.clone() };
        self.add(Primitive::Sum(value.of), &[&summed.expr], filter)
    }

    fn collect(&mut self, value: &Physical, is_distinct: bool, filter: &Option<Physical>) -> Result<Physical> {
        self.add(Primitive::Collect { is_distinct }, &[value], filter)
    }

    /// Returns `filter`, further restricted to the rows in which `value` is not NULL.
    fn with_value(&self, value: &Physical, filter: &Option<Physical>) -> Result<Option<Physical>> {
        match filter {
            _ if !value.nullable(&self.input).map_err(untranslated)? => Ok(filter.clone()),
            Some(filter) => {
                joined(vec![filter.clone(), is_not_null(&only_if(filter.clone(), value.clone())?)], Operator::And)
                    .map(Some)
            }
            None => Ok(Some(is_not_null(value))),
        }
    }

    fn count_distinct(&mut self, value: &Operand, filter: &Option<Physical>) -> Result<Physical> {
        let key = value.key(&self.input)?;
        let form = type_of(&key, &self.input)?;
        let integers = match form {
            DataType::Int16 | DataType::Int32 | DataType::Int64 => key,
            DataType::Date32 => cast_to(key, &form, &DataType::Int32),
            DataType::Timestamp(..) => cast_to(key, &form, &DataType::Int64),
            _ => {
                let filter = self.with_value(&value.expr, filter)?;
                let keys =
                    if value.is_numeric() { Primitive::NumberKeys } else { Primitive::Collect { is_distinct: true } };
                return self.add(keys, &[&key], &filter).map(finish::length);
            }
        };
        self.add(Primitive::CountDistinct, &[&integers], filter)
    }
}

impl Translator<'_> {
    /// Adds what an aggregate needs to `calls`, and returns its result as an expression over their columns.
    pub(super) fn aggregate_call(
        &self,
        call: &AggregateCall,
        outputs: &[Output],
        calls: &mut Calls,
    ) -> Result<Physical> {
        let unsupported =
            || refused(format!("this form of aggregate {} requires the row engine", call.function.name()));
        if let Some(extreme) = self.collated_extreme(call, outputs, calls)? {
            return Ok(extreme);
        }
        // The row engine's states turn the sort keys of a collation back into text.
        let is_collated =
            |arg: &Expr| matches!(arg, Expr::Call { function, .. } if function.intrinsic() == Some(Intrinsic::SortKey));
        let is_count = call.function.intrinsic() == Some(Intrinsic::Count);
        if !call.function.is_builtin() || !is_count && call.args.iter().any(is_collated) {
            return Err(unsupported());
        }
        let schema = &calls.input.clone();
        let filter = &call.filter.as_ref().map(|filter| self.expr(filter, outputs, schema)).transpose()?;
        let found = match (call.function.intrinsic(), &call.args[..]) {
            (Some(Intrinsic::Count), [value]) if call.distinct => {
                Some(calls.count_distinct(&self.operand(value, outputs, schema)?, filter)?)
            }
            (Some(Intrinsic::OrderedSet), _) => self.percentile(call, outputs, filter, calls)?,
            (Some(function), _) if call.order_by.is_empty() && !call.distinct => {
                self.folded_call(function, call, &self.operands(&call.args, outputs, schema)?, filter, calls)?
            }
            _ => None,
        };
        match found {
            Some(found) => Ok(found),
            None => self.replayed(call, outputs, filter, calls)?.ok_or_else(unsupported),
        }
    }

    /// Translates `min` or `max` under a deterministic collation. It compares the texts, and makes no sort keys.
    fn collated_extreme(
        &self,
        call: &AggregateCall,
        outputs: &[Output],
        calls: &mut Calls,
    ) -> Result<Option<Physical>> {
        let wanted = match call.function.intrinsic() {
            Some(Intrinsic::Min) => Ordering::Less,
            Some(Intrinsic::Max) => Ordering::Greater,
            _ => return Ok(None),
        };
        let Some((text, collator)) = call.args.first().and_then(keyed_text) else { return Ok(None) };
        let value = self.operand(text, outputs, &calls.input)?;
        if value.form != DataType::Utf8View || !key_holds_value(value.of, Some(collator)) || !call.order_by.is_empty() {
            return Ok(None);
        }
        let filter = call.filter.as_ref().map(|filter| self.expr(filter, outputs, &calls.input)).transpose()?;
        calls.add(Primitive::CollatedExtreme(wanted, collator.clone()), &[&value.expr], &filter).map(Some)
    }

    /// Translates an aggregate if its state has a fixed size.
    fn folded_call(
        &self,
        function: Intrinsic,
        call: &AggregateCall,
        arguments: &[Operand],
        filter: &Option<Physical>,
        calls: &mut Calls,
    ) -> Result<Option<Physical>> {
        let Some(value) = arguments.first() else { return calls.count(None, filter).map(Some) };
        let is_exact = value.is_integer() || value.is_numeric();
        let is_interval = value.of.base == BaseType::Interval && !value.of.array;
        Ok(Some(match (function, value.as_float(), arguments.get(1).and_then(Operand::as_float)) {
            (Intrinsic::Count, ..) => calls.count(Some(&value.expr), filter)?,
            (Intrinsic::CountPairs, _, Some(second)) => {
                let filter = calls.with_value(&second, filter)?;
                calls.count(Some(&value.expr), &filter)?
            }
            (Intrinsic::Min | Intrinsic::Max, ..) => {
                let wanted = if function == Intrinsic::Min { Ordering::Less } else { Ordering::Greater };
                let expr = calls.add(Primitive::Extreme(wanted, value.of), &[&value.expr], filter)?;
                // The result of a `char(n)` has lost the length, from which its blanks are restored.
                match comes_back(value.of) && !comes_back(call.data_type) {
                    true => Operand { expr, ..value.clone() }.converted(&BYTES).expr,
                    false => expr,
                }
            }
            (Intrinsic::BoolAnd | Intrinsic::BoolOr, ..) => {
                let wanted = if function == Intrinsic::BoolAnd { Ordering::Less } else { Ordering::Greater };
                let bits = cast_to(value.expr.clone(), &value.form, &DataType::Int16);
                let found = calls.add(Primitive::Extreme(wanted, alluvium_types::DataType::INT2), &[&bits], filter)?;
                cast_to(found, &DataType::Int16, &DataType::Boolean)
            }
            (Intrinsic::Sum, ..) if is_exact && call.data_type.base == BaseType::Int8 => {
                number::to_integer(calls.sum(value, filter)?)
            }
            (Intrinsic::Sum, ..) if is_exact || is_interval || value.form.is_floating() => calls.sum(value, filter)?,
            (Intrinsic::Average, ..) if is_exact => {
                let both = vec![calls.sum(value, filter)?, calls.count(Some(&value.expr), filter)?];
                return Ok(number::arithmetic(Intrinsic::Divide, both));
            }
            (Intrinsic::Average, Some(float), _) => {
                let sum = calls.add(Primitive::Sum(alluvium_types::DataType::FLOAT8), &[&float], filter)?;
                let count = cast_to(calls.count(Some(&value.expr), filter)?, &DataType::Int64, &DataType::Float64);
                // The average of negative zeros is positive.
                let sum = float::arithmetic(Intrinsic::Add, vec![sum, literal(ScalarValue::Float64(Some(0.0)))]);
                return Ok(sum.and_then(|sum| float::arithmetic(Intrinsic::Divide, vec![sum, count])));
            }
            (Intrinsic::Average, ..) if is_interval => {
                finish::mean_interval([calls.sum(value, filter)?, calls.count(Some(&value.expr), filter)?])
            }
            (Intrinsic::Variance, ..) if is_exact => {
                let number = Operand { of: alluvium_types::DataType::NUMERIC, ..value.clone() };
                let both = [number.clone(), number];
                let Some(square) = self.arithmetic(Intrinsic::Multiply, &both, &call.args, both[0].of) else {
                    return Ok(None);
                };
                let square = Operand::new(square, both[0].of, &calls.input)?;
                let sums = vec![
                    calls.count(Some(&value.expr), filter)?,
                    calls.sum(value, filter)?,
                    calls.sum(&square, filter)?,
                ];
                finish::statistic(call.function.clone(), sums, BYTES)
            }
            (Intrinsic::Variance | Intrinsic::Regression, Some(y), x) => {
                let floats: Vec<&Physical> = std::iter::once(&y).chain(&x).collect();
                let sums = calls.add(Primitive::Moments { has_pairs: x.is_some() }, &floats, filter)?;
                finish::statistic(call.function.clone(), vec![sums], DataType::Float64)
            }
            _ => return Ok(None),
        }))
    }

    /// A percentile for one constant fraction, which is selected without sorting.
    fn percentile(
        &self,
        call: &AggregateCall,
        outputs: &[Output],
        filter: &Option<Physical>,
        calls: &mut Calls,
    ) -> Result<Option<Physical>> {
        let ([fraction, value], [order]) = (&call.args[..], &call.order_by[..]) else { return Ok(None) };
        let Some(Datum::Float8(fraction @ 0.0..=1.0)) = self.known(fraction) else { return Ok(None) };
        let schema = &calls.input.clone();
        let value = self.operand(value, outputs, schema)?;
        let filter = &calls.with_value(&value.expr, filter)?;
        // Only `percentile_disc` is polymorphic.
        Ok(match call.function.args()[1].base {
            BaseType::AnyElement => {
                let keys = calls.collect(&self.key(&order.expr, outputs, schema)?, false, filter)?;
                let values = calls.collect(&value.expr, false, filter)?;
                Some(finish::discrete_percentile([values, keys], value.form, fraction, options(order)))
            }
            _ if value.form == DataType::Float64 => Some(finish::continuous_percentile(
                calls.collect(&value.expr, false, filter)?,
                fraction,
                order.descending,
            )),
            _ => None,
        })
    }

    /// Translates an aggregate that has no columnar implementation, so that the row engine computes it from the
    /// collected rows. Its result must not depend on the order in which rows are read.
    fn replayed(
        &self,
        call: &AggregateCall,
        outputs: &[Output],
        filter: &Option<Physical>,
        calls: &mut Calls,
    ) -> Result<Option<Physical>> {
        let schema = &calls.input.clone();
        let is_unordered =
            call.function.intrinsic() == Some(Intrinsic::Collect) && call.order_by.is_empty() && !call.distinct;
        // The output of other types that users have made needs the session's thread.
        let is_plain = |arg: &Expr| {
            let of = arg.data_type().beneath();
            (of.custom == 0 || of.base == BaseType::Enum) && !of.is_record() && (has_one_value(arg) || comes_back(of))
        };
        let variables: Vec<&Expr> = call.args.iter().filter(|arg| !has_one_value(arg)).collect();
        if is_unordered || variables.is_empty() || !call.args.iter().all(is_plain) {
            return Ok(None);
        }
        let values = self.operands(variables.iter().copied(), outputs, schema)?;
        let mut order: Vec<SortOptions> = call.order_by.iter().map(options).collect();
        let keys = match &values[..] {
            _ if !call.distinct => {
                call.order_by.iter().map(|key| self.key(&key.expr, outputs, schema)).collect::<Result<_>>()?
            }
            // DISTINCT sorts by the argument.
            [value]
                if (value.is_own_key() || value.is_numeric())
                    && call.order_by.iter().all(|key| is_same(&key.expr, variables[0])) =>
            {
                order = vec![order.first().copied().unwrap_or(SortOptions { descending: false, nulls_first: false })];
                vec![value.expr.clone()]
            }
            _ => return Ok(None),
        };
        let collected = keys.iter().chain(values.iter().map(|value| &value.expr));
        let mut lists =
            collected.map(|value| calls.collect(value, call.distinct, filter)).collect::<Result<Vec<_>>>()?;
        // Numbers that differ only in their scale have been collected apart.
        let is_distinct = call.distinct && !values[0].is_own_key();
        if is_distinct {
            lists[0] = finish::listed_number_keys(lists[0].clone());
        }
        let argument = |arg: &Expr| {
            let constant = has_one_value(arg).then(|| self.value_of(arg)).transpose()?;
            // It becomes a part of the function's name.
            if constant.iter().flatten().any(|value| value.heap_bytes() > alluvium_base::memory::LARGE_BYTES) {
                return Err(refused("an aggregate with a large constant"));
            }
            Ok((arg.data_type(), constant.map(|value| value.unwrap_or(Datum::Null))))
        };
        let arguments = call.args.iter().map(argument).collect::<Result<_>>()?;
        let function = call.function.clone();
        let result = result_form(call.data_type)?;
        let eval = self.eval();
        // Fetches the catalog with the labels of enums on this thread, so that the others find it.
        eval.types();
        Ok(Some(Replay { function, arguments, order, is_distinct, eval, result }.over(lists)))
    }
}
