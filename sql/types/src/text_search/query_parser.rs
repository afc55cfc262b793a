//! Text input of queries, in the notation of `tsquery` and in that of web search engines.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::position::{Position, weight_of};
use super::query::negate;
use super::{MAX_LEXEME_BYTES, Operand, Operator, invalid_parameter};
use crate::functions::ValueContext;
use crate::text::characters;

/// The notations in which lexemes are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Notation {
    Vector,
    Query,
    Web,
}

fn is_operator(character: char) -> bool {
    matches!(character, '!' | '&' | '|' | '(' | ')' | '<')
}

/// A scanner over the text of a `tsvector` or a `tsquery`.
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
    notation: Notation,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str, notation: Notation) -> Self {
        Self { text, rest: text, notation }
    }

    pub fn error(&self, what: &str) -> SqlError {
        SqlError::new(SqlState::SYNTAX_ERROR, format!("{what}: \"{}\"", self.text))
    }

    pub fn syntax_error(&self) -> SqlError {
        self.error(if self.notation == Notation::Vector {
            "syntax error in tsvector"
        } else {
            "syntax error in tsquery"
        })
    }

    /// Skips white space, and tells whether anything follows.
    pub fn skip_spaces(&mut self) -> bool {
        self.rest = self.rest.trim_start();
        !self.rest.is_empty()
    }

    pub fn eat(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    pub fn next_if(&mut self, test: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|next| test(*next))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Reads a sequence of digits. A number that is too large saturates.
    pub fn number(&mut self) -> Option<usize> {
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        self.rest = rest;
        (!digits.is_empty()).then(|| digits.parse().unwrap_or(usize::MAX))
    }

    /// Parses a lexeme, with or without quotes.
    pub fn lexeme(&mut self) -> Result<String> {
        let notation = self.notation;
        let quoted = notation != Notation::Web && self.eat("'");
        let mut lexeme = String::new();
        loop {
            alluvium_base::supervision::poll()?;
            let is_first = lexeme.is_empty();
            let ends = |next: char| {
                next.is_whitespace()
                    || next == ':' && !is_first
                    || notation != Notation::Vector && is_operator(next)
                    || notation == Notation::Web && next == '"'
            };
            match self.next_if(|next| quoted || !ends(next)) {
                None if quoted => return Err(self.syntax_error()),
                None => break,
                Some('\'') if quoted && !self.eat("'") => break,
                Some('\\') if notation != Notation::Web => {
                    lexeme.push(self.next_if(|_| true).ok_or_else(|| self.error("there is no escaped character"))?);
                }
                Some(next) => lexeme.push(next),
            }
        }
        if lexeme.is_empty() { Err(self.syntax_error()) } else { Ok(lexeme) }
    }

    /// Parses the weights and the prefix mark after a colon.
    fn modifiers(&mut self) -> (u8, bool) {
        let mut weights = 0;
        let mut prefix = false;
        if self.eat(":") {
            while let Some(next) = self.next_if(|next| next == '*' || weight_of(next).is_some()) {
                weights |= weight_of(next).map_or(0, |weight| 1 << weight);
                prefix |= next == '*';
            }
        }
        (weights, prefix)
    }

    fn binary_operator(&mut self) -> Result<Operator> {
        for (symbol, operator) in [("&", Operator::And), ("|", Operator::Or), ("<->", Operator::Phrase(1))] {
            if self.eat(symbol) {
                return Ok(operator);
            }
        }
        let distance = self.eat("<").then(|| self.number()).flatten().ok_or_else(|| self.syntax_error())?;
        let operator = phrase(distance.try_into().unwrap_or(i64::MAX))?;
        if self.eat(">") { Ok(operator) } else { Err(self.syntax_error()) }
    }

    /// Consumes the word "or", unless it is the beginning of another word or nothing follows it.
    fn eat_or(&mut self) -> bool {
        let Some((word, rest)) = self.rest.split_at_checked(2) else { return false };
        let mut following = rest.chars();
        let is_operator = word.eq_ignore_ascii_case("or")
            && following.next().is_some_and(|next| !characters::is_alphanumeric(next) && !matches!(next, '-' | '_'))
            && following.any(|next| !next.is_whitespace());
        self.rest = if is_operator { rest } else { self.rest };
        is_operator
    }
}

/// Returns the phrase operator of a distance. Fails with 22023 if it is out of range.
pub(super) fn phrase(distance: i64) -> Result<Operator> {
    const MAX: u16 = Position::MAX as u16 + 1;
    u16::try_from(distance).ok().filter(|distance| *distance <= MAX).map(Operator::Phrase).ok_or_else(|| {
        invalid_parameter(format!(
            "distance in phrase operator must be an integer value between zero and {MAX} inclusive"
        ))
    })
}

/// A query from which stop words have been removed. The phrases around it must still leave room for them.
#[derive(Default)]
pub(super) struct Part {
    /// The query in stored form. It is empty if the query had only stop words.
    stored: Vec<u8>,
    /// The phrase distance that was removed at the start of the part. `after` is the distance removed at its end. Both
    /// are equal in an empty part.
    before: u16,
    after: u16,
}

impl Part {
    pub fn operand(operand: Operand<'_>) -> Self {
        Self { stored: operand.to_query(), ..Self::default() }
    }

