//! The text of a cube: `1, 2` or `(1, 2)` for a point, and `(1, 2),(3, 4)` for two corners, which may be in square brackets.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::value::{Cube, MAX_DIMENSIONS};
use crate::geometry::number_length;
use crate::text::{format_float8, parse_float8};

fn invalid(detail: String) -> SqlError {
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for cube").with_detail(detail)
}

/// A tokenizer over the remaining text of a `cube` literal.
struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    /// The next number or other character; empty at the end.
    fn peek(&mut self) -> &'a str {
        self.0 = self.0.trim_ascii_start();
        &self.0[..number_length(self.0).max(self.0.chars().next().map_or(0, char::len_utf8))]
    }

    fn take(&mut self, token: &str) -> bool {
        let is_next = self.peek() == token;
        if is_next {
            self.0 = &self.0[token.len()..];
        }
        is_next
    }

    fn unexpected(&mut self) -> SqlError {
        invalid(match self.peek() {
            "" => "syntax error at end of input".to_owned(),
            token => format!("syntax error at or near \"{token}\""),
        })
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Parses one or more comma-separated numbers.
    fn numbers(&mut self) -> Result<Vec<&'a str>> {
        let mut numbers = Vec::new();
        while numbers.is_empty() || self.take(",") {
            let token = self.peek();
            if number_length(token) == 0 {
                return Err(self.unexpected());
            }
            if numbers.len() == MAX_DIMENSIONS {
                return Err(invalid(format!("A cube cannot have more than {MAX_DIMENSIONS} dimensions.")));
            }
            self.take(token);
            numbers.push(token);
        }
        Ok(numbers)
    }

    fn corner(&mut self) -> Result<Vec<&'a str>> {
        self.expect("(")?;
        let numbers = if self.peek() == ")" { Vec::new() } else { self.numbers()? };
        self.expect(")").map(|()| numbers)
    }
}

/// Parses a cube. Fails with 22P02 for malformed text, and with 22003 for a number that is out of range.
pub(super) fn parse(text: &str) -> Result<Cube> {
    let mut tokens = Tokens(text);
    let values = |numbers: &[&str]| numbers.iter().map(|number| parse_float8(number)).collect::<Result<Vec<_>>>();
    let has_brackets = tokens.take("[");
    let first = if has_brackets || tokens.peek() == "(" { tokens.corner()? } else { tokens.numbers()? };
    let cube = if has_brackets || tokens.peek() == "," {
        let second = tokens.expect(",").and_then(|()| tokens.corner())?;
        if has_brackets {
            tokens.expect("]")?;
        }
        if first.len() != second.len() {
            return Err(invalid(format!(
                "Different point dimensions in ({}) and ({}).",
                first.join(","),
                second.join(",")
            )));
        }
        Cube::between(values(&first)?.into_iter().zip(values(&second)?).map(Into::into))
    } else {
        Cube::point(values(&first)?)
    };
    tokens.expect("").map(|()| cube)
}

pub(super) fn format(cube: &Cube, extra_float_digits: i32, out: &mut String) {
    for (corner, opening) in ["(", ",("].into_iter().enumerate().take(2 - usize::from(cube.is_point)) {
        out.push_str(opening);
        for (at, axis) in cube.axes.iter().enumerate() {
            out.push_str(if at > 0 { ", " } else { "" });
            format_float8(axis[corner], extra_float_digits, out);
        }
        out.push(')');
    }
}
