//! Evaluation of a path over a document.
//!
//! In lax mode arrays are opened where an item is wanted, single items count as arrays of one, and what is not there is
//! nothing instead of an error. Within conditions an error makes the answer unknown.

use std::cell::Cell;
use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::{descend, poll};

use super::convert::{convert, moment_text};
use super::item::{Item, Object};
use super::moment::Moment;
use super::path_pattern;
use super::variables::Variables;
use crate::functions::ValueContext;
use crate::json::{JsonArray, JsonRef};
use crate::jsonpath::{JsonPath, PathExpr, PathMethod, PathOperator, PathStep};
use crate::{Numeric, json};

struct Run<'a> {
    root: Item<'a>,
    variables: Variables<'a>,
    strict: bool,
    /// The context with the session's time zone, if comparisons may use that zone.
    zone: Option<&'a ValueContext>,
    /// The number of objects that `.keyvalue()` has taken apart, which is the `id` of the next.
    objects: Cell<i64>,
}

/// The context of a path expression: the item that `@` refers to, and the length of the array whose subscript is being
/// evaluated.
#[derive(Clone, Copy)]
struct Place<'v, 'a> {
    current: &'v Item<'a>,
    length: Option<usize>,
    /// Whether the item was reached through `.**`. A step that finds nothing is then not an error, even in strict mode.
    lenient: bool,
}