    pub fn join(self, operator: Operator, right: Self) -> Result<Self> {
        let mut operator = operator;
        let mut before = self.before;
        let mut after = right.after;
        match (&mut operator, self.stored.is_empty(), right.stored.is_empty()) {
            (Operator::Phrase(distance), no_left, no_right) => {
                *distance = distance.saturating_add(self.after).saturating_add(right.before).min(i16::MAX as u16);
                before = if no_left { *distance } else { before };
                after = if no_right { *distance } else { after };
            }
            (_, true, true) => (before, after) = (before.max(after), before.max(after)),
            (_, true, false) => before = right.before,
            (_, false, true) => after = self.after,
            (_, false, false) => (before, after) = (0, 0),
        }
        Ok(Self { stored: operator.join(self.stored, &right.stored)?, before, after })
    }

    /// The stored query. An empty one raises a notice.
    pub fn finish(self, text: &str, context: &ValueContext) -> Vec<u8> {
        if self.stored.is_empty() {
            let message = match text.trim_start() {
                "" => format!("text-search query doesn't contain lexemes: \"{text}\""),
                _ => "text-search query contains only stop words or doesn't contain lexemes, ignored".to_owned(),
            };
            context.notice(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        self.stored
    }
}

/// The deepest nesting of negations and parentheses in the text of a query.
const MAX_PENDING: usize = 1 << 20;

/// An operator or a parenthesis that waits for its right operand.
enum Pending {
    Open,
    Not,
    Binary(Part, Operator),
}

/// Applies the pending operators of at least a precedence to their right operand.
fn reduce(pending: &mut Vec<Pending>, mut right: Part, precedence: u8) -> Result<Part> {
    let binds = |last: &mut Pending| match last {
        Pending::Open => false,
        Pending::Not => true,
        Pending::Binary(_, operator) => operator.precedence() >= precedence,
    };
    while let Some(last) = pending.pop_if(binds) {
        alluvium_base::supervision::poll()?;
        right = match last {
            Pending::Binary(left, operator) => left.join(operator, right)?,
            _ => Part { stored: negate(right.stored), ..right },
        };
    }
    Ok(right)
}

/// Turns a word with its weights and its prefix mark into a query.
pub(super) type Normalize<'a> = dyn FnMut(&str, u8, bool) -> Result<Part> + 'a;

/// Reads the notation of `tsquery`.
pub(super) fn standard(text: &str, normalize: &mut Normalize<'_>) -> Result<Part> {
    let mut scanner = Scanner::new(text, Notation::Query);
    let mut pending = Vec::new();
    loop {
        alluvium_base::supervision::poll()?;
        if !scanner.skip_spaces() {
            return if pending.is_empty() { Ok(Part::default()) } else { Err(scanner.error("no operand in tsquery")) };
        }
        if let Some(opening) = scanner.next_if(|next| matches!(next, '!' | '(')) {
            if pending.len() >= MAX_PENDING {
                return Err(alluvium_base::stack::exhausted());
            }
            pending.push(if opening == '!' { Pending::Not } else { Pending::Open });
            continue;
        }
        if scanner.eat(":") {
            return Err(scanner.syntax_error());
        }
        let word = scanner.lexeme()?;
        let (weights, prefix) = scanner.modifiers();
        let mut part = normalize(&word, weights, prefix)?;
        while scanner.skip_spaces() && scanner.eat(")") {
            part = reduce(&mut pending, part, 0)?;
            pending.pop().ok_or_else(|| scanner.syntax_error())?;
        }
        if !scanner.skip_spaces() {
            part = reduce(&mut pending, part, 0)?;
            return if pending.is_empty() { Ok(part) } else { Err(scanner.syntax_error()) };
        }
        let operator = scanner.binary_operator()?;
        let left = reduce(&mut pending, part, operator.precedence())?;
        pending.push(Pending::Binary(left, operator));
    }
}

/// Parses web search syntax: words, phrases in double quotes, `or` and `-`. It never raises a syntax error.
pub(super) fn web(text: &str, normalize: &mut Normalize<'_>) -> Result<Part> {
    let mut scanner = Scanner::new(text, Notation::Web);
    let mut pending = Vec::new();
    let skip = |scanner: &mut Scanner<'_>| {
        while scanner.skip_spaces() && scanner.next_if(is_operator).is_some() {}
        !scanner.rest.is_empty()
    };
    loop {
        let part = if !skip(&mut scanner) {
            Part::default()
        } else if scanner.eat("-") {
            pending.push(Pending::Not);
            continue;
        } else if scanner.eat("\"") {
            let (words, rest) = scanner.rest.split_once('"').unwrap_or((scanner.rest, ""));
            scanner.rest = rest;
            normalize(words, 0, false)?
        } else {
            normalize(&scanner.lexeme()?, 0, false)?
        };
        if !skip(&mut scanner) {
            return reduce(&mut pending, part, 0);
        }
        let operator = if scanner.eat_or() { Operator::Or } else { Operator::And };
        let left = reduce(&mut pending, part, operator.precedence())?;
        pending.push(Pending::Binary(left, operator));
    }
}

/// Text input of `tsquery`, which takes the lexemes as they are.
pub(crate) fn parse(text: &str, context: &ValueContext) -> Result<Vec<u8>> {
    let part = standard(text, &mut |lexeme, weights, prefix| {
        if lexeme.len() > MAX_LEXEME_BYTES {
            let message = format!("word is too long in tsquery: \"{text}\"");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Part::operand(Operand { lexeme: lexeme.as_bytes(), weights, prefix }))
    })?;
    Ok(part.finish(text, context))
}
