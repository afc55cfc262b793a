//! Parser of PostgreSQL's advanced regular expressions.

use std::rc::Rc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision::descend;

use super::classes::{Set, cases, class_of};
use super::tree::{Anchor, Bounds, Direction, Escape, Kind, Node};
use super::{Options, invalid, too_complex};

/// The deepest nesting of parentheses. A cached pattern may be dropped on a thread with a small stack.
const MAX_DEPTH: usize = 250;
/// The maximum total number of ranges in the character sets that a pattern computes. This many take 8 MiB.
const MAX_RANGES: usize = 1 << 20;
/// The largest bound of a quantifier.
const MAX_REPETITIONS: u32 = 255;

pub(super) struct Parser<'p> {
    pub rest: &'p str,
    pub options: Options,
    /// The expression of each capturing group; `None` until its closing parenthesis.
    pub groups: Vec<Option<Rc<Node>>>,
    depth: usize,
    in_look_around: bool,
    ranges: usize,
}

/// Parses a regular expression whose option prefixes have been removed. Returns its syntax tree and its number of
/// capturing groups.
pub(super) fn parse(pattern: &str, options: Options) -> Result<(Node, usize)> {
    let mut parser = Parser { rest: pattern, options, groups: Vec::new(), depth: 0, in_look_around: false, ranges: 0 };
    if options.literal {
        let characters = pattern.chars().map(|character| Ok(Node::new(parser.literal(character)?, None)));
        return Ok((Node::new(Kind::Sequence(characters.collect::<Result<_>>()?), None), 0));
    }
    let tree = parser.alternatives()?;
    if parser.rest.is_empty() { Ok((tree, parser.groups.len())) } else { Err(unbalanced()) }
}

fn unbalanced() -> SqlError {
    invalid("parentheses () not balanced")
}

fn no_operand() -> SqlError {
    invalid("quantifier operand invalid")
}

