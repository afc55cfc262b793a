//! Statements that define event triggers.

use crate::ast::{FiringMode, FunctionName, Ident};

/// `CREATE EVENT TRIGGER name ON event [WHEN variable IN (values) [AND …]] EXECUTE FUNCTION function()`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateEventTrigger {
    pub name: Ident,
    pub event: Ident,
    /// The WHEN conditions: each filter variable with its list of values.
    pub filters: Vec<(Ident, Vec<String>)>,
    pub function: FunctionName,
}

/// `ALTER EVENT TRIGGER name mode`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterEventTrigger {
    pub name: Ident,
    pub mode: FiringMode,
}
