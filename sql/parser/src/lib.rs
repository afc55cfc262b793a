//! SQL text → statements. Queries, expressions, INSERT, UPDATE and DELETE are read by a grammar of our own (`grammar`), all else by
//! sqlparser, whose trees both make. What sqlparser lacks of Postgres' syntax is rewritten in the token stream before
//! (`rewrite`), and errors are turned into Postgres' (`syntax error at or near "x"`, with position).
//!
//! Bounds: text of [`MAX_STATEMENT_BYTES`], nesting as deep as the stack allows ([`crate::stack`]); beyond them 54000 or
//! 54001.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// Modules of this crate reach these as `crate::…`.
extern crate self as parser;

use base::{error, stack, store};

mod commands;
mod conflict_target;
mod cursor;
mod grammar;
mod limits;
mod literals;
mod locking;
mod names;
mod new_collation;
mod other_dialects;
mod parts;
mod position;
mod redact;
mod rewrite;
mod shape;
pub mod syntax;
mod table_elements;
#[cfg(test)]
mod tests;
mod view_clauses;
mod visit;

use std::sync::Arc;

use sqlparser::ast::{self, Statement};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

pub use commands::{Command, command};
pub use conflict_target::carried_target;
pub use cursor::{current_of, is_move};
pub use grammar::{ROWS_FROM, inserted_part, merge_overriding};
pub use limits::MAX_STATEMENT_BYTES;
pub use locking::{lock_clause, lock_clause_name};
pub use names::{MAX_NAME_BYTES, fold, identifier, split_name, truncate_name};
pub use new_collation::new_collation;
use position::Places;
pub use position::{byte_offset, character_position};
pub use redact::{without_literals, without_passwords};
pub use rewrite::{
    Overriding, copy_forces_all_quotes, copy_matches_header, is_unlogged, is_without_data, overriding, symmetric,
};

pub use shape::{Literal, Shape, shape, takes_values, without_semicolon};
pub use table_elements::{TableLike, included_column, table_like};
pub use view_clauses::has_no_data;
pub use visit::{TreeVisitor, modifies_data, visit};

use crate::error::{Result, SqlError, SqlState};
use grammar::Postgres;

/// EXCLUDE: rows that are left out of the frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FrameExclusion {
    #[default]
    None,
    CurrentRow,
    /// The current row with its peers.
    Group,
    /// Its peers without itself.
    Ties,
}

impl FrameExclusion {
    /// As SQL writes it.
    pub fn sql(self) -> &'static str {
        match self {
            Self::None => "NO OTHERS",
            Self::CurrentRow => "CURRENT ROW",
            Self::Group => "GROUP",
            Self::Ties => "TIES",
        }
    }
}

/// One statement of a query string.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    /// Syntax tree. Its spans are lines and columns of `source`.
    pub ast: Statement,
    /// The statement's own text, without the semicolon.
    pub text: String,
    /// The whole query string, which error positions refer to.
    pub source: Arc<str>,
    /// Whether the statement runs in an implicit transaction block: as one of several in a query string, or inside DO.
    pub in_implicit_block: bool,
}

/// Parses a query string of any number of statements separated by semicolons.
pub fn parse(text: &str) -> Result<Vec<ParsedStatement>> {
    limits::check_length(text)?;
    let tokens = tokenize(text)?;
    let source: Arc<str> = Arc::from(text);
    let mut statements = Vec::new();
    let mut places = Places::new(text);
    for statement in tokens.split(|token| token.token == Token::SemiColon) {
        let (Some(first), Some(last)) = (statement.first(), statement.last()) else { continue };
        let start = places.offset_of(first.span.start);
        let own = &text[start..places.offset_of(last.span.end)];
        let ast = parse_tokens(statement.to_vec(), own, text)?;
        statements.push(ParsedStatement { ast, text: own.to_owned(), source: source.clone(), in_implicit_block: true });
    }
    if let [only] = statements.as_mut_slice() {
        only.in_implicit_block = false;
    }
    Ok(statements)
}

/// Parses one query (a view's definition).
pub fn parse_query(text: &str) -> Result<Box<ast::Query>> {
    let mut statements = parse(text)?;
    match (statements.pop().map(|statement| statement.ast), statements.is_empty()) {
        (Some(Statement::Query(query)), true) => Ok(query),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "a single query is expected")),
    }
}

/// Parses one scalar expression (a default or a check condition).
pub fn parse_expression(text: &str) -> Result<ast::Expr> {
    limits::check_length(text)?;
    let mut tokens = tokenize(text)?;
    rewrite::rewrite(&mut tokens);
    let dialect = Postgres::new(&tokens);
    let mut parser = Parser::new(&dialect).with_tokens_with_locations(tokens.clone());
    let expr = parser.parse_expr().map_err(|error| to_sql_error(error, &tokens, text))?;
    expect_end(&parser, text)?;
    Ok(expr)
}