impl Parser<'_> {
    pub fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Consumes a text if it comes next.
    pub fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    /// Skips white space and comments of the expanded syntax.
    fn skip_blanks(&mut self) {
        while self.options.expanded {
            self.rest = self.rest.trim_start();
            if !self.eat("#") {
                break;
            }
            self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
        }
    }

    fn skip_comments(&mut self) {
        self.skip_blanks();
        while self.eat("(?#") {
            self.rest = self.rest.split_once(')').map_or("", |(_, rest)| rest);
            self.skip_blanks();
        }
    }

    fn alternatives(&mut self) -> Result<Node> {
        let first = self.branch()?;
        if !self.rest.starts_with('|') {
            return Ok(first);
        }
        let mut branches = vec![first];
        while self.eat("|") {
            branches.push(self.branch()?);
        }
        Ok(Node::new(Kind::Alternatives(branches), Some(true)))
    }

    fn branch(&mut self) -> Result<Node> {
        let mut items = Vec::new();
        loop {
            descend()?;
            self.skip_comments();
            if self.rest.is_empty() || self.rest.starts_with(['|', ')']) {
                return Ok(Node::new(Kind::Sequence(items), None));
            }
            if !matches!(self.quantifier(), Ok(None)) {
                return Err(no_operand());
            }
            let atom = Node::new(self.atom()?, None);
            self.skip_comments();
            let is_constraint = matches!(atom.kind, Kind::Anchor(_) | Kind::Around { .. });
            match if is_constraint { None } else { self.quantifier()? } {
                None | Some((Bounds::ONCE, None)) => items.push(atom),
                Some((Bounds { most: Some(0), .. }, _)) => {}
                Some((bounds, greedy)) => items.push(Node::new(Kind::Repetition(bounds, Box::new(atom)), greedy)),
            }
        }
    }

    /// Parses the quantifier that comes next, and whether it is greedy. `{m}` has no preference of its own.
    fn quantifier(&mut self) -> Result<Option<(Bounds, Option<bool>)>> {
        let before = self.rest;
        let (least, most, has_preference) = match self.next() {
            Some('*') => (0, None, true),
            Some('+') => (1, None, true),
            Some('?') => (0, Some(1), true),
            Some('{') if let Some(least) = self.bound()? => {
                let is_range = self.eat(",");
                let most = if is_range { self.bound()? } else { Some(least) };
                if self.rest.is_empty() {
                    return Err(invalid("braces {} not balanced"));
                }
                if !self.eat("}") || most.is_some_and(|most| most < least) {
                    return Err(invalid("invalid repetition count(s)"));
                }
                (least, most, is_range)
            }
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        let greedy = !self.eat("?");
        Ok(Some((Bounds { least, most }, has_preference.then_some(greedy))))
    }

    fn bound(&mut self) -> Result<Option<u32>> {
        self.skip_blanks();
        let bound = self.number(10, usize::MAX);
        self.skip_blanks();
        if bound > Some(MAX_REPETITIONS) { Err(invalid("invalid repetition count(s)")) } else { Ok(bound) }
    }

    fn atom(&mut self) -> Result<Kind> {
        let Options { anchors_at_lines, dots_end_at_newline, .. } = self.options;
        Ok(match self.next().ok_or_else(no_operand)? {
            '(' => self.group()?,
            '.' => self.set(class_of(dots_end_at_newline.then_some(('\n', '\n'))), true)?,
            '^' => Kind::Anchor(if anchors_at_lines { Anchor::LineStart } else { Anchor::TextStart }),
            '$' => Kind::Anchor(if anchors_at_lines { Anchor::LineEnd } else { Anchor::TextEnd }),
            '[' if self.eat("[:<:]]") => Kind::Anchor(Anchor::WordStart),
            '[' if self.eat("[:>:]]") => Kind::Anchor(Anchor::WordEnd),
            '[' => self.bracket()?,
            '\\' => match self.escape()? {
                Escape::Char(character) => self.literal(character)?,
                Escape::Class(set, false) => Kind::Set(set.clone()),
                Escape::Class(set, true) => self.set(set.class.clone(), true)?,
                Escape::Anchor(anchor) => Kind::Anchor(anchor),
                Escape::BackReference(number) => {
                    let group = self.groups.get(number - 1).cloned().flatten().filter(|_| !self.in_look_around);
                    Kind::BackReference(number, group.ok_or_else(|| invalid("invalid backreference number"))?)
                }
            },
            other => self.literal(other)?,
        })
    }

    fn literal(&mut self, character: char) -> Result<Kind> {
        match self.options.ignore_case.then(|| cases(character, self.options)) {
            Some([lower, upper]) if lower != upper => {
                self.set(class_of([lower, upper, character].map(|member| (member, member))), false)
            }
            _ => Ok(Kind::Char(character)),
        }
    }

    pub fn set(&mut self, mut class: regex_syntax::hir::ClassUnicode, negated: bool) -> Result<Kind> {
        if negated {
            class.negate();
        }
        self.ranges += class.ranges().len();
        if self.ranges > MAX_RANGES { Err(too_complex()) } else { Ok(Kind::Set(Set::new(class))) }
    }

    /// Parses the rest of a parenthesized expression.
    fn group(&mut self) -> Result<Kind> {
        use Direction::{Backward, Forward};
        let kinds = [("?=", Forward, false), ("?!", Forward, true), ("?<=", Backward, false), ("?<!", Backward, true)];
        let around = kinds.into_iter().find(|(prefix, ..)| self.eat(prefix));
        let captures = around.is_none() && !self.eat("?:") && !self.in_look_around;
        let number = captures.then(|| {
            self.groups.push(None);
            self.groups.len()
        });
        if self.depth == MAX_DEPTH {
            return Err(too_complex());
        }
        let outer = (self.depth, self.in_look_around);
        self.depth = outer.0 + 1;
        self.in_look_around = outer.1 || around.is_some();
        let inner = self.alternatives()?;
        (self.depth, self.in_look_around) = outer;
        if !self.eat(")") {
            return Err(unbalanced());
        }
        if let Some((_, direction, negated)) = around {
            return Ok(Kind::Around { direction, negated, inner: Box::new(inner) });
        }
        let inner = Rc::new(inner);
        if let Some(number) = number {
            self.groups[number - 1] = Some(inner.clone());
        }
        Ok(Kind::Group(number, inner))
    }
}
