//! Evaluation of [`CompiledExpr`].

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;
use alluvium_types::functions::{Comparison, FunctionRef, Intrinsic};
use alluvium_types::{DataType, Datum, Parts, cast};
use smallvec::SmallVec;

use super::{Arithmetic, CompiledExpr, compare_polled};
use crate::Context;
use crate::table::Reference;

impl CompiledExpr {
    /// The value over an input row.
    pub(crate) fn eval(&self, row: &[Datum], cx: &Context) -> Result<Datum> {
        match self {
            CompiledExpr::Literal(value) => Ok(value.clone()),
            CompiledExpr::Column(index) => Ok(row[*index].clone()),
            CompiledExpr::Parameter(index) => cx.parameter(*index).cloned(),
            CompiledExpr::Outer { depth, index } => Ok(cx.outer(*depth, *index)),
            CompiledExpr::Arithmetic { operation, integers, function, left, right } => {
                if let Some(tree) = integers
                    && let Some(value) = self.integer(row, cx)
                {
                    return Ok(tree.width.datum(value));
                }
                let mut left_value = Datum::Null;
                let mut right_value = Datum::Null;
                let left = left.operand(row, cx, &mut left_value)?;
                let right = right.operand(row, cx, &mut right_value)?;
                if left.is_null() || right.is_null() {
                    return Ok(Datum::Null);
                }
                match operation.apply(left, right) {
                    Some(value) => Ok(value),
                    None => function.call(cx.eval(), &[left.clone(), right.clone()], &[]),
                }
            }
            CompiledExpr::Call { function, args, types, steps, prepared } => {
                if let Some(value) = steps.as_ref().and_then(|steps| steps.eval(row, cx)) {
                    return supervision::poll().map(|()| value);
                }
                if let Some(CompiledExpr::Column(index)) = args.first().map(CompiledExpr::without_widening)
                    && let Some(reference) = Reference::of(&row[*index])
                {
                    return call_on_reference(function, reference, &args[1..], row, cx);
                }
                // A single column needs no list of arguments.
                if let [CompiledExpr::Column(index)] = **args
                    && !row[index].is_null()
                    && prepared.is_none()
                {
                    return function.call(cx.eval(), &row[index..=index], types);
                }
                let mut values: SmallVec<Datum, 4> = SmallVec::with_capacity(args.len());
                let mut null = false;
                if let Some(slot) = prepared.filter(|_| function.is_builtin()) {
                    let mut first = Datum::Null;
                    let first = args[0].operand(row, cx, &mut first)?;
                    if let Some(value) = super::prepared::call(function, slot, first, &args[1..], cx)? {
                        return Ok(value);
                    }
                    null = first.is_null();
                    values.push(first.clone());
                }
                // All of them, also behind a NULL: their errors are the call's.
                for arg in &args[values.len()..] {
                    let value = arg.eval(row, cx)?;
                    null |= value.is_null();
                    values.push(value);
                }
                if null && function.is_strict() {
                    return Ok(Datum::Null);
                }
                match prepared.filter(|_| !function.is_builtin()) {
                    Some(slot) => cx.with_site(slot as usize, |site| function.call_at(site, cx.eval(), &values)),
                    None => function.call(cx.eval(), &values, types),
                }
            }
            CompiledExpr::Cast { inner, from, to, explicit } => {
                let value = inner.eval(row, cx)?;
                if value.is_null() {
                    return Ok(Datum::Null);
                }
                cast::cast(&value, *from, *to, *explicit, cx.eval())
            }
            CompiledExpr::Case { branches, otherwise } => {
                for (condition, result) in branches {
                    if condition.test(row, cx)? {
                        return result.eval(row, cx);
                    }
                }
                otherwise.as_ref().map_or(Ok(Datum::Null), |otherwise| otherwise.eval(row, cx))
            }
            CompiledExpr::WithOperand { slot, value, body } => {
                cx.set_operand(*slot, value.eval(row, cx)?);
                body.eval(row, cx)
            }
            CompiledExpr::Operand(slot) => cx.operand(*slot),
            CompiledExpr::Once { is_stable: true, call, .. } if cx.settings_may_vary() => call.eval(row, cx),
            CompiledExpr::Once { slot, call, .. } => cx.constant(*slot, || call.eval(row, cx)),
            CompiledExpr::Coalesce(args) => {
                for arg in args {
                    let value = arg.eval(row, cx)?;
                    if !value.is_null() {
                        return Ok(value);
                    }
                }
                Ok(Datum::Null)
            }
            CompiledExpr::Extremum { args, greatest } => {
                let mut best = Datum::Null;
                for arg in args {
                    let value = arg.eval(row, cx)?;
                    let better = !value.is_null()
                        && (best.is_null() || {
                            let order = compare_polled(&value, &best)?;
                            if *greatest { order.is_gt() } else { order.is_lt() }
                        });
                    if better {
                        best = value;
                    }
                }
                Ok(best)
            }
            CompiledExpr::Array { elements, element_type, nested } => {
                let evaluate = |element: &CompiledExpr| match element.eval(row, cx)? {
                    Datum::Null if *nested => Ok(Parts::default().into_list(*element_type)),
                    value => Ok(value),
                };
                array_of(Parts::collect(elements.iter().map(evaluate))?, *element_type)
            }
            CompiledExpr::Subscript { array, indexes } => subscript(array, indexes, row, cx),
            CompiledExpr::Record { fields, row_type } => {
                Parts::collect(fields.iter().map(|field| field.eval(row, cx)))?.into_record(row_type)
            }
            CompiledExpr::Subquery(subquery) => subquery.eval(row, cx),
            CompiledExpr::Compare { .. }
            | CompiledExpr::CompareTexts { .. }
            | CompiledExpr::And(_)
            | CompiledExpr::Or(_)
            | CompiledExpr::Not(_)
            | CompiledExpr::IsNull { .. }
            | CompiledExpr::BooleanTest { .. }
            | CompiledExpr::Distinct { .. }
            | CompiledExpr::InList { .. }
            | CompiledExpr::InConstants { .. }
            | CompiledExpr::InOnce { .. }
            | CompiledExpr::Quantified { .. } => Ok(self.logic(row, cx)?.map_or(Datum::Null, Datum::Bool)),
        }
    }

