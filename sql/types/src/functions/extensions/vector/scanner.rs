//! [`Scanner`]: the tokens of the text of a vector. White space may stand between any two.

use alluvium_base::error::{Result, SqlError};

use super::errors::{check_finite, out_of_range};
use crate::text::invalid_input;

/// A position in the text of a value.
pub(super) struct Scanner<'a> {
    type_name: &'static str,
    text: &'a str,
    rest: &'a str,
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

impl<'a> Scanner<'a> {
    /// Starts after the opening bracket. Fails with 22P02 without one.
    pub fn open(type_name: &'static str, text: &'a str, bracket: char) -> Result<Self> {
        let mut scanner = Self { type_name, text, rest: text };
        if scanner.eat(bracket) {
            return Ok(scanner);
        }
        Err(scanner.malformed().with_detail(format!("Vector contents must start with \"{bracket}\".")))
    }

    /// Creates the error for malformed input, 22P02.
    pub fn malformed(&self) -> SqlError {
        invalid_input(self.type_name, self.text)
    }

    /// Consumes the bytes before the first byte that `ends` accepts. That byte must be at a character boundary.
    fn take_until(&mut self, ends: impl Fn(u8) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.bytes().position(ends).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn skip_spaces(&mut self) {
        self.take_until(|byte| !is_space(byte));
    }

    /// Consumes the character `mark` if it comes next.
    pub fn eat(&mut self, mark: char) -> bool {
        self.skip_spaces();
        self.rest.strip_prefix(mark).inspect(|rest| self.rest = rest).is_some()
    }

    /// Consumes the character `mark`. Fails with 22P02 if anything else comes next.
    pub fn expect(&mut self, mark: char) -> Result<()> {
        if self.eat(mark) { Ok(()) } else { Err(self.malformed()) }
    }

    /// Fails with 22P02 and `detail` unless all text has been consumed.
    pub fn finish(mut self, detail: &str) -> Result<()> {
        self.skip_spaces();
        if self.rest.is_empty() { Ok(()) } else { Err(self.malformed().with_detail(detail)) }
    }

    /// Reads a finite number, and returns it with its text. A number that is too small becomes zero. Can fail with
    /// 22P02, 22003 or 22000.
    pub fn element(&mut self) -> Result<(f32, &'a str)> {
        self.skip_spaces();
        let token = self.take_until(|byte| matches!(byte, b',' | b']' | b'}') || is_space(byte));
        let element: f32 = token.parse().map_err(|_| self.malformed())?;
        if element.is_infinite() && token.bytes().any(|byte| byte.is_ascii_digit()) {
            return Err(out_of_range(self.type_name, token));
        }
        check_finite(self.type_name, element)?;
        Ok((element, token))
    }

    /// Reads an integer, saturating on overflow. Fails with 22P02 if it is malformed.
    pub fn integer(&mut self) -> Result<i64> {
        self.skip_spaces();
        let sign = if self.rest.starts_with('-') { -1 } else { 1 };
        self.rest = self.rest.strip_prefix(['-', '+']).unwrap_or(self.rest);
        match self.take_until(|byte| !byte.is_ascii_digit()) {
            "" => Err(self.malformed()),
            digits => Ok(sign * digits.parse().unwrap_or(i64::MAX)),
        }
    }
}
