//! The text within binary values, for clients whose encoding is not UTF-8.

use alluvium_base::error::{Result, SqlError};

use crate::functions::ValueContext;
use crate::{BaseType, DataType, Datum, text};

/// Converts the text inside a client's binary value to UTF-8. Returns `None` if there is nothing to convert.
pub(super) fn input(bytes: &[u8], data_type: DataType, context: &ValueContext) -> Result<Option<Vec<u8>>> {
    use BaseType::*;
    let decode = |text: &[u8]| -> Result<Vec<u8>> {
        Ok(context.encoding.decode(text)?.map_or_else(|| text.to_vec(), String::into_bytes))
    };
    match data_type.base {
        // The version that some of them begin with is an ASCII byte.
        Text | Varchar | Unknown | Name | Bpchar | Citext | Refcursor | Cstring | PgNodeTree | Enum | Json | Jsonb
        | Jsonpath | Ltree | Lquery | Ltxtquery => decode(bytes).map(Some),
        Hstore => map_pairs(bytes, decode)?.ok_or_else(|| super::malformed(data_type)).map(Some),
        _ => Ok(None),
    }
}

/// Converts the hstore in `out[start..]` to the client encoding.
pub(super) fn convert_pairs(out: &mut Vec<u8>, start: usize, context: &ValueContext) -> Result<()> {
    if context.encoding.is_foreign() {
        let encode = |text: &[u8]| Ok(context.encoding.encode(super::utf8(text)?)?.into_owned());
        let converted = map_pairs(&out[start..], encode)?.expect("the server's own hstore is well formed");
        out.truncate(start);
        out.extend(converted);
    }
    Ok(())
}

/// An hstore with each key and value converted; `None` if it is malformed.
fn map_pairs(bytes: &[u8], convert: impl Fn(&[u8]) -> Result<Vec<u8>>) -> Result<Option<Vec<u8>>> {
    let Some((count, mut rest)) = bytes.split_first_chunk::<4>() else { return Ok(None) };
    let mut out = count.to_vec();
    while let Some((length, behind)) = rest.split_first_chunk::<4>() {
        rest = behind;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
            out.extend(length);
            continue;
        };
        let Some(text) = rest.split_off(..length) else { return Ok(None) };
        let text = convert(text)?;
        out.extend((text.len() as u32).to_be_bytes());
        out.extend(text);
    }
    Ok(rest.is_empty().then_some(out))
}

/// Converts the binary value in `out[start..]` to the client encoding. Fails with 0A000 unless the value's text is
/// ASCII or is a suffix of its binary form.
pub(super) fn convert_sent(
    value: &Datum,
    data_type: DataType,
    out: &mut Vec<u8>,
    start: usize,
    context: &ValueContext,
) -> Result<()> {
    // XML without a declaration of its encoding is UTF-8.
    if !context.encoding.is_foreign() || data_type.base == BaseType::Xml || out[start..].is_ascii() {
        return Ok(());
    }
    let shown = text::to_string(value, data_type, context)?;
    if shown.is_ascii() || !out[start..].ends_with(shown.as_bytes()) {
        return require_ascii(value, data_type, context);
    }
    out.truncate(out.len() - shown.len());
    out.extend_from_slice(&context.encoding.encode(&shown)?);
    Ok(())
}

/// Fails with 0A000 unless the text of a value is ASCII, for types whose binary form is not converted.
pub(super) fn require_ascii(value: &Datum, data_type: DataType, context: &ValueContext) -> Result<()> {
    if text::to_string(value, data_type, context)?.is_ascii() {
        return Ok(());
    }
    let name = data_type.builtin_name();
    let encoding = context.encoding.name();
    Err(SqlError::unsupported(format!("non-ASCII text in a binary {name} for the client encoding {encoding}")))
}
