//! Syntax tree of a regular expression, with the greediness of each subexpression.
//!
//! The rules are those of PostgreSQL's manual, "Regular Expression Matching Rules": a branch is as greedy as its first atom that has
//! a preference, a quantifier overrides the preference of its atom, and alternatives are always greedy.

use std::rc::Rc;
use std::sync::Arc;

use super::classes::Set;

/// A condition on a position in the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NoWordBoundary,
}

/// The meaning of an escape, or of a member of a bracket expression.
pub(super) enum Escape {
    Char(char),
    /// A named class, and whether it is negated.
    Class(&'static Arc<Set>, bool),
    Anchor(Anchor),
    BackReference(usize),
}

/// The direction in which text is read. It also indexes the two ends of an edge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

/// The least and the most repetitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    pub least: u32,
    pub most: Option<u32>,
}

impl Bounds {
    pub const ONCE: Self = Self { least: 1, most: Some(1) };
}

pub(super) enum Kind {
    Char(char),
    Set(Arc<Set>),
    Anchor(Anchor),
    /// Look-ahead or look-behind.
    Around {
        direction: Direction,
        negated: bool,
        inner: Box<Node>,
    },
    /// Parentheses, with their number if they capture.
    Group(Option<usize>, Rc<Node>),
    /// The number of a group, and its expression.
    BackReference(usize, Rc<Node>),
    Repetition(Bounds, Box<Node>),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
}

/// Properties of a subexpression and all that it contains.
#[derive(Clone, Copy, Default)]
pub(super) struct Traits {
    /// Whether the subexpression is greedy. `None` if all its matches at a position have the same length.
    pub greedy: Option<bool>,
    /// Whether the subexpression has both greedy and lazy parts.
    pub mixed: bool,
    pub captures: bool,
    pub back_references: bool,
}

impl Traits {
    pub fn preferring(greedy: Option<bool>) -> Self {
        Self { greedy, ..Self::default() }
    }

    /// Combines the traits of two subexpressions. The result has the greediness of `self`, if `self` has any.
    pub fn then(self, next: Self) -> Self {
        Self {
            greedy: self.greedy.or(next.greedy),
            mixed: self.mixed || next.mixed || self.greedy.zip(next.greedy).is_some_and(|(one, other)| one != other),
            captures: self.captures || next.captures,
            back_references: self.back_references || next.back_references,
        }
    }

    /// Whether the way in which a match divides among the parts can be observed.
    pub fn has_groups(self) -> bool {
        self.captures || self.back_references
    }
}

pub(super) struct Node {
    pub kind: Kind,
    pub traits: Traits,
}

impl Node {
    /// A node with the traits of its children. `greedy` is the preference of a quantifier.
    pub fn new(kind: Kind, greedy: Option<bool>) -> Self {
        let own = Traits::preferring(greedy);
        let traits = match &kind {
            Kind::Char(_) | Kind::Set(_) | Kind::Anchor(_) | Kind::Around { .. } => own,
            Kind::Group(number, inner) => Traits { captures: number.is_some(), ..own }.then(inner.traits),
            Kind::BackReference(..) => Traits { back_references: true, ..own },
            Kind::Repetition(_, inner) => own.then(inner.traits),
            Kind::Sequence(nodes) | Kind::Alternatives(nodes) => {
                nodes.iter().fold(own, |traits, node| traits.then(node.traits))
            }
        };
        Self { kind, traits }
    }
}
