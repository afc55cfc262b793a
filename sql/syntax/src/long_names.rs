//! The identifiers of a text that are too long, and that the parser truncates.
//!
//! They are looked for when a text arrives, because a text that is found in the plan cache is not parsed.

use crate::lexer::{Lexer, continues_word};
use crate::token::Tk;
use crate::unquote::{self, MAX_NAME_BYTES};

/// Calls `found` for each identifier of a text that is truncated, with its whole name and the part that is kept.
pub fn for_each_truncated_name(text: &str, mut found: impl FnMut(&str, &str)) {
    // A short text has no room for a long name, and the parser refuses a text that is too long.
    if text.len() <= MAX_NAME_BYTES || text.len() > crate::MAX_STATEMENT_BYTES {
        return;
    }
    if !(has_long_word(text.as_bytes()) || may_have_long_quoted_name(text)) {
        return;
    }
    let mut lexer = Lexer::new(text, 0);
    loop {
        let token = lexer.raw_token();
        match token.kind {
            Tk::End | Tk::Error => return,
            Tk::Word | Tk::QuotedName if token.text(text).len() > MAX_NAME_BYTES => {
                // The parser reports a malformed name.
                let name = unquote::whole_name(token, text).unwrap_or_default();
                if name.len() > MAX_NAME_BYTES {
                    found(&name, &name[..name.floor_char_boundary(MAX_NAME_BYTES)]);
                }
            }
            _ => {}
        }
    }
}

/// Returns whether more than [`MAX_NAME_BYTES`] consecutive bytes can be part of a word. It skips most bytes of a usual text.
fn has_long_word(bytes: &[u8]) -> bool {
    let mut start = 0;
    while let Some(window) = bytes.get(start..=start + MAX_NAME_BYTES) {
        let Some(last_gap) = window.iter().rposition(|byte| !continues_word(*byte)) else { return true };
        start += last_gap + 1;
    }
    false
}

/// Returns whether two consecutive double quotes are far apart, or adjacent as in a name that contains one.
fn may_have_long_quoted_name(text: &str) -> bool {
    let Some(first) = text.find('"') else { return false };
    let last = text.rfind('"').expect("the text has a double quote");
    last - first > MAX_NAME_BYTES
        && text[first + 1..last].split('"').any(|between| between.is_empty() || between.len() > MAX_NAME_BYTES)
}

#[cfg(test)]
mod tests {
    use super::for_each_truncated_name;

    #[test]
    fn only_identifiers_of_more_than_63_bytes_are_found() {
        let name = "n".repeat(63);
        let half = "h".repeat(32);
        for (text, expected) in [
            (format!("SELECT {name}, \"{name}\", '{name}x', $${name}x$$ -- {name}x"), vec![]),
            (format!("{name}x"), vec![(64, 63)]),
            (format!("SELECT '\"', \"{half} {half}\", \"{half}\"\"{half}\""), vec![(65, 63), (65, 63)]),
            (format!("SELECT 1 AS {}", "é".repeat(32)), vec![(64, 62)]),
        ] {
            let mut lengths = Vec::new();
            for_each_truncated_name(&text, |whole, kept| lengths.push((whole.len(), kept.len())));
            assert_eq!(lengths, expected, "{text}");
        }
    }
}
