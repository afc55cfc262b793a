//! Text: concatenation, LIKE, regular expressions, prefixes.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::framework::define::bytea;
use super::super::strings::pattern::{Options, Pattern};
use super::super::strings::string::lower;
use super::super::{ScalarFunction, ValueContext};
use super::{mistyped, operator};
use crate::{DataType, Datum};

fn texts<'a>(name: &str, args: &'a [Datum]) -> Result<(&'a str, &'a str)> {
    match (args[0].as_str(), args[1].as_str()) {
        (Some(left), Some(right)) => Ok((left, right)),
        _ => Err(mistyped(name, args)),
    }
}

fn concatenate(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (left, right) = texts("||", args)?;
    Ok(Datum::Text([left, right].concat().into()))
}

fn concatenate_bytes(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    match args {
        [Datum::Bytea(left), Datum::Bytea(right)] => Ok(Datum::Bytea([&left[..], &right[..]].concat().into())),
        _ => Err(mistyped("||", args)),
    }
}

#[cold]
fn ends_with_escape() -> SqlError {
    SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "LIKE pattern must not end with escape character")
}

/// The length of a failed partial match above which LIKE polls for interrupts. All shorter attempts together take
/// linear time.
const POLLED_PREFIX_BYTES: usize = 2;

/// Matches a text against a LIKE pattern. `%` matches any text, `_` matches any character, and a backslash makes the
/// next character literal. Matching is bytewise and backtracks only to the last `%`, so it needs no memory, and its
/// time is at most the product of both lengths.
pub fn like(text: &str, pattern: &str) -> Result<bool> {
    like_bytes(text.as_bytes(), pattern.as_bytes(), character_bytes)
}

fn bytea_like(args: &[Datum]) -> Result<bool> {
    like_bytes(bytea(&args[0])?, bytea(&args[1])?, |_| 1)
}

/// Matches bytes against a pattern as [`like`] does. `character_bytes` returns a character's length, given its first
/// byte.
fn like_bytes(text: &[u8], pattern: &[u8], character_bytes: impl Fn(u8) -> usize) -> Result<bool> {
    let mut at = 0;
    let mut wanted = 0;
    // Where to go on when a character does not fit: behind the last `%`, one character further in the text.
    let mut retry: Option<(usize, usize)> = None;
    loop {
        let fits = match pattern.get(wanted) {
            Some(b'%') => {
                wanted += 1;
                if wanted == pattern.len() {
                    return Ok(true);
                }
                retry = Some((at, wanted));
                continue;
            }
            Some(b'_') if at < text.len() => {
                at += character_bytes(text[at]);
                wanted += 1;
                true
            }
            Some(b'\\') => {
                let literal = *pattern.get(wanted + 1).ok_or_else(ends_with_escape)?;
                let fits = text.get(at) == Some(&literal);
                if fits {
                    at += 1;
                    wanted += 2;
                }
                fits
            }
            Some(literal) => {
                let fits = *literal != b'_' && text.get(at) == Some(literal);
                if fits {
                    at += 1;
                    wanted += 1;
                }
                fits
            }
            None if at == text.len() => return Ok(true),
            None => false,
        };
        if fits {
            continue;
        }
        match &mut retry {
            Some((from, after)) if *from < text.len() => {
                *from += character_bytes(text[*from]);
                if wanted - *after > POLLED_PREFIX_BYTES {
                    alluvium_base::supervision::poll()?;
                }
                at = *from;
                wanted = *after;
            }
            _ => return Ok(false),
        }
    }
}

/// Length of the UTF-8 character that begins with this byte.
fn character_bytes(first: u8) -> usize {
    match first {
        0..=0xBF => 1,
        0xC0..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xFF => 4,
    }
}

fn ilike(text: &str, pattern: &str) -> Result<bool> {
    like(&lower(text), &lower(pattern))
}

fn matches_pattern(text: &str, pattern: &str, ignore_case: bool) -> Result<bool> {
    Pattern::new(pattern, Options { ignore_case, ..Options::default() })?.is_match(text)
}

macro_rules! matchers {
    ($($name:ident($symbol:literal) = |$text:ident, $pattern:ident| $body:expr;)*) => {
        $(fn $name(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
            let ($text, $pattern) = texts($symbol, args)?;
            Ok(Datum::Bool($body))
        })*
    };
}

matchers! {
    is_like("~~") = |text, pattern| like(text, pattern)?;
    is_not_like("!~~") = |text, pattern| !like(text, pattern)?;
    is_ilike("~~*") = |text, pattern| ilike(text, pattern)?;
    is_not_ilike("!~~*") = |text, pattern| !ilike(text, pattern)?;
    matches("~") = |text, pattern| matches_pattern(text, pattern, false)?;
    matches_not("!~") = |text, pattern| !matches_pattern(text, pattern, false)?;
    matches_ignoring_case("~*") = |text, pattern| matches_pattern(text, pattern, true)?;
    matches_not_ignoring_case("!~*") = |text, pattern| !matches_pattern(text, pattern, true)?;
}

/// Unlike a pattern, a prefix does not see the blanks at the end of a padded value, which PostgreSQL converts to text first.
fn starts_with(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (text, prefix) = texts("^@", args)?;
    let text = if matches!(args[0], Datum::Bpchar(_)) { text.trim_end_matches(' ') } else { text };
    Ok(Datum::Bool(text.starts_with(prefix)))
}

macro_rules! text_operators {
    ($($symbol:literal $function:ident;)* citext $($of_citext:literal $ignoring_case:ident;)*) => {
        /// Text operators. `anything || text` is resolved by the binder's cast to text.
        pub const OPERATORS: &[ScalarFunction] = &[
            operator("||", &[DataType::TEXT, DataType::TEXT], DataType::TEXT, concatenate),
            operator("||", &[DataType::BYTEA, DataType::BYTEA], DataType::BYTEA, concatenate_bytes),
            $(operator($symbol, &[DataType::TEXT, DataType::TEXT], DataType::BOOL, $function),)*
            $(operator($symbol, &[DataType::BPCHAR, DataType::TEXT], DataType::BOOL, $function),)*
            $(operator($symbol, &[DataType::NAME, DataType::TEXT], DataType::BOOL, $function),)*
            operator("~~", &[DataType::BYTEA; 2], DataType::BOOL, |_, args| Ok(Datum::Bool(bytea_like(args)?))),
            operator("!~~", &[DataType::BYTEA; 2], DataType::BOOL, |_, args| Ok(Datum::Bool(!bytea_like(args)?))),
            $(operator($of_citext, &[DataType::CITEXT, DataType::CITEXT], DataType::BOOL, $ignoring_case),)*
            $(operator($of_citext, &[DataType::CITEXT, DataType::TEXT], DataType::BOOL, $ignoring_case),)*
        ];
    };
}

text_operators! {
    "~~" is_like;
    "!~~" is_not_like;
    "~~*" is_ilike;
    "!~~*" is_not_ilike;
    "~" matches;
    "!~" matches_not;
    "~*" matches_ignoring_case;
    "!~*" matches_not_ignoring_case;
    "^@" starts_with;
    citext
    "~~" is_ilike;
    "!~~" is_not_ilike;
    "~~*" is_ilike;
    "!~~*" is_not_ilike;
    "~" matches_ignoring_case;
    "!~" matches_not_ignoring_case;
    "~*" matches_ignoring_case;
    "!~*" matches_not_ignoring_case;
}
