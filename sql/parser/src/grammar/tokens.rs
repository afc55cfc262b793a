//! Reading tokens: what comes next, and taking it.

use sqlparser::ast::{Ident, ObjectName, ObjectNamePart};
use sqlparser::keywords::Keyword;
use sqlparser::parser::ParserError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::super::rewrite::keyword;
use super::Grammar;
use super::words::{Class, class};

pub(super) type Parsed<T> = Result<T, ParserError>;

impl Grammar<'_, '_> {
    /// Position of the next token.
    pub fn position(&self) -> usize {
        // The parser tells the position of the token before, and 0 at the beginning too.
        let at_start = std::ptr::eq(self.parser.get_next_token(), self.parser.token_at(0));
        if at_start { 0 } else { self.parser.get_current_index() + 1 }
    }

    /// The token so many places ahead.
    pub fn ahead(&self, places: usize) -> &TokenWithSpan {
        self.parser.token_at(self.position() + places)
    }

    pub fn token(&self) -> &Token {
        &self.parser.get_next_token().token
    }

    /// A copy of the next token with its place.
    pub fn token_ahead(&self) -> TokenWithSpan {
        self.parser.get_next_token().clone()
    }

    pub fn keyword(&self) -> Keyword {
        keyword(Some(self.parser.get_next_token()))
    }

    pub fn keyword_ahead(&self, places: usize) -> Keyword {
        keyword(Some(self.ahead(places)))
    }

    /// Takes the next token.
    pub fn advance(&mut self) -> &TokenWithSpan {
        self.parser.advance_token();
        self.parser.get_current_token()
    }

    pub fn take(&mut self, keyword: Keyword) -> bool {
        let found = self.keyword() == keyword;
        if found {
            self.parser.advance_token();
        }
        found
    }

    /// Takes all of these keywords or none.
    pub fn take_all(&mut self, keywords: &[Keyword]) -> bool {
        let found = keywords.iter().enumerate().all(|(places, keyword)| self.keyword_ahead(places) == *keyword);
        if found {
            keywords.iter().for_each(|_| self.parser.advance_token());
        }
        found
    }

    pub fn take_token(&mut self, token: &Token) -> bool {
        let found = self.token() == token;
        if found {
            self.parser.advance_token();
        }
        found
    }

    pub fn expect(&mut self, keyword: Keyword) -> Parsed<()> {
        if self.take(keyword) { Ok(()) } else { self.unexpected() }
    }

    pub fn expect_token(&mut self, token: &Token) -> Parsed<()> {
        if self.take_token(token) { Ok(()) } else { self.unexpected() }
    }

    /// The error of a token that fits nowhere.
    pub fn unexpected<T>(&self) -> Parsed<T> {
        self.parser.expected_ref("another token", self.parser.get_next_token())
    }

    /// Whether the next token is a word that may be a name of these classes.
    pub fn is_name(&self, up_to: Class) -> bool {
        matches!(self.token(), Token::Word(word) if class(word) <= up_to)
    }

    /// A name; `up_to` says which classes of keywords may stand for it.
    pub fn name(&mut self, up_to: Class) -> Parsed<Ident> {
        if !self.is_name(up_to) {
            return self.unexpected();
        }
        let TokenWithSpan { token, span } = self.advance().clone();
        match token {
            Token::Word(word) => Ok(word.into_ident(span)),
            _ => unreachable!("a name is a word"),
        }
    }

    /// `name`, `schema.name` and so on.
    pub fn qualified_name(&mut self) -> Parsed<ObjectName> {
        let mut parts = vec![ObjectNamePart::Identifier(self.name(Class::Column)?)];
        while self.take_token(&Token::Period) {
            parts.push(ObjectNamePart::Identifier(self.name(Class::Reserved)?));
        }
        Ok(ObjectName(parts))
    }

    /// One or more with commas between.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take_token(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// The same in parentheses.
    pub fn parenthesized<T>(&mut self, item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.expect_token(&Token::LParen)?;
        let items = self.list(item)?;
        self.expect_token(&Token::RParen)?;
        Ok(items)
    }
}
