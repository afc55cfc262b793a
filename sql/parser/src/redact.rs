//! Statement texts for display, with their literals removed.
//!
//! Unlike [`super::shape()`], which extracts the values that a plan can take as parameters, this removes every literal in every
//! quoting, and never falls back to the original text.

use std::borrow::Cow;
use std::fmt::Write;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, Tokenizer};

use super::grammar::Postgres;
use super::position::Places;

/// Longest text that is shown whole, in bytes.
const MAX_WHOLE_BYTES: usize = 16 << 10;
/// Bytes that are shown of a longer one.
const PREFIX_BYTES: usize = 1 << 10;

/// The text with `$1` … in place of its literals, numbered after its own parameters. A long text is cut, and so is one with a
/// lexical error such as an unterminated string; `…` marks the cut.
pub fn without_literals(text: &str) -> String {
    let is_long = text.len() > MAX_WHOLE_BYTES;
    let text = if is_long { &text[..text.floor_char_boundary(PREFIX_BYTES)] } else { text };
    let mut tokens = Vec::new();
    let is_broken = Tokenizer::new(&Postgres::default(), text).tokenize_with_location_into_buf(&mut tokens).is_err();
    let parameters = tokens.iter().filter_map(|token| match &token.token {
        Token::Placeholder(name) => name.strip_prefix('$')?.parse::<u32>().ok(),
        _ => None,
    });
    let mut number = u64::from(parameters.max().unwrap_or(0));
    let (mut shown, mut places) = (String::with_capacity(text.len()), Places::new(text));
    let mut follows_password = false;
    for token in &tokens {
        let source = &text[places.offset_of(token.span.start)..places.offset_of(token.span.end)];
        let is_literal = match &token.token {
            Token::Whitespace(_) => {
                shown.push_str(source);
                continue;
            }
            // A password in double quotes is a common mistake.
            Token::Word(word) => follows_password && word.quote_style.is_some(),
            Token::Number(..) | Token::DollarQuotedString(_) | Token::HexStringLiteral(_) => true,
            _ => source.contains(['\'', '"']),
        };
        follows_password = matches!(&token.token, Token::Word(word) if word.keyword == Keyword::PASSWORD);
        if is_literal {
            number += 1;
            write!(shown, "${number}").expect("writing to a String cannot fail");
        } else {
            shown.push_str(source);
        }
    }
    if is_long || is_broken {
        shown.push('…');
    }
    shown
}

/// The text as it is, or [`without_literals`] if it contains the word "password" anywhere: it may be inside the body of a DO block.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    const WORD: &[u8] = b"password";
    match text.as_bytes().windows(WORD.len()).any(|window| window.eq_ignore_ascii_case(WORD)) {
        true => Cow::Owned(without_literals(text)),
        false => Cow::Borrowed(text),
    }
}
