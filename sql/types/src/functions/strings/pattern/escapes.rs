//! Escapes and bracket expressions.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision::poll;

use super::classes::{Set, cases, class_of};
use super::invalid;
use super::syntax::Parser;
use super::tree::{Anchor, Escape, Kind};

fn bad_escape() -> SqlError {
    invalid("invalid escape \\ sequence")
}

fn unbalanced() -> SqlError {
    invalid("brackets [] not balanced")
}

impl Parser<'_> {
    /// Consumes up to `most` digits. A number that is too large saturates.
    pub fn number(&mut self, radix: u32, most: usize) -> Option<u32> {
        let length = self.rest.chars().take(most).take_while(|next| next.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        (length > 0).then(|| u32::from_str_radix(digits, radix).unwrap_or(u32::MAX))
    }

    /// Consumes exactly `digits` hexadecimal digits.
    fn code_point(&mut self, digits: usize) -> Option<u32> {
        let before = self.rest.len();
        self.number(16, digits).filter(|_| before - self.rest.len() == digits)
    }

    fn class(&self, name: &str, negated: bool) -> Result<Escape> {
        let set = Set::named(name, self.options).ok_or_else(|| invalid("invalid character class"))?;
        Ok(Escape::Class(set, negated))
    }

    /// Parses the escape after a backslash.
    pub fn escape(&mut self) -> Result<Escape> {
        let before = self.rest;
        let letter = self.next().ok_or_else(bad_escape)?;
        let code = match letter {
            'A' => return Ok(Escape::Anchor(Anchor::TextStart)),
            'Z' => return Ok(Escape::Anchor(Anchor::TextEnd)),
            'm' => return Ok(Escape::Anchor(Anchor::WordStart)),
            'M' => return Ok(Escape::Anchor(Anchor::WordEnd)),
            'y' => return Ok(Escape::Anchor(Anchor::WordBoundary)),
            'Y' => return Ok(Escape::Anchor(Anchor::NoWordBoundary)),
            'd' | 'D' => return self.class("digit", letter == 'D'),
            's' | 'S' => return self.class("space", letter == 'S'),
            'w' | 'W' => return self.class("word", letter == 'W'),
            'a' => Some(0x07),
            'b' => Some(0x08),
            'e' => Some(0x1B),
            'f' => Some(0x0C),
            'n' => Some(0x0A),
            'r' => Some(0x0D),
            't' => Some(0x09),
            'v' => Some(0x0B),
            'B' => Some(u32::from('\\')),
            'c' => self.next().map(|next| u32::from(next) & 0x1F),
            'x' => self.number(16, usize::MAX),
            'u' => self.code_point(4),
            'U' => self.code_point(8),
            // Several digits are a back reference if there are that many groups, and otherwise the octal code of a byte.
            '0'..='9' => {
                self.rest = before;
                let number = self.number(10, usize::MAX).unwrap_or(0) as usize;
                if letter != '0' && (number < 10 || number <= self.groups.len()) {
                    return Ok(Escape::BackReference(number));
                }
                self.rest = before;
                self.number(8, if letter <= '3' { 3 } else { 2 })
            }
            other if other.is_ascii_alphabetic() => None,
            other => Some(u32::from(other)),
        };
        code.and_then(char::from_u32).map(Escape::Char).ok_or_else(bad_escape)
    }

    /// Parses the rest of a bracket expression.
    pub fn bracket(&mut self) -> Result<Kind> {
        let negated = self.eat("^");
        let mut ranges = Vec::from_iter((negated && self.options.dots_end_at_newline).then_some(('\n', '\n')));
        let mut classes = class_of([]);
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.eat("]") {
            poll()?;
            let low = self.member()?;
            let high = if self.starts_range() && self.eat("-") { Some(self.member()?) } else { None };
            let (low, high) = match (low, high) {
                (Escape::Class(set, negated), None) => {
                    let mut class = set.class.clone();
                    if negated {
                        class.negate();
                    }
                    classes.union(&class);
                    continue;
                }
                (Escape::Char(only), None) => (only, only),
                (Escape::Char(low), Some(Escape::Char(high))) if low <= high && !self.starts_range() => (low, high),
                _ => return Err(invalid("invalid character range")),
            };
            ranges.push((low, high));
            if self.options.ignore_case {
                let others = (low..=high).flat_map(|member| cases(member, self.options));
                ranges.extend(others.filter(|other| !(low..=high).contains(other)).map(|other| (other, other)));
            }
        }
        classes.union(&class_of(ranges));
        self.set(classes, negated)
    }

    /// Returns whether the `-` of a range comes next. A `-` before the closing bracket is an ordinary member.
    fn starts_range(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn member(&mut self) -> Result<Escape> {
        for (open, close) in [("[:", ":]"), ("[.", ".]"), ("[=", "=]")] {
            if self.eat(open) {
                let name;
                (name, self.rest) = self.rest.split_once(close).ok_or_else(unbalanced)?;
                return match open {
                    "[:" => self.class(name, false),
                    _ => name.parse().map(Escape::Char).map_err(|_| invalid("invalid collating element")),
                };
            }
        }
        match self.next().ok_or_else(unbalanced)? {
            '\\' => match self.escape()? {
                Escape::Anchor(_) | Escape::BackReference(_) => Err(bad_escape()),
                member => Ok(member),
            },
            other => Ok(Escape::Char(other)),
        }
    }
}
