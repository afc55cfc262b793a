//! Tokens as Postgres has them: white space gone, strings that continue on the next line joined, numbers that run into a word
//! refused, signs split from the operator before them.

use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, Whitespace};

use super::grammar::Postgres;
use super::{byte_offset, character_position};
use crate::error::{Result, SqlError, SqlState};

/// What stands between two tokens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    Nothing,
    Blank,
    /// At least one end of a line.
    Line,
    /// A comment in `/* … */`, over which no string continues.
    Comment,
}

pub(super) fn settle(tokens: Vec<TokenWithSpan>, text: &str) -> Result<Vec<TokenWithSpan>> {
    let mut settled: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len() / 2 + 1);
    let mut gap = Gap::Nothing;
    for token in tokens {
        match &token.token {
            Token::Whitespace(space) => {
                gap = gap.max(match space {
                    Whitespace::Space | Whitespace::Tab => Gap::Blank,
                    Whitespace::Newline | Whitespace::SingleLineComment { .. } => Gap::Line,
                    Whitespace::MultiLineComment(_) => Gap::Comment,
                });
                continue;
            }
            Token::SingleQuotedString(next) if gap == Gap::Line => {
                if let Some(last) = settled.last_mut()
                    && continues(&mut last.token, next)
                {
                    last.span.end = token.span.end;
                    gap = Gap::Nothing;
                    continue;
                }
            }
            Token::Word(word) if word.value.is_empty() => {
                let message = r#"zero-length delimited identifier at or near """""#;
                return Err(
                    SqlError::new(SqlState::SYNTAX_ERROR, message).at(character_position(text, token.span.start))
                );
            }
            Token::Word(word) if gap == Gap::Nothing && word.quote_style.is_none() => {
                if let Some(number @ TokenWithSpan { token: Token::Number(..), .. }) = settled.last() {
                    return Err(junk(number, &token, text));
                }
            }
            Token::HexStringLiteral(_) if text[byte_offset(text, token.span.start)..].starts_with('0') => {
                return Err(junk(&token, &token, text));
            }
            Token::CustomBinaryOperator(name) => {
                if let Some(parts) = split_signs(name, token.span.start) {
                    settled.extend(parts);
                    gap = Gap::Nothing;
                    continue;
                }
            }
            _ => {}
        }
        gap = Gap::Nothing;
        settled.push(token);
    }
    Ok(settled)
}

/// Splits trailing signs from an operator: `>-` is `>` and `-`. A name may end in a sign only if it has a character that the
/// operators of standard SQL do not use.
fn split_signs(name: &str, mut start: Location) -> Option<Vec<TokenWithSpan>> {
    let is_standard = name.chars().all(|character| "+-*/<>=".contains(character));
    if !is_standard || !name.ends_with(['+', '-']) || name.contains("--") || name.contains("/*") {
        return None;
    }
    let (operator, signs) = name.split_at(name.trim_end_matches(['+', '-']).len());
    let mut tokens = Tokenizer::new(&Postgres::default(), operator).tokenize().ok()?;
    tokens.extend(signs.chars().map(|sign| if sign == '+' { Token::Plus } else { Token::Minus }));
    let place = |token: Token| {
        let end = Location { column: start.column + token.to_string().len() as u64, ..start };
        TokenWithSpan { token, span: Span { start: std::mem::replace(&mut start, end), end } }
    };
    Some(tokens.into_iter().map(place).collect())
}

/// Appends the next line's part to a string; false when the token is none.
fn continues(string: &mut Token, next: &str) -> bool {
    match string {
        Token::SingleQuotedString(text) | Token::NationalStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
            text.push_str(next);
        }
        // Escapes mean the same in its further lines.
        Token::EscapedStringLiteral(text) => {
            let escaped = format!("E'{}'", next.replace('\'', "''"));
            match Tokenizer::new(&Postgres::default(), &escaped).tokenize().as_deref() {
                Ok([Token::EscapedStringLiteral(next)]) => text.push_str(next),
                _ => return false,
            }
        }
        _ => return false,
    }
    true
}

fn junk(from: &TokenWithSpan, to: &TokenWithSpan, text: &str) -> SqlError {
    let near = &text[byte_offset(text, from.span.start)..byte_offset(text, to.span.end)];
    SqlError::new(SqlState::SYNTAX_ERROR, format!("trailing junk after numeric literal at or near \"{near}\""))
        .at(character_position(text, from.span.start))
}