    /// Replaces `out` by the value over an input row.
    #[inline]
    pub(crate) fn assign_to(&self, row: &[Datum], cx: &Context, out: &mut Datum) -> Result<()> {
        match self {
            CompiledExpr::Column(index) => out.assign(&row[*index]),
            CompiledExpr::Literal(value) => out.assign(value),
            _ => {
                // The old value may be large, so it is freed first.
                *out = Datum::Null;
                *out = self.eval(row, cx)?;
            }
        }
        Ok(())
    }

    /// Whether a predicate is true (not false, not NULL).
    #[inline]
    pub(crate) fn test(&self, row: &[Datum], cx: &Context) -> Result<bool> {
        let CompiledExpr::And(terms) = self else { return Ok(self.logic(row, cx)? == Some(true)) };
        // A term that is NULL ends the test too: it may guard the next one against an error.
        for term in terms {
            if !term.test(row, cx)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A predicate's value; `None` is NULL.
    pub(crate) fn logic(&self, row: &[Datum], cx: &Context) -> Result<Option<bool>> {
        match self {
            CompiledExpr::Compare { comparison, left, right } => {
                let mut left_value = Datum::Null;
                let mut right_value = Datum::Null;
                let left = left.operand(row, cx, &mut left_value)?;
                let right = right.operand(row, cx, &mut right_value)?;
                if left.is_null() || right.is_null() {
                    return Ok(None);
                }
                if let Some(reference) = Reference::of(left) {
                    assert!(matches!(comparison, Comparison::Equal | Comparison::NotEqual), "a reference has no order");
                    return Ok(Some(reference.equals(right, cx)? == (*comparison == Comparison::Equal)));
                }
                Ok(Some(comparison.holds(compare_polled(left, right)?)))
            }
            CompiledExpr::CompareTexts { comparison, collator, left, right } => {
                let mut left_value = Datum::Null;
                let mut right_value = Datum::Null;
                let left = left.operand(row, cx, &mut left_value)?;
                let right = right.operand(row, cx, &mut right_value)?;
                if left.is_null() || right.is_null() {
                    return Ok(None);
                }
                supervision::poll()?;
                Ok(Some(comparison.holds(collator.compare(left, right)?)))
            }
            CompiledExpr::And(args) => junction(args, false, row, cx),
            CompiledExpr::Or(args) => junction(args, true, row, cx),
            CompiledExpr::Not(inner) => Ok(inner.logic(row, cx)?.map(|value| !value)),
            CompiledExpr::IsNull { inner, negated } => {
                let mut value = Datum::Null;
                let value = inner.operand(row, cx, &mut value)?;
                Ok(Some(value.is_null() != *negated))
            }
            CompiledExpr::BooleanTest { inner, value, negated } => {
                Ok(Some((inner.logic(row, cx)? == Some(*value)) != *negated))
            }
            CompiledExpr::Distinct { left, right, negated } => {
                let left = left.eval(row, cx)?;
                let right = right.eval(row, cx)?;
                left.poll_if_large()?;
                Ok(Some((left == right) == *negated))
            }
            CompiledExpr::InList { inner, list, negated } => {
                let value = inner.eval(row, cx)?;
                let mut answer = Some(false);
                for item in list {
                    let item = item.eval(row, cx)?;
                    if value.is_null() || item.is_null() {
                        answer = None;
                    } else if compare_polled(&value, &item)?.is_eq() {
                        answer = Some(true);
                        break;
                    }
                }
                Ok(answer.map(|found| found != *negated))
            }
            CompiledExpr::InConstants { inner, list, negated } => {
                let value = inner.eval(row, cx)?;
                value.poll_if_large()?;
                Ok(list.contains(value).map(|found| found != *negated))
            }
            CompiledExpr::InOnce { inner, source, slot, negated } => {
                let value = inner.eval(row, cx)?;
                value.poll_if_large()?;
                let Some(list) = cx.list(*slot, || source.read(cx))? else { return Ok(None) };
                Ok(list.contains(value).map(|found| found != *negated))
            }
            CompiledExpr::Quantified { inner, operator, comparison, array, all } => {
                let value = inner.eval(row, cx)?;
                let Datum::Array(array) = array.eval(row, cx)? else { return Ok(None) };
                match comparison {
                    Some(comparison) => {
                        quantified(&array.elements, *all, |element| compared(*comparison, &value, element))
                    }
                    None => quantified(&array.elements, *all, |element| call_predicate(operator, &value, element, cx)),
                }
            }
            _ => match self.eval(row, cx)? {
                Datum::Bool(value) => Ok(Some(value)),
                Datum::Null => Ok(None),
                other => Err(SqlError::internal(format!("a predicate returned non-boolean value {other:?}"))),
            },
        }
    }

    /// Evaluates the expression. The value is borrowed if it already exists somewhere, and is otherwise stored in
    /// `scratch`.
    #[inline]
    pub(crate) fn operand<'a>(
        &'a self,
        row: &'a [Datum],
        cx: &'a Context,
        scratch: &'a mut Datum,
    ) -> Result<&'a Datum> {
        match self {
            CompiledExpr::Column(index) => Ok(&row[*index]),
            CompiledExpr::Literal(value) => Ok(value),
            CompiledExpr::Parameter(index) => cx.parameter(*index),
            _ => {
                *scratch = self.eval(row, cx)?;
                Ok(scratch)
            }
        }
    }
}

