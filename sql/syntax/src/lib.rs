//! SQL text → syntax tree → SQL text.
//!
//! ```text
//! text ── lexer ──▶ tokens ── grammar ──▶ ast ── print ──▶ text
//! ```
//!
//! The tree follows PostgreSQL's raw parse tree. Names are folded and not resolved, parentheses are gone, and different
//! spellings of one thing make one node. Nothing here reads a catalog or a setting.
//!
//! - The next few tokens decide every choice, so parsing takes time in proportion to the text.
//! - Printing loses nothing: `parse(print(tree)) == tree` for every tree that was parsed. Positions take no part in equality.
//! - The tree of a stored definition also has nodes that no text can produce: see [`ast::Identity`].
//! - The catalog stores such trees in a format of its own, so a node can be changed here without changing any database.
//! - PostgreSQL's syntax that Alluvium does not run is answered with 0A000 and its name, not with a syntax error.
//! - A text has at most [`MAX_STATEMENT_BYTES`] (54000) and nests as deep as the stack allows (54001).

pub mod ast;
mod grammar;
mod keyword;
mod lexer;
mod long_names;
mod nonconforming;
mod parser;
mod precedence;
mod print;
mod redact;
mod shape;
#[cfg(test)]
mod tests;
mod token;
mod unquote;
mod visit;

pub use grammar::{parse, parse_dml, parse_expression, parse_plpgsql, parse_query, parse_type_name};
pub use keyword::{Category, Kw};
pub use lexer::first_keyword;
pub use long_names::for_each_truncated_name;
pub use nonconforming::{with_doubled_backslashes, with_escape_strings};
pub use parser::MAX_STATEMENT_BYTES;
pub use print::{Print, Printer, Style};
pub use redact::{Disclosure, StatementText, without_literals};
pub use shape::{Shape, has_parameters, shape, without_semicolon};
pub use visit::{Visitor, VisitorMut, Walk};
