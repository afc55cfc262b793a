//! [`Derivation`]: the collation of an expression, and PostgreSQL's rules for combining those of operands.

use alluvium_catalog::{Oid, collation};

/// The precedence of a collation, ascending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Strength {
    /// The database's default.
    Default,
    /// The collation of the texts of the system catalogs, which is the byte order of C.UTF-8.
    System,
    /// The collation of the type `name`. It differs from `System` only in the letters that patterns know.
    Name,
    /// The collation of a column, a domain or a variable.
    Implicit,
    /// An explicit collation that is passed on through a column computed by an operator of the same query.
    Passed,
    /// A COLLATE clause.
    Explicit,
}

/// The collation of an expression.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Derivation {
    /// The expression's type is not collatable.
    #[default]
    None,
    /// The expression is a `jsonb` value or an array of them, whose strings have a collator. It passes on no collation.
    Document,
    Known(Oid, Strength),
    /// The operands have these two conflicting implicit collations.
    Conflict(Oid, Oid),
    /// The derivations of the fields of a row, or of the rows in an array.
    Row(Vec<Derivation>),
}

impl Derivation {
    pub const DEFAULT: Self = Self::Known(collation::DEFAULT, Strength::Default);
    pub const SYSTEM: Self = Self::Known(collation::C, Strength::System);
    pub const NAME: Self = Self::Known(collation::C, Strength::Name);

    /// Returns whether this is the collation of a name or of the system catalogs, which no definition has chosen.
    pub fn is_system(&self) -> bool {
        matches!(self, Self::Known(_, Strength::System | Strength::Name))
    }

    /// Returns the implicit collation derivation of a column whose collation is `oid`.
    pub fn implicit(oid: Oid) -> Self {
        if oid == collation::DEFAULT { Self::DEFAULT } else { Self::Known(oid, Strength::Implicit) }
    }

    /// Returns the derivation with its strength limited to `most`.
    pub fn weakened(self, most: Strength) -> Self {
        match self {
            Self::Known(oid, strength) if strength > most && most == Strength::Implicit => Self::implicit(oid),
            Self::Known(oid, strength) => Self::Known(oid, strength.min(most)),
            other => other,
        }
    }

    /// Combines the derivations of two operands. If they have different explicit collations, the error holds both.
    pub fn merge(self, other: Self) -> Result<Self, (Oid, Oid)> {
        Ok(match (self, other) {
            (Self::None, one) | (one, Self::None) => one,
            (Self::Document, one) | (one, Self::Document) => one,
            (Self::Row(left), Self::Row(right)) => {
                Self::Row(left.into_iter().zip(right).map(|(left, right)| left.merge(right)).collect::<Result<_, _>>()?)
            }
            (Self::Known(left, a), Self::Known(right, b)) if a == b && left != right => match a {
                Strength::Explicit => return Err((left, right)),
                _ => Self::Conflict(left, right),
            },
            (Self::Known(left, a), Self::Known(right, b)) => Self::Known(if a >= b { left } else { right }, a.max(b)),
            (Self::Known(oid, strength), _) | (_, Self::Known(oid, strength)) if strength >= Strength::Passed => {
                Self::Known(oid, strength)
            }
            (one @ Self::Conflict(..), _) | (_, one @ Self::Conflict(..)) => one,
            (row @ Self::Row(_), _) | (_, row @ Self::Row(_)) => row,
        })
    }

    /// Returns two implicit collations that conflict in this derivation, if there are any.
    pub fn conflict(&self) -> Option<(Oid, Oid)> {
        match self {
            Self::Conflict(left, right) => Some((*left, *right)),
            Self::Row(fields) => fields.iter().find_map(Self::conflict),
            _ => None,
        }
    }

    /// The collation, if a definition or a clause has chosen one other than the default.
    pub fn chosen(&self) -> Option<Oid> {
        match self {
            Self::Known(oid, strength) if *strength >= Strength::Implicit && *oid != collation::DEFAULT => Some(*oid),
            _ => None,
        }
    }
}
