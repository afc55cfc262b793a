//! Unicode normal forms, escapes and case folding.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

use super::pattern::{UNICODE_VERSION, is_assigned};
use crate::functions::framework::define::{scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

/// The signatures of the Unicode functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("normalize", &[T::TEXT], T::TEXT, |_, args| normalized(args).map(Datum::text)),
    scalar("normalize", &[T::TEXT, T::TEXT], T::TEXT, |_, args| normalized(args).map(Datum::text)),
    scalar("is_normalized", &[T::TEXT], T::BOOL, is_normalized),
    scalar("is_normalized", &[T::TEXT, T::TEXT], T::BOOL, is_normalized),
    scalar("unicode_version", &[], T::TEXT, |_, _| Ok(Datum::text(UNICODE_VERSION))),
    scalar("icu_unicode_version", &[], T::TEXT, |_, _| Ok(Datum::text(crate::collation::UNICODE_VERSION))),
    scalar("alluvium_text_version", &[], T::INT4, |context, _| {
        Ok(Datum::Int4(context.text_semantics()?.version() as i32))
    })
    .stable(),
    scalar("unicode_assigned", &[T::TEXT], T::BOOL, |_, args| {
        Ok(Datum::Bool(string(&args[0])?.chars().all(is_assigned)))
    }),
    scalar("unistr", &[T::TEXT], T::TEXT, |_, args| unescape(string(&args[0])?).map(Datum::text)),
    // Character by character, as `lower` under a collation of the C library.
    scalar("casefold", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(super::string::lower(string(&args[0])?)))),
];

/// Returns the characters of the normal form, which can be 18 times as long as the input. The iterator ends early on an
/// interrupt, so the caller must poll afterwards.
fn normal_form(args: &[Datum]) -> Result<Box<dyn Iterator<Item = char> + '_>> {
    let text = string(&args[0])?.chars().take_while(|_| supervision::poll().is_ok());
    let form = args.get(1).map_or(Ok("NFC"), string)?;
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => Box::new(ComposingNormalizerBorrowed::new_nfc().normalize_iter(text)),
        "NFKC" => Box::new(ComposingNormalizerBorrowed::new_nfkc().normalize_iter(text)),
        "NFD" => Box::new(DecomposingNormalizerBorrowed::new_nfd().normalize_iter(text)),
        "NFKD" => Box::new(DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text)),
        _ => {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid normalization form: {form}"),
            ));
        }
    })
}

fn normalized(args: &[Datum]) -> Result<String> {
    let mut out = String::with_capacity(string(&args[0])?.len());
    for c in normal_form(args)? {
        out.push(c);
        memory::check_value_bytes(out.len())?;
    }
    supervision::poll().map(|()| out)
}

fn is_normalized(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let is_same = normal_form(args)?.eq(string(&args[0])?.chars());
    supervision::poll().map(|()| Datum::Bool(is_same))
}

/// Replaces `\XXXX`, `\+XXXXXX`, `\uXXXX`, `\UXXXXXXXX` and `\\`.
fn unescape(mut text: &str) -> Result<String> {
    let unpaired = || SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair");
    let mut out = String::with_capacity(text.len());
    while let Some((before, escape)) = text.split_once('\\') {
        out.push_str(before);
        if let Some(rest) = escape.strip_prefix('\\') {
            out.push('\\');
            text = rest;
            continue;
        }
        let mut code;
        (code, text) = code_point(escape)?;
        if (0xD800..0xDC00).contains(&code) {
            let low;
            (low, text) =
                code_point(text.strip_prefix('\\').filter(|rest| !rest.starts_with('\\')).ok_or_else(unpaired)?)?;
            if !(0xDC00..0xE000).contains(&low) {
                return Err(unpaired());
            }
            code = 0x10000 + ((code & 0x3FF) << 10 | low & 0x3FF);
        }
        out.push(char::from_u32(code).ok_or_else(unpaired)?);
    }
    Ok(out + text)
}

/// The number after a backslash, and the text after it.
fn code_point(escape: &str) -> Result<(u32, &str)> {
    let (start, length) = match escape.as_bytes().first() {
        Some(b'+') => (1, 6),
        Some(b'u') => (1, 4),
        Some(b'U') => (1, 8),
        _ => (0, 4),
    };
    let digits =
        escape.get(start..start + length).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
    match digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) {
        Some(code @ 1..=0x10_FFFF) => Ok((code, &escape[start + length..])),
        Some(code) => {
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid Unicode code point: {code:04X}")))
        }
        None => Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape")
            .with_hint(r"Unicode escapes must be \XXXX, \+XXXXXX, \uXXXX, or \UXXXXXXXX.")),
    }
}
