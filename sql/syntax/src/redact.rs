//! Statement texts for display, with their literals removed.
//!
//! Unlike [`crate::shape()`], which extracts the values that a plan can take as parameters, this removes every literal in every
//! quoting, and never falls back to the original text.

use std::borrow::Cow;
use std::fmt::Write;

use crate::keyword::Kw;
use crate::lexer::tokenize;
use crate::token::Tk;

/// Longest text that is shown whole, in bytes.
const MAX_WHOLE_BYTES: usize = 16 << 10;
/// Bytes that are shown of a longer one.
const PREFIX_BYTES: usize = 1 << 10;

/// The text with `$1` … in place of its literals, numbered after its own parameters. A long text is cut, and so is one with a
/// lexical error such as an unterminated string; `…` marks the cut.
pub fn without_literals(text: &str) -> String {
    let is_long = text.len() > MAX_WHOLE_BYTES;
    let text = if is_long { &text[..text.floor_char_boundary(PREFIX_BYTES)] } else { text };
    let (tokens, error) = tokenize(text);
    let parameters = tokens.iter().filter(|token| token.kind == Tk::Parameter);
    let mut number =
        parameters.filter_map(|token| token.text(text)[1..].parse::<u32>().ok()).max().map_or(0, u64::from);
    let (mut shown, mut copied, mut follows_password) = (String::with_capacity(text.len()), 0, false);
    for token in &tokens {
        let is_literal = match token.kind {
            Tk::String | Tk::Bits | Tk::Integer | Tk::Decimal => true,
            // A password in double quotes is a common mistake.
            Tk::QuotedName => follows_password,
            Tk::Error => {
                // An error in a UESCAPE clause begins after its string, which is in no token.
                let gap = &text[copied..token.start as usize];
                shown.push_str(&gap[..gap.len() - gap.trim_start().len()]);
                break;
            }
            _ => false,
        };
        follows_password = matches!(token.kind, Tk::Keyword(Kw::Password | Kw::Connection));
        shown.push_str(&text[copied..if is_literal { token.start } else { token.end } as usize]);
        copied = token.end as usize;
        if is_literal {
            number += 1;
            write!(shown, "${number}").expect("writing to a String cannot fail");
        }
    }
    if is_long || error.is_some() {
        shown.push('…');
    }
    shown
}

/// The whole text with `'…'` in place of each string, so without passwords, connection strings and the bodies of routines. It ends
/// with `…` at a lexical error.
pub fn without_strings(text: &str) -> String {
    let (tokens, error) = tokenize(text);
    let (mut shown, mut copied) = (String::new(), 0);
    for token in tokens.iter().take_while(|token| token.kind != Tk::Error) {
        if token.kind == Tk::String {
            shown.push_str(&text[copied..token.start as usize]);
            shown.push_str("'…'");
        } else {
            shown.push_str(&text[copied..token.end as usize]);
        }
        copied = token.end as usize;
    }
    if error.is_some() {
        shown.push('…');
    }
    shown
}

/// The text as it is, or [`without_literals`] if it contains the word "password", or both "subscription" and "connection". They count
/// anywhere, because they may be inside the body of a DO block.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    let has =
        |word: &str| text.as_bytes().windows(word.len()).any(|window| window.eq_ignore_ascii_case(word.as_bytes()));
    match has("password") || (has("subscription") && has("connection")) {
        true => Cow::Owned(without_literals(text)),
        false => Cow::Borrowed(text),
    }
}
