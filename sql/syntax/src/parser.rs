//! The cursor over tokens. The modules of `grammar` add one method to it for each production.

use std::cell::OnceCell;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;

use crate::ast::{Ident, Pos, Unsupported};
use crate::keyword::{Category, Kw};
use crate::token::{Tk, Token};
use crate::{lexer, unquote};

/// Longest query string, in bytes. Larger values come as parameters or by COPY.
pub const MAX_STATEMENT_BYTES: usize = 256 << 20;

/// A token or a sequence of tokens to look for: a [`Kw`], a [`Tk`], an array of one of them, or a tuple of both.
pub(crate) trait Pattern: Copy {
    /// Number of tokens.
    const LENGTH: usize;

    /// The kind of token that must stand at `index`.
    fn kind(self, index: usize) -> Tk;
}

impl Pattern for Tk {
    const LENGTH: usize = 1;

    fn kind(self, _index: usize) -> Tk {
        self
    }
}

impl Pattern for Kw {
    const LENGTH: usize = 1;

    fn kind(self, _index: usize) -> Tk {
        Tk::Keyword(self)
    }
}

impl<P: Pattern, const N: usize> Pattern for [P; N] {
    const LENGTH: usize = N * P::LENGTH;

    fn kind(self, index: usize) -> Tk {
        self[index / P::LENGTH].kind(index % P::LENGTH)
    }
}

impl<A: Pattern, B: Pattern> Pattern for (A, B) {
    const LENGTH: usize = A::LENGTH + B::LENGTH;

    fn kind(self, index: usize) -> Tk {
        if index < A::LENGTH { self.0.kind(index) } else { self.1.kind(index - A::LENGTH) }
    }
}

/// The SQL parser: a cursor over the tokens of one query string.
pub(crate) struct Parser<'s> {
    source: &'s str,
    /// The tokens of the query string, of which there is at least one. The last token is [`Tk::End`] or [`Tk::Error`],
    /// and the cursor never passes it.
    tokens: Vec<Token>,
    next: usize,
    /// The error of the last token. It is reported when the grammar reaches it.
    lexical_error: Option<SqlError>,
    /// Information about parentheses, with one entry for each token. It is computed on first use, because most
    /// statements do not need it.
    groups: OnceCell<Vec<Group>>,
    /// Height of the tallest subtree that the current production has read.
    height: usize,
}

/// Lookahead information about an opening parenthesis, which lets the grammar avoid backtracking.
#[derive(Clone, Copy, Default)]
struct Group {
    /// Index of the token after the closing parenthesis, or of the last token if there is none.
    end: u32,
    holds_query: bool,
}

