//! Text → tokens, by PostgreSQL's lexical rules with `standard_conforming_strings` on.
//!
//! The lexer finds where each token ends and allocates nothing for it. [`crate::unquote`] computes values.

use alluvium_base::error::{SqlError, SqlState};

use crate::ast::Pos;
use crate::keyword::Kw;
use crate::token::{Tk, Token};

/// Splits a text of less than 4 GiB into tokens. The last token is [`Tk::End`], or [`Tk::Error`] if an error is
/// returned.
pub(crate) fn tokenize(source: &str) -> (Vec<Token>, Option<SqlError>) {
    tokenize_with(Lexer::new(source, 0))
}

/// Splits a text into tokens like [`tokenize`], using the rules of the given lexer.
pub(crate) fn tokenize_with(mut lexer: Lexer<'_>) -> (Vec<Token>, Option<SqlError>) {
    let source = lexer.source;
    let mut tokens = Vec::with_capacity((source.len() / 4 + 2).min(1024));
    loop {
        let scanned = lexer.token();
        let kind = match scanned {
            Ok(Tk::Word) => Kw::of(&source[lexer.start..lexer.at]).map_or(Tk::Word, Tk::Keyword),
            other => other.unwrap_or(Tk::Error),
        };
        tokens.push(Token { kind, start: lexer.start as u32, end: lexer.at as u32 });
        match scanned {
            Ok(Tk::End) => return (tokens, None),
            Ok(_) => {
                if let Err(error) = alluvium_base::supervision::poll() {
                    return (vec![Token { kind: Tk::Error, start: 0, end: 0 }], Some(error));
                }
            }
            Err(problem) => {
                let message = format!("{problem} at or near \"{}\"", &source[lexer.start..lexer.at]);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return (tokens, Some(Pos::new(lexer.start as u32).mark(error, source)));
            }
        }
    }
}

/// Returns the keyword with which a text begins, after any comments.
pub fn first_keyword(source: &str) -> Option<Kw> {
    let mut lexer = Lexer::new(source, 0);
    matches!(lexer.token(), Ok(Tk::Word)).then(|| Kw::of(&source[lexer.start..lexer.at]))?
}

/// The outcome of scanning a token. The error is the beginning of a message.
type Scanned<T = Tk> = Result<T, &'static str>;

/// The escaping rules inside a quoted string or identifier.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quoting {
    /// Two quotes stand for one.
    Standard,
    /// A backslash also escapes the next character.
    Backslash,
    /// The first quote ends the string.
    Bits,
}

/// The lexer's state: a text and the current position in it.
pub(crate) struct Lexer<'s> {
    source: &'s str,
    /// Beginning of the current token.
    start: usize,
    at: usize,
    /// End of a run of signs that were split from an operator. Each is a token, so the run is not scanned again.
    signs_end: usize,
    /// The escaping rules of a string literal without a prefix.
    plain: Quoting,
}

impl<'s> Lexer<'s> {
    pub fn new(source: &'s str, at: usize) -> Self {
        Self { source, start: at, at, signs_end: 0, plain: Quoting::Standard }
    }

    /// This lexer with the rules of `standard_conforming_strings = off`.
    pub fn nonconforming(self) -> Self {
        Self { plain: Quoting::Backslash, ..self }
    }

    /// Returns the next token without looking up keywords, so a keyword is returned as [`Tk::Word`].
    pub fn raw_token(&mut self) -> Token {
        let kind = self.token().unwrap_or(Tk::Error);
        Token { kind, start: self.start as u32, end: self.at as u32 }
    }

    /// The byte `places` ahead, or 0 past the end.
    fn byte(&self, places: usize) -> u8 {
        self.source.as_bytes().get(self.at + places).copied().unwrap_or(0)
    }

    fn skip_while(&mut self, accepts: impl Fn(u8) -> bool) {
        self.at += self.source.as_bytes()[self.at..].iter().take_while(|&&byte| accepts(byte)).count();
    }

