//! `tsquery`: a tree of operators over lexemes. It is stored in postfix order, so that it is evaluated without being decoded and
//! a chain of operators is built by appending. The empty query has no bytes.
//!
//! ```text
//! operand: lexeme · weights u8 · is a prefix u8 · 0
//! NOT:     operand · 1
//! others:  left · right · length of right u32 · distance u16 · 2 (AND), 3 (OR) or 4 (phrase)       little-endian
//! ```

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;

use super::position::WEIGHTS;
use super::{MAX_VALUE_BYTES, quote, take, take_lexeme};

const OPERAND: u8 = 0;
pub(super) const NOT: u8 = 1;

/// The maximum size of a stored `tsquery`.
const MAX_STORED_BYTES: usize = 4 * MAX_VALUE_BYTES;

/// A leaf of a `tsquery`.
#[derive(Clone, Copy, Debug)]
pub struct Operand<'a> {
    /// The lexeme, in UTF-8.
    pub lexeme: &'a [u8],
    /// A bit for each weight that matches; 0 matches all.
    pub weights: u8,
    /// Whether the operand matches every lexeme that begins with its own lexeme.
    pub prefix: bool,
}

impl Operand<'_> {
    pub(super) fn matches(self, lexeme: &[u8]) -> bool {
        if self.prefix { lexeme.starts_with(self.lexeme) } else { lexeme == self.lexeme }
    }

    pub(super) fn accepts(self, weight: usize) -> bool {
        self.weights == 0 || self.weights & 1 << weight != 0
    }

    /// Returns the stored query that consists of only this operand.
    pub(super) fn to_query(self) -> Vec<u8> {
        [self.lexeme, &[self.weights, self.prefix.into(), OPERAND]].concat()
    }

    /// The checksum by which PostgreSQL orders operands: CRC-32's reflected table, applied from the high byte.
    pub(super) fn checksum(self) -> i32 {
        let entry = |index: u32| (0..8).fold(index, |entry, _| (entry >> 1) ^ ((entry & 1) * 0xEDB8_8320));
        (!self.lexeme.iter().fold(u32::MAX, |sum, byte| entry((sum >> 24) ^ u32::from(*byte)) ^ (sum << 8)))
            .cast_signed()
    }
}

/// A binary operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `&`
    And,
    /// `|`
    Or,
    /// `<n>`: the right operand follows the left one at this distance.
    Phrase(u16),
}

impl Operator {
    /// The precedence of NOT.
    pub(super) const NOT_PRECEDENCE: u8 = 4;

    /// Returns the operator's code in the stored form and the binary format, and its phrase distance.
    pub(super) fn code(self) -> (u8, u16) {
        match self {
            Self::And => (2, 0),
            Self::Or => (3, 0),
            Self::Phrase(distance) => (4, distance),
        }
    }

    pub(super) fn of_code(code: u8, distance: u16) -> Self {
        match code {
            2 => Self::And,
            3 => Self::Or,
            _ => Self::Phrase(distance),
        }
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::Phrase(_) => 3,
        }
    }

    /// Joins two stored queries. If one is empty, the result is the other.
    pub(super) fn join(self, mut left: Vec<u8>, right: &[u8]) -> Result<Vec<u8>> {
        alluvium_base::supervision::poll()?;
        let has_both = !left.is_empty() && !right.is_empty();
        if left.len() + right.len() > MAX_STORED_BYTES {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "tsquery is too large"));
        }
        left.extend(right);
        if has_both {
            let (code, distance) = self.code();
            left.extend((right.len() as u32).to_le_bytes());
            left.extend(distance.to_le_bytes());
            left.push(code);
        }
        Ok(left)
    }
}

/// The negation of a stored query. The empty query stays empty.
pub(super) fn negate(mut query: Vec<u8>) -> Vec<u8> {
    if !query.is_empty() {
        query.push(NOT);
    }
    query
}

/// The root of a `tsquery`.
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub enum Node<'a> {
    /// Matches nothing. It is never a part of another query.
    Empty,
    Operand(Operand<'a>),
    Not(Query<'a>),
    Binary(Operator, Query<'a>, Query<'a>),
}

/// A view of a stored `tsquery`, or of a part of one.
#[derive(Clone, Copy)]
pub struct Query<'a>(pub &'a [u8]);

impl<'a> Query<'a> {
    /// Returns the root node of the query.
    pub fn node(self) -> Node<'a> {
        match *self.0 {
            [ref lexeme @ .., weights, prefix, OPERAND] => {
                Node::Operand(Operand { lexeme, weights, prefix: prefix != 0 })
            }
            [ref operand @ .., NOT] => Node::Not(Query(operand)),
            [ref operands @ .., a, b, c, d, low, high, code] => {
                let (left, right) =
                    operands.split_at(operands.len().saturating_sub(u32::from_le_bytes([a, b, c, d]) as usize));
                Node::Binary(Operator::of_code(code, u16::from_le_bytes([low, high])), Query(left), Query(right))
            }
            _ => Node::Empty,
        }
    }

    /// All nodes in the order of the binary format: an operator, its right operand, its left operand.
    pub(super) fn nodes(self) -> impl Iterator<Item = Node<'a>> {
        let mut open = smallvec::SmallVec::<Query<'a>, 8>::from_iter((!self.0.is_empty()).then_some(self));
        std::iter::from_fn(move || {
            let node = open.pop()?.node();
            match node {
                Node::Not(operand) => open.push(operand),
                Node::Binary(_, left, right) => open.extend([left, right]),
                Node::Empty | Node::Operand(_) => {}
            }
            Some(node)
        })
    }

    /// Returns the query's operands, from right to left.
    pub fn operands(self) -> impl Iterator<Item = Operand<'a>> {
        self.nodes().filter_map(|node| if let Node::Operand(operand) = node { Some(operand) } else { None })
    }

    /// Returns the part of the query that an index can search for; empty if there is none.
    pub(super) fn indexable(self) -> Result<Vec<u8>> {
        stack::check()?;
        Ok(match self.node() {
            Node::Empty | Node::Not(_) => Vec::new(),
            Node::Operand(_) => self.0.to_vec(),
            Node::Binary(operator, left, right) => match (left.indexable()?, right.indexable()?) {
                (left, right) if operator == Operator::Or && (left.is_empty() || right.is_empty()) => Vec::new(),
                (left, right) => operator.join(left, &right)?,
            },
        })
    }
}

