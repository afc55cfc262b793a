//! Evaluation of a path over a document.
//!
//! In lax mode arrays are opened where an item is wanted, single items count as arrays of one, and what is not there is
//! nothing instead of an error. Within conditions an error makes the answer unknown.

use std::cell::Cell;
use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::{descend, poll};
use serde_json::{Map, Number, Value};

use super::convert::{convert, moment_text, string_of};
use super::moment::Moment;
use super::path_pattern;
use crate::functions::EvalContext;
use crate::jsonpath::{JsonPath, PathExpr, PathMethod, PathOperator, PathStep};
use crate::{Numeric, json};

struct Run<'a> {
    root: &'a Value,
    variables: &'a Value,
    strict: bool,
    /// Present if comparisons may use the session's time zone.
    zone: Option<&'a EvalContext>,
    /// The number of objects that `.keyvalue()` has taken apart, which is the `id` of the next.
    objects: Cell<u64>,
}

/// Where an expression stands: the item that `@` means, and the length of the array whose subscript is evaluated.
#[derive(Clone, Copy)]
struct Place<'v> {
    current: &'v Value,
    length: Option<usize>,
    /// `.**` has led here: what its steps do not find is no error in strict mode either.
    lenient: bool,
}

/// Appends the items that a path leads to. Those before an error stay.
pub(super) fn run(
    path: &JsonPath,
    root: &Value,
    variables: &Value,
    zone: Option<&EvalContext>,
    found: &mut Vec<Value>,
) -> Result<()> {
    let run = Run { root, variables, strict: path.strict, zone, objects: Cell::new(0) };
    let result = run.collect(&path.expr, Place { current: root, length: None, lenient: false }, found);
    for item in found {
        if let Some(moment) = Moment::of(item) {
            *item = Value::String(moment.iso_text()?);
        }
    }
    result
}

/// Whether a path leads to any item.
pub(super) fn exists(path: &JsonPath, root: &Value, variables: &Value, zone: Option<&EvalContext>) -> Result<bool> {
    let run = Run { root, variables, strict: path.strict, zone, objects: Cell::new(0) };
    run.exists(&path.expr, Place { current: root, length: None, lenient: false })
}

fn error<T>(state: SqlState, message: impl Into<String>) -> Result<T> {
    Err(SqlError::new(state, message.into()))
}

