//! The functions that cut or search a text, on borrowed strings. Each has an ordinary body and a [`PreparedFunction`] one over the same code.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;
use memchr::memmem::Finder;

use super::string::append;
use crate::functions::framework::define::{int4, scalar, string};
use crate::functions::{PreparedFunction, ScalarFunction};
use crate::{DataType as T, Datum};

/// Defines functions that return a part of their first argument. `read` converts the other arguments to what `cut` takes.
macro_rules! parts {
    ($($name:literal $args:tt = $cut:expr, $read:expr;)*) => {
        &[$(
            scalar($name, &$args, T::TEXT, |_, args| Ok(Datum::text($cut(string(&args[0])?, &$read(&args[1..])?)?)))
                .prepared(|constants| {
                    let read = $read(constants)?;
                    PreparedFunction::part(move |text| $cut(text, &read).map(Some))
                })
        ),*]
    };
}

/// The signatures of the functions that return a part of a text.
pub static PARTS: &[ScalarFunction] = parts! {
    "substr" [T::TEXT, T::INT4] = substring, range;
    "substr" [T::TEXT, T::INT4, T::INT4] = substring, range;
    "substring" [T::TEXT, T::INT4] = substring, range;
    "substring" [T::TEXT, T::INT4, T::INT4] = substring, range;
    "left" [T::TEXT, T::INT4] = left, count;
    "right" [T::TEXT, T::INT4] = right, count;
    "btrim" [T::TEXT] = trim_both, trimmed;
    "btrim" [T::TEXT, T::TEXT] = trim_both, trimmed;
    "ltrim" [T::TEXT] = trim_start, trimmed;
    "ltrim" [T::TEXT, T::TEXT] = trim_start, trimmed;
    "rtrim" [T::TEXT] = trim_end, trimmed;
    "rtrim" [T::TEXT, T::TEXT] = trim_end, trimmed;
};

/// The signatures of the functions that search a text for another.
pub static SEARCHES: &[ScalarFunction] = &[
    scalar("split_part", &[T::TEXT, T::TEXT, T::INT4], T::TEXT, |_, args| {
        split_part(string(&args[0])?, &Needle::new(string(&args[1])?), int4(&args[2])?).map(Datum::text)
    })
    .prepared(|constants| {
        let separator = Needle::kept(string(&constants[0])?);
        let field = int4(&constants[1])?;
        PreparedFunction::part(move |text| split_part(text, &separator, field).map(Some))
    }),
    scalar("replace", &[T::TEXT; 3], T::TEXT, |_, args| {
        let mut out = String::new();
        replace(string(&args[0])?, &Needle::new(string(&args[1])?), string(&args[2])?, &mut out)?;
        let _reserved = alluvium_base::memory::reserve(out.len())?;
        Ok(Datum::text(out))
    })
    .prepared(|constants| {
        let old = Needle::kept(string(&constants[0])?);
        let new = string(&constants[1])?.to_owned();
        PreparedFunction::rewrite(move |text, out| replace(text, &old, &new, out))
    }),
    scalar("position", &[T::TEXT; 2], T::INT4, |_, args| position(string(&args[0])?, string(&args[1])?))
        .prepared(prepare_position),
    scalar("strpos", &[T::TEXT; 2], T::INT4, |_, args| position(string(&args[0])?, string(&args[1])?))
        .prepared(prepare_position),
    scalar("starts_with", &[T::TEXT; 2], T::BOOL, |_, args| {
        Ok(Datum::Bool(string(&args[0])?.starts_with(string(&args[1])?)))
    })
    .prepared(|constants| {
        let prefix = string(&constants[0])?.to_owned();
        PreparedFunction::test(move |text| Ok(text.starts_with(&prefix)))
    }),
];

/// A text that is searched for. In UTF-8, equal bytes are always equal characters.
pub enum Needle<'n> {
    /// A single byte, which needs no preparation.
    Byte(u8),
    /// A text for a few searches.
    Borrowed(&'n str),
    /// A text for many searches.
    Kept(Box<Finder<'static>>),
}

impl<'n> Needle<'n> {
    /// Creates a needle for a few searches.
    pub fn new(text: &'n str) -> Self {
        if let [byte] = text.as_bytes() { Self::Byte(*byte) } else { Self::Borrowed(text) }
    }

    /// Creates a needle for many searches.
    pub fn kept(text: &str) -> Needle<'static> {
        if let [byte] = text.as_bytes() {
            Needle::Byte(*byte)
        } else {
            Needle::Kept(Box::new(Finder::new(text).into_owned()))
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Byte(_) => 1,
            Self::Borrowed(text) => text.len(),
            Self::Kept(finder) => finder.needle().len(),
        }
    }

    /// Returns the parts of a text before and after the first occurrence.
    #[inline]
    pub fn split_once<'t>(&self, text: &'t str) -> Option<(&'t str, &'t str)> {
        let at = match self {
            Self::Byte(byte) => memchr::memchr(*byte, text.as_bytes()),
            Self::Borrowed(own) => memchr::memmem::find(text.as_bytes(), own.as_bytes()),
            Self::Kept(finder) => finder.find(text.as_bytes()),
        }?;
        Some((&text[..at], &text[at + self.len()..]))
    }

    /// Returns the parts of a text between the occurrences. An empty needle occurs nowhere.
    #[inline]
    fn split<'t>(&self, text: &'t str) -> impl Iterator<Item = &'t str> {
        let mut rest = Some(text);
        std::iter::from_fn(move || {
            let text = rest?;
            let found = (self.len() > 0).then(|| self.split_once(text)).flatten();
            rest = found.map(|(_, after)| after);
            Some(found.map_or(text, |(before, _)| before))
        })
    }

    /// Returns the elements that `string_to_array` makes of a text. An empty text has none.
    #[inline]
    pub fn fields<'t>(&self, text: &'t str) -> impl Iterator<Item = &'t str> {
        self.split(text).skip(usize::from(text.is_empty()))
    }
}

