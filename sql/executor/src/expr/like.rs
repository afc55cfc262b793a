//! [`SimplePattern`]: the LIKE patterns that need no backtracking.

use alluvium_types::functions::{FunctionRef, Intrinsic};
use alluvium_types::{ValueKind, ValueRef};

use super::CompiledExpr;

/// A LIKE pattern that is a literal string, with or without a `%` at either end.
#[derive(Clone, Copy)]
pub(super) enum SimplePattern<'a> {
    Whole(&'a [u8]),
    Prefix(&'a [u8]),
    Suffix(&'a [u8]),
    Infix(&'a [u8]),
}

impl<'a> SimplePattern<'a> {
    /// Parses a pattern. Returns `None` if it has any other wildcard, or an escape.
    pub(super) fn of(pattern: ValueRef<'a>) -> Option<Self> {
        let ValueRef::Text(pattern) = pattern else { return None };
        let (literal, simple) = match pattern {
            [b'%', literal @ .., b'%'] => (literal, Self::Infix(literal)),
            [literal @ .., b'%'] => (literal, Self::Prefix(literal)),
            [b'%', literal @ ..] => (literal, Self::Suffix(literal)),
            literal => (literal, Self::Whole(literal)),
        };
        literal.iter().all(|byte| !matches!(byte, b'%' | b'_' | b'\\')).then_some(simple)
    }

    /// Returns whether a text matches. In UTF-8, equal bytes are always equal characters.
    #[inline]
    pub(super) fn matches(self, text: &[u8]) -> bool {
        match self {
            Self::Whole(literal) => text == literal,
            Self::Prefix(literal) => text.starts_with(literal),
            Self::Suffix(literal) => text.ends_with(literal),
            Self::Infix(literal) => memchr::memmem::find(text, literal).is_some(),
        }
    }
}

/// Returns whether a call is a case-sensitive LIKE or NOT LIKE on strings, with a pattern that may be simple.
pub(super) fn is_simple_like(function: &FunctionRef, args: &[CompiledExpr]) -> bool {
    matches!(function.intrinsic(), Some(Intrinsic::Like | Intrinsic::NotLike))
        && matches!(ValueKind::of(function.args()[0]), Some(ValueKind::Text | ValueKind::Bpchar))
        && match &args[1] {
            CompiledExpr::Literal(pattern) => ValueRef::of(pattern).and_then(SimplePattern::of).is_some(),
            _ => true,
        }
}