fn number(value: &Numeric) -> Value {
    json::number(value)
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => Moment::of(value).map_or("string", |moment| moment.data_type().base.info().sql_name),
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

impl Run<'_> {
    fn items(&self, expr: &PathExpr, place: Place<'_>) -> Result<Vec<Value>> {
        let mut found = Vec::new();
        self.collect(expr, place, &mut found)?;
        Ok(found)
    }

    /// In lax mode the first item decides: later errors of the data do not count, and a sign skips items that are not numbers.
    fn exists(&self, expr: &PathExpr, place: Place<'_>) -> Result<bool> {
        if let (PathExpr::Sign(_, inner), false) = (expr, self.strict) {
            return Ok(self.opened(inner, place)?.iter().any(Value::is_number));
        }
        let mut found = Vec::new();
        match self.collect(expr, place, &mut found) {
            Err(error) if self.strict || found.is_empty() || error.code().starts_with('5') => Err(error),
            _ => Ok(!found.is_empty()),
        }
    }

    fn collect(&self, expr: &PathExpr, place: Place<'_>, found: &mut Vec<Value>) -> Result<()> {
        descend()?;
        let item = match expr {
            PathExpr::Null => Value::Null,
            PathExpr::Bool(value) => Value::Bool(*value),
            PathExpr::String(text) => Value::String(text.clone()),
            PathExpr::Number(number) => Value::Number(number.clone()),
            PathExpr::Root => self.root.clone(),
            PathExpr::Current => place.current.clone(),
            PathExpr::Variable(name) => match self.variables.get(name) {
                Some(value) => value.clone(),
                None => {
                    return error(SqlState::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""));
                }
            },
            PathExpr::Last => match place.length {
                Some(length) => Value::Number(Number::from(length as i64 - 1)),
                None => return error(SqlState::SYNTAX_ERROR, "LAST is allowed only in array subscripts"),
            },
            PathExpr::Steps(first, steps) => {
                // Nothing is copied on the way from the document.
                match first.as_ref() {
                    PathExpr::Root => self.steps(self.root, steps, place, found)?,
                    PathExpr::Current => self.steps(place.current, steps, place, found)?,
                    first => {
                        for item in self.items(first, place)? {
                            self.steps(&item, steps, place, found)?;
                        }
                    }
                }
                return Ok(());
            }
            PathExpr::Binary(operator, left, right) if is_arithmetic(*operator) => {
                let (left, right) =
                    (self.operand(left, place, *operator, "left")?, self.operand(right, place, *operator, "right")?);
                number(&match operator {
                    PathOperator::Add => left.add(&right)?,
                    PathOperator::Subtract => left.sub(&right)?,
                    PathOperator::Multiply => left.mul(&right)?,
                    PathOperator::Divide => left.div(&right)?,
                    _ => left.rem(&right)?,
                })
            }
            PathExpr::Sign(negative, inner) => {
                for item in self.opened(inner, place)? {
                    let Value::Number(operand) = &item else {
                        let sign = if *negative { "-" } else { "+" };
                        let message = format!("operand of unary jsonpath operator {sign} is not a numeric value");
                        return error(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message);
                    };
                    found.push(if *negative { number(&json::to_numeric(operand).neg()) } else { item });
                }
                return Ok(());
            }
            condition => self.condition(condition, place)?.map_or(Value::Null, Value::Bool),
        };
        found.push(item);
        Ok(())
    }

    /// Items, with arrays opened in lax mode.
    fn opened(&self, expr: &PathExpr, place: Place<'_>) -> Result<Vec<Value>> {
        let items = self.items(expr, place)?;
        if self.strict || !items.iter().any(Value::is_array) {
            return Ok(items);
        }
        let mut opened = Vec::with_capacity(items.len());
        for item in items {
            match item {
                Value::Array(elements) => opened.extend(elements),
                item => opened.push(item),
            }
        }
        Ok(opened)
    }

    fn operand(&self, expr: &PathExpr, place: Place<'_>, operator: PathOperator, side: &str) -> Result<Numeric> {
        match self.opened(expr, place)?.as_slice() {
            [Value::Number(number)] => Ok(json::to_numeric(number)),
            _ => {
                let symbol = operator.symbol();
                let message = format!("{side} operand of jsonpath operator {symbol} is not a single numeric value");
                error(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
            }
        }
    }

    /// Goes on from an item along the steps.
    fn steps(&self, item: &Value, steps: &[PathStep], place: Place<'_>, found: &mut Vec<Value>) -> Result<()> {
        descend()?;
        let Some((step, rest)) = steps.split_first() else {
            found.push(item.clone());
            return Ok(());
        };
        let lenient = place.lenient || !self.strict;
        let place = Place { lenient: false, ..place };
        // Most steps look into the elements of an array, in lax mode.
        if let (Value::Array(elements), false) = (item, self.strict)
            && !matches!(
                step,
                PathStep::AnyElement
                    | PathStep::Elements(_)
                    | PathStep::Any { .. }
                    | PathStep::Method(PathMethod::Type | PathMethod::Size)
            )
        {
            return elements.iter().try_for_each(|element| self.step(element, step, rest, place, lenient, found));
        }
        self.step(item, step, rest, place, lenient, found)
    }

    fn step(
        &self,
        item: &Value,
        step: &PathStep,
        rest: &[PathStep],
        place: Place<'_>,
        lenient: bool,
        found: &mut Vec<Value>,
    ) -> Result<()> {
        match (step, item) {
            (PathStep::Key(name), Value::Object(map)) => match map.get(name) {
                Some(value) => self.steps(value, rest, place, found),
                None if lenient => Ok(()),
                None => {
                    let message = format!("JSON object does not contain key \"{name}\"");
                    error(SqlState::SQL_JSON_MEMBER_NOT_FOUND, message)
                }
            },
            (PathStep::AnyKey, Value::Object(map)) => {
                map.values().try_for_each(|value| self.steps(value, rest, place, found))
            }
            (PathStep::AnyElement, Value::Array(items)) => {
                items.iter().try_for_each(|value| self.steps(value, rest, place, found))
            }
            (PathStep::AnyElement, item) if !self.strict => self.steps(item, rest, place, found),
            (PathStep::Elements(subscripts), Value::Array(items)) => {
                self.elements(items, subscripts, rest, place, lenient, found)
            }
            (PathStep::Elements(subscripts), item) if !self.strict => {
                self.elements(std::slice::from_ref(item), subscripts, rest, place, lenient, found)
            }
            (PathStep::Any { first, last }, item) => self.any(item, 0, (*first, *last), rest, place, found),
            (PathStep::Filter(condition), item) => {
                match self.condition(condition, Place { current: item, ..place })? {
                    Some(true) => self.steps(item, rest, place, found),
                    _ => Ok(()),
                }
            }
            (PathStep::Template(template), item) => {
                let moment = Moment::by_template(moment_text(item, PathMethod::Datetime)?, template)?;
                self.steps(&moment.item(), rest, place, found)
            }
            (PathStep::Method(method), item) => {
                let values = self.method(*method, item, lenient)?;
                values.iter().try_for_each(|value| self.steps(value, rest, place, found))
            }
            _ if lenient => Ok(()),
            (PathStep::Key(_), _) => {
                error(SqlState::SQL_JSON_MEMBER_NOT_FOUND, "jsonpath member accessor can only be applied to an object")
            }
            (PathStep::AnyKey, _) => error(
                SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                "jsonpath wildcard member accessor can only be applied to an object",
            ),
            (PathStep::AnyElement, _) => error(
                SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath wildcard array accessor can only be applied to an array",
            ),
            (PathStep::Elements(_), _) => {
                error(SqlState::SQL_JSON_ARRAY_NOT_FOUND, "jsonpath array accessor can only be applied to an array")
            }
        }
    }

    fn elements(
        &self,
        items: &[Value],
        subscripts: &[(PathExpr, Option<PathExpr>)],
        rest: &[PathStep],
        place: Place<'_>,
        lenient: bool,
        found: &mut Vec<Value>,
    ) -> Result<()> {
        let inside = Place { length: Some(items.len()), ..place };
        for (from, to) in subscripts {
            let from = self.index(from, inside)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.index(to, inside))?;
            if !lenient && (from < 0 || from > to || to >= items.len() as i64) {
                let message = "jsonpath array subscript is out of bounds";
                return error(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message);
            }
            for index in from.max(0)..=to.min(items.len() as i64 - 1) {
                self.steps(&items[index as usize], rest, place, found)?;
            }
        }
        Ok(())
    }

    fn index(&self, expr: &PathExpr, place: Place<'_>) -> Result<i64> {
        let items = self.items(expr, place)?;
        let [Value::Number(number)] = items.as_slice() else {
            let message = "jsonpath array subscript is not a single numeric value";
            return error(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message);
        };
        match json::to_numeric(number).trunc(0).to_i64().filter(|index| i32::try_from(*index).is_ok()) {
            Some(index) => Ok(index),
            None => {
                let message = "jsonpath array subscript is out of integer range";
                error(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message)
            }
        }
    }

    /// `.**`: the item and all that it holds, from one level to another.
    fn any(
        &self,
        item: &Value,
        level: u32,
        (first, last): (u32, u32),
        rest: &[PathStep],
        place: Place<'_>,
        found: &mut Vec<Value>,
    ) -> Result<()> {
        descend()?;
        let leaf = !item.is_array() && !item.is_object();
        if level >= first || first == u32::MAX && leaf {
            self.steps(item, rest, Place { lenient: true, ..place }, found)?;
        }
        if level >= last {
            return Ok(());
        }
        let mut go = |inner: &Value| self.any(inner, level + 1, (first, last), rest, place, found);
        match item {
            Value::Array(items) => items.iter().try_for_each(&mut go),
            Value::Object(map) => map.values().try_for_each(&mut go),
            _ => Ok(()),
        }
    }

    fn method(&self, method: PathMethod, item: &Value, lenient: bool) -> Result<Vec<Value>> {
        let name = method.name();
        Ok(vec![match (method, item) {
            (PathMethod::Type, item) => Value::String(type_name(item).to_owned()),
            (PathMethod::Size, Value::Array(items)) => Value::Number(Number::from(items.len())),
            (PathMethod::Size, _) if lenient => Value::Number(Number::from(1)),
            (PathMethod::Size, _) => {
                let message = "jsonpath item method .size() can only be applied to an array";
                return error(SqlState::SQL_JSON_ARRAY_NOT_FOUND, message);
            }
            (PathMethod::Abs, Value::Number(value)) => number(&json::to_numeric(value).abs()),
            (PathMethod::Floor, Value::Number(value)) => number(&json::to_numeric(value).floor()),
            (PathMethod::Ceiling, Value::Number(value)) => number(&json::to_numeric(value).ceil()),
            (PathMethod::Double, Value::Number(value)) => {
                let double = json::to_numeric(value).to_f64();
                if !double.is_finite() {
                    let message =
                        "numeric argument of jsonpath item method .double() is out of range for type double precision";
                    return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
                }
                item.clone()
            }
            (PathMethod::Double, item) if let Some(text) = string_of(item) => match crate::text::parse_float8(text) {
                Ok(double) if double.is_finite() => number(&Numeric::from_f64(double)),
                _ => {
                    let message = "string argument of jsonpath item method .double() is not a valid representation of a double precision number";
                    return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
                }
            },
            (PathMethod::Double, _) => {
                let message = "jsonpath item method .double() can only be applied to a string or numeric value";
                return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
            }
            (PathMethod::KeyValue, Value::Object(map)) => {
                let id = self.objects.replace(self.objects.get() + 1);
                let pair = |(key, value): (&String, &Value)| {
                    let mut pair = Map::with_capacity(3);
                    pair.insert("id".to_owned(), Value::Number(Number::from(id)));
                    pair.insert("key".to_owned(), Value::String(key.clone()));
                    pair.insert("value".to_owned(), value.clone());
                    Value::Object(pair)
                };
                return Ok(map.iter().map(pair).collect());
            }
            (PathMethod::KeyValue, _) => {
                let message = "jsonpath item method .keyvalue() can only be applied to an object";
                return error(SqlState::SQL_JSON_OBJECT_NOT_FOUND, message);
            }
            (PathMethod::Abs | PathMethod::Floor | PathMethod::Ceiling, _) => {
                let message = format!("jsonpath item method .{name}() can only be applied to a numeric value");
                return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
            }
            _ => convert(method, item, self.zone)?,
        }])
    }

    /// A condition's truth; `None` is unknown.
    fn condition(&self, expr: &PathExpr, place: Place<'_>) -> Result<Option<bool>> {
        descend()?;
        Ok(match expr {
            PathExpr::Binary(PathOperator::And, left, right) => match self.condition(left, place)? {
                Some(false) => Some(false),
                left => match self.condition(right, place)? {
                    Some(true) => left,
                    right => right,
                },
            },
            PathExpr::Binary(PathOperator::Or, left, right) => match self.condition(left, place)? {
                Some(true) => Some(true),
                left => match self.condition(right, place)? {
                    Some(false) => left,
                    right => right,
                },
            },
            PathExpr::Not(inner) => self.condition(inner, place)?.map(|value| !value),
            PathExpr::IsUnknown(inner) => Some(self.condition(inner, place)?.is_none()),
            PathExpr::Exists(inner) => hidden(self.exists(inner, place))?,
            PathExpr::Binary(operator, left, right) => {
                let Some(left) = hidden(self.opened(left, place))? else { return Ok(None) };
                let right = match operator {
                    PathOperator::StartsWith => self.items(right, place),
                    _ => self.opened(right, place),
                };
                let Some(right) = hidden(right)? else { return Ok(None) };
                self.any_pair(&left, &right, |left, right| compare(*operator, left, right, self.zone))?
            }
            PathExpr::LikeRegex { expr, pattern, flags } => {
                let Some(items) = hidden(self.opened(expr, place))? else { return Ok(None) };
                let pattern = path_pattern(pattern, flags)?;
                self.any_pair(&items, &[Value::Null], |item, _| {
                    string_of(item).map_or(Ok(None), |text| hidden(pattern.is_match(text)))
                })?
            }
            other => match self.items(other, place)?.as_slice() {
                [Value::Bool(value)] => Some(*value),
                _ => None,
            },
        })
    }

    /// Whether a test holds for any pair. In strict mode an unknown one decides.
    fn any_pair(
        &self,
        left: &[Value],
        right: &[Value],
        test: impl Fn(&Value, &Value) -> Result<Option<bool>>,
    ) -> Result<Option<bool>> {
        let (mut unknown, mut found) = (false, false);
        for left in left {
            for right in right {
                poll()?;
                match test(left, right)? {
                    None if self.strict => return Ok(None),
                    None => unknown = true,
                    Some(true) if !self.strict => return Ok(Some(true)),
                    Some(holds) => found |= holds,
                }
            }
        }
        Ok((found || !unknown).then_some(found))
    }
}

