//! The *shape* of a statement: its text without the values of its literals. The plan cache finds a statement by it.
//!
//! This module reads only tokens, and says nothing about the meaning of a literal. The binder decides which literals of
//! a shape may vary.
//!
//! A long IN list of literals is *padded*: its last item is repeated until the list has one of four lengths between two
//! powers of two. Lists of similar lengths therefore have the same shape.

use alluvium_base::error::Result;

use crate::ast::{Expr, ExprKind, Literal};
use crate::grammar::negated;
use crate::keyword::Kw;
use crate::lexer::Lexer;
use crate::parser::MAX_STATEMENT_BYTES;
use crate::token::{Tk, Token};
use crate::unquote;
use crate::visit::{Visitor, Walk};

/// The greatest length of an IN list that is never padded.
const MAX_SHORT_LIST: usize = 8;

/// A query or data change, divided into its shape and its literals. Literals are numbered from 0, padding included.
#[derive(Debug)]
pub struct Shape<'t> {
    source: &'t str,
    range: std::ops::Range<usize>,
    key: String,
    literals: Vec<LiteralToken>,
    long_lists: Vec<usize>,
}

#[derive(Clone, Copy, Debug)]
struct LiteralToken {
    token: Token,
    /// The offset of a minus sign directly before the literal.
    minus: Option<u32>,
}

/// The beginning of an IN list, whose items so far are literals of one kind with equal separators.
struct OpenList<'t> {
    first: usize,
    marker: &'static str,
    separator: Option<&'t str>,
}

impl<'t> Shape<'t> {
    /// Returns the place of the statement in its query string, from its first token to its last one.
    pub fn range(&self) -> std::ops::Range<usize> {
        self.range.clone()
    }

    /// Returns the statement with a marker in place of each literal. A marker has a zero byte, which no statement has.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the number of literals.
    pub fn literal_count(&self) -> usize {
        self.literals.len()
    }

    /// Returns a literal as it is written.
    pub fn spelling(&self, literal: usize) -> &'t str {
        self.literals[literal].token.text(self.source)
    }

    /// Returns a literal as the parser reads it, or `None` if it is invalid. `is_negated` includes the sign before it.
    pub fn value(&self, literal: usize, is_negated: bool) -> Option<Literal> {
        let token = self.literals[literal].token;
        let value = match token.kind {
            Tk::String => Literal::String(unquote::string(token, self.source).ok()?),
            _ => unquote::number(self.spelling(literal)).ok()?,
        };
        if is_negated { negated(&value) } else { Some(value) }
    }

    /// Returns the literal from which the parser has made a node, and whether the node includes the sign before it.
    pub fn literal_of(&self, node: &Expr) -> Option<(usize, bool)> {
        let value = node.as_literal()?;
        let offset = node.pos.offset()? as u32;
        let literal = self.literals.partition_point(|literal| literal.token.start < offset);
        let found = self.literals.get(literal)?;
        let is_negated = found.minus == Some(offset);
        let is_there = is_negated || found.token.start == offset;
        (is_there && self.value(literal, is_negated)? == *value).then_some((literal, is_negated))
    }

    /// Returns the first literal of each IN list that may have another length in other statements of this shape.
    pub fn long_lists(&self) -> &[usize] {
        &self.long_lists
    }

    /// Returns the statement with its padding written out. That text has the same shape and the same literals.
    pub fn padded_text(&self) -> String {
        let mut parts = self.key.split('\0');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for (literal, part) in parts.enumerate() {
            text.extend([self.spelling(literal), &part[1..]]);
        }
        text
    }

    /// Pads the list that ends with the last literal, if it is long.
    fn pad(&mut self, list: &OpenList<'_>) {
        let length = self.literals.len() - list.first;
        let Some(separator) = list.separator.filter(|_| length > MAX_SHORT_LIST) else { return };
        self.long_lists.push(list.first);
        let last = self.literals[self.literals.len() - 1];
        for _ in length..length.next_multiple_of(length.next_power_of_two() / 8) {
            self.key.extend([separator, list.marker]);
            self.literals.push(last);
        }
    }
}

/// Returns a query string without its trailing semicolons and white space. This text identifies a plain statement.
pub fn without_semicolon(text: &str) -> &str {
    text.trim_end_matches(|character: char| character == ';' || character.is_ascii_whitespace())
}

