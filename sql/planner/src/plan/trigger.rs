//! The triggers that a statement may fire on one table.

use alluvium_catalog::TriggerEvent;

use super::Expr;

/// A trigger that fires for one kind of change that the statement makes.
#[derive(Clone, Debug)]
pub struct PlannedTrigger {
    /// The trigger's position among the triggers of the table.
    pub position: usize,
    /// The kind of change.
    pub event: TriggerEvent,
    /// WHEN, over all columns of the old row followed by those of the new one.
    pub condition: Option<Expr>,
}