    fn take(&mut self, length: usize, kind: Tk) -> Scanned {
        self.at += length;
        Ok(kind)
    }

    fn unterminated<T>(&mut self, problem: &'static str) -> Scanned<T> {
        self.at = self.source.len();
        Err(problem)
    }

    fn token(&mut self) -> Scanned {
        self.skip_blanks()?;
        self.start = self.at;
        if self.at == self.source.len() {
            return Ok(Tk::End);
        }
        match (self.byte(0), self.byte(1)) {
            (b'\'', _) => self.string(0, self.plain, "unterminated quoted string"),
            (b'e' | b'E', b'\'') => self.string(1, Quoting::Backslash, "unterminated quoted string"),
            (b'b' | b'B', b'\'') => self.string(1, Quoting::Bits, "unterminated bit string literal"),
            (b'x' | b'X', b'\'') => self.string(1, Quoting::Bits, "unterminated hexadecimal string literal"),
            // `N'a'` is `nchar 'a'`.
            (b'n' | b'N', b'\'') => self.take(1, Tk::Keyword(Kw::Nchar)),
            (b'u' | b'U', b'&') if matches!(self.byte(2), b'\'' | b'"') => self.unicode(),
            (b'"', _) => self.quoted_name(),
            (b'0'..=b'9', _) | (b'.', b'0'..=b'9') => self.number(),
            (b'$', b'0'..=b'9') => {
                self.at += 1;
                self.skip_while(|byte| byte.is_ascii_digit());
                self.refuse_junk(Tk::Parameter, "trailing junk after parameter")
            }
            (b'$', _) => self.dollar_string(),
            (b'(', _) => self.take(1, Tk::LParen),
            (b')', _) => self.take(1, Tk::RParen),
            (b'[', _) => self.take(1, Tk::LBracket),
            (b']', _) => self.take(1, Tk::RBracket),
            (b',', _) => self.take(1, Tk::Comma),
            (b';', _) => self.take(1, Tk::Semicolon),
            (b'.', b'.') => self.take(2, Tk::DotDot),
            (b'.', _) => self.take(1, Tk::Dot),
            (b':', b':') => self.take(2, Tk::DoubleColon),
            (b':', b'=') => self.take(2, Tk::Assign),
            (b':', _) => self.take(1, Tk::Colon),
            (first, _) if begins_word(first) => {
                self.skip_while(continues_word);
                Ok(Tk::Word)
            }
            (first, _) if is_operator_byte(first) => self.operator(),
            _ => self.take(1, Tk::Other),
        }
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Scanned<()> {
        loop {
            match (self.byte(0), self.byte(1)) {
                (byte, _) if is_space(byte) => self.at += 1,
                (b'-', b'-') => self.skip_while(|byte| !is_newline(byte)),
                (b'/', b'*') => self.block_comment()?,
                _ => return Ok(()),
            }
        }
    }

    fn block_comment(&mut self) -> Scanned<()> {
        self.start = self.at;
        let mut depth = 0usize;
        while self.at < self.source.len() {
            match (self.byte(0), self.byte(1)) {
                (b'/', b'*') => depth += 1,
                (b'*', b'/') => depth -= 1,
                _ => {
                    self.at += 1;
                    continue;
                }
            }
            self.at += 2;
            if depth == 0 {
                return Ok(());
            }
        }
        self.unterminated("unterminated /* comment")
    }

    /// Consumes the quoted text that starts at the current position, and returns the text between the quotes.
    pub fn quoted(&mut self, quoting: Quoting) -> Option<&'s str> {
        let quote = self.byte(0);
        let start = self.at + 1;
        self.at = start;
        while self.at < self.source.len() {
            self.skip_while(|byte| byte != quote && byte != b'\\');
            match self.byte(0) {
                b'\\' if quoting == Quoting::Backslash => self.at += 2,
                byte if byte != quote => self.at += 1,
                _ if self.byte(1) == quote && quoting != Quoting::Bits => self.at += 2,
                _ => {
                    self.at += 1;
                    return Some(&self.source[start..self.at - 1]);
                }
            }
        }
        None
    }

