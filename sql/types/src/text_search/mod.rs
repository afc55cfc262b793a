//! Full-text search.
//!
//! The [`parser`] splits a text into tokens. A configuration ([`objects`]) names the dictionaries that turn each type of token
//! into a lexeme. A [`Vector`] holds the lexemes of a document with their positions, and a [`Query`] is a condition on them.

mod analyzer;
pub mod dictionary;
pub(crate) mod functions;
mod headline;
mod json;
mod lexeme_counts;
mod matching;
pub mod objects;
pub mod parser;
mod position;
pub(crate) mod query;
pub(crate) mod query_parser;
mod rank;
mod rewrite;
mod snowball;
pub mod statistics;
#[cfg(test)]
mod tests;
pub(crate) mod vector;
mod word_lists;

use alluvium_base::error::{SqlError, SqlState};
pub use analyzer::document_vector;
pub use query::{Node, Operand, Operator, Query};
pub use vector::Vector;

/// Length of the longest lexeme.
const MAX_LEXEME_BYTES: usize = 2046;

/// Limit on the lexemes and positions of a vector, and on the lexemes of a query.
const MAX_VALUE_BYTES: usize = (1 << 20) - 1;

fn invalid_parameter(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Appends a lexeme in single quotes.
fn quote(lexeme: &[u8], out: &mut String) {
    out.push('\'');
    for character in String::from_utf8_lossy(lexeme).chars() {
        if matches!(character, '\'' | '\\') {
            out.push(character);
        }
        out.push(character);
    }
    out.push('\'');
}

/// Splits the first `N` bytes off a binary message.
fn take<const N: usize>(message: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = message.split_first_chunk()?;
    *message = rest;
    Some(*first)
}

/// Splits a lexeme and its terminating zero off a binary message.
fn take_lexeme<'a>(message: &mut &'a [u8]) -> Option<&'a str> {
    let end = message.iter().position(|byte| *byte == 0).filter(|end| *end <= MAX_LEXEME_BYTES)?;
    let lexeme = std::str::from_utf8(&message[..end]).ok()?;
    *message = &message[end + 1..];
    Some(lexeme)
}
