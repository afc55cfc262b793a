//! Texts of a session with `standard_conforming_strings = off`, in which a backslash escapes also in `'…'`.
//!
//! Such a text is converted once, when it arrives. The parser, the plan cache and the statistics see only conforming texts.

use crate::keyword::Kw;
use crate::lexer::{Lexer, continues_word};
use crate::token::Tk;

/// Returns the text with an `E` before each plain string that contains a backslash. Returns `None` if there is no such
/// string.
pub fn with_escape_strings(text: &str) -> Option<String> {
    if text.len() > crate::MAX_STATEMENT_BYTES {
        return None;
    }
    let mut lexer = Lexer::new(text, 0).nonconforming();
    let mut converted = String::new();
    let mut copied = 0;
    let mut previous = Tk::End;
    loop {
        let token = lexer.raw_token();
        let start = token.start as usize;
        let written = token.text(text);
        if written.starts_with('\'') && written.contains('\\') {
            converted.push_str(&text[copied..start]);
            if previous == Tk::Keyword(Kw::Nchar) {
                converted.pop();
                converted.push_str("nchar");
            }
            let follows_word = converted.bytes().last().is_some_and(|byte| continues_word(byte) || byte == b'.');
            converted.push_str(if follows_word { " E" } else { "E" });
            copied = start;
        }
        previous = token.kind;
        // The parser stops at the same error.
        if matches!(token.kind, Tk::End | Tk::Error) {
            return (!converted.is_empty()).then(|| converted + &text[copied..]);
        }
    }
}

/// Rewrites a standard-conforming text so that it means the same under both values of `standard_conforming_strings`.
/// Returns `None` if no change is needed.
pub fn with_doubled_backslashes(text: &str) -> Option<String> {
    let mut lexer = Lexer::new(text, 0);
    let mut converted = String::new();
    let mut copied = 0;
    loop {
        let token = lexer.raw_token();
        let written = token.text(text);
        if written.starts_with('\'') && written.contains('\\') {
            converted.push_str(&text[copied..token.start as usize]);
            converted.push_str(if converted.bytes().last().is_some_and(continues_word) { " E" } else { "E" });
            converted.push_str(&written.replace('\\', r"\\"));
            copied = token.end as usize;
        }
        if matches!(token.kind, Tk::End | Tk::Error) {
            return (!converted.is_empty()).then(|| converted + &text[copied..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::with_escape_strings;

    #[test]
    fn only_plain_strings_with_a_backslash_are_converted() {
        for (text, converted) in [
            (r"'\n'", r"E'\n'"),
            (r"SELECT 'a', 'b\'; DROP TABLE t; --', '\\'", r"SELECT 'a', E'b\'; DROP TABLE t; --', E'\\'"),
            (r"SELECT'\t', date'\x32', N'\t', 1.'\t'", r"SELECT E'\t', date E'\x32', nchar E'\t', 1. E'\t'"),
            ("SELECT 'a'\n'\\''", "SELECT E'a'\n'\\''"),
            (r"SELECT 'open\'", r"SELECT E'open\'"),
        ] {
            assert_eq!(with_escape_strings(text).as_deref(), Some(converted));
        }
        assert_eq!(with_escape_strings(r#"SELECT E'\'', $$'\'$$, "'\", U&'\0041' /* '\' */ -- '\'"#), None);
    }
}
