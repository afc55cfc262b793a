//! Functions of regular expressions.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::pattern::{Classes, Found, Matches, Options, Pattern};
use crate::functions::framework::define::{bytea, int4, scalar, string};
use crate::functions::{FunctionRows, PreparedFunction, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

const TEXTS: T = T::array_of(BaseType::Text);
const S: T = T::TEXT;
const I: T = T::INT4;

/// The signatures of the regular expression functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("substring", &[S, S], S, |_, args| {
        let pattern = Pattern::new(string(&args[1])?, Options::default())?;
        Ok(first_capture(&pattern, string(&args[0])?)?.map_or(Datum::Null, Datum::text))
    })
    .prepared(|constants| {
        let pattern = Pattern::new(string(&constants[0])?, Options::default())?;
        PreparedFunction::part(move |text| first_capture(&pattern, text))
    }),
    scalar("substring", &[S, S, S], S, |_, args| {
        let pattern = Pattern::new(&similar(string(&args[1])?, escape(&args[2])?)?, Options::default())?;
        Ok(first_capture(&pattern, string(&args[0])?)?.map_or(Datum::Null, Datum::text))
    }),
    scalar("similar_to_escape", &[S], S, |_, args| similar(string(&args[0])?, Some('\\')).map(Datum::text)),
    scalar("similar_to_escape", &[S, S], S, |_, args| similar(string(&args[0])?, escape(&args[1])?).map(Datum::text)),
    scalar("like_escape", &[S, S], S, |_, args| Ok(Datum::text(like_escape(string(&args[0])?, escape(&args[1])?)))),
    scalar("like_escape", &[T::BYTEA; 2], T::BYTEA, |_, args| {
        // Each byte is treated as the character with its number.
        let characters = |value| bytea(value).map(|bytes| bytes.iter().copied().map(char::from).collect::<String>());
        let pattern = like_escape(&characters(&args[0])?, escape(&Datum::text(characters(&args[1])?))?);
        Ok(Datum::Bytea(pattern.chars().map(|character| character as u8).collect()))
    }),
    scalar("regexp_replace", &[S, S, S], S, |_, args| replace(args, "", 1, None)).prepared(prepare_replace),
    scalar("regexp_replace", &[S, S, S, S], S, |_, args| replace(args, flags_not_number(&args[3])?, 1, None))
        .prepared(prepare_replace),
    scalar("regexp_replace", &[S, S, S, I], S, |_, args| replace(args, "", int4(&args[3])?, None)),
    scalar("regexp_replace", &[S, S, S, I, I], S, |_, args| replace(args, "", int4(&args[3])?, Some(int4(&args[4])?))),
    scalar("regexp_replace", &[S, S, S, I, I, S], S, |_, args| {
        replace(args, string(&args[5])?, int4(&args[3])?, Some(int4(&args[4])?))
    }),
    scalar("regexp_match", &[S, S], TEXTS, |_, args| single_match(args, "")).prepared(|constants| {
        let pattern = compile("regexp_match", &constants[0], "")?;
        PreparedFunction::value(move |_, text| first_groups(&pattern, string(text)?))
    }),
    scalar("regexp_match", &[S, S, S], TEXTS, |_, args| single_match(args, string(&args[2])?)),
    scalar("regexp_like", &[S, S], T::BOOL, |_, args| {
        Ok(Datum::Bool(compile("regexp_like", &args[1], "")?.is_match(string(&args[0])?)?))
    })
    .prepared(prepare_like),
    scalar("regexp_like", &[S, S, S], T::BOOL, |_, args| {
        Ok(Datum::Bool(compile("regexp_like", &args[1], string(&args[2])?)?.is_match(string(&args[0])?)?))
    })
    .prepared(prepare_like),
    scalar("regexp_count", &[S, S], I, count),
    scalar("regexp_count", &[S, S, I], I, count),
    scalar("regexp_count", &[S, S, I, S], I, count),
    scalar("regexp_instr", &[S, S], I, instr),
    scalar("regexp_instr", &[S, S, I], I, instr),
    scalar("regexp_instr", &[S, S, I, I], I, instr),
    scalar("regexp_instr", &[S, S, I, I, I], I, instr),
    scalar("regexp_instr", &[S, S, I, I, I, S], I, instr),
    scalar("regexp_instr", &[S, S, I, I, I, S, I], I, instr),
    scalar("regexp_substr", &[S, S], S, substr),
    scalar("regexp_substr", &[S, S, I], S, substr),
    scalar("regexp_substr", &[S, S, I, I], S, substr),
    scalar("regexp_substr", &[S, S, I, I, S], S, substr),
    scalar("regexp_substr", &[S, S, I, I, S, I], S, substr),
    scalar("regexp_split_to_array", &[S, S], TEXTS, |_, args| split(args, "regexp_split_to_array").and_then(texts)),
    scalar("regexp_split_to_array", &[S, S, S], TEXTS, |_, args| split(args, "regexp_split_to_array").and_then(texts)),
];