/// Returns the byte position of a character, or the end.
pub(super) fn character_at(text: &str, index: usize) -> usize {
    let if_ascii = index.min(text.len());
    if text.as_bytes()[..if_ascii].is_ascii() {
        return if_ascii;
    }
    text.char_indices().nth(index).map_or(text.len(), |(at, _)| at)
}

/// Returns the byte position of the last `count` characters.
fn start_of_last(text: &str, count: usize) -> usize {
    text.char_indices().rev().take(count).last().map_or(text.len(), |(at, _)| at)
}

/// Converts a 1-based start and an optional length to a 0-based start and an exclusive end. Fails with 22011 for a negative length.
pub(super) fn range(bounds: &[Datum]) -> Result<(usize, Option<usize>)> {
    let start = i64::from(int4(&bounds[0])?);
    let Some(length) = bounds.get(1) else { return Ok(((start - 1).max(0) as usize, None)) };
    let length = i64::from(int4(length)?);
    if length < 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    Ok(((start - 1).max(0) as usize, Some((start - 1 + length).max(0) as usize)))
}

fn substring<'t>(text: &'t str, bounds: &(usize, Option<usize>)) -> Result<&'t str> {
    let (start, end) = bounds;
    let rest = &text[character_at(text, *start)..];
    Ok(end.map_or(rest, |end| &rest[..character_at(rest, end.saturating_sub(*start))]))
}

fn count(args: &[Datum]) -> Result<i32> {
    int4(&args[0])
}

/// Returns the first `count` characters, or all but the last `-count`.
fn left<'t>(text: &'t str, count: &i32) -> Result<&'t str> {
    let find = if *count >= 0 { character_at } else { start_of_last };
    Ok(&text[..find(text, count.unsigned_abs() as usize)])
}

/// Returns the last `count` characters, or all but the first `-count`.
fn right<'t>(text: &'t str, count: &i32) -> Result<&'t str> {
    let find = if *count >= 0 { start_of_last } else { character_at };
    Ok(&text[find(text, count.unsigned_abs() as usize)..])
}

/// Returns the characters that are trimmed, or `None` for the blank.
fn trimmed(args: &[Datum]) -> Result<Option<String>> {
    args.first().map(|set| string(set).map(str::to_owned)).transpose()
}

fn is_in(set: &Option<String>, character: char) -> bool {
    set.as_ref().map_or(character == ' ', |set| set.contains(character)) && poll().is_ok()
}

fn trim_start<'t>(text: &'t str, set: &Option<String>) -> Result<&'t str> {
    let rest = text.trim_start_matches(|character| is_in(set, character));
    poll().map(|()| rest)
}

fn trim_end<'t>(text: &'t str, set: &Option<String>) -> Result<&'t str> {
    let rest = text.trim_end_matches(|character| is_in(set, character));
    poll().map(|()| rest)
}

fn trim_both<'t>(text: &'t str, set: &Option<String>) -> Result<&'t str> {
    trim_end(trim_start(text, set)?, set)
}

/// Converts the field number of `split_part` to an index from the end that its sign selects. Fails with 22023 for 0.
pub(super) fn field_index(field: i32) -> Result<usize> {
    let zero = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "field position must not be zero");
    (field.unsigned_abs() as usize).checked_sub(1).ok_or_else(zero)
}

fn split_part<'t>(text: &'t str, separator: &Needle<'_>, field: i32) -> Result<&'t str> {
    let index = field_index(field)?;
    // Occurrences are found from the left, also if they are counted from the right.
    let index = if field > 0 { Some(index) } else { separator.split(text).count().checked_sub(index + 1) };
    Ok(index.and_then(|index| separator.split(text).nth(index)).unwrap_or(""))
}

fn replace(text: &str, old: &Needle<'_>, new: &str, out: &mut String) -> Result<()> {
    for (number, part) in old.split(text).enumerate() {
        if number > 0 {
            append(out, new)?;
        }
        out.push_str(part);
    }
    Ok(())
}

fn find(text: &str, wanted: &Needle<'_>) -> i32 {
    wanted.split_once(text).map_or(0, |(before, _)| before.chars().count() as i32 + 1)
}

pub(crate) fn position(text: &str, wanted: &str) -> Result<Datum> {
    Ok(Datum::Int4(find(text, &Needle::new(wanted))))
}

fn prepare_position(constants: &[Datum]) -> Result<PreparedFunction> {
    let wanted = Needle::kept(string(&constants[0])?);
    Ok(PreparedFunction::Position(Box::new(move |text| Ok(find(text, &wanted)))))
}