impl<'s> Parser<'s> {
    /// Creates a parser that is positioned before the first token.
    pub fn new(source: &'s str) -> Result<Self> {
        if source.len() > MAX_STATEMENT_BYTES {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "query string is too long")
                .with_detail(format!("It has {} bytes; at most {MAX_STATEMENT_BYTES} are allowed.", source.len())));
        }
        let (tokens, lexical_error) = lexer::tokenize(source);
        Ok(Self { source, tokens, next: 0, lexical_error, groups: OnceCell::new(), height: 0 })
    }

    /// Creates a parser for only the given tokens, preceded by the keyword `first`.
    pub fn part(&self, first: Option<Kw>, mut tokens: Vec<Token>) -> Self {
        let empty = |kind: Tk, offset: u32| Token { kind, start: offset, end: offset };
        let start = tokens.first().map_or(self.token_at(0).start, |token| token.start);
        let end = tokens.last().map_or(start, |token| token.end);
        tokens.splice(0..0, first.map(|keyword| empty(Tk::Keyword(keyword), start)));
        tokens.push(empty(Tk::End, end));
        let source = self.source;
        Self { source, tokens, next: 0, lexical_error: None, groups: OnceCell::new(), height: 0 }
    }

    /// The whole query string.
    pub fn source(&self) -> &'s str {
        self.source
    }

    /// The token `places` after the next one.
    pub fn token_at(&self, places: usize) -> Token {
        self.tokens[(self.next + places).min(self.tokens.len() - 1)]
    }

    /// The kind of the next token.
    pub fn peek(&self) -> Tk {
        self.tokens[self.next].kind
    }

    /// The kind of the token `places` after the next one.
    pub fn peek_at(&self, places: usize) -> Tk {
        self.token_at(places).kind
    }

    /// The next token, if it is a keyword.
    pub fn keyword(&self) -> Option<Kw> {
        self.keyword_at(0)
    }

    /// The token `places` after the next one, if it is a keyword.
    pub fn keyword_at(&self, places: usize) -> Option<Kw> {
        match self.peek_at(places) {
            Tk::Keyword(keyword) => Some(keyword),
            _ => None,
        }
    }

    /// The next token as it is written.
    pub fn text(&self) -> &'s str {
        self.token_at(0).text(self.source)
    }

    /// Position of the next token.
    pub fn pos(&self) -> Pos {
        Pos::new(self.tokens[self.next].start)
    }

    /// The text from `start` to the end of the last token taken.
    pub fn text_since(&self, start: Pos) -> &'s str {
        let end = self.next.checked_sub(1).map_or(0, |last| self.tokens[last].end as usize);
        start.offset().and_then(|start| self.source.get(start..end)).unwrap_or_default()
    }

    /// Consumes the next token.
    pub fn advance(&mut self) -> Token {
        let token = self.tokens[self.next];
        self.skip(1);
        token
    }

    /// Consumes `count` tokens.
    pub fn skip(&mut self, count: usize) {
        self.next = (self.next + count).min(self.tokens.len() - 1);
    }

    /// Whether the pattern comes next.
    pub fn at(&self, pattern: impl Pattern) -> bool {
        self.at_offset(0, pattern)
    }

    /// Whether the pattern comes after `places` tokens.
    pub fn at_offset<P: Pattern>(&self, places: usize, pattern: P) -> bool {
        (0..P::LENGTH).all(|index| self.peek_at(places + index) == pattern.kind(index))
    }

    /// Whether a semicolon or the end of the text comes next.
    pub fn at_statement_end(&self) -> bool {
        matches!(self.peek(), Tk::Semicolon | Tk::End)
    }

    /// Consumes the tokens of `pattern` if all of them come next, and returns whether they did.
    pub fn eat<P: Pattern>(&mut self, pattern: P) -> bool {
        let found = self.at(pattern);
        if found {
            self.skip(P::LENGTH);
        }
        found
    }

    /// Consumes the tokens of `pattern`, or fails at the first token that differs.
    pub fn expect<P: Pattern>(&mut self, pattern: P) -> Result<()> {
        (0..P::LENGTH).try_for_each(|index| if self.eat(pattern.kind(index)) { Ok(()) } else { self.unexpected() })
    }

    /// Consumes the next token if it is one of the keywords in `choices`, and returns the value paired with it.
    pub fn eat_one_of<T: Copy>(&mut self, choices: &[(Kw, T)]) -> Option<T> {
        let keyword = self.keyword()?;
        let &(_, value) = choices.iter().find(|(choice, _)| *choice == keyword)?;
        self.advance();
        Some(value)
    }

    /// Consumes one of the keywords and returns the value paired with it. Fails if none of them comes next.
    pub fn expect_one_of<T: Copy>(&mut self, choices: &[(Kw, T)]) -> Result<T> {
        self.eat_one_of(choices).map_or_else(|| self.unexpected(), Ok)
    }

    /// Whether this word comes next, without quotes. It need not be a keyword.
    pub fn at_word(&self, word: &str) -> bool {
        matches!(self.peek(), Tk::Word | Tk::Keyword(_)) && self.text().eq_ignore_ascii_case(word)
    }

    /// Consumes this word if it comes next.
    pub fn eat_word(&mut self, word: &str) -> bool {
        let found = self.at_word(word);
        self.skip(usize::from(found));
        found
    }

    /// Reads `item` if the pattern comes next.
    pub fn after<T>(&mut self, pattern: impl Pattern, item: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.eat(pattern) { item(self).map(Some) } else { Ok(None) }
    }

    /// Parses a comma-separated list of one or more items.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(Tk::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses an item in parentheses.
    pub fn parenthesized<T>(&mut self, item: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect(Tk::LParen)?;
        let item = item(self)?;
        self.expect(Tk::RParen)?;
        Ok(item)
    }

    /// Parses a comma-separated list of one or more items in parentheses.
    pub fn parenthesized_list<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.parenthesized(|parser| parser.list(item))
    }

    /// The offset of the token after the parenthesis that closes the one `places` ahead.
    pub fn past_parentheses(&self, places: usize) -> usize {
        self.group(places).map_or(places, |group| (group.end as usize).saturating_sub(self.next).max(places + 1))
    }

    /// Whether a parenthesis comes next that holds a query and nothing else.
    pub fn at_subquery(&self) -> bool {
        match (self.peek(), self.peek_at(1)) {
            (Tk::LParen, Tk::LParen) => self.group(0).is_some_and(|group| group.holds_query),
            (Tk::LParen, first) => begins_query(first, self.peek_at(2)),
            _ => false,
        }
    }

    /// Whether a query begins here, after any number of opening parentheses.
    pub fn at_query(&self) -> bool {
        let places = (0..).take_while(|&places| self.peek_at(places) == Tk::LParen).count();
        begins_query(self.peek_at(places), self.peek_at(places + 1))
    }

    fn group(&self, places: usize) -> Option<&Group> {
        self.groups.get_or_init(|| groups(&self.tokens)).get(self.next + places)
    }

    /// Reads a production that may contain itself. Fails with 54001 if the stack is nearly used up.
    pub fn nested<T>(&mut self, production: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        alluvium_base::supervision::descend()?;
        let siblings = std::mem::take(&mut self.height);
        let node = production(self);
        self.height = siblings.max(self.height + 1);
        node
    }

    /// Counts one more level of a syntax tree that a loop is building. Fails with 54001 if the stack is too small to
    /// walk or drop that tree.
    pub fn add_level(&mut self) -> Result<()> {
        self.height += 1;
        stack::room_for(self.height)
    }

    /// The syntax error at the next token.
    #[cold]
    pub fn unexpected<T>(&self) -> Result<T> {
        Err(self.error_near("syntax error"))
    }

    /// Creates the syntax error (42601) `message at or near "token"` at the next token.
    #[cold]
    pub fn error_near(&self, message: &str) -> SqlError {
        match (self.peek(), &self.lexical_error) {
            (Tk::Error, Some(error)) => error.clone(),
            (Tk::End, _) => self.syntax_error(self.pos(), format!("{message} at end of input")),
            _ => self.syntax_error(self.pos(), format!("{message} at or near \"{}\"", self.text())),
        }
    }

    /// Creates a syntax error (42601) with a custom message.
    #[cold]
    pub fn syntax_error(&self, pos: Pos, message: impl Into<String>) -> SqlError {
        self.error(pos, SqlState::SYNTAX_ERROR, message)
    }

    /// Creates an error with the given SQLSTATE at a position.
    #[cold]
    pub fn error(&self, pos: Pos, state: SqlState, message: impl Into<String>) -> SqlError {
        pos.mark(SqlError::new(state, message), self.source)
    }

    /// The node for the tokens taken since `start`, which belong to a feature that is not supported.
    pub fn unsupported(&self, feature: impl Into<String>, start: Pos) -> Unsupported {
        Unsupported { feature: feature.into(), text: self.text_since(start).to_owned(), pos: start }
    }

    /// Whether the token `places` ahead is an identifier, or a keyword of an accepted category.
    pub fn is_name_at(&self, places: usize, accepts: fn(Category) -> bool) -> bool {
        match self.peek_at(places) {
            Tk::Word | Tk::QuotedName => true,
            Tk::Keyword(keyword) => accepts(keyword.category()),
            _ => false,
        }
    }

    /// Parses an identifier, or a keyword of an accepted category.
    pub fn name(&mut self, accepts: fn(Category) -> bool) -> Result<Ident> {
        if !self.is_name_at(0, accepts) {
            return self.unexpected();
        }
        let pos = self.pos();
        Ok(Ident::at(unquote::name(self.advance(), self.source)?, pos))
    }

    /// The token `places` ahead, if it is a word or a quoted name.
    pub fn label_at(&self, places: usize) -> Option<Ident> {
        let token = self.is_name_at(places, |_| true).then(|| self.token_at(places))?;
        Some(Ident::at(unquote::name(token, self.source).ok()?, Pos::new(token.start)))
    }

    /// The value of a string constant.
    pub fn string(&mut self) -> Result<String> {
        if !self.at(Tk::String) {
            return self.unexpected();
        }
        unquote::string(self.advance(), self.source)
    }
}

