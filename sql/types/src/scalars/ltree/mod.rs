//! The extension `ltree`: paths of labels, and the patterns `lquery` and `ltxtquery` that match them.
//!
//! A path is stored as its labels, each followed by the byte 1. Paths therefore sort as their bytes do, and the stored form of
//! an ancestor is a prefix of that of its descendants. A pattern is stored as its text in canonical form.

pub(crate) mod functions;
pub(crate) mod pattern;
pub(crate) mod word_query;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::text::characters;
pub use pattern::{Outline, outline};
pub use word_query::required_labels;

const TERMINATOR: u8 = 1;

/// The most labels in a path.
const MAX_LEVELS: usize = 65_535;

/// Length of the longest label, as in PostgreSQL 16.
const MAX_LABEL_CHARACTERS: usize = 1000;

/// The labels of a stored path.
fn labels(path: &[u8]) -> impl Iterator<Item = &str> {
    std::str::from_utf8(path).unwrap_or_default().split_terminator(char::from(TERMINATOR))
}

/// Encodes labels as a stored `ltree` path.
fn path<'a>(labels: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    labels.into_iter().flat_map(|label| label.bytes().chain([TERMINATOR])).collect()
}

/// The stored forms of a path's ancestors, from the empty path to itself.
pub fn ancestors(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..=path.len()).map(|end| &path[..end]).filter(|prefix| prefix.last().is_none_or(|last| *last == TERMINATOR))
}

fn is_label_character(character: char) -> bool {
    characters::is_alphanumeric(character) || matches!(character, '_' | '-')
}

fn too_many(what: &str, count: usize) -> SqlError {
    let message = format!("number of {what} ({count}) exceeds the maximum allowed ({MAX_LEVELS})");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// A scanner over the text of an `ltree`, `lquery` or `ltxtquery`.
struct Scanner<'a> {
    type_name: &'static str,
    text: &'a str,
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    fn new(type_name: &'static str, text: &'a str) -> Self {
        Self { type_name, text, rest: text }
    }

    /// The number of the next character, from 1.
    fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }

    fn unexpected(&self) -> SqlError {
        let message = format!("{} syntax error", self.type_name);
        match self.rest {
            "" => SqlError::new(SqlState::SYNTAX_ERROR, message).with_detail("Unexpected end of input."),
            _ => SqlError::new(SqlState::SYNTAX_ERROR, format!("{message} at character {}", self.position())),
        }
    }

    fn eat(&mut self, symbol: char) -> bool {
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.find(|next| !test(next)).unwrap_or(self.rest.len()));
        taken
    }

    fn label(&mut self) -> Result<&'a str> {
        let label = self.take_while(is_label_character);
        match label.chars().count() {
            0 => Err(self.unexpected()),
            1..=MAX_LABEL_CHARACTERS => Ok(label),
            length => Err(SqlError::new(SqlState::NAME_TOO_LONG, "label string is too long").with_detail(format!(
                "Label length is {length}, must be at most {MAX_LABEL_CHARACTERS}, at character {}.",
                self.position()
            ))),
        }
    }

    /// Parses items that are separated by dots, up to the end of the text. `what` names them.
    fn levels<T>(mut self, what: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = self.text.split('.').count();
        if count > MAX_LEVELS {
            return Err(too_many(what, count));
        }
        let mut items = vec![item(&mut self)?];
        while self.eat('.') {
            items.push(item(&mut self)?);
        }
        if self.rest.is_empty() { Ok(items) } else { Err(self.unexpected()) }
    }
}

/// Text input of a path.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    if text.is_empty() {
        Ok(Vec::new())
    } else {
        Scanner::new("ltree", text).levels("ltree labels", Scanner::label).map(path)
    }
}

/// Text output of a path.
pub(crate) fn format(path: &[u8]) -> String {
    labels(path).collect::<Vec<_>>().join(".")
}
