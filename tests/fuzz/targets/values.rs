//! Fuzz targets for the input functions of types. The header of an input names the type.

use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, binary, text};

use super::{SEPARATOR, accepted, client_text, header_and_body};

/// A value in text format.
pub fn text_input(input: &[u8]) -> bool {
    from_text(input).inspect(|(value, data_type)| check_output(value, *data_type)).is_some()
}

/// A value in binary format.
pub fn binary_input(input: &[u8]) -> bool {
    let Some((data_type, body)) = typed(input) else { return false };
    let value = accepted(binary::decode(body, data_type, &EvalContext::detached()));
    value.inspect(|value| check_output(value, data_type)).is_some()
}

/// Turns a valid input of [`text_input`] into one of [`binary_input`].
pub fn binary_form(input: &[u8]) -> Option<Vec<u8>> {
    let (value, data_type) = from_text(input)?;
    let mut converted = [header_and_body(input)?.0.as_bytes(), &[SEPARATOR]].concat();
    binary::encode(&value, data_type, &EvalContext::detached(), &mut converted).ok()?;
    Some(converted)
}

pub(super) fn typed(input: &[u8]) -> Option<(DataType, &[u8])> {
    let (name, body) = header_and_body(input)?;
    Some((accepted(DataType::from_name(name))?, body))
}

pub(super) fn from_text(input: &[u8]) -> Option<(Datum, DataType)> {
    let (data_type, body) = typed(input)?;
    Some((accepted(text::parse(client_text(body)?, data_type, &EvalContext::detached()))?, data_type))
}

/// An accepted value can be written in both formats and read again: otherwise a dump of it could not be restored.
fn check_output(value: &Datum, data_type: DataType) {
    let context = EvalContext::detached();
    let printed = text::to_string(value, data_type, &context).expect("an accepted value can be printed");
    text::parse(&printed, data_type, &context).expect("the text output is valid input");
    let mut bytes = Vec::new();
    binary::encode(value, data_type, &context, &mut bytes).expect("an accepted value can be sent");
    binary::decode(&bytes, data_type, &context).expect("the binary output is valid input");
}
