//! Search in JSON documents: vectors of their values, and headlines of their strings.

use std::borrow::Cow;

use alluvium_base::error::Result;

use super::analyzer::{Analyzer, vector_of};
use super::invalid_parameter;
use crate::functions::framework::define::string;
use crate::json::{Json, JsonRef};
use crate::{Datum, json};

/// The kinds of scalars in a document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scalar {
    Key,
    String,
    Numeric,
    Boolean,
}

fn text_of(document: &Datum) -> Result<Cow<'_, str>> {
    let Datum::Jsonb(value) = document else { return string(document).map(Cow::Borrowed) };
    let mut text = String::new();
    json::format(value.root(), &mut text)?;
    Ok(text.into())
}

/// The tokens of a valid document as they are written. Punctuation and `null` are no scalars.
fn tokens(mut rest: &str) -> impl Iterator<Item = (Option<Scalar>, &str)> {
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let bytes = rest.as_bytes();
        let word = || bytes.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let (kind, length) = match bytes.first()? {
            b'"' => {
                let mut end = 1;
                while *bytes.get(end)? != b'"' {
                    end += 1 + usize::from(bytes[end] == b'\\');
                }
                let is_key = rest[end + 1..].trim_start().starts_with(':');
                (Some(if is_key { Scalar::Key } else { Scalar::String }), end + 1)
            }
            b't' | b'f' => (Some(Scalar::Boolean), word()),
            b'-' | b'0'..=b'9' => (Some(Scalar::Numeric), word()),
            _ => (None, word().max(1)),
        };
        let token;
        (token, rest) = rest.split_at_checked(length)?;
        Some((kind, token))
    })
}

fn unquote(token: &str) -> Result<Cow<'_, str>> {
    if token.starts_with('"') { json::unquote(token) } else { Ok(token.into()) }
}

/// The kinds that the last argument of `jsonb_to_tsvector` selects.
pub(super) fn selected(filter: JsonRef<'_>) -> Result<Vec<Scalar>> {
    const HINT: &str = "Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\".";
    let flags: Vec<_> = match filter.read()? {
        Json::Object(_) => return Err(invalid_parameter("wrong flag type, only arrays and scalars are allowed")),
        Json::Array(flags) => flags.iter().collect(),
        _ => vec![filter],
    };
    let mut kinds = Vec::new();
    for flag in flags {
        let flag =
            flag.as_str().ok_or_else(|| invalid_parameter("flag array element is not a string").with_hint(HINT))?;
        kinds.extend_from_slice(match flag.to_ascii_lowercase().as_str() {
            "all" => &[Scalar::Key, Scalar::String, Scalar::Numeric, Scalar::Boolean],
            "key" => &[Scalar::Key],
            "string" => &[Scalar::String],
            "numeric" => &[Scalar::Numeric],
            "boolean" => &[Scalar::Boolean],
            _ => return Err(invalid_parameter(format!("wrong flag in flag array: \"{flag}\"")).with_hint(HINT)),
        });
    }
    Ok(kinds)
}

/// Builds a `tsvector` from the JSON scalars of the given kinds. A position is left free after each, so that no phrase
/// spans two.
pub(super) fn vector(analyzer: &mut Analyzer<'_>, document: &Datum, kinds: &[Scalar]) -> Result<Datum> {
    let text = text_of(document)?;
    let mut count = 0;
    let mut words = Vec::new();
    for (_, token) in tokens(&text).filter(|(kind, _)| kind.is_some_and(|kind| kinds.contains(&kind))) {
        let before = words.len();
        analyzer.add_words(&unquote(token)?, &mut count, &mut words)?;
        count += usize::from(words.len() > before);
    }
    vector_of(words)
}

/// The document with each string value replaced.
pub(super) fn map_strings(document: &Datum, mut replace: impl FnMut(&str) -> Result<String>) -> Result<Datum> {
    let text = text_of(document)?;
    let mut out = String::new();
    for (kind, token) in tokens(&text) {
        match kind {
            Some(Scalar::String) => json::quote(&replace(&unquote(token)?)?, &mut out)?,
            _ => out.push_str(token),
        }
    }
    Ok(match document {
        Datum::Jsonb(_) => Datum::Jsonb(json::parse_jsonb(&out)?),
        _ => Datum::Json(out.into()),
    })
}