/// The window that stands as text in place of a window's name, because its tree has no place for EXCLUDE.
pub fn carried_window(name: &ast::Ident) -> Result<Option<(ast::WindowSpec, FrameExclusion)>> {
    if name.quote_style.is_some() || !name.value.starts_with('(') {
        return Ok(None);
    }
    let mut tokens = tokenize(&name.value)?;
    rewrite::rewrite(&mut tokens);
    let dialect = Postgres::new(&tokens);
    let mut parser = Parser::new(&dialect).with_tokens_with_locations(tokens.clone());
    dialect.window(&mut parser).map(Some).map_err(|error| to_sql_error(error, &tokens, &name.value))
}

fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>> {
    let dialect = Postgres::default();
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location().map_err(|error| {
        let start = byte_offset(text, error.location);
        let near = &text[start.min(text.len())..];
        let message = match error.message.as_str() {
            m if m.contains("Unterminated string") => format!("unterminated quoted string at or near \"{near}\""),
            m if m.contains("Unterminated dollar") => {
                format!("unterminated dollar-quoted string at or near \"{near}\"")
            }
            m if m.contains("multi-line comment") => format!("unterminated /* comment at or near \"{near}\""),
            m if m.contains("close quote") || m.contains("delimited identifier") => {
                format!("unterminated quoted identifier at or near \"{near}\"")
            }
            _ if near.is_empty() => "syntax error at end of input".to_owned(),
            _ => format!("syntax error at or near \"{}\"", near.chars().next().unwrap_or(' ')),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message).at(character_position(text, error.location))
    })?;
    literals::settle(tokens, text)
}

/// Parses the tokens of one statement; `own` is its part of the query string `text`.
fn parse_tokens(mut tokens: Vec<TokenWithSpan>, own: &str, text: &str) -> Result<Statement> {
    if let Some(statement) = commands::carrier(&tokens)? {
        return Ok(statement);
    }
    if let Some(statement) = syntax::carrier(own) {
        return Ok(statement);
    }
    let notes = rewrite::rewrite(&mut tokens);
    // An error may lie in a part that is taken out.
    let whole = parts::may_hold_query(&tokens).then(|| tokens.clone());
    let query = if whole.is_some() { parts::take_query(&mut tokens) } else { Ok(None) };
    let dialect = Postgres::new(&tokens);
    let mut parser = Parser::new(&dialect).with_tokens_with_locations(tokens);
    let parsed = query.and_then(|query| Ok((query, parser.parse_statement()?)));
    let end = expect_end(&parser, text);
    let tokens = whole.unwrap_or_else(|| parser.into_tokens());
    let failed = match (parsed, end) {
        (Ok((query, mut statement)), Ok(())) => {
            if let Some(query) = query {
                parts::put_query(query, &mut statement);
            }
            other_dialects::refuse(&statement, &tokens)?;
            notes.apply(&mut statement);
            return rewrite::select_into(statement);
        }
        (Ok(_), Err(error)) => error,
        (Err(error), _) => to_sql_error(error, &tokens, text),
    };
    Err(match commands::unsupported_clause(&tokens) {
        Some(clause) if failed.state() == SqlState::SYNTAX_ERROR => SqlError::unsupported(clause),
        _ => failed,
    })
}

fn expect_end(parser: &Parser<'_>, text: &str) -> Result<()> {
    let next = parser.peek_token_ref();
    match next.token {
        Token::EOF => Ok(()),
        _ => Err(syntax_error_at(next, text)),
    }
}

fn syntax_error_at(token: &TokenWithSpan, text: &str) -> SqlError {
    let start = byte_offset(text, token.span.start);
    let end = byte_offset(text, token.span.end).max(start);
    let near = &text[start..end];
    SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{near}\""))
        .at(character_position(text, token.span.start))
}

/// The parser's errors are text only, with ` at Line: l, Column: c` at the end.
fn to_sql_error(error: ParserError, tokens: &[TokenWithSpan], text: &str) -> SqlError {
    let message = match error {
        ParserError::RecursionLimitExceeded => return crate::stack::exhausted(),
        ParserError::TokenizerError(message) | ParserError::ParserError(message) => message,
    };
    let location = message.rsplit_once(" at Line: ").and_then(|(_, rest)| {
        let (line, column) = rest.split_once(", Column: ")?;
        Some(Location { line: line.parse().ok()?, column: column.trim().parse().ok()? })
    });
    if let Some(location) = location
        && let Some(token) = tokens.iter().find(|token| token.span.start == location)
    {
        return syntax_error_at(token, text);
    }
    if location.is_some() || message.contains("found: EOF") {
        return SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at end of input")
            .at(text.trim_end().chars().count() as u32 + 1);
    }
    SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error: {message}"))
}