/// The set-returning regular expression functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "regexp_matches",
        args: &[S, S],
        columns: &[("regexp_matches", TEXTS)],
        body: TableBody::Plain(matches),
    },
    TableFunction {
        name: "regexp_matches",
        args: &[S, S, S],
        columns: &[("regexp_matches", TEXTS)],
        body: TableBody::Plain(matches),
    },
    TableFunction {
        name: "regexp_split_to_table",
        args: &[S, S],
        columns: &[("regexp_split_to_table", S)],
        body: TableBody::Plain(split_to_table),
    },
    TableFunction {
        name: "regexp_split_to_table",
        args: &[S, S, S],
        columns: &[("regexp_split_to_table", S)],
        body: TableBody::Plain(split_to_table),
    },
];

fn out_of_range(name: &str, value: i32) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"{name}\": {value}"))
}

fn escape(value: &Datum) -> Result<Option<char>> {
    let mut characters = string(value)?.chars();
    match (characters.next(), characters.next()) {
        (escape, None) => Ok(escape),
        _ => Err(SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Escape string must be empty or one character.")),
    }
}

/// Rewrites a LIKE pattern that has another escape character, or none, so that it uses the backslash.
fn like_escape(pattern: &str, escape: Option<char>) -> String {
    if escape == Some('\\') {
        return pattern.to_owned();
    }
    let mut out = String::with_capacity(pattern.len());
    let mut escaped = false;
    for next in pattern.chars() {
        if Some(next) == escape && !escaped {
            out.push('\\');
            escaped = true;
            continue;
        }
        if next == '\\' && !escaped {
            out.push('\\');
        }
        out.push(next);
        escaped = false;
    }
    out
}

/// The scan position within a bracket expression of a pattern.
#[derive(Default)]
struct Brackets {
    /// The bracket nesting depth: 0 outside a bracket expression, and 2 within `[:` … `:]`.
    depth: u32,
    /// The position in the bracket expression: 1 after the opening bracket, 2 after a leading caret, and then
    /// [`Brackets::INSIDE`].
    place: u32,
}

impl Brackets {
    /// The position from which a closing bracket ends the bracket expression.
    const INSIDE: u32 = 3;

    fn take(&mut self, next: char) {
        match next {
            '[' if self.depth == 0 => (self.depth, self.place) = (1, 1),
            ']' if self.place >= Self::INSIDE => self.depth -= 1,
            '[' => (self.depth, self.place) = (self.depth + 1, Self::INSIDE),
            '^' if self.place < Self::INSIDE => self.place += 1,
            _ => self.place = Self::INSIDE,
        }
    }
}

/// A pattern of SIMILAR TO as a regular expression. Two escaped quotes enclose the part that SUBSTRING gives.
fn similar(pattern: &str, escape: Option<char>) -> Result<String> {
    let (classes, pattern) = Classes::split_mark(pattern);
    let mut out = format!("{}^(?:", classes.mark());
    let mut chars = pattern.chars();
    let mut brackets = Brackets::default();
    let mut quotes = 0;
    while let Some(next) = chars.next() {
        match next {
            _ if Some(next) == escape => match chars.next() {
                Some('"') if brackets.depth == 0 => {
                    quotes += 1;
                    out.push_str(match quotes {
                        // The text before the part takes as little as it can.
                        1 => "){1,1}?(",
                        2 => "){1,1}(?:",
                        _ => {
                            let message =
                                "SQL regular expression may not contain more than two escape-double-quote separators";
                            return Err(SqlError::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, message));
                        }
                    });
                }
                // Also letters: \d and its like are classes here too.
                Some(escaped) => {
                    brackets.place = Brackets::INSIDE;
                    out.extend(['\\', escaped]);
                }
                None => {}
            },
            _ if next == '[' || brackets.depth > 0 => {
                if next == '\\' {
                    out.push('\\');
                }
                out.push(next);
                brackets.take(next);
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '\\' | '.' | '^' | '$' => {
                out.push('\\');
                out.push(next);
            }
            _ => out.push(next),
        }
    }
    out.push_str(")$");
    Ok(out)
}

pub(crate) fn texts(parts: Vec<Datum>) -> Result<Datum> {
    Ok(Parts::of(parts)?.into_list(T::TEXT))
}

/// Parses regular expression flags. Returns the options, and whether `g` was given.
fn options(flags: &str) -> Result<(Options, bool)> {
    let mut options = Options::default();
    let mut all = false;
    for flag in flags.chars() {
        if flag == 'g' {
            all = true;
        } else if !options.take(flag) {
            let message = format!("invalid regular expression option: \"{flag}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    }
    Ok((options, all))
}

/// Compiles a pattern for a function that does not support the flag `g`.
fn compile(function: &str, pattern: &Datum, flags: &str) -> Result<Arc<Pattern>> {
    let (options, all) = options(flags)?;
    if all {
        let message = format!("{function}() does not support the \"global\" option");
        let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let hinted = function == "regexp_match";
        return Err(if hinted { error.with_hint("Use the regexp_matches function instead.") } else { error });
    }
    Pattern::new(string(pattern)?, options)
}

fn group(text: &str, found: &Found, group: usize) -> Datum {
    found.get(group).copied().flatten().map_or(Datum::Null, |(from, to)| Datum::text(&text[from..to]))
}

/// Returns the texts of the capture groups, or the whole match if the pattern has no groups.
fn groups(text: &str, found: &Found) -> Result<Datum> {
    let numbers = usize::from(found.len() > 1)..found.len();
    Ok(Parts::collect(numbers.map(|at| Ok(group(text, found, at))))?.into_list(T::TEXT))
}

/// Converts a 1-based character position to a byte offset. A position beyond the end of the text gives an offset beyond
/// the end.
fn start_at(text: &str, start: i32) -> Result<usize> {
    match start {
        ..1 => Err(out_of_range("start", start)),
        _ => {
            Ok(text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(start as usize - 1).unwrap_or(usize::MAX))
        }
    }
}

pub(crate) fn single_match(args: &[Datum], flags: &str) -> Result<Datum> {
    first_groups(&*compile("regexp_match", &args[1], flags)?, string(&args[0])?)
}

fn first_groups(pattern: &Pattern, text: &str) -> Result<Datum> {
    pattern.find(text, 0)?.map_or(Ok(Datum::Null), |found| groups(text, &found))
}

/// Returns the first group of the first match, or the whole match if the pattern has no groups.
fn first_capture<'t>(pattern: &Pattern, text: &'t str) -> Result<Option<&'t str>> {
    let span = pattern.find(text, 0)?.and_then(|found| found[usize::from(found.len() > 1)]);
    Ok(span.map(|(from, to)| &text[from..to]))
}

fn prepare_like(constants: &[Datum]) -> Result<PreparedFunction> {
    let pattern = compile("regexp_like", &constants[0], constants.get(1).map_or(Ok(""), string)?)?;
    PreparedFunction::test(move |text| pattern.is_match(text))
}

fn prepare_replace(constants: &[Datum]) -> Result<PreparedFunction> {
    let (options, all) = options(constants.get(2).map_or(Ok(""), flags_not_number)?)?;
    let pattern = Pattern::new(string(&constants[0])?, options)?;
    let replacement = string(&constants[1])?.to_owned();
    PreparedFunction::rewrite(move |text, out| {
        put_replaced(text, pattern.matches(text, 0), usize::from(!all), &replacement, out)
    })
}

/// Returns the flags argument. Fails with a hint if it begins with a digit, because it was probably meant as a start
/// position.
fn flags_not_number(flags: &Datum) -> Result<&str> {
    let flags = string(flags)?;
    if flags.starts_with(|c: char| c.is_ascii_digit()) {
        let message = format!("invalid regular expression option: \"{}\"", &flags[..1]);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_hint("If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly."));
    }
    Ok(flags)
}

/// Replaces the `wanted`th match from `start` on. Replaces all matches if `wanted` is 0, or if it is absent and the
/// flags include `g`.
pub(crate) fn replace(args: &[Datum], flags: &str, start: i32, wanted: Option<i32>) -> Result<Datum> {
    let (options, all) = options(flags)?;
    let wanted = match wanted {
        Some(number @ ..0) => return Err(out_of_range("n", number)),
        Some(number) => number as usize,
        None => usize::from(!all),
    };
    let pattern = Pattern::new(string(&args[1])?, options)?;
    let text = string(&args[0])?;
    let mut out = String::new();
    put_replaced(text, pattern.matches(text, start_at(text, start)?), wanted, string(&args[2])?, &mut out)?;
    Ok(Datum::text(out))
}

/// Appends a text in which the `wanted`th of its matches is replaced, or each if `wanted` is 0.
fn put_replaced(text: &str, matches: Matches<'_>, wanted: usize, replacement: &str, out: &mut String) -> Result<()> {
    let mut copied = 0;
    for (number, found) in (1..).zip(matches) {
        let found = found?;
        let Some((from, to)) = found[0] else { break };
        if wanted == 0 || number == wanted {
            out.push_str(&text[copied..from]);
            fill(text, &found, replacement, out)?;
            copied = to;
        }
        if number == wanted {
            break;
        }
    }
    out.push_str(&text[copied..]);
    Ok(())
}

/// Appends the replacement text for a match. `\1` to `\9` stand for groups, `\&` for the whole match, and `\\` for a
/// backslash.
fn fill(text: &str, found: &Found, replacement: &str, out: &mut String) -> Result<()> {
    let put = |group: usize, out: &mut String| {
        let (from, to) = found.get(group).copied().flatten().unwrap_or((0, 0));
        super::string::append(out, &text[from..to])
    };
    let mut characters = replacement.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            out.push(character);
            continue;
        }
        match characters.next() {
            Some('&') => put(0, out)?,
            Some(digit @ '1'..='9') => put(digit as usize - '0' as usize, out)?,
            Some('\\') | None => out.push('\\'),
            Some(other) => out.extend(['\\', other]),
        }
    }
    alluvium_base::memory::check_value_bytes(out.len())
}

