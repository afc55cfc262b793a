//! LIKE under a nondeterministic collation, as in PostgreSQL 18.
//!
//! A run of literal characters matches any substring that is equal to it, of whatever length; `_` matches one character.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;

use super::Collator;

/// Whether a text matches a pattern whose escape character is the backslash. 22025 if the pattern ends with one.
///
/// A run between two `%` takes a number of comparisons that is quadratic in the length of the text.
pub fn matches(collator: &Collator, text: &str, pattern: &str) -> Result<bool> {
    let boundaries_from = |start: usize| (start..=text.len()).filter(|at| text.is_char_boundary(*at));
    // The ascending offsets at which the pattern so far can end.
    let mut ends = vec![0];
    let mut rest = pattern.chars().peekable();
    while let (Some(&next), Some(&first)) = (rest.peek(), ends.first()) {
        poll()?;
        if next == '%' || next == '_' {
            rest.next();
            ends = match next {
                '%' => boundaries_from(first).collect(),
                _ => ends.iter().filter_map(|end| boundaries_from(end + 1).next()).collect(),
            };
            continue;
        }
        let mut run = String::new();
        while let Some(character) = rest.next_if(|character| !matches!(character, '%' | '_')) {
            let unfinished =
                || SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "LIKE pattern must not end with escape character");
            run.push(if character == '\\' { rest.next().ok_or_else(unfinished)? } else { character });
        }
        let starts = std::mem::take(&mut ends);
        for end in boundaries_from(if rest.peek().is_none() { text.len() } else { first }) {
            for start in starts.iter().take_while(|start| **start <= end) {
                poll()?;
                if collator.is_equal(&text[*start..end], &run) {
                    ends.push(end);
                    break;
                }
            }
            if !ends.is_empty() && rest.peek() == Some(&'%') {
                break;
            }
        }
    }
    Ok(ends.last() == Some(&text.len()))
}
