//! [`Finding`]: a damaged object, in the form in which any component reports it.

use std::fmt;
use std::sync::Arc;

/// The fault of an object that does not exist.
pub const MISSING: &str = "it is missing";
/// The fault of an object that has other bytes than were written.
pub const ALTERED: &str = "its content is corrupt";

/// The state of a damaged object after the attempt to repair it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The object is intact again, or has been replaced.
    Repaired,
    /// The object is still damaged, and an operator must act.
    Lasting,
    /// The object is still damaged, but the database no longer needs it.
    Unneeded,
}

/// One damaged object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The object's key, with its store if that is not the database's own.
    pub object: String,
    /// The fault, as a clause.
    pub fault: String,
    /// The object's state after the repair attempt.
    pub outcome: Outcome,
    /// A description of the repair or, if there was none, of the consequence and the action to take.
    pub remedy: String,
}

impl Finding {
    /// Creates the report of a damaged object with the given outcome.
    pub fn new(outcome: Outcome, object: &str, fault: &str, remedy: &str) -> Finding {
        Finding { object: object.to_owned(), fault: fault.to_owned(), outcome, remedy: remedy.to_owned() }
    }

    /// Creates the report of a damaged object with the outcome [`Outcome::Repaired`].
    pub fn repaired(object: &str, fault: &str, remedy: &str) -> Finding {
        Finding::new(Outcome::Repaired, object, fault, remedy)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { object, fault, remedy, .. } = self;
        match self.outcome {
            Outcome::Repaired => write!(f, "object {object} was damaged ({fault}) and is repaired: {remedy}"),
            Outcome::Lasting | Outcome::Unneeded => write!(f, "object {object} is damaged ({fault}): {remedy}"),
        }
    }
}

/// The receiver of findings from a component that has no access to the log's metadata map. It must not block.
#[derive(Clone)]
pub struct FindingSink(pub Arc<dyn Fn(Finding) + Send + Sync>);

impl fmt::Debug for FindingSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FindingSink")
    }
}
