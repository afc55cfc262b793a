//! Fuzz targets: functions that take any bytes, and panic if the code under test panics, answers XX000 or breaks a round trip.
//! Each returns whether the input was valid, so that a driver can tell that it gets past the first check.
//!
//! The gate (`tests/fuzz/mod.rs`) and the cargo-fuzz package (`fuzz/`) both compile this module.

mod change;
mod client;
mod copy;
mod gateway;
mod http;
#[cfg(feature = "columnar")]
mod parquet;
mod pgp;
mod replication;
mod session;
mod shapes;
mod values;
mod wire;
mod xml;

use std::path::Path;
use std::sync::Arc;

#[cfg(feature = "columnar")]
pub use self::parquet::{parquet, parquet_form};
use alluvium_base::error::Result;
use alluvium_compute::testing::empty_store;
use alluvium_node::testing::open_server;
use alluvium_session::Server;
pub use change::{change, change_form};
pub use client::client;
pub use copy::copy;
pub use gateway::gateway;
pub use http::http;
pub use pgp::pgp;
pub use replication::replication;
pub use shapes::{ewkb, ewkb_forms, ewkt, geojson};
pub use values::{binary_form, binary_input, text_input};
pub use wire::wire;
pub use xml::xml;

/// Ends the header of an input, which selects a type or options. Also separates the messages of [`wire()`].
pub const SEPARATOR: u8 = b'~';

/// A query string: parsed, printed and parsed again to the same tree, and reduced to its key in the plan cache.
pub fn parser(input: &[u8]) -> bool {
    let Some(text) = client_text(input) else { return false };
    std::hint::black_box(alluvium_syntax::shape(text));
    let Some(statements) = accepted(alluvium_syntax::parse(text)) else { return false };
    for statement in statements {
        assert!(text.contains(&statement.text), "not a part of the query string: {}", statement.text);
        let printed = statement.ast.to_string();
        let again = alluvium_syntax::parse(&printed).unwrap_or_else(|error| panic!("{printed}: {error}"));
        assert!(matches!(again.as_slice(), [again] if again.ast == statement.ast), "changed by printing: {printed}");
        if let alluvium_syntax::ast::Statement::Do(code) = &statement.ast {
            accepted(alluvium_syntax::parse_plpgsql(&code.body, &Default::default()));
        }
    }
    true
}

/// The bytes as text, if the front end would let them through.
fn client_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

fn header_and_body(input: &[u8]) -> Option<(&str, &[u8])> {
    let end = input.iter().position(|byte| *byte == SEPARATOR)?;
    Some((client_text(&input[..end])?, &input[end + 1..]))
}

/// The bytes before the first occurrence of a mark, and those after it.
fn split_at_mark<'a>(input: &'a [u8], mark: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let start = input.windows(mark.len()).position(|window| window == mark)?;
    Some((&input[..start], &input[start + mark.len()..]))
}

/// The value, or `None` after an error that blames the input.
#[track_caller]
fn accepted<T>(result: Result<T>) -> Option<T> {
    if let Err(error) = &result {
        assert!(!error.code().starts_with("XX"), "internal error: {error}");
    }
    result.ok()
}

/// An empty database in memory.
fn server(temporary: &Path) -> Arc<Server> {
    let server = open_server(empty_store(), temporary.to_owned(), Arc::new(|| 0));
    Arc::new(server.expect("an empty store opens"))
}