/// Appends the items that a path selects. Items that were appended before an error are kept.
pub(super) fn run(
    path: &JsonPath,
    root: JsonRef<'_>,
    variables: Variables<'_>,
    zone: Option<&ValueContext>,
    found: &mut dyn FnMut(&Item<'_>) -> Result<()>,
) -> Result<()> {
    let run = Run { root: Item::of(root)?, variables, strict: path.strict, zone, objects: Cell::new(0) };
    let mut items = Vec::new();
    let result = run.collect(&path.expr, Place { current: &run.root, length: None, lenient: false }, &mut items);
    for item in items {
        found(&item)?;
    }
    result
}

/// Whether a path leads to any item.
pub(super) fn exists(
    path: &JsonPath,
    root: JsonRef<'_>,
    variables: Variables<'_>,
    zone: Option<&ValueContext>,
) -> Result<bool> {
    let run = Run { root: Item::of(root)?, variables, strict: path.strict, zone, objects: Cell::new(0) };
    run.exists(&path.expr, Place { current: &run.root, length: None, lenient: false })
}

fn error<T>(state: SqlState, message: impl Into<String>) -> Result<T> {
    Err(SqlError::new(state, message.into()))
}

fn type_name(value: &Item<'_>) -> &'static str {
    match value {
        Item::Null => "null",
        Item::Bool(_) => "boolean",
        Item::Number(_) => "number",
        Item::String(_) => "string",
        Item::Moment(moment) => moment.data_type().base.info().sql_name,
        Item::Array(_) => "array",
        Item::Object(_) => "object",
    }
}

/// The levels of nesting that `.**` visits, both included. `u32::MAX` stands for the keyword `last`.
#[derive(Clone, Copy)]
struct LevelRange {
    first: u32,
    last: u32,
}

impl<'a> Run<'a> {
    fn items(&self, expr: &'a PathExpr, place: Place<'_, 'a>) -> Result<Vec<Item<'a>>> {
        let mut found = Vec::new();
        self.collect(expr, place, &mut found)?;
        Ok(found)
    }

    /// Returns whether an expression yields any item. In lax mode the first item decides the result, so later data
    /// errors are ignored, and a unary sign skips items that are not numbers.
    fn exists(&self, expr: &'a PathExpr, place: Place<'_, 'a>) -> Result<bool> {
        if let (PathExpr::Sign(_, inner), false) = (expr, self.strict) {
            return Ok(self.opened(inner, place)?.iter().any(|item| matches!(item, Item::Number(_))));
        }
        let mut found = Vec::new();
        match self.collect(expr, place, &mut found) {
            Err(error) if self.strict || found.is_empty() || error.code().starts_with('5') => Err(error),
            _ => Ok(!found.is_empty()),
        }
    }

    fn collect(&self, expr: &'a PathExpr, place: Place<'_, 'a>, found: &mut Vec<Item<'a>>) -> Result<()> {
        descend()?;
        let item = match expr {
            PathExpr::Null => Item::Null,
            PathExpr::Bool(value) => Item::Bool(*value),
            PathExpr::String(text) => Item::String(text.as_str().into()),
            PathExpr::Number(number) => Item::Number(number.as_str().into()),
            PathExpr::Root => self.root.clone(),
            PathExpr::Current => place.current.clone(),
            PathExpr::Variable(name) => match self.variables.get(name)? {
                Some(value) => value,
                None => {
                    return error(SqlState::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""));
                }
            },
            PathExpr::Last => match place.length {
                Some(length) => Item::integer(length as i64 - 1),
                None => return error(SqlState::SYNTAX_ERROR, "LAST is allowed only in array subscripts"),
            },
            PathExpr::Steps(first, steps) => {
                // Nothing is copied on the way from the document.
                match first.as_ref() {
                    PathExpr::Root => self.steps(&self.root, steps, place, found)?,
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
                let left = self.operand(left, place, *operator, "left")?;
                let right = self.operand(right, place, *operator, "right")?;
                Item::number(&match operator {
                    PathOperator::Add => left.add(&right)?,
                    PathOperator::Subtract => left.sub(&right)?,
                    PathOperator::Multiply => left.mul(&right)?,
                    PathOperator::Divide => left.div(&right)?,
                    _ => left.rem(&right)?,
                })
            }
            PathExpr::Sign(negative, inner) => {
                for item in self.opened(inner, place)? {
                    let Item::Number(operand) = &item else {
                        let sign = if *negative { "-" } else { "+" };
                        let message = format!("operand of unary jsonpath operator {sign} is not a numeric value");
                        return error(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message);
                    };
                    found.push(if *negative { Item::number(&json::to_numeric(operand).neg()) } else { item });
                }
                return Ok(());
            }
            condition => self.condition(condition, place)?.map_or(Item::Null, Item::Bool),
        };
        found.push(item);
        Ok(())
    }

    /// Evaluates an expression to its items, unwrapping arrays in lax mode.
    fn opened(&self, expr: &'a PathExpr, place: Place<'_, 'a>) -> Result<Vec<Item<'a>>> {
        let items = self.items(expr, place)?;
        if self.strict || !items.iter().any(|item| matches!(item, Item::Array(_))) {
            return Ok(items);
        }
        let mut opened = Vec::with_capacity(items.len());
        for item in items {
            match item {
                Item::Array(elements) => {
                    for element in elements.iter() {
                        poll()?;
                        opened.push(Item::of(element)?);
                    }
                }
                item => opened.push(item),
            }
        }
        Ok(opened)
    }

    fn operand(&self, expr: &'a PathExpr, place: Place<'_, 'a>, operator: PathOperator, side: &str) -> Result<Numeric> {
        match self.opened(expr, place)?.as_slice() {
            [Item::Number(number)] => Ok(json::to_numeric(number)),
            _ => {
                let symbol = operator.symbol();
                let message = format!("{side} operand of jsonpath operator {symbol} is not a single numeric value");
                error(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
            }
        }
    }

    /// Applies the path steps to an item.
    fn steps(
        &self,
        item: &Item<'a>,
        steps: &'a [PathStep],
        place: Place<'_, 'a>,
        found: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        descend()?;
        let Some((step, rest)) = steps.split_first() else {
            found.push(item.clone());
            return Ok(());
        };
        let lenient = place.lenient || !self.strict;
        let place = Place { lenient: false, ..place };
        // Most steps look into the elements of an array, in lax mode.
        if let (Item::Array(elements), false) = (item, self.strict)
            && !matches!(
                step,
                PathStep::AnyElement
                    | PathStep::Elements(_)
                    | PathStep::Any { .. }
                    | PathStep::Method(PathMethod::Type | PathMethod::Size)
            )
        {
            return elements.iter().try_for_each(|element| {
                poll()?;
                self.step(&Item::of(element)?, step, rest, place, lenient, found)
            });
        }
        self.step(item, step, rest, place, lenient, found)
    }

    fn step(
        &self,
        item: &Item<'a>,
        step: &'a PathStep,
        rest: &'a [PathStep],
        place: Place<'_, 'a>,
        lenient: bool,
        found: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        match (step, item) {
            (PathStep::Key(name), Item::Object(map)) => match map.get(name)? {
                Some(value) => self.steps(&value, rest, place, found),
                None if lenient => Ok(()),
                None => {
                    let message = format!("JSON object does not contain key \"{name}\"");
                    error(SqlState::SQL_JSON_MEMBER_NOT_FOUND, message)
                }
            },
            (PathStep::AnyKey, Item::Object(map)) => map.visit(|_, value| self.steps(&value, rest, place, found)),
            (PathStep::AnyElement, Item::Array(items)) => {
                items.iter().try_for_each(|value| self.steps(&Item::of(value)?, rest, place, found))
            }
            (PathStep::AnyElement, item) if !self.strict => self.steps(item, rest, place, found),
            (PathStep::Elements(subscripts), item) if !self.strict || matches!(item, Item::Array(_)) => {
                self.elements(item, subscripts, rest, place, lenient, found)
            }
            (PathStep::Any { first, last }, item) => {
                self.any(item, 0, LevelRange { first: *first, last: *last }, rest, place, found)
            }
            (PathStep::Filter(condition), item) => {
                match self.condition(condition, Place { current: item, ..place })? {
                    Some(true) => self.steps(item, rest, place, found),
                    _ => Ok(()),
                }
            }
            (PathStep::Template(template), item) => {
                let moment = Moment::by_template(moment_text(item, PathMethod::Datetime)?, template)?;
                self.steps(&Item::Moment(moment), rest, place, found)
            }
            (PathStep::Precision(method, precision, scale), item) => {
                let values = self.method(*method, item, lenient)?;
                values.iter().try_for_each(|value| {
                    self.steps(&super::convert::rounded(*method, value, *precision, *scale)?, rest, place, found)
                })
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

    /// Applies the remaining steps to the elements at the subscripts. An item that is not an array is treated as a
    /// one-element array.
    fn elements(
        &self,
        item: &Item<'a>,
        subscripts: &'a [(PathExpr, Option<PathExpr>)],
        rest: &'a [PathStep],
        place: Place<'_, 'a>,
        lenient: bool,
        found: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        let array = if let Item::Array(array) = item { Some(*array) } else { None };
        let length = array.map_or(1, JsonArray::len);
        let inside = Place { length: Some(length), ..place };
        for (from, to) in subscripts {
            let from = self.index(from, inside)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.index(to, inside))?;
            if !lenient && (from < 0 || from > to || to >= length as i64) {
                let message = "jsonpath array subscript is out of bounds";
                return error(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message);
            }
            for index in from.max(0)..=to.min(length as i64 - 1) {
                let element = array.and_then(|array| array.get(index as usize)).map(Item::of).transpose()?;
                self.steps(element.as_ref().unwrap_or(item), rest, place, found)?;
            }
        }
        Ok(())
    }

    fn index(&self, expr: &'a PathExpr, place: Place<'_, 'a>) -> Result<i64> {
        let items = self.items(expr, place)?;
        let [Item::Number(number)] = items.as_slice() else {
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

    /// Evaluates `.**`, which visits the item and its descendants within a range of nesting levels.
    fn any(
        &self,
        item: &Item<'a>,
        level: u32,
        levels: LevelRange,
        rest: &'a [PathStep],
        place: Place<'_, 'a>,
        found: &mut Vec<Item<'a>>,
    ) -> Result<()> {
        descend()?;
        let leaf = !matches!(item, Item::Array(_) | Item::Object(_));
        if level >= levels.first || levels.first == u32::MAX && leaf {
            self.steps(item, rest, Place { lenient: true, ..place }, found)?;
        }
        if level >= levels.last {
            return Ok(());
        }
        let mut go = |inner: &Item<'a>| self.any(inner, level + 1, levels, rest, place, found);
        match item {
            Item::Array(items) => items.iter().try_for_each(|inner| go(&Item::of(inner)?)),
            Item::Object(map) => map.visit(|_, inner| go(&inner)),
            _ => Ok(()),
        }
    }

    fn method(&self, method: PathMethod, item: &Item<'a>, lenient: bool) -> Result<Vec<Item<'a>>> {
        let name = method.name();
        Ok(vec![match (method, item) {
            (PathMethod::Type, item) => Item::String(type_name(item).into()),
            (PathMethod::Size, Item::Array(items)) => Item::integer(items.len() as i64),
            (PathMethod::Size, _) if lenient => Item::integer(1),
            (PathMethod::Size, _) => {
                let message = "jsonpath item method .size() can only be applied to an array";
                return error(SqlState::SQL_JSON_ARRAY_NOT_FOUND, message);
            }
            (PathMethod::Abs, Item::Number(value)) => Item::number(&json::to_numeric(value).abs()),
            (PathMethod::Floor, Item::Number(value)) => Item::number(&json::to_numeric(value).floor()),
            (PathMethod::Ceiling, Item::Number(value)) => Item::number(&json::to_numeric(value).ceil()),
            (PathMethod::Double, Item::Number(value)) => {
                let double = json::to_numeric(value).to_f64();
                if !double.is_finite() {
                    let message =
                        "numeric argument of jsonpath item method .double() is out of range for type double precision";
                    return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
                }
                item.clone()
            }
            (PathMethod::Double, Item::String(text)) => match crate::text::parse_float8(text) {
                Ok(double) if double.is_finite() => Item::number(&Numeric::from_f64(double)),
                _ => {
                    let message = "string argument of jsonpath item method .double() is not a valid representation of a double precision number";
                    return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
                }
            },
            (PathMethod::Double, _) => {
                let message = "jsonpath item method .double() can only be applied to a string or numeric value";
                return error(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
            }
            (PathMethod::KeyValue, Item::Object(map)) => {
                let id = self.objects.replace(self.objects.get() + 1);
                let mut pairs = Vec::new();
                map.visit(|key, value| {
                    pairs.push(Item::Object(Object::pair(id, key, value)));
                    poll()
                })?;
                return Ok(pairs);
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

    /// Evaluates a JSON path condition. `None` means unknown.
    fn condition(&self, expr: &'a PathExpr, place: Place<'_, 'a>) -> Result<Option<bool>> {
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
                self.any_pair(&items, &[Item::Null], |item, _| {
                    item.as_str().map_or(Ok(None), |text| hidden(pattern.is_match(text)))
                })?
            }
            other => match self.items(other, place)?.as_slice() {
                [Item::Bool(value)] => Some(*value),
                _ => None,
            },
        })
    }

    /// Returns whether a test holds for any pair of items. In strict mode, one unknown result makes the whole result
    /// unknown.
    fn any_pair(
        &self,
        left: &[Item<'a>],
        right: &[Item<'a>],
        test: impl Fn(&Item<'a>, &Item<'a>) -> Result<Option<bool>>,
    ) -> Result<Option<bool>> {
        let mut unknown = false;
        let mut found = false;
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

/// Converts a data error to `None`, which makes a condition unknown.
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

fn compare(
    operator: PathOperator,
    left: &Item<'_>,
    right: &Item<'_>,
    zone: Option<&ValueContext>,
) -> Result<Option<bool>> {
    if operator == PathOperator::StartsWith {
        return Ok(left.as_str().zip(right.as_str()).map(|(text, start)| text.starts_with(start)));
    }
    let order = match (left, right) {
        (Item::Null, Item::Null) => Some(Ordering::Equal),
        // null is only unlike everything else.
        (Item::Null, _) | (_, Item::Null) => return Ok(Some(operator == PathOperator::NotEqual)),
        (Item::Bool(left), Item::Bool(right)) => Some(left.cmp(right)),
        (Item::Number(left), Item::Number(right)) => Some(json::to_numeric(left).cmp(&json::to_numeric(right))),
        (Item::Moment(left), Item::Moment(right)) => left.compare(right, zone)?,
        _ => left.as_str().zip(right.as_str()).map(|(left, right)| left.cmp(right)),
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
