//! Text: concatenation, LIKE, regular expressions, prefixes.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::framework::define::{bytea, string};
use super::super::strings::pattern::{Options, Pattern};
use super::super::strings::string::lower;
use super::super::strings::text_parts::Needle;
use super::super::{PreparedFunction, ScalarFunction, ValueContext};
use super::{mistyped, operator};
use crate::value::string::stored_str;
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

/// A LIKE pattern for many texts.
enum LikePattern {
    /// A pattern whose only wildcard is `%`, of which it has at least one.
    Literals {
        prefix: String,
        infixes: Vec<Needle<'static>>,
        suffix: String,
    },
    Other(String),
}

impl LikePattern {
    fn new(pattern: String) -> Self {
        let literals: Vec<&str> = pattern.split('%').collect();
        match literals[..] {
            [prefix, ref infixes @ .., suffix] if !pattern.contains(['_', '\\']) => Self::Literals {
                prefix: prefix.to_owned(),
                infixes: infixes.iter().map(|infix| Needle::kept(infix)).collect(),
                suffix: suffix.to_owned(),
            },
            _ => Self::Other(pattern),
        }
    }

    fn matches(&self, text: &str) -> Result<bool> {
        match self {
            Self::Literals { prefix, infixes, suffix } => {
                let middle = text.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
                let rest = middle
                    .and_then(|middle| infixes.iter().try_fold(middle, |rest, infix| Some(infix.split_once(rest)?.1)));
                Ok(rest.is_some())
            }
            Self::Other(pattern) => like(text, pattern),
        }
    }
}

fn prepare_like(constants: &[Datum], is_negated: bool) -> Result<PreparedFunction> {
    let pattern = LikePattern::new(string(&constants[0])?.to_owned());
    PreparedFunction::test(move |text| Ok(pattern.matches(text)? != is_negated))
}

/// Prepares ILIKE under a case mapping, which must agree with that of ASCII on ASCII texts.
pub(crate) fn prepare_ilike(
    constants: &[Datum],
    is_negated: bool,
    lower: fn(&str) -> String,
) -> Result<PreparedFunction> {
    /// The length up to which a text is mapped on the stack.
    const SHORT_BYTES: usize = 256;
    let pattern = LikePattern::new(lower(string(&constants[0])?));
    PreparedFunction::test(move |text| {
        let mut buffer = [0; SHORT_BYTES];
        let found = match buffer.get_mut(..text.len()).filter(|_| text.is_ascii()) {
            Some(lowered) => {
                lowered.iter_mut().zip(text.as_bytes()).for_each(|(to, from)| *to = from.to_ascii_lowercase());
                pattern.matches(stored_str(lowered).expect("ASCII is UTF-8"))
            }
            None => pattern.matches(&lower(text)),
        };
        Ok(found? != is_negated)
    })
}

fn prepare_match(constants: &[Datum], is_negated: bool, ignore_case: bool) -> Result<PreparedFunction> {
    let pattern = Pattern::new(string(&constants[0])?, Options { ignore_case, ..Options::default() })?;
    PreparedFunction::test(move |text| Ok(pattern.is_match(text)? != is_negated))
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
    ($($symbol:literal $function:ident $(, $prepare:expr)?;)* citext $($of_citext:literal $ignoring_case:ident;)*) => {
        /// Text operators. `anything || text` is resolved by the binder's cast to text.
        pub const OPERATORS: &[ScalarFunction] = &[
            operator("||", &[DataType::TEXT, DataType::TEXT], DataType::TEXT, concatenate),
            operator("||", &[DataType::BYTEA, DataType::BYTEA], DataType::BYTEA, concatenate_bytes),
            $(operator($symbol, &[DataType::TEXT, DataType::TEXT], DataType::BOOL, $function)$(.prepared($prepare))?,)*
            $(operator($symbol, &[DataType::BPCHAR, DataType::TEXT], DataType::BOOL, $function),)*
            $(operator($symbol, &[DataType::NAME, DataType::TEXT], DataType::BOOL, $function)$(.prepared($prepare))?,)*
            operator("~~", &[DataType::BYTEA; 2], DataType::BOOL, |_, args| Ok(Datum::Bool(bytea_like(args)?))),
            operator("!~~", &[DataType::BYTEA; 2], DataType::BOOL, |_, args| Ok(Datum::Bool(!bytea_like(args)?))),
            $(operator($of_citext, &[DataType::CITEXT, DataType::CITEXT], DataType::BOOL, $ignoring_case),)*
            $(operator($of_citext, &[DataType::CITEXT, DataType::TEXT], DataType::BOOL, $ignoring_case),)*
        ];
    };
}

text_operators! {
    "~~" is_like, |constants| prepare_like(constants, false);
    "!~~" is_not_like, |constants| prepare_like(constants, true);
    "~~*" is_ilike, |constants| prepare_ilike(constants, false, lower);
    "!~~*" is_not_ilike, |constants| prepare_ilike(constants, true, lower);
    "~" matches, |constants| prepare_match(constants, false, false);
    "!~" matches_not, |constants| prepare_match(constants, true, false);
    "~*" matches_ignoring_case, |constants| prepare_match(constants, false, true);
    "!~*" matches_not_ignoring_case, |constants| prepare_match(constants, true, true);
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
