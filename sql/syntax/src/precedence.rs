//! Precedence of operators, shared by the grammar and the printer.

use crate::ast::OperatorName;

/// A level of precedence, loosest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Loosest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// BETWEEN, IN, LIKE, ILIKE and SIMILAR TO.
    Membership,
    /// Every operator that has no level of its own.
    Other,
    Addition,
    Multiplication,
    Power,
    TimeZone,
    Collate,
    Sign,
    Cast,
    /// An expression that needs no parentheses anywhere.
    Operand,
}

impl Level {
    /// Returns the precedence level of an infix operator.
    pub fn of(OperatorName(name): &OperatorName) -> Self {
        match name.name.as_str() {
            _ if !name.qualifiers.is_empty() => Self::Other,
            "=" | "<>" | "<" | "<=" | ">" | ">=" => Self::Comparison,
            "+" | "-" => Self::Addition,
            "*" | "/" | "%" => Self::Multiplication,
            "^" => Self::Power,
            _ => Self::Other,
        }
    }

    /// Whether `a op b op c` is allowed. It means `(a op b) op c`.
    pub fn associates(self) -> bool {
        !matches!(self, Self::Is | Self::Comparison | Self::Membership)
    }
}
