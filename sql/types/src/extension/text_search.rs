//! The types of full-text search, `tsvector` and `tsquery`. See [`crate::text_search`].

use std::cmp::Ordering;

use alluvium_storage::key::{self, KeyReader, MalformedKey};

use super::{ExtensionType, Order};
use crate::functions::comparisons;
use crate::text_search::{functions, query, query_parser, vector};
use crate::{BaseType, Category, DataType, TypeInfo};

/// The definition of the type `tsvector`.
pub static TSVECTOR: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Tsvector, "tsvector", 3643),
    input: |text, _| vector::parse(text),
    output: |value, _, out| vector::format(value, out),
    receive: |message| Ok(vector::receive(message)),
    send: vector::send,
    order: Order {
        compare: |a, b| vector::sizes(a).cmp(&vector::sizes(b)).then_with(|| compare(vector::sort_key, a, b)),
        put_key: |value, out| put_key(vector::sort_key, value, out),
        take_key,
        ..Order::BYTEWISE
    },
    modifier: None,
    casts: &[],
    functions: &[&comparisons(&[DataType::new(BaseType::Tsvector); 2]), functions::OF_VECTORS, functions::ANALYSIS],
};

/// The definition of the type `tsquery`.
pub static TSQUERY: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Tsquery, "tsquery", 3645),
    input: query_parser::parse,
    output: |value, _, out| query::format(value, out),
    receive: |message| Ok(query::receive(message)),
    send: query::send,
    order: Order {
        compare: |a, b| compare(query::sort_key, a, b),
        put_key: |value, out| put_key(query::sort_key, value, out),
        take_key,
        ..Order::BYTEWISE
    },
    modifier: None,
    casts: &[],
    functions: &[&comparisons(&[DataType::new(BaseType::Tsquery); 2]), functions::OF_QUERIES],
};

impl TypeInfo {
    /// Creates the `pg_type` row of a variable-length type that has only one name.
    pub(crate) const fn variable(base: BaseType, name: &'static str, array_oid: u32) -> Self {
        Self { base, name, sql_name: name, length: -1, category: Category::UserDefined, preferred: false, array_oid }
    }
}

fn compare(sort_key: fn(&[u8]) -> Vec<u8>, a: &[u8], b: &[u8]) -> Ordering {
    if a == b { Ordering::Equal } else { sort_key(a).cmp(&sort_key(b)) }
}

/// Appends an index key, which consists of the sort key followed by the value.
fn put_key(sort_key: fn(&[u8]) -> Vec<u8>, value: &[u8], out: &mut Vec<u8>) {
    key::put_bytes(out, &sort_key(value));
    key::put_bytes(out, value);
}

fn take_key(reader: &mut KeyReader<'_>) -> Result<Vec<u8>, MalformedKey> {
    (Order::BYTEWISE.take_key)(reader)?;
    (Order::BYTEWISE.take_key)(reader)
}
