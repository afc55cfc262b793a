//! String functions.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::reserve_value;
use alluvium_base::supervision::{Polled, poll};

use super::text_parts::{character_at, range};
use crate::cast::cast;
use crate::functions::framework::define::{bytea, int4, int8, scalar, string, typed};
use crate::functions::{PreparedFunction, ScalarFunction};
use crate::text::characters;
use crate::text::quote_identifier;
use crate::{BaseType, DataType as T, Datum, text};

const ANY: T = T::new(BaseType::Any);
const ELEMENT: T = T::new(BaseType::AnyElement);

/// The signatures of the string functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("length", &[T::TEXT], T::INT4, |_, args| Ok(count(string(&args[0])?))),
    scalar("length", &[T::BPCHAR], T::INT4, |_, args| Ok(count(string(&args[0])?.trim_end_matches(' ')))),
    scalar("length", &[T::BYTEA], T::INT4, |_, args| Ok(Datum::Int4(bytea(&args[0])?.len() as i32))),
    scalar("char_length", &[T::TEXT], T::INT4, |_, args| Ok(count(string(&args[0])?))),
    scalar("char_length", &[T::BPCHAR], T::INT4, |_, args| Ok(count(string(&args[0])?.trim_end_matches(' ')))),
    scalar("character_length", &[T::TEXT], T::INT4, |_, args| Ok(count(string(&args[0])?))),
    scalar("character_length", &[T::BPCHAR], T::INT4, |_, args| Ok(count(string(&args[0])?.trim_end_matches(' ')))),
    scalar("octet_length", &[T::TEXT], T::INT4, |_, args| Ok(Datum::Int4(string(&args[0])?.len() as i32))),
    scalar("octet_length", &[T::BPCHAR], T::INT4, |_, args| Ok(Datum::Int4(string(&args[0])?.len() as i32))),
    scalar("octet_length", &[T::BYTEA], T::INT4, |_, args| Ok(Datum::Int4(bytea(&args[0])?.len() as i32))),
    scalar("bit_length", &[T::TEXT], T::INT4, |_, args| Ok(Datum::Int4(string(&args[0])?.len() as i32 * 8))),
    scalar("bit_length", &[T::BYTEA], T::INT4, |_, args| Ok(Datum::Int4(bytea(&args[0])?.len() as i32 * 8))),
    scalar("lower", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(lower(string(&args[0])?))))
        .prepared(|_| prepare_case(str::make_ascii_lowercase, lower)),
    scalar("upper", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(upper(string(&args[0])?))))
        .prepared(|_| prepare_case(str::make_ascii_uppercase, upper)),
    scalar("initcap", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(initcap(string(&args[0])?)))),
    scalar("substr", &[T::BYTEA, T::INT4], T::BYTEA, |_, args| substring_bytes(args)),
    scalar("substr", &[T::BYTEA, T::INT4, T::INT4], T::BYTEA, |_, args| substring_bytes(args)),
    scalar("substring", &[T::BYTEA, T::INT4], T::BYTEA, |_, args| substring_bytes(args)),
    scalar("substring", &[T::BYTEA, T::INT4, T::INT4], T::BYTEA, |_, args| substring_bytes(args)),
    scalar("position", &[T::BYTEA, T::BYTEA], T::INT4, |_, args| {
        let bytes = bytea(&args[0])?;
        let wanted = bytea(&args[1])?;
        if wanted.is_empty() {
            return Ok(Datum::Int4(1));
        }
        let mut place = 0;
        let is_found = bytes.windows(wanted.len()).any_polled(|window| {
            place += 1;
            Ok(window == wanted.as_ref())
        })?;
        Ok(Datum::Int4(if is_found { place } else { 0 }))
    }),
    scalar("lpad", &[T::TEXT, T::INT4], T::TEXT, |_, args| pad(args, true)),
    scalar("lpad", &[T::TEXT, T::INT4, T::TEXT], T::TEXT, |_, args| pad(args, true)),
    scalar("rpad", &[T::TEXT, T::INT4], T::TEXT, |_, args| pad(args, false)),
    scalar("rpad", &[T::TEXT, T::INT4, T::TEXT], T::TEXT, |_, args| pad(args, false)),
    scalar("repeat", &[T::TEXT, T::INT4], T::TEXT, |_, args| {
        let from = string(&args[0])?;
        let times = int4(&args[1])?.max(0) as usize;
        let _reserved = reserve_value(from.len().saturating_mul(times))?;
        Ok(Datum::text(from.repeat(times)))
    }),
    scalar("reverse", &[T::TEXT], T::TEXT, |_, args| {
        Ok(Datum::text(string(&args[0])?.chars().rev().collect::<String>()))
    }),
    typed("concat", &[ANY], T::TEXT, |context, args, types| {
        let mut out = String::new();
        for (value, data_type) in args.iter().zip(types) {
            poll()?;
            text::format(value, *data_type, context, &mut out)?;
        }
        Ok(Datum::text(out))
    })
    .variadic()
    .nullable(),
    typed("concat_ws", &[T::TEXT, ANY], T::TEXT, |context, args, types| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let separator = string(&args[0])?;
        let parts = args[1..].iter().zip(&types[1..]).filter(|(value, _)| !value.is_null());
        let mut out = String::new();
        for (at, (value, data_type)) in parts.enumerate() {
            append(&mut out, if at > 0 { separator } else { "" })?;
            text::format(value, *data_type, context, &mut out)?;
        }
        Ok(Datum::text(out))
    })
    .variadic()
    .nullable(),
    typed("format", &[T::TEXT], T::TEXT, super::string_format::format).nullable(),
    typed("format", &[T::TEXT, ANY], T::TEXT, super::string_format::format).variadic().nullable(),
    scalar("ascii", &[T::TEXT], T::INT4, |_, args| {
        Ok(Datum::Int4(string(&args[0])?.chars().next().map_or(0, |first| first as i32)))
    }),
    scalar("chr", &[T::INT4], T::TEXT, |_, args| chr(int4(&args[0])?)),
    scalar("to_hex", &[T::INT4], T::TEXT, |_, args| Ok(Datum::text(format!("{:x}", int4(&args[0])?)))),
    scalar("to_hex", &[T::INT8], T::TEXT, |_, args| Ok(Datum::text(format!("{:x}", int8(&args[0])?)))),
    scalar("translate", &[T::TEXT, T::TEXT, T::TEXT], T::TEXT, |_, args| {
        Ok(Datum::text(translate(string(&args[0])?, string(&args[1])?, string(&args[2])?)?))
    })
    .prepared(|constants| {
        let pairs = translations(string(&constants[0])?, string(&constants[1])?);
        PreparedFunction::rewrite(move |text, out| translate_by(&pairs, text, out))
    }),
    scalar("overlay", &[T::TEXT, T::TEXT, T::INT4], T::TEXT, |_, args| overlay(args)),
    scalar("overlay", &[T::TEXT, T::TEXT, T::INT4, T::INT4], T::TEXT, |_, args| overlay(args)),
    scalar("quote_ident", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(quote_identifier(string(&args[0])?)))),
    scalar("quote_literal", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(quote_literal(string(&args[0])?)))),
    typed("quote_literal", &[ELEMENT], T::TEXT, quote_nullable),
    typed("quote_nullable", &[T::TEXT], T::TEXT, quote_nullable).nullable(),
    typed("quote_nullable", &[ELEMENT], T::TEXT, quote_nullable).nullable(),
    scalar("pg_client_encoding", &[], T::NAME, |context, _| Ok(Datum::text(context.encoding.name()))).stable(),
];

