//! CREATE TRIGGER.

use super::{Expr, FunctionName, Ident, QualifiedName};

/// `CREATE [OR REPLACE] [CONSTRAINT] TRIGGER name timing events ON table … EXECUTE FUNCTION function(arguments)`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTrigger {
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// The clauses of a constraint trigger, or `None` for an ordinary trigger.
    pub constraint: Option<ConstraintTrigger>,
    pub name: Ident,
    /// When the trigger fires.
    pub timing: TriggerTiming,
    /// The events, each kind at most once.
    pub events: Vec<TriggerEvent>,
    /// The table or view.
    pub table: QualifiedName,
    /// `REFERENCING`.
    pub transitions: Vec<Transition>,
    /// `FOR EACH ROW` rather than `FOR EACH STATEMENT`, which is the default.
    pub for_each_row: bool,
    /// `WHEN (condition)`.
    pub condition: Option<Expr>,
    /// The trigger function.
    pub function: FunctionName,
    /// The arguments of the trigger function, which receives them as text.
    pub arguments: Vec<String>,
}

/// `[FROM referenced] [DEFERRABLE] [INITIALLY DEFERRED]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConstraintTrigger {
    /// `FROM`.
    pub referenced: Option<QualifiedName>,
    /// `DEFERRABLE`, which `INITIALLY DEFERRED` implies.
    pub deferrable: bool,
    /// `INITIALLY DEFERRED`.
    pub initially_deferred: bool,
}

/// The moment at which a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

/// A kind of statement that fires a trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum TriggerEvent {
    Insert,
    /// `UPDATE [OF columns]`.
    Update(Vec<Ident>),
    Delete,
    Truncate,
}

/// `{OLD | NEW} {TABLE | ROW} AS name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// `NEW` rather than `OLD`.
    pub new: bool,
    /// `TABLE` rather than `ROW`.
    pub table: bool,
    /// The name by which the trigger function refers to the transition relation.
    pub name: Ident,
}