fn begins_query(first: Tk, second: Tk) -> bool {
    matches!(
        (first, second),
        (Tk::Keyword(Kw::Select | Kw::With | Kw::Table), _) | (Tk::Keyword(Kw::Values), Tk::LParen)
    )
}

fn groups(tokens: &[Token]) -> Vec<Group> {
    let last = tokens.len() - 1;
    let kind = |index: usize| tokens[index.min(last)].kind;
    let mut groups = vec![Group::default(); tokens.len()];
    let mut ends = Vec::new();
    for index in (0..last).rev() {
        if kind(index) == Tk::RParen {
            ends.push(index + 1);
        } else if kind(index) == Tk::LParen {
            // `((SELECT 1))` and `((SELECT 1) UNION …)` are queries; `((SELECT 1) + 1)` and `((SELECT 1) a JOIN b …)` are not.
            let inner = groups[index + 1];
            let holds_query = match kind(inner.end as usize) {
                _ if !inner.holds_query => begins_query(kind(index + 1), kind(index + 2)),
                Tk::RParen | Tk::Keyword(Kw::Union | Kw::Intersect | Kw::Except) => true,
                after => matches!(after, Tk::Keyword(Kw::Order | Kw::Limit | Kw::Offset | Kw::Fetch | Kw::For)),
            };
            groups[index] = Group { end: ends.pop().unwrap_or(last) as u32, holds_query };
        }
    }
    groups
}