/// An error of the data makes a condition unknown.
fn hidden<T>(items: Result<T>) -> Result<Option<T>> {
    match items {
        Ok(items) => Ok(Some(items)),
        Err(error) if super::is_suppressible(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_arithmetic(operator: PathOperator) -> bool {
    use PathOperator::*;
    matches!(operator, Add | Subtract | Multiply | Divide | Modulo)
}

fn compare(operator: PathOperator, left: &Value, right: &Value, zone: Option<&EvalContext>) -> Result<Option<bool>> {
    if operator == PathOperator::StartsWith {
        return Ok(string_of(left).zip(string_of(right)).map(|(text, start)| text.starts_with(start)));
    }
    let order = match (left, right) {
        (Value::Null, Value::Null) => Some(Ordering::Equal),
        // null is only unlike everything else.
        (Value::Null, _) | (_, Value::Null) => return Ok(Some(operator == PathOperator::NotEqual)),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => Some(json::to_numeric(left).cmp(&json::to_numeric(right))),
        _ if let Some((left, right)) = Moment::of(left).zip(Moment::of(right)) => left.compare(&right, zone)?,
        _ => string_of(left).zip(string_of(right)).map(|(left, right)| left.cmp(right)),
    };
    Ok(order.map(|order| match operator {
        PathOperator::Equal => order.is_eq(),
        PathOperator::NotEqual => order.is_ne(),
        PathOperator::Less => order.is_lt(),
        PathOperator::LessEqual => order.is_le(),
        PathOperator::Greater => order.is_gt(),
        _ => order.is_ge(),
    }))
}