/// Returns the shape of a query string. Returns `None` unless the string is a single, lexically valid query or data
/// change that has literals. Parameters such as `$1` are a part of the shape.
pub fn shape(source: &str) -> Option<Shape<'_>> {
    if source.len() > MAX_STATEMENT_BYTES || source.contains('\0') {
        return None;
    }
    let mut lexer = Lexer::new(without_semicolon(source), 0);
    let mut previous = lexer.raw_token();
    if !begins_dml(previous, source) {
        return None;
    }
    let mut copied = previous.start as usize;
    let key = String::with_capacity(source.len() + 16);
    let mut shape = Shape { source, range: copied..copied, key, literals: Vec::new(), long_lists: Vec::new() };
    let mut before_previous = previous;
    let mut list: Option<OpenList<'_>> = None;
    loop {
        alluvium_base::supervision::poll().ok()?;
        let token = lexer.raw_token();
        match (token.kind, marker(token, source)) {
            (Tk::Semicolon | Tk::Error, _) => return None,
            (Tk::End, _) => break,
            (_, Some(marker)) => {
                let gap = &source[copied..token.start as usize];
                list = match previous.kind {
                    Tk::LParen if keyword(before_previous, source) == Some(Kw::In) => {
                        Some(OpenList { first: shape.literals.len(), marker, separator: None })
                    }
                    Tk::Comma => list
                        .filter(|list| list.marker == marker && list.separator.is_none_or(|known| known == gap))
                        .map(|list| OpenList { separator: Some(gap), ..list }),
                    _ => None,
                };
                shape.key.extend([gap, marker]);
                let minus = (previous.kind == Tk::Minus).then_some(previous.start);
                shape.literals.push(LiteralToken { token, minus });
                copied = token.end as usize;
            }
            (Tk::Comma, None) => {}
            (kind, None) => {
                if let Some(list) = list.take().filter(|_| kind == Tk::RParen) {
                    shape.pad(&list);
                }
            }
        }
        before_previous = previous;
        previous = token;
    }
    shape.range.end = previous.end as usize;
    shape.key.push_str(&source[copied..shape.range.end]);
    (!shape.literals.is_empty()).then_some(shape)
}

/// Returns the keyword that a raw token spells. The lexer has not looked it up, because few tokens need that.
fn keyword(token: Token, source: &str) -> Option<Kw> {
    if token.kind == Tk::Word { Kw::of(token.text(source)) } else { None }
}

fn begins_dml(token: Token, source: &str) -> bool {
    use Kw::{Delete, Insert, Merge, Select, Table, Update, Values, With};
    token.kind == Tk::LParen
        || matches!(keyword(token, source), Some(Select | Insert | Update | Delete | Merge | With | Values | Table))
}

/// Returns the marker of a literal, which tells its type. Other tokens and rare spellings stay in the key.
fn marker(token: Token, source: &str) -> Option<&'static str> {
    match token.kind {
        Tk::Integer => match token.text(source).parse::<i64>() {
            Ok(number) if i32::try_from(number).is_ok() => Some("\0i"),
            Ok(_) => Some("\0b"),
            Err(_) => None,
        },
        Tk::Decimal => Some("\0n"),
        Tk::String => token.text(source).starts_with(['\'', 'e', 'E', '$']).then_some("\0s"),
        _ => None,
    }
}

/// Whether a tree contains a parameter such as `$1`.
pub fn has_parameters(tree: &dyn Walk) -> Result<bool> {
    let mut found = HasParameters(false);
    tree.walk(&mut found)?;
    Ok(found.0)
}

struct HasParameters(bool);

impl Visitor for HasParameters {
    fn expr(&mut self, expr: &Expr) -> Result<()> {
        self.0 |= matches!(expr.kind, ExprKind::Parameter(_));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::shape;

    #[test]
    fn literals_become_markers() {
        for (statement, key) in [
            ("/* a */ SELECT \"a 1\" FROM t1 WHERE b = 5; ", Some("SELECT \"a 1\" FROM t1 WHERE b = ?i")),
            ("UPDATE t SET a = -1.5, c = E'é\\'' -- 'x'", Some("UPDATE t SET a = -?n, c = ?s")),
            ("VALUES (3000000000, $a$b$a$, 0x1f, B'1')", Some("VALUES (?b, ?s, 0x1f, B'1')")),
            ("SELECT a IN (1,2,3,4,5,6,7,8,9)", Some("SELECT a IN (?i,?i,?i,?i,?i,?i,?i,?i,?i,?i)")),
            ("SELECT a IN (1,2,3,4,5,6,7,8,-9)", Some("SELECT a IN (?i,?i,?i,?i,?i,?i,?i,?i,-?i)")),
            ("SELECT f(1,2,3,4,5,6,7,8,9)", Some("SELECT f(?i,?i,?i,?i,?i,?i,?i,?i,?i)")),
            ("CREATE TABLE t (a varchar(5))", None),
            ("SELECT 1; SELECT 2", None),
            ("SELECT $1, 5", Some("SELECT $1, ?i")),
            ("SELECT a IN (1,2,3,4,5,6,7,8,9,$1)", Some("SELECT a IN (?i,?i,?i,?i,?i,?i,?i,?i,?i,$1)")),
            ("SELECT $1", None),
            ("SELECT 1, 'open", None),
            ("SELECT a", None),
        ] {
            assert_eq!(shape(statement).map(|shape| shape.key().replace('\0', "?")).as_deref(), key, "{statement}");
        }
    }

    #[test]
    fn lists_have_few_shapes_and_little_padding() {
        let mut keys = std::collections::BTreeSet::new();
        for length in 1..=128 {
            let text = format!("SELECT a IN ({}2) OR b", "1, ".repeat(length - 1));
            let written = shape(&text).unwrap();
            let padding = written.literal_count() - length;
            assert!(padding <= length / 4, "{length}");
            assert_eq!(written.padded_text(), text.replace('2', &format!("2{}", ", 2".repeat(padding))));
            assert_eq!(shape(&written.padded_text()).unwrap().key(), written.key());
            keys.insert(written.key);
        }
        assert_eq!(keys.len(), 24);
    }
}
