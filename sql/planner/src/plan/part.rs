//! Parts of plans that a second engine takes over, as the planner sees them.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use super::Plan;

/// The planning half of a second engine.
pub trait PartPlanner: Send + Sync {
    /// Takes over a part of a plan, which reads no rows but those of its tables. The error is a reason for EXPLAIN.
    fn accept(&self, plan: &Arc<Plan>) -> Result<Arc<dyn PlannedPart>, String>;
}

/// A part of a plan that an engine has taken over. The executor knows how to run it.
pub trait PlannedPart: Any + Debug + Send + Sync {
    /// The plan whose result it gives.
    fn plan(&self) -> &Arc<Plan>;

    /// The cost, in the planner's units, of filters that it has to compute row by row over whole tables.
    fn cost_by_rows(&self) -> f64;

    /// Whether everything that it reads is there, so that it would answer now.
    fn is_ready(&self) -> bool;

    /// The outcome of its last execution, for EXPLAIN. It never holds a value of a row.
    fn outcome(&self) -> String;
}

/// How a part is run.
#[derive(Clone, Copy, Debug)]
pub struct PartOptions {
    /// Missing copies of tables are built now. Otherwise they are built in the background, and the row engine answers.
    pub waits: bool,
    /// The query may read only the first rows. A large result is then left to the row engine, which can stop early.
    pub is_limited: bool,
}
