//! Parts of plans that a second engine takes over, as the planner sees them.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use alluvium_base::error::Result;

use super::Plan;

/// The largest limit for which the columnar engine uses a top-N heap. Larger limits use a sort, which can spill.
pub const MAX_COLUMNAR_HEAP_ROWS: usize = 100_000;

/// The interface through which the planner offers subplans to a second engine, such as the columnar engine.
pub trait PartPlanner: Send + Sync {
    /// Accepts a subplan for execution by this engine. The subplan reads only the rows of its own tables. The message
    /// of an error gives the reason for a refusal, for EXPLAIN.
    fn accept(&self, plan: &Arc<Plan>) -> Result<Arc<dyn PlannedPart>>;
}

/// A part of a plan that an engine has taken over. The executor knows how to run it.
pub trait PlannedPart: Any + Debug + Send + Sync {
    /// Returns the plan whose result the part produces.
    fn plan(&self) -> &Arc<Plan>;

    /// Returns the cost, in the planner's units, of the work that the engine must do row by row.
    fn cost_by_rows(&self) -> f64;

    /// Returns whether all data that the part reads is available, so that it could run now.
    fn is_ready(&self) -> bool;

    /// Describes the outcome of the part's last execution, for EXPLAIN. The text never contains row data.
    fn outcome(&self) -> String;
}

/// Options for running a subplan in the columnar engine.
#[derive(Clone, Copy, Debug)]
pub struct PartOptions {
    /// Whether missing columnar copies of tables are built immediately. Otherwise they are built in the background, and
    /// the row engine runs the query.
    pub waits: bool,
    /// The query may read only the first rows. A large result is then left to the row engine, which can stop early.
    pub is_limited: bool,
}
