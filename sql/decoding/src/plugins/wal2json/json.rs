//! A writer of JSON with the layout of `wal2json`.

use std::fmt::{Display, Write};

use alluvium_base::error::{Result, SqlError};

/// A document that is being written.
#[derive(Default)]
pub(super) struct Json {
    pub text: String,
    is_pretty: bool,
    depth: usize,
    /// Whether the innermost open object or list of changes has a member.
    has_member: bool,
}

impl Json {
    pub fn new(is_pretty: bool) -> Self {
        Self { is_pretty, ..Self::default() }
    }

    /// Begins a line. At the start of a chunk, the consumer's own line break precedes it.
    fn line(&mut self) {
        if self.is_pretty {
            self.text.extend((!self.text.is_empty()).then_some('\n'));
            self.text.extend(std::iter::repeat_n('\t', self.depth));
        }
    }

    fn comma(&mut self) {
        self.text.extend(std::mem::replace(&mut self.has_member, true).then_some(','));
    }

    pub fn open(&mut self, bracket: char) {
        self.text.push(bracket);
        self.depth += 1;
        self.has_member = false;
    }

    pub fn close(&mut self, bracket: char) {
        self.depth -= 1;
        self.line();
        self.text.push(bracket);
        self.has_member = true;
    }

    /// Opens an object in the list of changes, whose commas begin their lines.
    pub fn open_change(&mut self) {
        self.line();
        self.comma();
        self.open('{');
    }

    /// Begins a member of an object.
    pub fn key(&mut self, name: &str) -> &mut Self {
        self.comma();
        self.line();
        self.text.extend(["\"", name, if self.is_pretty { "\": " } else { "\":" }]);
        self
    }

    /// Writes an array on one line.
    pub fn array<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        mut put: impl FnMut(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        self.text.push('[');
        for (at, item) in items.enumerate() {
            if at > 0 {
                self.text.push_str(if self.is_pretty { ", " } else { "," });
            }
            put(self, item)?;
        }
        self.text.push(']');
        Ok(())
    }

    /// Writes a number or a keyword.
    pub fn plain(&mut self, value: impl Display) -> Result<()> {
        write!(self.text, "{value}").map_err(|error| SqlError::internal(error.to_string()))
    }

    /// Writes a string. 53200 or 54000 when the document becomes too large.
    pub fn string(&mut self, value: &str) -> Result<()> {
        alluvium_types::json::quote(value, &mut self.text)
    }
}
