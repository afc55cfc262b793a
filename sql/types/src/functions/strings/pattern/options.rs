//! Options of a regular expression: the flags of functions, and the prefixes of the pattern.

use alluvium_base::error::{Result, SqlError};

use super::{Classes, invalid};

/// Options of the functions' flags and of `(?…)` at the beginning of a pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Options {
    /// Whether matching ignores case (`i`).
    pub ignore_case: bool,
    /// `.` and negated brackets do not match a newline (`n`, `p`).
    pub dots_end_at_newline: bool,
    /// `^` and `$` match at each line (`n`, `w`).
    pub anchors_at_lines: bool,
    /// Blanks and comments in the pattern are left out (`x`).
    pub expanded: bool,
    /// No character is special (`q`).
    pub literal: bool,
    /// POSIX basic or extended syntax (`b`, `e`), which is refused.
    pub posix: bool,
    /// The definition of the named character classes.
    pub classes: Classes,
}

impl Options {
    /// Applies one option letter. Returns false if the letter is not an option.
    pub fn take(&mut self, letter: char) -> bool {
        match letter {
            'i' => self.ignore_case = true,
            'c' => self.ignore_case = false,
            'n' | 'm' => (self.dots_end_at_newline, self.anchors_at_lines) = (true, true),
            'p' => (self.dots_end_at_newline, self.anchors_at_lines) = (true, false),
            'w' => (self.dots_end_at_newline, self.anchors_at_lines) = (false, true),
            's' => (self.dots_end_at_newline, self.anchors_at_lines) = (false, false),
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => (self.literal, self.posix) = (true, false),
            'b' | 'e' => (self.literal, self.posix) = (false, true),
            _ => return false,
        }
        true
    }

    /// Consumes the prefixes of a pattern: the mark of its classes, a director and embedded options. Returns the rest of the
    /// pattern.
    pub(super) fn take_prefixes<'p>(&mut self, mut pattern: &'p str) -> Result<&'p str> {
        (self.classes, pattern) = Classes::split_mark(pattern);
        if self.literal {
            return Ok(pattern);
        }
        if let Some(rest) = pattern.strip_prefix("***=") {
            self.take('q');
            return Ok(rest);
        }
        if let Some(rest) = pattern.strip_prefix("***:") {
            pattern = rest;
            self.posix = false;
        }
        if let Some(rest) = pattern.strip_prefix("(?").filter(|rest| rest.starts_with(char::is_alphabetic)) {
            let known = rest.split_once(')').filter(|(letters, _)| letters.chars().all(|letter| self.take(letter)));
            pattern = known.ok_or_else(|| invalid("invalid embedded option"))?.1;
        }
        match self.posix {
            true => Err(SqlError::unsupported("a basic or extended regular expression (flags \"b\" and \"e\")")),
            false => Ok(pattern),
        }
    }
}
