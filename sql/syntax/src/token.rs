//! Tokens. A token holds no text, only its range in the query string.

use crate::keyword::Kw;

/// The kind of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tk {
    /// A keyword without quotes.
    Keyword(Kw),
    /// Any other word without quotes.
    Word,
    /// `"name"` or `U&"name"`.
    QuotedName,
    /// A string in any quoting: `'a'`, `E'a'`, `U&'a'`, `$$a$$`.
    String,
    /// `B'01'` or `X'1F'`.
    Bits,
    /// A number without a point or an exponent, in any base.
    Integer,
    /// Any other number.
    Decimal,
    /// `$1`.
    Parameter,
    /// An operator that has no kind of its own.
    Operator,
    LParen,
    RParen,
    LBracket,
    RBracket,
    Comma,
    Semicolon,
    Dot,
    /// `..`
    DotDot,
    Colon,
    /// `::`
    DoubleColon,
    /// `:=`
    Assign,
    /// `=>`
    Arrow,
    Plus,
    Minus,
    Star,
    Slash,
    Percent,
    Caret,
    Eq,
    Lt,
    Gt,
    LtEq,
    GtEq,
    /// `<>` or `!=`.
    NotEq,
    /// A character that begins no token.
    Other,
    /// A lexical error. No token follows it.
    Error,
    /// The end of the text.
    End,
}

/// A token and its range of bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Token {
    pub kind: Tk,
    pub start: u32,
    pub end: u32,
}

impl Token {
    /// The token as it is written in `source`.
    pub fn text(self, source: &str) -> &str {
        &source[self.start as usize..self.end as usize]
    }
}
