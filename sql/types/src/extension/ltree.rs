//! The types of the extension `ltree`. See [`crate::scalars::ltree`]. Their binary format is a version number and the text.

use alluvium_base::error::Result;

use super::{ExtensionType, Order};
use crate::functions::comparisons;
use crate::scalars::ltree::{self, pattern, word_query};
use crate::{BaseType, DataType, TypeInfo};

const VERSION: u8 = 1;

/// The definition of the type `ltree`.
pub static LTREE: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Ltree, "ltree", 15_105),
    input: |text, _| ltree::parse(text),
    output: |value, _, out| out.push_str(&ltree::format(value)),
    receive: |message| Ok(receive(ltree::parse, message)),
    send: |value, out| send(ltree::format(value).as_bytes(), out),
    modifier: None,
    functions: &[&comparisons(&[DataType::new(BaseType::Ltree); 2])],
    ..LQUERY
};

/// The definition of the type `lquery`.
pub static LQUERY: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Lquery, "lquery", 15_107),
    input: |text, _| pattern::parse(text),
    output: |value, _, out| out.push_str(&String::from_utf8_lossy(value)),
    receive: |message| Ok(receive(pattern::parse, message)),
    send,
    order: Order::BYTEWISE,
    modifier: None,
    casts: &[],
    functions: &[],
};

/// The definition of the type `ltxtquery`.
pub static LTXTQUERY: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Ltxtquery, "ltxtquery", 15_109),
    input: |text, _| word_query::parse(text),
    receive: |message| Ok(receive(word_query::parse, message)),
    modifier: None,
    ..LQUERY
};

fn receive(parse: fn(&str) -> Result<Vec<u8>>, message: &[u8]) -> Option<Vec<u8>> {
    parse(std::str::from_utf8(message.strip_prefix(&[VERSION])?).ok()?).ok()
}

fn send(text: &[u8], out: &mut Vec<u8>) {
    out.push(VERSION);
    out.extend_from_slice(text);
}
