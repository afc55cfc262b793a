//! Input of composite values: `(1,,"a b")`.

use std::iter::Peekable;
use std::str::Chars;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{is_blank, parse};
use crate::functions::ValueContext;
use crate::{DataType, Datum, Parts};

/// Reads a value of a named row type. Its fields must obey their domains.
pub(super) fn parse_record(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let malformed = |detail: &str| {
        let message = format!("malformed record literal: \"{text}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    };
    alluvium_base::stack::check()?;
    let row_type = context.row_type(data_type)?;
    let mut rest = text.trim_start_matches(is_blank).chars().peekable();
    if rest.next() != Some('(') {
        return Err(malformed("Missing left parenthesis."));
    }
    let mut values = Parts::with_capacity(row_type.columns.len())?;
    for (_, field_type) in &row_type.columns {
        if !values.is_empty() && rest.next() != Some(',') {
            return Err(malformed("Too few columns."));
        }
        let value = match rest.peek() {
            Some(',' | ')') => Datum::Null,
            _ => parse(&field(&mut rest).ok_or_else(|| malformed("Unexpected end of input."))?, *field_type, context)?,
        };
        context.check_domain(&value, *field_type)?;
        values.push(value)?;
    }
    if rest.next() != Some(')') {
        return Err(malformed("Too many columns."));
    }
    if !rest.all(is_blank) {
        return Err(malformed("Junk after right parenthesis."));
    }
    context.statement_row(values.into_record(&row_type)?)
}

/// The text of a field, up to the comma or parenthesis behind it; `None` if there is neither.
fn field(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut value = String::new();
    let mut quoted = false;
    while quoted || !matches!(rest.peek()?, ',' | ')') {
        match rest.next()? {
            '\\' => value.push(rest.next()?),
            '"' if quoted && rest.next_if_eq(&'"').is_some() => value.push('"'),
            '"' => quoted = !quoted,
            character => value.push(character),
        }
    }
    Some(value)
}
