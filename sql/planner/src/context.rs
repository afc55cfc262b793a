//! The planner's inputs and its result.

use std::sync::Arc;

use alluvium_base::plan_options::{OperatorMethods, ScanMethods};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Access, Catalog, Oid, Table};
use alluvium_types::DataType;

use super::physical::columnar::OtherEngine;
use crate::PlanEval;
use crate::binder::VariableScope;
use crate::plan::Plan;

/// A callback that returns the number of rows in a table, or `None` if the number is unknown.
pub type RowEstimate<'a> = dyn Fn(&Table) -> Option<f64> + 'a;

pub struct PlanContext<'a> {
    /// The catalog as the statement sees it.
    pub catalog: Arc<Catalog>,
    /// Schemas that unqualified names are looked up in, in order; `pg_catalog` is implied.
    pub search_path: &'a [String],
    /// The evaluation context for constant folding and for parsing literals.
    pub eval: PlanEval,
    /// Parameter types that the client has declared; a missing or `None` one is inferred.
    pub parameter_hints: &'a [Option<DataType>],
    /// The variables of the routine that the statement belongs to.
    pub variables: VariableScope<'a>,
    /// The query string, which positions in errors refer to. Empty: no positions.
    pub source: &'a str,
    /// The current number of rows of a table, where the store knows it better than ANALYZE.
    pub row_estimate: Option<&'a RowEstimate<'a>>,
    /// The number of pages that fit in memory. `None` means that all tables fit.
    pub cache_pages: Option<usize>,
    /// A second engine, which may run parts of queries that read many rows.
    pub other_engine: Option<OtherEngine<'a>>,
    /// The access methods that the session has enabled.
    pub scans: ScanMethods,
    /// The operators that the session has enabled.
    pub operators: OperatorMethods,
}

/// The kind of statement, for the command tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Merge,
}

/// A plan with what the session must know to run it.
#[derive(Clone, Debug)]
pub struct PlannedStatement {
    /// The plan. Its columns are the result's; none for DML without RETURNING.
    pub plan: Arc<Plan>,
    /// Types of `$1`, `$2`, …
    pub parameters: Vec<DataType>,
    /// Tables and written views to be locked before execution (by OID), each with the strongest mode needed.
    pub tables: Vec<(Oid, TableLockMode)>,
    /// Partitions that are locked only if the values of the parameters choose them.
    pub partitions: Vec<(Arc<crate::plan::Pruning>, TableLockMode)>,
    /// The expanded views and the system views that are read. Together with `tables`, these are all dependencies of the
    /// plan.
    pub relations: Vec<Oid>,
    /// The required privileges, which [`Catalog::require_access`] checks at every execution.
    pub access: Arc<[Access]>,
    /// The kind of statement, for the command tag.
    pub kind: StatementKind,
    /// Whether the statement may write or lock rows, including through DML inside WITH. Read-only transactions reject
    /// such statements.
    pub writes: bool,
    /// Whether the statement depends on the order of `ctid`, which is not PostgreSQL's order. Its rows must not be stored.
    pub orders_by_ctid: bool,
    /// The access methods that were enabled when the plan was made.
    pub scans: ScanMethods,
    /// The operators that were enabled when the plan was made.
    pub operators: OperatorMethods,
    /// The reasons why the columnar engine declined parts of a large query, for EXPLAIN.
    pub columnar_refusals: Vec<String>,
    /// The classifier of parameter values. It is present in the generic plan of a statement with parameters.
    pub classifier: Option<Arc<crate::ValueClassifier>>,
}
