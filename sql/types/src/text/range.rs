//! Ranges as text: `[1,5)`, `(,"a b"]`, `empty`; multiranges: `{[1,2),[5,)}`.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{format, is_blank, parse};
use crate::functions::ValueContext;
use crate::range::{Ranges, Span};
use crate::{BaseType, DataType, Datum};

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    several: bool,
    base: BaseType,
    subtype: DataType,
    context: &'a ValueContext,
}

/// Reads a value of a range type or multirange type.
pub(super) fn parse_ranges(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let subtype = context.range_subtype(data_type)?;
    let several = data_type.base.is_multirange();
    let mut reader = Reader { text, rest: text, several, base: data_type.base, subtype, context };
    reader.skip_blanks();
    let mut spans = Vec::new();
    if several {
        if !reader.take('{') {
            return Err(reader.malformed("Missing left brace."));
        }
        reader.skip_blanks();
        while !reader.take('}') {
            spans.extend(reader.span()?);
            reader.skip_blanks();
            let more = reader.take(',');
            reader.skip_blanks();
            if reader.rest.is_empty() {
                return Err(reader.malformed("Unexpected end of input."));
            }
            if !more && !reader.rest.starts_with('}') {
                return Err(reader.malformed("Expected comma or end of multirange."));
            }
            if more && reader.rest.starts_with('}') {
                return Err(reader.malformed("Expected range start."));
            }
        }
    } else {
        spans.extend(reader.span()?);
    }
    reader.skip_blanks();
    if !reader.rest.is_empty() {
        let detail =
            if several { "Junk after closing right brace." } else { "Junk after right parenthesis or bracket." };
        return Err(reader.malformed(detail));
    }
    Ok(Datum::Range(Arc::new(Ranges::new(subtype, spans))))
}

impl Reader<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        let kind = if self.several { "multirange" } else { "range" };
        let message = format!("malformed {kind} literal: \"{}\"", self.text);
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    }

    fn skip_blanks(&mut self) {
        self.rest = self.rest.trim_start_matches(is_blank);
    }

    fn take(&mut self, character: char) -> bool {
        let rest = self.rest.strip_prefix(character);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn span(&mut self) -> Result<Option<Span>> {
        if let Some((word, rest)) = self.rest.split_at_checked(5)
            && word.eq_ignore_ascii_case("empty")
        {
            self.rest = rest;
            return Ok(None);
        }
        let from = self.take('[');
        if !from && !self.take('(') {
            return Err(self.malformed("Missing left parenthesis or bracket."));
        }
        alluvium_base::supervision::poll()?;
        let lower = self.bound()?;
        if !self.take(',') {
            return Err(self.malformed("Missing comma after lower bound."));
        }
        let upper = self.bound()?;
        let to = self.take(']');
        if !to && !self.take(')') {
            return Err(self.malformed("Too many commas."));
        }
        let bound = |text: Option<String>, included: bool| {
            let Some(text) = text else { return Ok(Bound::Unbounded) };
            let value = parse(&text, self.subtype, self.context)?;
            self.context.check_domain(&value, self.subtype)?;
            Ok(if included { Bound::Included(value) } else { Bound::Excluded(value) })
        };
        Span::of_type(self.base, bound(lower, from)?, bound(upper, to)?)
    }

    /// The text of a bound up to the comma or bracket behind it; `None` if there is nothing.
    fn bound(&mut self) -> Result<Option<String>> {
        let mut value = String::new();
        let mut quoted = false;
        let mut any = false;
        let mut characters = self.rest.char_indices().peekable();
        loop {
            match characters.next() {
                Some((at, ',' | ']' | ')')) if !quoted => {
                    self.rest = &self.rest[at..];
                    return Ok(any.then_some(value));
                }
                Some((_, '\\')) => match characters.next() {
                    Some((_, escaped)) => value.push(escaped),
                    None => return Err(self.malformed("Unexpected end of input.")),
                },
                // Doubled, it stands for itself.
                Some((_, '"')) if quoted && characters.next_if(|(_, next)| *next == '"').is_some() => value.push('"'),
                Some((_, '"')) => quoted = !quoted,
                Some((_, character)) => value.push(character),
                None => return Err(self.malformed("Unexpected end of input.")),
            }
            any = true;
        }
    }
}

/// Appends a range or multirange.
pub(super) fn format_ranges(
    ranges: &Ranges,
    data_type: DataType,
    context: &ValueContext,
    out: &mut String,
) -> Result<()> {
    let several = data_type.base.is_multirange();
    if several {
        out.push('{');
    } else if ranges.spans.is_empty() {
        out.push_str("empty");
    }
    for (at, span) in ranges.spans.iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        out.push(if matches!(span.lower, Bound::Included(_)) { '[' } else { '(' });
        put_bound(&span.lower, ranges.subtype, context, out)?;
        out.push(',');
        put_bound(&span.upper, ranges.subtype, context, out)?;
        out.push(if matches!(span.upper, Bound::Included(_)) { ']' } else { ')' });
    }
    if several {
        out.push('}');
    }
    Ok(())
}

fn put_bound(bound: &Bound<Datum>, subtype: DataType, context: &ValueContext, out: &mut String) -> Result<()> {
    let (Bound::Included(value) | Bound::Excluded(value)) = bound else { return Ok(()) };
    let start = out.len();
    format(value, subtype, context, out)?;
    let special =
        |character: char| matches!(character, '"' | '\\' | '(' | ')' | '[' | ']' | ',') || is_blank(character);
    if out.len() == start || out[start..].chars().any(special) {
        super::array::check_nested(out)?;
        let text = out.split_off(start).replace('\\', "\\\\").replace('"', "\"\"");
        out.push('"');
        out.push_str(&text);
        out.push('"');
    }
    Ok(())
}
