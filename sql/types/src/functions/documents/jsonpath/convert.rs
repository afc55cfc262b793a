//! The item methods that convert an item to another type: `.integer()`, `.string()`, `.datetime()` and the like.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::item::Item;
use super::moment::Moment;
use crate::functions::ValueContext;
use crate::jsonpath::PathMethod;
use crate::{Numeric, json, text};

/// The string that a method of dates and times is applied to.
pub(super) fn moment_text<'a>(item: &'a Item<'_>, method: PathMethod) -> Result<&'a str> {
    let message = || format!("jsonpath item method .{}() can only be applied to a string", method.name());
    item.as_str().ok_or_else(|| SqlError::new(SqlState::new("22031"), message()))
}

pub(super) fn convert(method: PathMethod, item: &Item<'_>, zone: Option<&ValueContext>) -> Result<Item<'static>> {
    let name = method.name();
    let refused = |message: String| SqlError::new(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message);
    let only = |kinds: &str| refused(format!("jsonpath item method .{name}() can only be applied to a {kinds} value"));
    let written = if let Item::Number(digits) = item { Some(&**digits) } else { item.as_str() };
    let invalid = |of: &str| {
        refused(format!(
            "argument \"{}\" of jsonpath item method .{name}() is invalid for type {of}",
            written.unwrap_or_default()
        ))
    };
    match method {
        PathMethod::String => Ok(Item::String(match item {
            Item::Moment(moment) => moment.iso_text()?.into(),
            Item::Bool(value) => value.to_string().into(),
            _ => written.ok_or_else(|| only("boolean, string, numeric, or datetime"))?.to_owned().into(),
        })),
        PathMethod::Boolean => Ok(Item::Bool(match (item, written) {
            (Item::Bool(value), _) => *value,
            (Item::Number(_), Some(digits)) => digits.parse::<i32>().map_err(|_| invalid("boolean"))? != 0,
            (_, Some(word)) => text::parse_bool(word).map_err(|_| invalid("boolean"))?,
            (_, None) => return Err(only("boolean, string, or numeric")),
        })),
        PathMethod::Integer | PathMethod::Bigint => {
            let whole = match (item, written) {
                (Item::Number(number), _) => json::to_numeric(number).round(0).to_i64(),
                (_, Some(digits)) => text::parse_integer::<i64>(digits, name).ok(),
                (_, None) => return Err(only("string or numeric")),
            };
            let fits = |whole: &i64| method == PathMethod::Bigint || i32::try_from(*whole).is_ok();
            whole.filter(fits).map(Item::integer).ok_or_else(|| invalid(name))
        }
        PathMethod::Number | PathMethod::Decimal => {
            match Numeric::parse(written.ok_or_else(|| only("string or numeric"))?) {
                Ok(number) if number.is_finite() => Ok(Item::number(&number)),
                Ok(_) => Err(refused(format!("NaN or Infinity is not allowed for jsonpath item method .{name}()"))),
                Err(_) => Err(invalid("numeric")),
            }
        }
        _ => Moment::by_method(moment_text(item, method)?, method, zone).map(Item::Moment),
    }
}

/// The result of a method, fitted to the precision and the scale that are its arguments.
pub(super) fn rounded(
    method: PathMethod,
    item: &Item<'_>,
    precision: i64,
    scale: Option<i64>,
) -> Result<Item<'static>> {
    let name = method.name();
    let argument = |value: i64, what: &str, state: SqlState| {
        let message = || format!("{what} of jsonpath item method .{name}() is out of range for type integer");
        i32::try_from(value).map_err(|_| SqlError::new(state, message()))
    };
    let digits = match item {
        Item::Moment(moment) => {
            return Ok(Item::Moment(moment.rounded(argument(precision, "time precision", SqlState::new("22031"))?)?));
        }
        Item::Number(digits) => digits,
        _ => return Err(SqlError::internal("an item method with a precision has given neither a number nor a time")),
    };
    let state = SqlState::NON_NUMERIC_SQL_JSON_ITEM;
    let precision = argument(precision, "precision", state)?;
    let scale = argument(scale.unwrap_or(0), "scale", state)?;
    for (what, value, least) in [("precision", precision, 1), ("scale", scale, -1000)] {
        if !(least..=1000).contains(&value) {
            let message = format!("NUMERIC {what} {value} must be between {least} and 1000");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    }
    let fitted = Numeric::parse(digits)?.apply_modifier(Numeric::modifier(precision, scale));
    let message = || format!("argument \"{digits}\" of jsonpath item method .{name}() is invalid for type numeric");
    fitted.map(|number| Item::number(&number)).map_err(|_| SqlError::new(state, message()))
}
