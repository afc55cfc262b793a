//! DECLARE, FETCH and MOVE.

use super::{Ident, Query};

/// `DECLARE name [options] CURSOR [WITH HOLD] FOR query`.
#[derive(Clone, Debug, PartialEq)]
pub struct DeclareCursor {
    /// The name of the cursor.
    pub name: Ident,
    /// `BINARY`.
    pub binary: bool,
    /// `INSENSITIVE` rather than `ASENSITIVE`, which is the default.
    pub insensitive: bool,
    /// `SCROLL` or `NO SCROLL`, if written.
    pub scroll: Option<bool>,
    /// `WITH HOLD`.
    pub hold: bool,
    pub query: Box<Query>,
}

/// `{FETCH | MOVE} direction FROM cursor`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// `MOVE`: rows are counted and not returned.
    pub moves: bool,
    /// The rows to fetch or move over.
    pub direction: FetchDirection,
    pub cursor: Ident,
}

/// The rows of a FETCH. `NEXT` is `Forward(1)`, `PRIOR` is `Backward(1)`, `FIRST` is `Absolute(1)` and `LAST` is `Absolute(-1)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FetchDirection {
    Forward(i32),
    Backward(i32),
    ForwardAll,
    BackwardAll,
    Absolute(i32),
    Relative(i32),
}