    /// Moves to the next part of a string, if only white space with a line break stands before another quote.
    pub fn continue_string(&mut self) -> bool {
        let end = self.at;
        let mut has_newline = false;
        loop {
            match (self.byte(0), self.byte(1)) {
                (b'\'', _) if has_newline => return true,
                (b'-', b'-') => self.skip_while(|byte| !is_newline(byte)),
                (byte, _) if is_space(byte) => {
                    has_newline |= is_newline(byte);
                    self.at += 1;
                }
                _ => {
                    self.at = end;
                    return false;
                }
            }
        }
    }

    fn string(&mut self, prefix: usize, quoting: Quoting, problem: &'static str) -> Scanned {
        self.at += prefix;
        while self.quoted(quoting).is_some() {
            if !self.continue_string() {
                return Ok(if quoting == Quoting::Bits { Tk::Bits } else { Tk::String });
            }
        }
        self.unterminated(problem)
    }

    fn quoted_name(&mut self) -> Scanned {
        match self.quoted(Quoting::Standard) {
            Some("") => Err("zero-length delimited identifier"),
            Some(_) => Ok(Tk::QuotedName),
            None => self.unterminated("unterminated quoted identifier"),
        }
    }

    /// Scans `U&'…'` or `U&"…"`. Its UESCAPE clause is part of the token.
    fn unicode(&mut self) -> Scanned {
        self.at += 2;
        let kind = match self.byte(0) {
            b'"' => self.quoted_name()?,
            _ => self.string(0, Quoting::Standard, "unterminated quoted string")?,
        };
        self.unicode_escape().map(|_| kind)
    }

    /// Consumes `UESCAPE 'c'` if it comes next, and returns the escape character.
    pub fn unicode_escape(&mut self) -> Scanned<char> {
        let mut ahead = Lexer::new(self.source, self.at);
        ahead.skip_blanks().ok();
        let word = ahead.at;
        ahead.skip_while(continues_word);
        if !self.source[word..ahead.at].eq_ignore_ascii_case("uescape") {
            return Ok('\\');
        }
        ahead.skip_blanks().ok();
        let start = ahead.at;
        let escape = if ahead.byte(0) == b'\'' { ahead.quoted(Quoting::Standard) } else { None };
        self.at = ahead.at.min(self.source.len());
        let problem = match escape.map(str::as_bytes) {
            Some(&[byte]) if !byte.is_ascii_hexdigit() && !is_space(byte) && !b"+'\"".contains(&byte) => {
                return Ok(char::from(byte));
            }
            Some(_) => "invalid Unicode escape character",
            None => {
                self.skip_while(|byte| !is_space(byte) && byte != b';');
                "UESCAPE must be followed by a simple string literal"
            }
        };
        self.start = start;
        Err(problem)
    }

    /// Scans `$tag$…$tag$`.
    fn dollar_string(&mut self) -> Scanned {
        self.at += 1;
        self.skip_while(|byte| byte != b'$' && continues_word(byte));
        if self.byte(0) != b'$' {
            self.at = self.start + 1;
            return Ok(Tk::Other);
        }
        self.at += 1;
        let delimiter = &self.source[self.start..self.at];
        match self.source[self.at..].find(delimiter) {
            Some(length) => self.take(length + delimiter.len(), Tk::String),
            None => self.unterminated("unterminated dollar-quoted string"),
        }
    }

    /// Consumes digits with single underscores before them, and returns whether there were any.
    fn digits(&mut self, radix: u32) -> bool {
        let start = self.at;
        loop {
            let underscore = usize::from(self.byte(0) == b'_' && (self.at > start || radix != 10));
            if !char::from(self.byte(underscore)).is_digit(radix) {
                return self.at > start;
            }
            self.at += underscore + 1;
        }
    }