fn count(text: &str) -> Datum {
    Datum::Int4(if text.is_ascii() { text.len() } else { text.chars().count() } as i32)
}

/// Prepares a case mapping, which changes ASCII texts in place.
fn prepare_case(of_ascii: fn(&mut str), of_any: fn(&str) -> String) -> Result<PreparedFunction> {
    PreparedFunction::rewrite(move |text, out| {
        let start = out.len();
        if text.is_ascii() {
            out.push_str(text);
            of_ascii(&mut out[start..]);
        } else {
            out.push_str(&of_any(text));
        }
        Ok(())
    })
}

/// Converts a text to lower case, mapping each character to exactly one character.
pub(crate) fn lower(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(lower_character).collect() }
}

/// The simple lower-case mapping. It differs from the full one only for `İ`, to which that adds a combining dot.
pub(crate) fn lower_character(character: char) -> char {
    if character.is_ascii() {
        return character.to_ascii_lowercase();
    }
    characters::lowercase(character).next().unwrap_or(character)
}

/// Converts a text to upper case, mapping each character to exactly one character.
pub(crate) fn upper(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_uppercase()
    } else {
        text.chars().map(|c| one(c, characters::uppercase(c))).collect()
    }
}

/// Applies a character's case mapping only if the result is a single character. The C library supports no other
/// mappings.
fn one(character: char, mut mapped: impl Iterator<Item = char>) -> char {
    match (mapped.next(), mapped.next()) {
        (Some(single), None) => single,
        _ => character,
    }
}

