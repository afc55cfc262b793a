//! Command identifiers: `cid`. The stored form and the binary format are four bytes, big-endian.

use std::fmt::Write;

use super::{ExtensionType, Order};
use crate::functions::framework::define::scalar;
use crate::{BaseType, Category, DataType, Datum, TypeInfo};

/// `cid`. Its only operator is `=`.
pub static CID: ExtensionType = ExtensionType {
    info: TypeInfo {
        base: BaseType::Cid,
        name: "cid",
        sql_name: "cid",
        length: 4,
        category: Category::UserDefined,
        preferred: false,
        array_oid: 1012,
    },
    input: |text, _| Ok(parse(text).to_be_bytes().to_vec()),
    output: |value, _, out| {
        let _ = write!(out, "{}", value.iter().fold(0_u32, |number, byte| (number << 8) | u32::from(*byte)));
    },
    receive: |message| Ok((message.len() == 4).then(|| message.to_vec())),
    send: |value, out| out.extend_from_slice(value),
    order: Order::fixed::<4>(),
    modifier: None,
    casts: &[],
    functions: &[&[scalar("=", &[DataType::new(BaseType::Cid); 2], DataType::BOOL, |_, args| {
        Ok(Datum::Bool(args[0].compare(&args[1]).is_eq()))
    })
    .infix()]],
};

/// The low 32 bits of the number that the text begins with, in C's notation. PostgreSQL 15 refuses no text.
fn parse(text: &str) -> u32 {
    let text = text.trim_ascii_start();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    let mut digits = digits.chars().map_while(|digit| digit.to_digit(radix));
    match digits.try_fold(0_u64, |number, digit| number.checked_mul(radix.into())?.checked_add(digit.into())) {
        Some(number) if text.starts_with('-') => number.wrapping_neg() as u32,
        Some(number) => number as u32,
        None => u32::MAX,
    }
}