    fn number(&mut self) -> Scanned {
        const JUNK: &str = "trailing junk after numeric literal";
        let base = match (self.byte(0), self.byte(1).to_ascii_lowercase()) {
            (b'0', b'x') => Some((16, "invalid hexadecimal integer")),
            (b'0', b'o') => Some((8, "invalid octal integer")),
            (b'0', b'b') => Some((2, "invalid binary integer")),
            _ => None,
        };
        if let Some((radix, problem)) = base {
            self.at += 2;
            if !self.digits(radix) && !continues_word(self.byte(0)) {
                return Err(problem);
            }
            return self.refuse_junk(Tk::Integer, JUNK);
        }
        let mut kind = Tk::Integer;
        self.digits(10);
        // `1..9` is a range of PL/pgSQL.
        if self.byte(0) == b'.' && self.byte(1) != b'.' {
            kind = Tk::Decimal;
            self.at += 1;
            self.digits(10);
        }
        if matches!(self.byte(0), b'e' | b'E') && matches!(self.byte(1), b'+' | b'-' | b'0'..=b'9') {
            kind = Tk::Decimal;
            self.at += if self.byte(1).is_ascii_digit() { 1 } else { 2 };
            if !self.digits(10) {
                return Err(JUNK);
            }
        }
        self.refuse_junk(kind, JUNK)
    }

    /// Fails if a word runs into the number that was just read.
    fn refuse_junk(&mut self, kind: Tk, problem: &'static str) -> Scanned {
        if !begins_word(self.byte(0)) && !self.byte(0).is_ascii_digit() {
            return Ok(kind);
        }
        self.skip_while(continues_word);
        Err(problem)
    }

    /// Scans an operator, stopping before a comment. An operator may end in a sign only if it contains a character that
    /// no standard SQL operator has, so `a>-1` is a comparison.
    fn operator(&mut self) -> Scanned {
        let is_split_sign = self.at < self.signs_end;
        self.at += 1;
        while !is_split_sign
            && is_operator_byte(self.byte(0))
            && !matches!(&[self.byte(0), self.byte(1)], b"--" | b"/*")
        {
            self.at += 1;
        }
        let run = &self.source[self.start..self.at];
        if !is_split_sign && run.bytes().all(|byte| b"+-*/<>=".contains(&byte)) {
            self.signs_end = self.at;
            self.at = self.start + run.trim_end_matches(['+', '-']).len().max(1);
        }
        Ok(match &self.source[self.start..self.at] {
            "+" => Tk::Plus,
            "-" => Tk::Minus,
            "*" => Tk::Star,
            "/" => Tk::Slash,
            "%" => Tk::Percent,
            "^" => Tk::Caret,
            "=" => Tk::Eq,
            "<" => Tk::Lt,
            ">" => Tk::Gt,
            "<=" => Tk::LtEq,
            ">=" => Tk::GtEq,
            "<>" | "!=" => Tk::NotEq,
            "=>" => Tk::Arrow,
            name if name.len() > crate::unquote::MAX_NAME_BYTES => return Err("operator too long"),
            _ => Tk::Operator,
        })
    }
}

fn is_newline(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

const fn begins_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii()
}

pub(crate) fn continues_word(byte: u8) -> bool {
    static BY_BYTE: [bool; 256] = {
        let mut table = [false; 256];
        let mut at = 0;
        while at < table.len() {
            let byte = at as u8;
            table[at] = begins_word(byte) || byte.is_ascii_digit() || byte == b'$';
            at += 1;
        }
        table
    };
    BY_BYTE[usize::from(byte)]
}

fn is_operator_byte(byte: u8) -> bool {
    matches!(byte, b'+' | b'-' | b'*' | b'/' | b'<'..=b'@' | b'~' | b'!' | b'#' | b'%' | b'^' | b'&' | b'|' | b'`')
}