/// Appends a stored `tsquery` as text.
pub(crate) fn format(stored: &[u8], out: &mut String) {
    enum Step<'a> {
        /// A query, and the lowest precedence that needs no parentheses.
        Query(Query<'a>, u8),
        Operator(Operator),
        Close,
    }
    let mut steps = vec![Step::Query(Query(stored), 0)];
    while let Some(step) = steps.pop() {
        match step {
            Step::Close => out.push_str(" )"),
            Step::Operator(Operator::And) => out.push_str(" & "),
            Step::Operator(Operator::Or) => out.push_str(" | "),
            Step::Operator(Operator::Phrase(1)) => out.push_str(" <-> "),
            Step::Operator(Operator::Phrase(distance)) => _ = write!(out, " <{distance}> "),
            Step::Query(query, lowest) => match query.node() {
                Node::Empty => {}
                Node::Operand(Operand { lexeme, weights, prefix }) => {
                    quote(lexeme, out);
                    out.extend((prefix || weights != 0).then_some(':'));
                    out.extend(prefix.then_some('*'));
                    out.extend((0..4).rev().filter(|weight| weights & 1 << weight != 0).map(|weight| WEIGHTS[weight]));
                }
                Node::Not(operand) => {
                    out.push('!');
                    steps.push(Step::Query(operand, Operator::NOT_PRECEDENCE));
                }
                Node::Binary(operator, left, right) => {
                    let own = operator.precedence();
                    if own < lowest {
                        out.push_str("( ");
                        steps.push(Step::Close);
                    }
                    // Phrases are not associative.
                    let of_right = own + u8::from(matches!(operator, Operator::Phrase(_)));
                    steps.extend([Step::Query(right, of_right), Step::Operator(operator), Step::Query(left, own)]);
                }
            },
        }
    }
}

/// Reads a `tsquery` in the binary wire format.
pub(crate) fn receive(mut message: &[u8]) -> Option<Vec<u8>> {
    let mut nodes = Vec::new();
    for _ in 0..u32::from_be_bytes(take(&mut message)?) {
        nodes.push(match take(&mut message)? {
            [1, weights @ ..16] => {
                let [prefix] = take(&mut message)?;
                Node::Operand(Operand { lexeme: take_lexeme(&mut message)?.as_bytes(), weights, prefix: prefix != 0 })
            }
            [2, NOT] => Node::Not(Query(&[])),
            [2, code @ 2..=4] => {
                let distance = if code == 4 { u16::from_be_bytes(take(&mut message)?) } else { 0 };
                Node::Binary(Operator::of_code(code, distance), Query(&[]), Query(&[]))
            }
            _ => return None,
        });
    }
    let mut built: Vec<Vec<u8>> = Vec::new();
    for node in nodes.into_iter().rev() {
        let query = match node {
            Node::Empty => return None,
            Node::Operand(operand) => operand.to_query(),
            Node::Not(_) => negate(built.pop()?),
            Node::Binary(operator, ..) => {
                let right = built.pop()?;
                operator.join(built.pop()?, &right).ok()?
            }
        };
        built.push(query);
    }
    (message.is_empty() && built.len() <= 1).then(|| built.pop().unwrap_or_default())
}

/// Appends a stored `tsquery` in the binary wire format.
pub(crate) fn send(stored: &[u8], out: &mut Vec<u8>) {
    out.extend((Query(stored).nodes().count() as u32).to_be_bytes());
    for node in Query(stored).nodes() {
        match node {
            Node::Empty => {}
            Node::Operand(operand) => {
                out.extend([1, operand.weights, operand.prefix.into()]);
                out.extend(operand.lexeme);
                out.push(0);
            }
            Node::Not(_) => out.extend([2, NOT]),
            Node::Binary(operator, ..) => {
                out.extend([2, operator.code().0]);
                if let Operator::Phrase(distance) = operator {
                    out.extend(distance.to_be_bytes());
                }
            }
        }
    }
}

/// Bytes that sort as PostgreSQL sorts queries, except that weights and prefixes tell queries apart.
pub(crate) fn sort_key(stored: &[u8]) -> Vec<u8> {
    let query = Query(stored);
    let mut key = Vec::new();
    let sizes = [query.nodes().count(), query.operands().map(|operand| operand.lexeme.len() + 1).sum()];
    key.extend(sizes.into_iter().flat_map(|size| (size as u32).to_be_bytes()));
    for node in query.nodes() {
        match node {
            Node::Empty => {}
            Node::Operand(operand) => {
                key.push(!OPERAND);
                key.extend((operand.checksum() ^ i32::MAX).to_be_bytes());
                key.extend(operand.lexeme);
                key.extend([0, operand.weights, operand.prefix.into()]);
            }
            Node::Not(_) => key.push(!NOT),
            Node::Binary(operator, ..) => {
                let (code, distance) = operator.code();
                key.push(!code);
                key.extend((!distance).to_be_bytes());
            }
        }
    }
    key
}
