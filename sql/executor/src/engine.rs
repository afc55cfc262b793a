//! The interface to a second engine, which runs the subplans that read many rows, from its own copies of the tables.
//! The row engine can run every plan, and is the fallback.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_planner::plan::{OutputColumn, PartOptions, PartPlanner, Plan, PlannedPart};
use alluvium_storage::Lsn;
use alluvium_storage::object::{ForeignObject, StoreHandle};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::EngineTable;
use alluvium_types::{Datum, Row};

use crate::ExecContext;
use crate::copy::{Compression, CopyIn};

/// A columnar execution engine. Its results are exact at the snapshot of the calling transaction.
pub trait Engine: PartPlanner {
    /// Returns the tables that the engine knows, for the views `alluvium_columnar_tables`, `_columns` and `_segments`.
    fn tables(&self) -> Vec<EngineTable>;

    /// Begins an object for COPY TO.
    fn export(
        &self,
        to: StorePath<'_>,
        compression: Compression,
        interrupt: &Arc<Interrupt>,
    ) -> Result<Box<dyn ExportFile>>;

    /// Feeds a COPY FROM with the objects whose names match a pattern. 58P01 if there is none.
    fn import(&self, from: StorePath<'_>, copy: &mut CopyIn, interrupt: &Arc<Interrupt>) -> Result<()>;

    /// Begins to list the objects whose names match a pattern.
    fn list(&self, from: StorePath<'_>, interrupt: &Arc<Interrupt>) -> Result<Box<dyn Listing>>;

    /// Begins a Parquet file with rows of these columns, as of an LSN.
    fn parquet(&self, columns: &[OutputColumn], lsn: Lsn) -> Result<Box<dyn ParquetFile>>;
}

/// An object name or name pattern in an object store.
#[derive(Clone, Copy)]
pub struct StorePath<'a> {
    /// A named store; `None` for `exports/` in the server's own.
    pub store: Option<&'a StoreHandle>,
    /// The rest of the URL. The engine refuses one that could lead out of the store.
    pub path: &'a str,
}

/// The objects that match a pattern. Its memory does not depend on their number.
pub trait Listing {
    /// The next objects, ordered by name among themselves; none at the end.
    fn next_batch(&mut self) -> Result<Vec<ForeignObject>>;

    /// Feeds one listed object to a COPY FROM. Fails with 58P01 if the store refuses the object, and with 58030 if the
    /// store fails.
    fn import(&self, object: ForeignObject, copy: &mut CopyIn) -> Result<()>;
}

/// A file or object that COPY TO writes.
pub trait ExportFile: Send {
    /// Appends bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<()>;

    /// Completes the file. It is called once.
    fn finish(&mut self) -> Result<()>;
}

/// A Parquet file that is being written. The methods append the completed parts of the file to `out`.
pub trait ParquetFile: Send {
    /// Adds a row.
    fn row(&mut self, row: &[Datum], eval: &EvalContext, out: &mut Vec<u8>) -> Result<()>;

    /// Ends the file; called once.
    fn end(&mut self, out: &mut Vec<u8>) -> Result<()>;
}

/// A part of a plan that an engine has taken over.
pub trait Part: PlannedPart {
    /// Computes the subplan's whole result before returning any row. After any error other than an interrupt, the row
    /// engine runs the subplan instead. Clients therefore see only the row engine's errors.
    fn run(&self, context: &ExecContext, options: PartOptions) -> Result<Box<dyn Rows>>;
}

/// Wraps an executable subplan in the type that [`PartPlanner::accept`] returns to the planner.
pub fn planned(part: impl Part) -> Arc<dyn PlannedPart> {
    Arc::new(Runnable(Arc::new(part)))
}

/// The part that [`planned`] has wrapped.
pub(crate) fn runnable(part: &Arc<dyn PlannedPart>) -> Result<Arc<dyn Part>> {
    let found = (&**part as &dyn Any).downcast_ref::<Runnable>();
    found.map(|found| Arc::clone(&found.0)).ok_or_else(|| SqlError::internal("a part of the plan cannot be run"))
}

/// Carries a [`Part`] through the planner, which does not know execution contexts.
#[derive(Debug)]
struct Runnable(Arc<dyn Part>);

impl PlannedPart for Runnable {
    fn plan(&self) -> &Arc<Plan> {
        self.0.plan()
    }

    fn cost_by_rows(&self) -> f64 {
        self.0.cost_by_rows()
    }

    fn is_ready(&self) -> bool {
        self.0.is_ready()
    }

    fn outcome(&self) -> String {
        self.0.outcome()
    }
}

/// The result rows of a subplan that the columnar engine has run.
pub trait Rows: Send {
    /// Replaces `row` by the next one; false at the end.
    fn next(&mut self, row: &mut Row) -> Result<bool>;
}
