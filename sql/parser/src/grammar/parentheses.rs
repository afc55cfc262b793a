//! What decides between two readings of a parenthesis, for all of a statement's in one pass: where each closes, and whether a
//! query stands in it. Without it the parser would have to try one reading, fail and take the other: twice the work for
//! each level of nesting.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::super::rewrite::keyword;

/// Facts about the parentheses of a token list, by the position of the opening one.
#[derive(Debug, Default)]
pub(super) struct Parentheses {
    /// Position of the closing parenthesis; 0 where none opens or none closes it.
    closing: Vec<u32>,
    /// Whether a query stands in it.
    queries: Vec<bool>,
}

impl Parentheses {
    pub fn of(tokens: &[TokenWithSpan]) -> Self {
        let mut found = Self { closing: vec![0; tokens.len()], queries: vec![false; tokens.len()] };
        let mut open: Vec<u32> = Vec::new();
        for (at, token) in tokens.iter().enumerate().rev() {
            match token.token {
                Token::RParen => open.push(at as u32),
                Token::LParen => {
                    found.closing[at] = open.pop().unwrap_or(0);
                    found.queries[at] = found.begins_query(tokens, at + 1);
                }
                _ => {}
            }
        }
        found
    }

    fn begins_query(&self, tokens: &[TokenWithSpan], at: usize) -> bool {
        let Some(token) = tokens.get(at) else { return false };
        if token.token != Token::LParen {
            return match keyword(Some(token)) {
                Keyword::SELECT | Keyword::WITH | Keyword::TABLE => true,
                Keyword::VALUES => tokens.get(at + 1).is_some_and(|next| next.token == Token::LParen),
                _ => false,
            };
        }
        // `((SELECT 1) UNION …)` and `((SELECT 1))` are queries; `((SELECT 1) + 1)` and `((SELECT 1) a JOIN b …)` are not.
        let after = tokens.get(self.closing[at] as usize + 1);
        self.queries[at]
            && (after.is_some_and(|after| after.token == Token::RParen)
                || matches!(
                    keyword(after),
                    Keyword::UNION
                        | Keyword::INTERSECT
                        | Keyword::EXCEPT
                        | Keyword::ORDER
                        | Keyword::LIMIT
                        | Keyword::OFFSET
                        | Keyword::FETCH
                        | Keyword::FOR
                ))
    }

    /// Whether a query stands in the parenthesis that opens at this position.
    pub fn holds_query(&self, open: usize) -> bool {
        self.queries.get(open).copied().unwrap_or(false)
    }

    /// Where the parenthesis that opens at this position closes.
    pub fn closing(&self, open: usize) -> Option<usize> {
        self.closing.get(open).map(|closing| *closing as usize).filter(|closing| *closing > 0)
    }
}
