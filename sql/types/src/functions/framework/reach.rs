//! [`Reach`]: the state that a function's body can get at, and the uses of a call that follow from it.
//!
//! The reach is not declared beside the body. It follows from the type of the body, so it cannot be wrong. The volatility is
//! PostgreSQL's `provolatile`. It tells whether the result changes while that state does not.

use crate::functions::{Body, Builtin, FunctionRef, Routine, RoutineBody, TableBody, Volatility};

/// The state that a body can get at. Each reach includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The arguments, the formats, the time, and the names that input and output need.
    Values,
    /// Also the catalog, the current role and the settings.
    Catalog,
    /// Also queries that cannot write. A replica has all this for a forwarded query.
    Snapshot,
    /// Also the state of the session and of its server.
    Session,
}

impl Body {
    /// Returns the reach of the context that the body gets.
    #[inline]
    pub fn reach(&self) -> Reach {
        match self {
            Self::Plain(_) | Self::Typed(_) | Self::Declared(_) => Reach::Values,
            Self::Catalog(_) => Reach::Catalog,
            Self::Snapshot(_) | Self::DomainCheck(_) => Reach::Snapshot,
            Self::Session(_) => Reach::Session,
        }
    }
}

impl TableBody {
    /// Returns the reach of the context that the body gets.
    pub fn reach(&self) -> Reach {
        match self {
            Self::Plain(_) => Reach::Values,
            Self::Snapshot(_) => Reach::Snapshot,
            Self::Session(_) => Reach::Session,
        }
    }
}

impl Routine {
    /// Returns the reach that a call needs. A routine that is not VOLATILE can run only queries, at its caller's snapshot. The
    /// calls in those queries are checked when they are made.
    pub fn reach(&self) -> Reach {
        match &self.body {
            _ if self.volatility == Volatility::Volatile => Reach::Session,
            RoutineBody::Builtin(function) | RoutineBody::EachElement(function) => {
                function.reach().max(Reach::Snapshot)
            }
            _ => Reach::Snapshot,
        }
    }
}

impl<F: Builtin> FunctionRef<F> {
    /// Returns whether the planner may replace a call of constants by its result.
    pub fn may_be_folded(&self) -> bool {
        self.reach() == Reach::Values && self.volatility() == Volatility::Immutable
    }

    /// Returns whether the result is the same in every session, so that an index or a generated column may store it. As in
    /// PostgreSQL, a routine is trusted to be what it has been declared.
    pub fn may_be_stored(&self) -> bool {
        self.volatility() == Volatility::Immutable && (self.reach() == Reach::Values || !self.is_builtin())
    }

    /// Returns whether a call may run apart from the session's thread, and any number of times. The columnar engine and the
    /// planner's estimates make such calls.
    pub fn may_run_apart(&self) -> bool {
        self.reach() == Reach::Values && self.volatility() != Volatility::Volatile
    }

    /// Returns whether a replica may make the call for a forwarded query.
    pub fn may_be_forwarded(&self) -> bool {
        self.reach() <= Reach::Snapshot && self.volatility() != Volatility::Volatile
    }
}
