//! Searches for substrings under a nondeterministic collation. The binder calls these functions in place of their
//! namesakes, with the collation as a further, last argument.
//!
//! An occurrence is the longest substring that is equal to the wanted text, at the first position that has one. It can have
//! any length, so a search takes a number of comparisons that is quadratic in the length of the text.

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;

use super::string::append;
use super::text_parts::field_index;
use crate::collation::{Collator, Rule};
use crate::functions::framework::define::{array, int4, scalar, string, unexpected};
use crate::functions::{ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

const ANY: T = T::new(BaseType::Any);

/// The scalar functions that search under a collation.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("position", &[T::TEXT, T::TEXT, T::BYTEA], T::INT4, position),
    scalar("strpos", &[T::TEXT, T::TEXT, T::BYTEA], T::INT4, position),
    scalar("replace", &[T::TEXT, T::TEXT, T::TEXT, T::BYTEA], T::TEXT, replace),
    scalar("split_part", &[T::TEXT, T::TEXT, T::INT4, T::BYTEA], T::TEXT, split_part),
    scalar("string_to_array", &[ANY], T::array_of(BaseType::Text), to_array).variadic().nullable(),
];

/// The set-returning functions that search under a collation.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "string_to_table",
    args: &[T::TEXT, T::TEXT, ANY, ANY],
    columns: &[("string_to_table", T::TEXT)],
    body: TableBody::Plain(|context, args| {
        let fields = if args[0].is_null() { Vec::new() } else { array(&to_array(context, args)?)?.elements.clone() };
        Ok(Box::new(fields.into_iter().map(|field| Ok(vec![field]))))
    }),
}];

fn collator(args: &[Datum]) -> Result<&Collator> {
    let last = &args[args.len() - 1];
    match Rule::of(last) {
        Some(Rule::Text(collator)) => Ok(collator),
        _ => Err(unexpected(last)),
    }
}

/// Returns the first occurrence of `wanted`. An occurrence is never empty.
fn find(collator: &Collator, text: &str, wanted: &str) -> Result<Option<Range<usize>>> {
    for (start, _) in text.char_indices() {
        for end in (start + 1..=text.len()).rev().filter(|end| text.is_char_boundary(*end)) {
            poll()?;
            if collator.is_equal(&text[start..end], wanted) {
                return Ok(Some(start..end));
            }
        }
    }
    Ok(None)
}

/// Splits the first argument at the occurrences of the second.
fn fields(args: &[Datum]) -> Result<Vec<&str>> {
    let mut rest = string(&args[0])?;
    let separator = string(&args[1])?;
    let mut fields = Vec::new();
    while !separator.is_empty()
        && let Some(found) = find(collator(args)?, rest, separator)?
    {
        fields.push(&rest[..found.start]);
        rest = &rest[found.end..];
    }
    fields.push(rest);
    Ok(fields)
}

fn position(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let text = string(&args[0])?;
    Ok(Datum::Int4(match string(&args[1])? {
        "" => 1,
        wanted => {
            find(collator(args)?, text, wanted)?.map_or(0, |found| text[..found.start].chars().count() as i32 + 1)
        }
    }))
}

fn replace(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let mut out = String::new();
    for (at, field) in fields(args)?.into_iter().enumerate() {
        append(&mut out, if at > 0 { string(&args[2])? } else { "" })?;
        append(&mut out, field)?;
    }
    Ok(Datum::text(out))
}

fn split_part(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let number = int4(&args[2])?;
    let index = field_index(number)?;
    let mut fields = fields(args)?.into_iter();
    let field = if number > 0 { fields.nth(index) } else { fields.nth_back(index) };
    Ok(Datum::text(field.unwrap_or("")))
}

fn to_array(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let Some(text) = args[0].as_str() else { return Ok(Datum::Null) };
    let collator = collator(args)?;
    let null = if let [_, _, null, _] = args { null.as_str() } else { None };
    let element = |field: &str| {
        poll().map(|()| {
            if null.is_some_and(|null| collator.is_equal(field, null)) { Datum::Null } else { Datum::text(field) }
        })
    };
    let parts = match &args[1] {
        _ if text.is_empty() => Parts::default(),
        Datum::Null => Parts::collect(text.split_inclusive(|_| true).map(element))?,
        _ => Parts::collect(fields(args)?.into_iter().map(element))?,
    };
    Ok(parts.into_list(T::TEXT))
}
