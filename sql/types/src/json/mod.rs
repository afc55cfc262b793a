//! json and jsonb: validation, normalisation, printing, order, storage.
//!
//! A jsonb keeps object keys unique (the last wins) and sorted by length, then bytes, and numbers as exact
//! decimals in the form that numeric prints: two equal documents have one representation but for scales.
//!
//! A [`Jsonb`] holds the stored bytes. A [`JsonRef`] reads them in place, and a [`Draft`] writes new ones.

mod draft;
mod order;
mod parse;
mod print;
mod storage;
#[cfg(test)]
mod storage_tests;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use alluvium_base::error::{SqlError, SqlState};
pub use draft::Draft;
pub use order::{compare, contains, hash};
pub use parse::{parse_draft, parse_jsonb, unquote, validate};
pub use print::{format, format_pretty, quote};
pub use storage::{Json, JsonArray, JsonObject, JsonRef, Jsonb};

use super::Numeric;

/// Nesting beyond which documents are refused: values are walked recursively.
pub const MAX_DEPTH: usize = 1_000;

/// Creates error 54001 for a document beyond [`MAX_DEPTH`].
#[cold]
pub(crate) fn too_deep() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_detail(format!("JSON documents may be nested {MAX_DEPTH} levels deep."))
}

/// The exact value of a number of a jsonb; zero if its digits are damaged.
pub fn to_numeric(digits: &str) -> Numeric {
    Numeric::parse(digits).unwrap_or_default()
}

/// Compares object keys by length, and then bytewise.
#[inline]
fn compare_keys(a: &[u8], b: &[u8]) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}
