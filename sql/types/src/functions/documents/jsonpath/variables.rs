//! The variables of a path.

use alluvium_base::error::{Result, SqlError};

use super::item::Item;
use super::moment::Moment;
use crate::functions::ValueContext;
use crate::functions::documents::json_build::write_json;
use crate::json::{Json, JsonObject};
use crate::{DataType, Datum};

/// The variables of a path, as the members of an object.
#[derive(Clone, Copy)]
pub(super) enum Variables<'a> {
    /// The argument `vars` of a function such as `jsonb_path_query`.
    Plain(JsonObject<'a>),
    /// The values of a PASSING clause, as [`write_passed`] encodes them.
    Passed(JsonObject<'a>),
}

/// Appends a value of a PASSING clause as a JSON array. JSON has no dates and times, so the array holds three numbers for
/// such a value. Any other value is its only element.
pub(crate) fn write_passed(context: &ValueContext, value: &Datum, data_type: DataType, out: &mut String) -> Result<()> {
    out.push('[');
    match Moment::of(value) {
        Some(moment) => out.push_str(&moment.to_numbers().map(|number| number.to_string()).join(",")),
        None => write_json(context, value, data_type, out)?,
    }
    out.push(']');
    Ok(())
}

impl<'a> Variables<'a> {
    /// Returns the value of a variable, if it is defined.
    pub fn get(self, name: &str) -> Result<Option<Item<'a>>> {
        let encoded = match self {
            Self::Plain(members) => return members.get(name).map(Item::of).transpose(),
            Self::Passed(members) => members.get(name),
        };
        let Some(encoded) = encoded else { return Ok(None) };
        let malformed = || SqlError::internal("a value of PASSING is not encoded");
        let Json::Array(parts) = encoded.read()? else { return Err(malformed()) };
        if parts.len() == 1 {
            return parts.iter().next().map(Item::of).transpose();
        }
        let mut numbers = [0; 3];
        for (number, part) in numbers.iter_mut().zip(parts.iter()) {
            let Json::Number(digits) = part.read()? else { return Err(malformed()) };
            *number = digits.parse().map_err(|_| malformed())?;
        }
        Ok(Some(Item::Moment(Moment::from_numbers(numbers))))
    }
}
