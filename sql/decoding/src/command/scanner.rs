//! The tokens of replication commands.

use alluvium_types::text::truncate_name;

/// A scanner over the unread text of a command. A method that finds no token of its kind consumes nothing.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a>(pub &'a str);

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$') || !character.is_ascii()
}

impl<'a> Scanner<'a> {
    pub fn is_at_end(self) -> bool {
        self.0.trim_ascii_start().is_empty()
    }

    /// Consumes and returns one or more consecutive characters that satisfy `is_member`.
    pub fn run(&mut self, is_member: impl Fn(char) -> bool) -> Option<&'a str> {
        let text = self.0.trim_ascii_start();
        let (run, rest) = text.split_at(text.find(|character| !is_member(character)).unwrap_or(text.len()));
        self.0 = rest;
        (!run.is_empty()).then_some(run)
    }

    pub fn symbol(&mut self, symbol: char) -> bool {
        let rest = self.0.trim_ascii_start().strip_prefix(symbol);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    pub fn keyword(&mut self, keyword: &str) -> bool {
        let mut ahead = *self;
        let is_found = ahead.run(is_in_word).is_some_and(|word| word.eq_ignore_ascii_case(keyword));
        if is_found {
            *self = ahead;
        }
        is_found
    }

    /// Text between two quotes, within which a quote is doubled.
    pub fn quoted(&mut self, quote: char) -> Option<String> {
        let mut rest = self.0.trim_ascii_start().strip_prefix(quote)?;
        let mut text = String::new();
        loop {
            let (piece, after) = rest.split_once(quote)?;
            text.push_str(piece);
            let Some(more) = after.strip_prefix(quote) else {
                self.0 = after;
                return Some(text);
            };
            text.push(quote);
            rest = more;
        }
    }

    pub fn identifier(&mut self) -> Option<String> {
        let name = self.quoted('"').or_else(|| self.run(is_in_word).map(str::to_ascii_lowercase))?;
        Some(truncate_name(&name).to_owned())
    }
}
