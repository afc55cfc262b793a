//! [`CastHorizon`]: the user-defined casts that a stored definition may apply.
//!
//! The binder derives the conversions of a definition again whenever it loads it. A cast that was created later must not take part in
//! that, because the owner of a type could then put a function into the definitions of other roles.
//!
//! Casts are numbered in the order of their commits. A definition sees the casts up to the newest one that it applies. That cast cannot
//! be dropped before the definition is, so every later cast has a greater number. A definition that applies no cast sees none.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{Expr, Pos};
use serde::{Deserialize, Serialize};

use super::Dependency;
use crate::temporary::is_temporary_oid;
use crate::{Cast, Catalog};

/// The casts that a definition sees. The lowest bit stands for the temporary casts of the session, and the other bits are the greatest
/// [`Cast::number`] of a permanent one. The positions of a loaded tree carry it to the binder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CastHorizon(u32);

impl CastHorizon {
    /// The horizon that includes every cast.
    pub(super) const ALL: Self = Self(Pos::MAX_STORED_TAG);

    /// The horizon of a definition with these dependencies.
    pub(super) fn of_dependencies(dependencies: &[Dependency], catalog: &Catalog) -> Self {
        let casts = dependencies.iter().filter_map(|dependency| match dependency {
            Dependency::Cast(oid) => catalog.cast(*oid),
            _ => None,
        });
        let mut newest = 0;
        let mut has_temporary = false;
        for cast in casts {
            if is_temporary_oid(cast.oid) {
                has_temporary = true;
            } else {
                newest = newest.max(cast.number);
            }
        }
        Self(newest << 1 | u32::from(has_temporary))
    }

    /// The horizon of the definition that a node was loaded from. `None` for any other node.
    #[inline]
    pub fn of_node(pos: Pos) -> Option<Self> {
        pos.stored_tag().map(Self)
    }

    /// Whether the definition may apply a cast.
    pub fn includes(self, cast: &Cast) -> bool {
        if is_temporary_oid(cast.oid) { self.0 & 1 == 1 } else { cast.number <= self.0 >> 1 }
    }

    /// The position of the definition's nodes.
    pub(super) fn position(self) -> Pos {
        Pos::stored(self.0)
    }
}

/// Gives each expression of a loaded tree the horizon.
impl VisitorMut for CastHorizon {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        expr.pos = self.position();
        Ok(())
    }
}

impl Catalog {
    /// The [`Cast::number`] of a new cast. The caller must keep others from creating casts until it commits. 54000 if there is no number left.
    pub fn next_cast_number(&self) -> Result<u32> {
        let newest = self.casts().filter(|cast| !is_temporary_oid(cast.oid)).map(|cast| cast.number).max().unwrap_or(0);
        if newest >= Pos::MAX_STORED_TAG >> 1 {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many casts have been created")
                .with_hint("Drop all casts, and create them again."));
        }
        Ok(newest + 1)
    }
}