fn count(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let pattern = compile("regexp_count", &args[1], args.get(3).map_or(Ok(""), string)?)?;
    let text = string(&args[0])?;
    let from = start_at(text, args.get(2).map_or(Ok(1), int4)?)?;
    pattern.matches(text, from).try_fold(0, |count, found| found.map(|_| count + 1)).map(Datum::Int4)
}

/// The match and the group that `regexp_instr` and `regexp_substr` are asked for; `rest` begins at the flags.
fn chosen(function: &str, args: &[Datum], rest: usize) -> Result<Option<(usize, usize)>> {
    let text = string(&args[0])?;
    let number = args.get(3).map_or(Ok(1), int4)?;
    if number <= 0 {
        return Err(out_of_range("n", number));
    }
    let part = args.get(rest + 1).map_or(Ok(0), int4)?;
    if part < 0 {
        return Err(out_of_range("subexpr", part));
    }
    let pattern = compile(function, &args[1], args.get(rest).map_or(Ok(""), string)?)?;
    let from = start_at(text, args.get(2).map_or(Ok(1), int4)?)?;
    // An error ends the matches, so it must not be skipped.
    let mut matches = (1..).zip(pattern.matches(text, from));
    let found = matches.find(|(at, found)| *at == number || found.is_err()).map(|(_, found)| found).transpose()?;
    Ok(found.and_then(|found| found.get(part as usize).copied().flatten()))
}

