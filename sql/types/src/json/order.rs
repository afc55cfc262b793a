//! Order, hashing and containment of jsonb values.
//!
//! A comparison cannot fail, and a sort needs a total order. So a damaged container counts as empty, and a damaged number as zero.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use alluvium_base::error::Result;
use alluvium_base::supervision::Polled;

use super::storage::{ARRAY, NUMBER, OBJECT};
use super::{JsonArray, JsonRef, to_numeric};

/// The btree order of jsonb: object > array > boolean > number > string > null; containers by size first.
/// At the top, the empty array comes before everything, as in PostgreSQL.
pub fn compare(a: JsonRef<'_>, b: JsonRef<'_>) -> Ordering {
    let empty = |value: JsonRef<'_>| value.as_array().is_some_and(JsonArray::is_empty);
    match (empty(a), empty(b)) {
        _ if a == b => Ordering::Equal,
        (false, false) => compare_nested(a, b),
        (a, b) => b.cmp(&a),
    }
}

fn compare_nested(a: JsonRef<'_>, b: JsonRef<'_>) -> Ordering {
    match (a.kind(), b.kind()) {
        (NUMBER, NUMBER) if a != b => {
            let number = |value: JsonRef<'_>| std::str::from_utf8(value.content()).map(to_numeric).unwrap_or_default();
            number(a).cmp(&number(b))
        }
        (ARRAY, ARRAY) => {
            let a = a.as_array().unwrap_or_default();
            let b = b.as_array().unwrap_or_default();
            let mut orders = a.iter().zip(b.iter()).map(|(a, b)| compare_nested(a, b));
            a.len().cmp(&b.len()).then_with(|| orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal))
        }
        (OBJECT, OBJECT) => {
            let a = a.as_object().unwrap_or_default();
            let b = b.as_object().unwrap_or_default();
            let pairs = a.entries().zip(b.entries());
            let mut orders = pairs.map(|((x, a), (y, b))| x.cmp(y).then_with(|| compare_nested(a, b)));
            a.len().cmp(&b.len()).then_with(|| orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal))
        }
        (x, y) => x.cmp(&y).then_with(|| a.content().cmp(b.content())),
    }
}

/// Returns the bytes that determine the equality of scalars of one kind. For a number, trailing fractional zeros are
/// excluded.
fn significant(scalar: JsonRef<'_>) -> &[u8] {
    let mut content = scalar.content();
    if scalar.kind() != NUMBER || !content.contains(&b'.') {
        return content;
    }
    while let [rest @ .., b'0'] = content {
        content = rest;
    }
    content.strip_suffix(b".").unwrap_or(content)
}

/// Hashes a document; equal documents hash alike.
pub fn hash<H: Hasher>(value: JsonRef<'_>, state: &mut H) {
    state.write_u8(value.kind());
    if let Some(items) = value.as_array() {
        state.write_usize(items.len());
        for item in items.iter() {
            hash(item, state);
        }
    } else if let Some(members) = value.as_object() {
        state.write_usize(members.len());
        for (key, item) in members.entries() {
            key.hash(state);
            hash(item, state);
        }
    } else {
        significant(value).hash(state);
    }
}

/// Whether `a @> b`.
pub fn contains(a: JsonRef<'_>, b: JsonRef<'_>) -> Result<bool> {
    match a.as_array() {
        // The outermost array may contain a bare scalar.
        Some(items) if !b.is_container() => items.iter().any_polled(|found| contains_nested(found, b)),
        _ => contains_nested(a, b),
    }
}

fn contains_nested(a: JsonRef<'_>, b: JsonRef<'_>) -> Result<bool> {
    match (a.kind(), b.kind()) {
        (OBJECT, OBJECT) => {
            let a = a.as_object().unwrap_or_default();
            let b = b.as_object().unwrap_or_default();
            b.entries()
                .all_polled(|(key, wanted)| a.search(key).map_or(Ok(false), |found| contains_nested(found, wanted)))
        }
        (ARRAY, ARRAY) => {
            let a = a.as_array().unwrap_or_default();
            let b = b.as_array().unwrap_or_default();
            b.iter().all_polled(|wanted| a.iter().any_polled(|found| contains_nested(found, wanted)))
        }
        (x, y) => Ok(x == y && significant(a) == significant(b)),
    }
}
