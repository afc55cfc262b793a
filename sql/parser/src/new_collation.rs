//! `ALTER TABLE … ALTER COLUMN c TYPE t COLLATE "x" [USING e]`, which sqlparser reads without COLLATE.
//!
//! The collation travels around the expression of USING, under a name that no collation can have: it begins with a NUL
//! character. Without USING the expression is a bare NULL.

use sqlparser::ast::{Expr, Ident, ObjectName, Value};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use super::rewrite::{keyword, word};

const MARK: char = '\0';

/// The new collation of a column and what USING says, from the expression that carries both.
pub fn new_collation(using: &Expr) -> (Option<ObjectName>, Option<&Expr>) {
    let Expr::Collate { expr, collation } = using else { return (None, Some(using)) };
    let carried = collation.0.first().and_then(|part| part.as_ident()?.value.strip_prefix(MARK));
    let Some(name) = carried else { return (None, Some(using)) };
    let name = ObjectName::from(vec![Ident::with_quote('"', name)]);
    match &**expr {
        Expr::Value(value) if value.value == Value::Null => (Some(name), None),
        expr => (Some(name), Some(expr)),
    }
}

/// Whether the COLLATE at a place of an ALTER TABLE belongs to a new type.
pub(super) fn begins(tokens: &[TokenWithSpan], at: usize) -> bool {
    let mut depth = 0_usize;
    for place in (2..at).rev() {
        match tokens[place].token {
            Token::RParen => depth += 1,
            Token::LParen if depth == 0 => return false,
            Token::LParen => depth -= 1,
            Token::Comma if depth == 0 => return false,
            _ if depth > 0 => {}
            _ => match keyword(tokens.get(place)) {
                // A column may be called `type`: `ADD COLUMN type text`.
                Keyword::TYPE => return !matches!(keyword(tokens.get(place - 1)), Keyword::ADD | Keyword::COLUMN),
                Keyword::USING | Keyword::ADD => return false,
                _ => {}
            },
        }
    }
    false
}

/// Moves the clause.
pub(super) fn carry(tokens: &mut Vec<TokenWithSpan>, at: usize) {
    let mut end = at + 2;
    while matches!(tokens.get(end).map(|token| &token.token), Some(Token::Period)) {
        end += 2;
    }
    let Some(Token::Word(name)) = tokens.get(end - 1).map(|token| &token.token) else { return };
    let name = if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() };
    let span = tokens[at].span;
    let spanned = |token: Token| TokenWithSpan { token, span };
    let name = Word { value: format!("{MARK}{name}"), quote_style: Some('"'), keyword: Keyword::NoKeyword };
    let clause = [word("COLLATE", Keyword::COLLATE), Token::Word(name)].map(spanned);
    tokens.drain(at..end);
    if keyword(tokens.get(at)) != Keyword::USING {
        let using = [word("USING", Keyword::USING), word("NULL", Keyword::NULL)].map(spanned);
        tokens.splice(at..at, using.into_iter().chain(clause));
        return;
    }
    let mut depth = 0_usize;
    let length = tokens[at + 1..].iter().position(|token| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && token.token == Token::Comma
    });
    let end = length.map_or(tokens.len(), |length| at + 1 + length);
    tokens.splice(end..end, [spanned(Token::RParen)].into_iter().chain(clause));
    tokens.insert(at + 1, spanned(Token::LParen));
}
