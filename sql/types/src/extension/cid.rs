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
    input: |text, _| Ok(crate::text::parse_oid(text, "cid")?.to_be_bytes().to_vec()),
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
