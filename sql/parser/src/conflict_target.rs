//! ON CONFLICT targets with expressions, operator classes or a condition: sqlparser reads lists of columns only.
//!
//! Such a target travels as `ON CONSTRAINT` of a name that no constraint can have: a NUL character and the target's text.

use sqlparser::ast::{CreateIndex, ObjectName, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use super::rewrite::{is_word, keyword, word};
use crate::error::{Result, SqlError, SqlState};

const MARK: char = '\0';

/// Rewrites a target whose parenthesis opens at `open`, behind ON CONFLICT.
pub(super) fn carry(tokens: &mut Vec<TokenWithSpan>, open: usize) {
    let mut depth = 0usize;
    let end = tokens.iter().enumerate().skip(open).find(|(_, token)| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && is_word(Some(token), "do")
    });
    let Some((end, _)) = end else { return };
    let plain = |token: &TokenWithSpan| matches!(token.token, Token::Word(_) | Token::Comma);
    if end < open + 2 || tokens[end - 1].token == Token::RParen && tokens[open + 1..end - 1].iter().all(plain) {
        return;
    }
    let span = tokens[open].span;
    let shown = |token: &TokenWithSpan| match &token.token {
        Token::SingleQuotedString(text) => format!("'{}'", text.replace('\'', "''")),
        token => token.to_string(),
    };
    let text = tokens[open..end].iter().map(shown).collect::<Vec<_>>().join(" ");
    let name = Word { value: format!("{MARK}{text}"), quote_style: Some('"'), keyword: Keyword::NoKeyword };
    let carried = [word("ON", Keyword::ON), word("CONSTRAINT", Keyword::CONSTRAINT), Token::Word(name)];
    tokens.splice(open..end, carried.map(|token| TokenWithSpan { token, span }));
}

/// Whether tokens from `at` on are `ON CONFLICT (`.
pub(super) fn begins(tokens: &[TokenWithSpan], at: usize) -> bool {
    keyword(tokens.get(at)) == Keyword::ON
        && is_word(tokens.get(at + 1), "conflict")
        && matches!(tokens.get(at + 2).map(|token| &token.token), Some(Token::LParen))
}

/// The target that a constraint's name carries, as the index that it describes.
pub fn carried_target(name: &ObjectName) -> Result<Option<CreateIndex>> {
    let [part] = name.0.as_slice() else { return Ok(None) };
    let Some(text) = part.as_ident().and_then(|ident| ident.value.strip_prefix(MARK)) else { return Ok(None) };
    match super::parse(&format!("CREATE INDEX ON t {text}"))?.pop().map(|parsed| parsed.ast) {
        Some(Statement::CreateIndex(index)) => Ok(Some(index)),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in ON CONFLICT")),
    }
}