/// Calls a function whose first argument is a reference. Only lengths in bytes and slices get one (see `compile::deferral`).
#[cold]
fn call_on_reference(
    function: &FunctionRef,
    reference: Reference<'_>,
    others: &[CompiledExpr],
    row: &[Datum],
    cx: &Context,
) -> Result<Datum> {
    if super::is_byte_length(function, DataType::BYTEA) {
        return Ok(Datum::Int4(reference.length_bytes()? as i32));
    }
    assert!(super::is_slice(function), "{} needs the bytes", function.name());
    let bounds = others.iter().map(|bound| bound.eval(row, cx)).collect::<Result<Vec<_>>>()?;
    if bounds.iter().any(Datum::is_null) {
        Ok(Datum::Null)
    } else {
        super::slices::slice_of(function, reference, &bounds, cx)
    }
}

/// AND (`decisive` false) or OR (`decisive` true).
#[inline]
fn junction(args: &[CompiledExpr], decisive: bool, row: &[Datum], cx: &Context) -> Result<Option<bool>> {
    let mut answer = Some(!decisive);
    for arg in args {
        match arg.logic(row, cx)? {
            Some(value) if value == decisive => return Ok(Some(decisive)),
            Some(_) => {}
            None => answer = None,
        }
    }
    Ok(answer)
}

/// Calls an operator whose answer is a boolean.
pub(super) fn call_predicate(
    operator: &FunctionRef,
    left: &Datum,
    right: &Datum,
    cx: &Context,
) -> Result<Option<bool>> {
    if operator.is_strict() && (left.is_null() || right.is_null()) {
        return Ok(None);
    }
    match operator.call(cx.eval(), &[left.clone(), right.clone()], operator.args())? {
        Datum::Bool(value) => Ok(Some(value)),
        Datum::Null => Ok(None),
        other => Err(SqlError::internal(format!("operator {} gave {other:?}", operator.name()))),
    }
}

/// Applies a comparison to borrowed values.
#[inline(always)]
fn compared(comparison: Comparison, left: &Datum, right: &Datum) -> Result<Option<bool>> {
    if left.is_null() || right.is_null() {
        return Ok(None);
    }
    Ok(Some(match comparison {
        // Strings of different lengths are unequal without being read.
        Comparison::Equal => supervision::poll().map(|()| left == right)?,
        _ => comparison.holds(compare_polled(left, right)?),
    }))
}