fn instr(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let end = args.get(4).map_or(Ok(0), int4)?;
    if !matches!(end, 0 | 1) {
        return Err(out_of_range("endoption", end));
    }
    let text = string(&args[0])?;
    let place = chosen("regexp_instr", args, 5)?
        .map_or(0, |(from, to)| text[..if end == 0 { from } else { to }].chars().count() as i32 + 1);
    Ok(Datum::Int4(place))
}

fn substr(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let text = string(&args[0])?;
    Ok(chosen("regexp_substr", args, 4)?.map_or(Datum::Null, |(from, to)| Datum::text(&text[from..to])))
}

/// Splits a text at the matches of a pattern. Empty matches at either end, or directly after another match, are
/// ignored.
pub(crate) fn split(args: &[Datum], function: &str) -> Result<Vec<Datum>> {
    let text = string(&args[0])?;
    let pattern = compile(function, &args[1], args.get(2).map_or(Ok(""), string)?)?;
    let mut parts = Vec::new();
    let mut copied = 0;
    let mut previous_end = 0;
    for found in pattern.matches(text, 0) {
        let Some((from, to)) = found?[0] else { continue };
        if from < text.len() && to > previous_end {
            parts.push(Datum::text(&text[copied..from]));
            copied = to;
        }
        previous_end = to;
    }
    parts.push(Datum::text(&text[copied..]));
    Ok(parts)
}

pub(crate) fn matches(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    if args.iter().any(Datum::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    let (options, all) = options(args.get(2).map_or(Ok(""), string)?)?;
    let text = string(&args[0])?;
    let pattern = Pattern::new(string(&args[1])?, options)?;
    let found: Vec<_> = pattern.matches(text, 0).take(if all { usize::MAX } else { 1 }).collect::<Result<_>>()?;
    let text = args[0].clone();
    Ok(Box::new(found.into_iter().map(move |found| Ok(vec![groups(string(&text)?, &found)?]))))
}

pub(crate) fn split_to_table(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    if args.iter().any(Datum::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    Ok(Box::new(split(args, "regexp_split_to_table")?.into_iter().map(|part| Ok(vec![part]))))
}