/// Capitalises the first letter of each word.
pub(crate) fn initcap(text: &str) -> String {
    let mut inside = false;
    let change = |c: char| {
        let changed = if inside { lower_character(c) } else { one(c, characters::uppercase(c)) };
        inside = characters::is_alphanumeric(c);
        changed
    };
    text.chars().map(change).collect()
}

fn substring_bytes(args: &[Datum]) -> Result<Datum> {
    let from = bytea(&args[0])?;
    let (start, end) = range(&args[1..])?;
    let end = end.unwrap_or(from.len()).min(from.len());
    Ok(Datum::Bytea(if start < end { from.slice(start..end) } else { bytes::Bytes::new() }))
}

/// Replaces each character of `from` by that of `to` in the same place, or removes it.
pub(crate) fn translate(text: &str, from: &str, to: &str) -> Result<String> {
    let mut out = String::with_capacity(text.len());
    translate_by(&translations(from, to), text, &mut out).map(|()| out)
}

/// Returns the replacement of each character of `from`, in ascending order. The first occurrence of a character counts.
fn translations(from: &str, to: &str) -> BTreeMap<char, Option<char>> {
    let mut pairs = BTreeMap::new();
    let mut replacements = to.chars();
    from.chars().for_each(|character| _ = pairs.entry(character).or_insert(replacements.next()));
    pairs
}

fn translate_by(pairs: &BTreeMap<char, Option<char>>, text: &str, out: &mut String) -> Result<()> {
    for character in text.chars() {
        poll()?;
        if let Some(translated) = pairs.get(&character).copied().unwrap_or(Some(character)) {
            out.push(translated);
        }
    }
    Ok(())
}

/// Appends to a text that is being built in a loop. Errors as for [`reserve_value`] and [`poll`].
pub(crate) fn append(out: &mut String, piece: &str) -> Result<()> {
    alluvium_base::memory::check_value_bytes(out.len() + piece.len())?;
    poll()?;
    out.push_str(piece);
    Ok(())
}

fn pad(args: &[Datum], left: bool) -> Result<Datum> {
    let from = string(&args[0])?;
    let wanted = int4(&args[1])?.max(0) as usize;
    let fill = args.get(2).map_or(Ok(" "), string)?;
    let present = from.chars().count();
    if present >= wanted || fill.is_empty() {
        return Ok(Datum::text(&from[..character_at(from, wanted)]));
    }
    let _reserved = reserve_value(from.len() + (wanted - present).saturating_mul(if fill.is_ascii() { 1 } else { 4 }))?;
    let missing = wanted - present;
    let each = fill.chars().count();
    let filler = fill.repeat(missing / each) + &fill[..character_at(fill, missing % each)];
    Ok(Datum::text(if left { filler + from } else { from.to_owned() + &filler }))
}

fn overlay(args: &[Datum]) -> Result<Datum> {
    let from = string(&args[0])?;
    let new = string(&args[1])?;
    let start = int4(&args[2])?;
    if start <= 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let length = match args.get(3) {
        Some(length) => int4(length)?,
        None => new.chars().count() as i32,
    };
    let head = character_at(from, start as usize - 1);
    let tail = (i64::from(start) - 1 + i64::from(length)).max(0) as usize;
    Ok(Datum::text(format!("{}{new}{}", &from[..head], &from[character_at(from, tail)..])))
}

fn chr(code: i32) -> Result<Datum> {
    let error = |state, message: String| Err(SqlError::new(state, message));
    match code {
        0 => error(SqlState::PROGRAM_LIMIT_EXCEEDED, "null character not permitted".into()),
        ..0 => error(SqlState::INVALID_PARAMETER_VALUE, "character number must be positive".into()),
        _ => match char::from_u32(code as u32) {
            Some(character) => Ok(Datum::text(character.to_string())),
            None if code > 0x10_FFFF => {
                error(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("requested character too large for encoding: {code}"))
            }
            None => {
                error(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("requested character not valid for encoding: {code}"))
            }
        },
    }
}

/// The text as a literal of SQL.
pub fn quote_literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn quote_nullable(context: &crate::functions::ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    Ok(Datum::text(match &args[0] {
        Datum::Null => "NULL".into(),
        value => quote_literal(string(&cast(value, types[0], T::TEXT, true, context)?)?),
    }))
}