/// Returns whether a test holds for ANY of the elements, or for ALL of them.
#[inline(never)]
fn quantified(elements: &[Datum], all: bool, test: impl Fn(&Datum) -> Result<Option<bool>>) -> Result<Option<bool>> {
    let mut answer = Some(all);
    for element in elements {
        match test(element)? {
            Some(holds) if holds != all => return Ok(Some(!all)),
            Some(_) => {}
            None => answer = None,
        }
    }
    Ok(answer)
}

impl Arithmetic {
    pub(crate) fn of(function: &FunctionRef) -> Option<Self> {
        Some(match function.intrinsic()? {
            Intrinsic::Add => Arithmetic::Add,
            Intrinsic::Subtract => Arithmetic::Subtract,
            Intrinsic::Multiply => Arithmetic::Multiply,
            Intrinsic::Divide => Arithmetic::Divide,
            Intrinsic::Modulo => Arithmetic::Modulo,
            _ => return None,
        })
    }

    /// Computes the result on the fast path. Returns `None` if the operands have no fast path or the result is out of
    /// range.
    #[inline]
    fn apply(self, left: &Datum, right: &Datum) -> Option<Datum> {
        match (left, right) {
            (Datum::Int4(a), Datum::Int4(b)) => {
                self.on_integers(i64::from(*a), i64::from(*b))?.try_into().ok().map(Datum::Int4)
            }
            (Datum::Int8(a), Datum::Int8(b)) => self.on_integers(*a, *b).map(Datum::Int8),
            (Datum::Float8(a), Datum::Float8(b)) => self.on_floats(*a, *b).map(Datum::Float8),
            _ => None,
        }
    }

    /// Applies the operator to two doubles. Returns `None` if the result may be an error.
    #[inline]
    pub(super) fn on_floats(self, left: f64, right: f64) -> Option<f64> {
        let value = match self {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide => left / right,
            Arithmetic::Modulo => return None,
        };
        // Zero may be an underflow, which is an error too.
        (value.is_finite() && (value != 0.0 || matches!(self, Arithmetic::Add | Arithmetic::Subtract))).then_some(value)
    }
}

/// Builds the value of `ARRAY[…]`. If the elements are arrays, the result has one more dimension. A value of a catalog
/// vector type counts as one element.
pub(super) fn array_of(parts: Parts, element: DataType) -> Result<Datum> {
    let values = parts.as_slice();
    // Values of a domain over an array are elements, and not further dimensions.
    let is_array = |value: &&Datum| matches!(value, Datum::Array(inner) if !element.is_vector() && (inner.element.array || !element.array));
    let Some(Datum::Array(first)) = values.iter().find(is_array) else {
        return Ok(parts.into_list(element));
    };
    let mut runs = Vec::with_capacity(values.len());
    for value in values {
        match value {
            Datum::Array(array) if array.dimensions == first.dimensions => runs.push(&array.elements[..]),
            _ => {
                let message = "multidimensional arrays must have array expressions with matching dimensions";
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
            }
        }
    }
    let elements = Parts::concat(runs.iter().copied())?;
    let mut dimensions = Vec::new();
    if !elements.is_empty() {
        dimensions.push((values.len() as u32, 1));
        dimensions.extend(&first.dimensions);
    }
    elements.into_array(element, dimensions)?.within_limits()
}

/// `array[index, …]`: NULL outside the bounds, or with another number of indexes than dimensions.
fn subscript(array: &CompiledExpr, indexes: &[CompiledExpr], row: &[Datum], cx: &Context) -> Result<Datum> {
    let value = array.eval(row, cx)?;
    let mut positions: SmallVec<i64, 4> = SmallVec::new();
    for index in indexes {
        match index.eval(row, cx)? {
            Datum::Int4(index) => positions.push(i64::from(index)),
            Datum::Int8(index) => positions.push(index),
            Datum::Int2(index) => positions.push(i64::from(index)),
            Datum::Null => return Ok(Datum::Null),
            other => return Err(SqlError::internal(format!("array subscript {other:?}"))),
        }
    }
    match value {
        Datum::Extension(shape) => Ok(match positions[..] {
            [index] => alluvium_types::geometry::subscript::part(&shape, index),
            _ => Datum::Null,
        }),
        Datum::Array(array) => {
            if positions.len() != array.dimensions.len() {
                return Ok(Datum::Null);
            }
            let mut at = 0;
            for (position, (length, lower)) in positions.iter().zip(&array.dimensions) {
                let offset = position - i64::from(*lower);
                if offset < 0 || offset >= i64::from(*length) {
                    return Ok(Datum::Null);
                }
                at = at * i64::from(*length) + offset;
            }
            Ok(array.elements[at as usize].clone())
        }
        Datum::Null => Ok(Datum::Null),
        other => Err(SqlError::internal(format!("subscript of {other:?}"))),
    }
}
