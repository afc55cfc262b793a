//! Parts of other statements that the grammar reads: the query of CREATE VIEW, CREATE TABLE AS, COPY and DECLARE. It is taken
//! out of the tokens before sqlparser reads the statement, and put into its tree afterwards.

use std::ops::Range;

use sqlparser::ast::{CopySource, Query, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::grammar::Postgres;
use super::rewrite::{keyword, word};

/// Whether the statement is of a kind that may hold a query.
pub(super) fn may_hold_query(tokens: &[TokenWithSpan]) -> bool {
    matches!(keyword(tokens.first()), Keyword::CREATE | Keyword::DECLARE | Keyword::COPY)
}

/// Takes the query out of a statement's tokens.
pub(super) fn take_query(tokens: &mut Vec<TokenWithSpan>) -> Result<Option<Box<Query>>, ParserError> {
    let Some(range) = query(tokens) else { return Ok(None) };
    let span = tokens[range.start].span;
    let stub = [word("SELECT", Keyword::SELECT), Token::Number("1".to_owned(), false)];
    let stub = stub.map(|token| TokenWithSpan { token, span });
    let taken: Vec<_> = tokens.splice(range, stub).collect();
    let dialect = Postgres::new(&taken);
    let mut parser = Parser::new(&dialect).with_tokens_with_locations(taken);
    let query = dialect.query(&mut parser)?;
    match parser.peek_token_ref() {
        TokenWithSpan { token: Token::EOF, .. } => Ok(Some(query)),
        next => parser.expected_ref("the end", next),
    }
}

/// Puts the query into the statement.
pub(super) fn put_query(query: Box<Query>, statement: &mut Statement) {
    match statement {
        Statement::CreateView(view) => view.query = query,
        Statement::CreateTable(table) => table.query = Some(query),
        Statement::Copy { source, .. } => *source = CopySource::Query(query),
        Statement::Declare { stmts } => {
            if let Some(cursor) = stmts.first_mut() {
                cursor.for_query = Some(query);
            }
        }
        _ => {}
    }
}

/// Where the query of a statement stands in which sqlparser would read it.
fn query(tokens: &[TokenWithSpan]) -> Option<Range<usize>> {
    let range = match keyword(tokens.first()) {
        Keyword::CREATE => {
            let kinds = tokens.iter().take(6).map(|token| keyword(Some(token)));
            if !kinds.into_iter().any(|kind| matches!(kind, Keyword::VIEW | Keyword::TABLE)) {
                return None;
            }
            outside_parentheses(tokens, Keyword::AS)? + 1..tokens.len()
        }
        Keyword::DECLARE => outside_parentheses(tokens, Keyword::FOR)? + 1..tokens.len(),
        Keyword::COPY if tokens.get(1)?.token == Token::LParen => 2..closing(tokens, 1)?,
        _ => return None,
    };
    let begins = matches!(
        keyword(tokens.get(range.start)),
        Keyword::SELECT
            | Keyword::WITH
            | Keyword::VALUES
            | Keyword::TABLE
            | Keyword::INSERT
            | Keyword::UPDATE
            | Keyword::DELETE
    );
    (begins || tokens.get(range.start)?.token == Token::LParen).then_some(range)
}

fn outside_parentheses(tokens: &[TokenWithSpan], wanted: Keyword) -> Option<usize> {
    let mut depth = 0_usize;
    tokens.iter().position(|token| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && keyword(Some(token)) == wanted
    })
}

fn closing(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    let mut depth = 0_usize;
    tokens.iter().enumerate().skip(open).find_map(|(at, token)| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        (depth == 0).then_some(at)
    })
}
